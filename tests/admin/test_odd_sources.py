"""Servers of feeds, brokers, devices and tables that are not as they should be: nothing is lost by them."""

import collections
import http.server
import queue
import socket
import socketserver
import threading
import urllib.request
from contextlib import ExitStack, contextmanager

import psycopg
import pytest
from processes import Site, until
from strikes.ports import free_ports

SEATS = 8
FEEDS = ("late", "moved", "repair", "slow", "slower")
ALERT = """<alert><identifier>{0}</identifier><sender>uji</sender><sent>2026-12-20T10:00:00+08:00</sent><status>Actual</status>
  <msgType>Alert</msgType><scope>Public</scope><info><category>Met</category><event>Hujan</event><severity>Severe</severity></info></alert>"""
REPAIR = (200, "<html>Sedang dalam perbaikan</html>")
BROKER = """[[broker]]
url = "mqtt://127.0.0.1:{}"
subscribe = [{{ topic = "pompa", format = "json", mapping = {{ title = "/status" }} }}]
"""
# snmpinform … coldStart, with the number of the request left open.
INFORM = "304402010104067075626c6963a6370204{}0201000201003029300e06082b06010201010300430212673017060a2b06010603010104010006092b0601060301010501"


def listing(*links):
    return 200, "<feed>" + "".join(f'<entry><link href="{link}"/></entry>' for link in links) + "</feed>"


@pytest.fixture(scope="module")
def authority():
    """`pages` has answers in their order, of which the last one stays: a status, and a text or an event to stall until."""

    class Answer(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            answers = server.pages.get(self.path, [listing()])
            status, text = answers.pop(0) if len(answers) > 1 else answers[0]
            server.asked[self.path] += 1
            self.send_response(status)
            if status == 302:
                self.send_header("Location", text)
            self.end_headers()
            if isinstance(text, str):
                self.wfile.write(text.encode())
            else:
                server.stalled.add(self.path)
                text.wait()

        def log_message(self, *_):
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Answer) as server:
        server.pages, server.asked, server.stalled = {}, collections.Counter(), set()
        threading.Thread(target=server.serve_forever).start()
        yield server
        server.shutdown()


@pytest.fixture(scope="module")
def broker():
    """Grants QoS 0. `tell` publishes short messages with QoS 1 all the same; it returns their numbers as they are acknowledged."""

    class Session(socketserver.StreamRequestHandler):
        def handle(self):
            answers = {0x10: b"\x20\x03\0\0\0", 0x82: b"\x90\x04\0\x01\0\0", 0xC0: b"\xd0\0"}
            while head := self.rfile.read(2):
                body = self.rfile.read(head[1])
                self.wfile.write(answers.get(head[0], b""))
                if head[0] == 0x82:
                    links.append(self.request)
                if head[0] == 0x40:
                    acknowledged.put(body[1])

    def tell(*messages):
        bodies = [b"\0\x05pompa" + bytes([0, number, 0]) + text.encode() for number, text in enumerate(messages, 1)]
        until("a subscription", lambda: links)[-1].sendall(b"".join(bytes([0x32, len(body)]) + body for body in bodies))
        return [acknowledged.get(timeout=120) for _ in messages]

    links, acknowledged = [], queue.Queue()
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Session) as server:
        server.tell, server.daemon_threads = tell, True
        threading.Thread(target=server.serve_forever).start()
        yield server
        server.shutdown()


@pytest.fixture(scope="module")
def node(binary, tmp_path_factory, authority, broker):
    folder, ports = tmp_path_factory.mktemp("site"), dict(zip(("syslog", "trap"), free_ports(2)))
    rules, url = folder / "sources.toml", f"http://127.0.0.1:{authority.server_port}"
    feeds = "".join(f'[[feed]]\nurl = "{url}/{feed}"\nformat = "cap"\nevery = 1\n' for feed in FEEDS)
    rules.write_text(feeds + BROKER.format(broker.server_address[1]))
    with Site(binary, folder) as site:
        more = f'connections = {SEATS}\n[collector]\nsources = "{rules}"\n'
        node = site.found(more=more, env={f"BENTENG_LISTEN__{door.upper()}": f"127.0.0.1:{port}" for door, port in ports.items()})
        node.ports |= ports
        yield node


@pytest.fixture(scope="module")
def session(node):
    with psycopg.connect(host="127.0.0.1", port=node.ports["sql"], dbname="benteng", user="ani", prepare_threshold=None,
                         password=node.site.env["BENTENG_ADMIN_PASSWORD"], autocommit=True) as session:
        yield session


@pytest.fixture(scope="module")
def count(session):
    """How many of such rows there are."""

    def count(rows):
        try:
            return session.execute(f"SELECT count(*) FROM {rows}").fetchone()[0]
        except (psycopg.errors.UndefinedTable, psycopg.errors.InvalidSchemaName):
            return 0

    return count


@contextmanager
def altered(session, table, column, kind):
    """A column has another type for a while."""
    session.execute(f"ALTER TABLE {table} RENAME COLUMN {column} TO former")
    session.execute(f"ALTER TABLE {table} ADD COLUMN {column} {kind}")
    try:
        yield
    finally:
        session.execute(f"ALTER TABLE {table} DROP COLUMN {column}")
        session.execute(f"ALTER TABLE {table} RENAME COLUMN former TO {column}")


def test_an_alert_that_was_not_there_at_once_is_asked_for_again(authority, count):
    firsts = {"/late-404": (404, ""), "/late-429": (429, ""), "/late-200": REPAIR}
    authority.pages |= {path: [first, (200, ALERT.format(path))] for path, first in firsts.items()}
    authority.pages |= {"/broken": [(500, "")], "/late": [listing("/broken", *firsts)]}
    until("all three", lambda: count("command_center.events WHERE id LIKE '/late-%'") == 3)


def test_a_redirect_leads_to_no_other_server(authority, node, count):
    authority.pages |= {
        "/far": [(302, f"http://localhost:{authority.server_port}/inside")],
        "/near": [(302, "/beside")],
        "/beside": [(200, ALERT.format("beside"))],
        "/moved": [listing("/far", "/near")],
    }
    until("the near one", lambda: count("command_center.events WHERE id = 'beside'"))
    looks = authority.asked["/moved"]
    until("the next look", lambda: authority.asked["/moved"] > looks)
    assert authority.asked["/far"] and not authority.asked["/inside"]
    until("a line in the log", lambda: any("cannot be followed" in line and "redirects" in line for line in node.said().splitlines()))


def test_a_feed_that_is_a_page_of_excuses_is_away(authority, node):
    authority.pages["/repair"] = [REPAIR]
    until("a line in the log", lambda: any("cannot be followed" in line and "/repair" in line for line in node.said().splitlines()))


def test_i7_feeds_that_stall_keep_no_sender_out(authority, node):
    ended = threading.Event()
    token = {"Authorization": "Token {access_key_id}:{secret_access_key}".format(**node.site.key)}
    try:
        authority.pages |= {path: [(200, ended), listing()] for path in ("/slow", "/slower")}
        until("two feeds that stall", lambda: len(authority.stalled) == 2)
        for _ in range(2):
            with urllib.request.urlopen(urllib.request.Request(node.url + "/ingest/write", b"m v=1", token), timeout=120) as answer:
                assert answer.status == 204
    finally:
        ended.set()


def test_a_relay_with_all_seats_of_syslog_loses_nothing_to_another_sender(node, count):
    def connect(sender):
        return links.enter_context(socket.create_connection(("127.0.0.1", node.ports["syslog"]), source_address=(sender, 0)))

    line = b"<34>1 - router app - - - up\n"
    with ExitStack() as links:
        relay = [connect("127.0.0.1") for _ in range(SEATS)]
        for turn in (1, 2, 3):
            for link in relay:
                link.sendall(line)
            until("the relay's lines", lambda: count("network.syslog") >= turn * SEATS)
            connect("127.0.0.2").sendall(line)
    until("those that waited", lambda: count("network.syslog") == 3 * SEATS + 3)


def test_a_subscription_that_is_lowered_to_qos_0_is_said(node):
    until("a line in the log", lambda: "grants only QoS 0" in node.said())


def test_i1_messages_are_acknowledged_in_the_order_of_their_arrival(broker, node):
    # Garbage is done with at once.
    assert broker.tell(*['{"status": "hidup"}', "{"] * 10) == list(range(1, 21))


@pytest.mark.parametrize("column, kind", [("title", "bigint"), ("latitude", "date")])
def test_i1_a_message_that_does_not_fit_its_table_is_kept_aside(broker, session, count, column, kind):
    broker.tell('{"status": "hidup"}')
    with altered(session, "command_center.events", column, kind):
        broker.tell(f'{{"status": "{kind}"}}')
    assert count(f"command_center.events_aside WHERE title = '{kind}'") == 1


def test_i1_an_inform_that_does_not_fit_its_table_is_not_answered(node, session):
    def inform(request):
        device.sendto(bytes.fromhex(INFORM.format(request.hex())), ("127.0.0.1", node.ports["trap"]))

    with socket.socket(type=socket.SOCK_DGRAM) as device:
        device.settimeout(120)
        inform(b"satu")
        assert b"satu" in device.recv(2000)
        with altered(session, "network.traps", "trap", "bigint"):
            inform(b"lupa")
            until("a line in the log", lambda: "rows do not fit their table" in node.said())
        inform(b"tiga")
        assert b"tiga" in device.recv(2000)
