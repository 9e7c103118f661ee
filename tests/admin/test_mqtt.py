"""What sensors tell the city's broker, and what authorities publish: each message is a row of the events, once, whoever dies
meanwhile."""

import collections
import http.server
import json
import signal
import subprocess
import threading
import time

import psycopg
import pytest
from processes import Site, free_ports, until

RULES = """
[[broker]]
url = "mqtts://127.0.0.1:{port}"
ca_file = "{ca}"
user = "benteng"
password_file = "{secret}"

[[broker.subscribe]]
topic = "sensor/+/senml"
format = "senml"

[[broker.subscribe]]
topic = "pompa/#"
format = "json"
mapping = {{ title = "/status" }}

[[feed]]
url = "http://127.0.0.1:{feeds}/gempa.json?kunci=rahasia"
format = "bmkg"
every = 1

[[feed]]
url = "http://127.0.0.1:{feeds}/peringatan.atom"
format = "cap"
every = 1
"""


class Broker:
    """Mosquitto with one user, for the site by TLS; keeps its state over a restart."""

    def __init__(self, folder):
        self.port, self.tls = free_ports(2)
        self.folder, self.file, self.process, self.ca = folder, folder / "mosquitto.conf", None, folder / "cert.pem"
        subprocess.run(
            ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "30",
             "-subj", "/CN=broker", "-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=critical,CA:FALSE",
             "-keyout", folder / "key.pem", "-out", self.ca], check=True, capture_output=True)
        subprocess.run(["mosquitto_passwd", "-b", "-c", folder / "users", "benteng", "rahasia"], check=True)
        self.file.write_text(
            f"listener {self.port} 127.0.0.1\nallow_anonymous false\npassword_file {folder}/users\nuser root\n"
            f"listener {self.tls} 127.0.0.1\ncertfile {self.ca}\nkeyfile {folder}/key.pem\n"
            f"persistence true\npersistence_location {folder}/\nmax_queued_messages 0\n"
        )

    def start(self):
        with open(self.folder / "mosquitto.log", "a") as log:
            self.process = subprocess.Popen(["mosquitto", "-c", self.file], stdout=log, stderr=log)
        until("the broker", lambda: self.tell("lain", "x", check=False) == 0)

    def end(self, how=signal.SIGTERM):
        self.process.send_signal(how)
        self.process.wait(30)

    def tell(self, topic, *messages, retain=False, check=True):
        """Publishes messages of a line each; returns once the broker has them."""
        words = ["mosquitto_pub", "-p", str(self.port), "-u", "benteng", "-P", "rahasia", "-q", "1", "-t", topic, "-l"]
        lines = "".join(f"{message}\n" for message in messages)
        return subprocess.run(words + ["-r"] * retain, input=lines, text=True, check=check, timeout=120, capture_output=True).returncode


@pytest.fixture(scope="module")
def secret(tmp_path_factory):
    file = tmp_path_factory.mktemp("secret") / "password"
    file.write_text("rahasia\n")
    return file


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    broker = Broker(tmp_path_factory.mktemp("broker"))
    broker.start()
    broker.tell("pompa/lama", '{"status": "sudah lama"}', retain=True)
    yield broker
    broker.end()


@pytest.fixture(scope="module")
def authority():
    """A server of feeds: `pages` is what it has. It counts what it was asked for, and for what it gave the whole page."""

    class Answer(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            page = server.pages.get(self.path.split("?")[0])
            tag = f'"{hash(page)}"'
            server.asked[self.path] += 1
            status = 404 if page is None else 304 if self.headers["If-None-Match"] == tag else 200
            self.send_response(status)
            self.send_header("ETag", tag)
            if status == 200:
                server.given[self.path] += 1
                self.send_header("Content-Length", str(len(page)))
            self.end_headers()
            if status == 200:
                self.wfile.write(page)

        def log_message(self, *_):
            pass

    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Answer)
    server.pages, server.asked, server.given = {}, collections.Counter(), collections.Counter()
    threading.Thread(target=server.serve_forever).start()
    yield server
    server.shutdown()
    server.server_close()


@pytest.fixture(scope="module")
def site(binary, tmp_path_factory, broker, secret, authority):
    folder = tmp_path_factory.mktemp("site")
    rules = folder / "sources.toml"
    rules.write_text(RULES.format(port=broker.tls, ca=broker.ca, secret=secret, feeds=authority.server_port))
    more = f'[collector]\nsources = "{rules}"\n'
    with Site(binary, folder) as site:
        site.found(more=more)
        site.grown("second", "third", more=more)
        yield site


@pytest.fixture
def rows(site):
    """Rows of the events, from a node that runs."""

    def rows(what, like):
        node = next(node for node in site.nodes.values() if node.process)
        login = {"host": "127.0.0.1", "port": node.ports["sql"], "user": "ani", "password": site.env["BENTENG_ADMIN_PASSWORD"]}
        try:
            with psycopg.connect(dbname="benteng", autocommit=True, connect_timeout=10, **login) as asked:
                return asked.execute(f"SELECT {what} FROM command_center.events WHERE source LIKE %s", [like]).fetchall()
        except psycopg.Error as e:
            # No table yet, or no leader.
            return [(str(e),)]

    return rows


def readings(name, numbers):
    """Readings with a time of their own."""
    now = time.time()
    return [json.dumps([{"n": f"{name}:{n}", "u": "mm", "v": n, "t": now - 60 + n / 1000}]) for n in numbers]


def leader(site):
    """The node that listens."""
    def found():
        status = site.json("site", "status")
        names = {node["id"]: node["name"] for node in site.json("node", "list")}
        return status["leader"] and site.nodes[names[status["leader"]]]

    return until("a leader", found)


def test_what_is_published_is_a_row(site, broker, rows, name):
    broker.tell(f"sensor/{name}/senml", *readings(name, range(3)))
    until("three readings", lambda: rows("count(*)", f"{name}:%") == [(3,)])
    # Without a time, equal messages are two; the topic is the source.
    broker.tell(f"pompa/{name}", '{"status": "mati"}', '{"status": "mati"}')
    until("two pumps", lambda: rows("title, kind", f"pompa/{name}") == [("mati", "sensor")] * 2)
    # What was there before the site was.
    assert rows("title", "pompa/lama") == [("sudah lama",)]


def test_garbage_and_what_is_too_long_stop_nothing(site, broker, rows, name):
    good = readings(name, range(4))
    long = "[" + "1" * (20 << 20)
    broker.tell(f"sensor/{name}/senml", good[0], "{", "\x01\x02", good[1], long, good[2], "[]", good[3])
    until("the good ones", lambda: rows("count(*)", f"{name}:%") == [(4,)])
    until("a line in the log", lambda: "a message was refused" in leader(site).said())


def test_a_broker_that_comes_back_is_heard_and_nothing_is_there_twice(site, broker, rows, name):
    publishing = threading.Thread(target=broker.tell, args=(f"sensor/{name}/senml", *readings(name, range(2000))), kwargs={"check": False})
    publishing.start()
    until("the first readings", lambda: rows("count(*) > 100", f"{name}:%") == [(True,)])
    broker.end()
    broker.start()
    publishing.join()
    broker.tell(f"sensor/{name}/senml", *readings(f"{name}:lagi", range(500)))
    until("the later readings", lambda: rows("count(*)", f"{name}:lagi:%") == [(500,)])
    assert rows("count(*) - count(DISTINCT source)", f"{name}:%") == [(0,)]


def test_a_node_dies_while_it_listens_and_each_message_is_there_once(site, broker, rows, name):
    listening, all_of_them = leader(site), 20_000
    publishing = threading.Thread(target=broker.tell, args=(f"sensor/{name}/senml", *readings(name, range(all_of_them))))
    timeless = [json.dumps({"status": n}) for n in range(5000)]
    beside = threading.Thread(target=broker.tell, args=(f"pompa/{name}", *timeless))
    publishing.start()
    beside.start()
    until("the first readings", lambda: rows("count(*) > 100", f"{name}:%") == [(True,)])
    listening.end(signal.SIGKILL)
    ((stored,),) = until("another leader", lambda: [row for row in rows("count(*)", f"{name}:%") if type(row[0]) is int])
    publishing.join()
    until("all readings", lambda: rows("count(DISTINCT source)", f"{name}:%") == [(all_of_them,)])
    assert rows("count(*)", f"{name}:%") == [(all_of_them,)] and stored < all_of_them
    # What has no time of its own is there, some of it twice: those that were stored and not acknowledged.
    beside.join()
    until("all without a time", lambda: rows("count(DISTINCT title)", f"pompa/{name}") == [(5000,)])
    assert rows("count(*) <= 5512", f"pompa/{name}") == [(True,)]
    print("stored when it died:", stored, rows("count(*)", f"pompa/{name}"))
    # Another node listens, but in the same session: retained messages do not come again.
    assert rows("count(*)", "pompa/lama") == [(1,)]
    listening.start()
    until("the node", listening.is_ready)


def test_a_wrong_password_is_said_and_a_right_one_heals(site, broker, secret, rows, name):
    secret.write_text("salah")
    broker.end()
    broker.start()
    until("a line in the log", lambda: "password_file" in leader(site).said())
    assert "salah" not in leader(site).said()
    secret.write_text("rahasia")
    broker.tell(f"sensor/{name}/senml", *readings(name, range(5)))
    until("what waited", lambda: rows("count(*)", f"{name}:%") == [(5,)])


QUAKE = """{{"Infogempa": {{"gempa": {{"Tanggal": "20 Des 2026", "Jam": "20:15:58 WIB", "DateTime": "2026-12-20T13:15:58+00:00",
  "Coordinates": "-5.47,122.60", "Lintang": "5.47 LS", "Bujur": "122.60 BT", "Magnitude": "{size}", "Kedalaman": "10 km",
  "Wilayah": "Pusat gempa di laut 12 km BaratDaya Baubau", "Potensi": "Tidak berpotensi tsunami", "Dirasakan": "III Baubau"}}}}}}"""
WARNING = """<?xml version="1.0"?><alert xmlns="urn:oasis:names:tc:emergency:cap:1.2"><identifier>hujan-{name}</identifier>
  <sender>{name}</sender><sent>2026-12-20T10:00:00+08:00</sent><status>Actual</status><msgType>Alert</msgType><scope>Public</scope>
  <info><language>id</language><category>Met</category><event>Hujan lebat</event><urgency>Immediate</urgency><severity>Severe</severity>
  <certainty>Likely</certainty><headline>Hujan lebat di Baubau</headline><area><areaDesc>Baubau</areaDesc></area></info></alert>"""
LIST = """<feed xmlns="http://www.w3.org/2005/Atom"><id>x</id><title>Peringatan</title><updated>2026-12-20T10:00:00+08:00</updated>
  <entry><id>{name}</id><title>Hujan</title><updated>2026-12-20T10:00:00+08:00</updated><link href="{url}"/></entry></feed>"""


def test_feeds_are_followed_and_each_event_is_there_once(site, authority, rows, name):
    quakes = lambda: rows("count(*), max(title)", "bmkg")  # noqa: E731
    authority.pages["/gempa.json"] = QUAKE.format(size="4.9").encode()
    until("the earthquake", lambda: quakes()[0][0] == 1)
    authority.pages["/gempa.json"] = QUAKE.format(size="5.1").encode()
    until("news of it", lambda: quakes()[0][0] == 2)
    authority.pages[f"/{name}.xml"] = WARNING.format(name=name).encode()
    elsewhere = LIST.format(name=name, url=f"http://localhost:{authority.server_port}/{name}.xml")
    authority.pages["/peringatan.atom"] = elsewhere.encode()
    until("a list that points elsewhere", lambda: authority.given["/peringatan.atom"] >= 1)
    authority.pages["/peringatan.atom"] = LIST.format(name=name, url=f"{name}.xml").encode()
    until("the warning", lambda: rows("count(*), max(title)", name) == [(1, "Hujan lebat di Baubau")])
    # What has not changed is asked for, not given.
    asked = authority.asked["/peringatan.atom"] + 3
    until("three more looks", lambda: authority.asked["/peringatan.atom"] > asked)
    assert (authority.given[f"/{name}.xml"], authority.given["/peringatan.atom"]) == (1, 2)
    # Whoever leads next has seen nothing of it, but the table has.
    gone = leader(site)
    gone.end(signal.SIGKILL)
    until("the next leader", lambda: authority.given[f"/{name}.xml"] == 2)
    assert quakes()[0][0] == 2 and rows("count(*)", name) == [(1,)]
    gone.start()
    until("the node", gone.is_ready)


def test_a_topic_that_leaves_the_rules_is_not_heard_any_more(site, broker, rows, name):
    rules = site.folder / "sources.toml"
    rules.write_text(rules.read_text().replace("pompa/#", "pompa/+"))
    for node in site.nodes.values():
        node.end(signal.SIGTERM)
        node.start()
        until("the node", node.is_ready)
    # Were the broker to know both filters, it would send this twice.
    broker.tell(f"pompa/{name}", '{"status": "hidup"}')
    broker.tell(f"sensor/{name}/senml", *readings(name, range(1)))
    until("what came later", lambda: rows("count(*)", f"{name}:%") == [(1,)])
    assert rows("count(*)", f"pompa/{name}") == [(1,)]


def test_wrong_rules_are_told_at_the_start(site, binary, tmp_path):
    rules = tmp_path / "sources.toml"
    rules.write_text('[[broker]]\nurl = "http://broker"\nsubscribe = []\n')
    node = site.nodes["third"]
    node.end(signal.SIGTERM)
    said = subprocess.run(
        [binary, "server", "--config", node.file], capture_output=True, text=True, timeout=120,
        env={"PATH": "/usr/bin:/bin", "BENTENG_COLLECTOR__SOURCES": str(rules)},
    )
    assert said.returncode != 0 and f"{rules}, line 2" in said.stderr and "mqtt://HOST:1883" in said.stderr, said.stderr[-2000:]
    node.start()
    until("the node", node.is_ready)
