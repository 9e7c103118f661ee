"""A mob waits behind its own and pushes out its own; the log says where it comes from (decisions 0065 and 0066).

Users come from 127.0.0.1, mobs from another address of this machine."""

import base64
import contextlib
import http.client
import json
import os
import re
import resource
import socket

import psycopg
import pytest
from processes import Site, page, until
from pyarrow import flight
from strikes.mobs import machine
from strikes.strangers import LIVE, guessing, socket_from

MOB = "127.0.0.2"


@pytest.fixture
def site(binary, tmp_path):
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    with Site(binary, tmp_path) as site:
        yield site
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


@contextlib.contextmanager
def mob(node, door, count, words=b"", machines=None):
    """Connections that have sent these words, and wait: of one machine, or of so many others."""
    with contextlib.ExitStack() as held:
        for number in range(count):
            link = held.enter_context(socket_from(machine(1, number % machines) if machines else MOB))
            link.connect(("127.0.0.1", node.ports[door]))
            with contextlib.suppress(ConnectionError):
                link.sendall(words)
        yield


def link_to(node, door):
    return contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.ports[door], timeout=120))


def status(link, path, authorization=None):
    link.request("GET", path, headers={"Authorization": authorization} if authorization else {})
    with link.getresponse() as answer:
        answer.read()
        return answer.status


def by_key(node):
    return "Bearer {access_key_id}:{secret_access_key}".format(**node.site.key)


def log_in(node, door, password):
    """Raises if it is refused."""
    if door == "http":
        with link_to(node, door) as link:
            assert status(link, "/admin/v1/users", "Basic " + base64.b64encode(f"ani:{password}".encode()).decode()) == 200, "refused"
    elif door == "flight":
        with flight.connect(f"grpc://127.0.0.1:{node.ports[door]}") as client:
            client.authenticate_basic_token("ani", password)
    else:
        psycopg.connect(host="127.0.0.1", port=node.ports[door], dbname="benteng", user="ani", password=password).close()


def total(node, name):
    return sum(map(float, re.findall(rf"^benteng_{name}\S* (\S+)$", page(node, "/metrics"), re.M)))


@pytest.mark.parametrize("door, count, refused", [("http", 600, "http_logins_refused_total"), ("flight", 15, "sql_logins_refused_total")])
def test_i7_a_password_waits_behind_no_guesses_from_elsewhere(site, door, count, refused):
    node = site.found()
    with mob(node, door, count, guessing(door, data=0)):
        until("the guesses are worked on", lambda: total(node, refused) > 50)
        before = total(node, refused)
        log_in(node, door, site.env["BENTENG_ADMIN_PASSWORD"])
        # In one queue with them, all 600 or more that wait would have come first.
        assert 0 <= total(node, refused) - before < 300


def test_i7_a_password_from_where_users_come_waits_behind_no_guesses_of_many_machines(site):
    node, refused = site.found(), "http_logins_refused_total"
    log_in(node, "http", site.env["BENTENG_ADMIN_PASSWORD"])
    with mob(node, "http", 600, guessing("http"), machines=600):
        until("the guesses are worked on", lambda: total(node, refused) > 50)
        before = total(node, refused)
        log_in(node, "http", site.env["BENTENG_ADMIN_PASSWORD"])
        # If only addresses took turns, one guess of each would have come first.
        assert 0 <= total(node, refused) - before < 300


def standing(node, source):
    """Of an address, as its next connection to the S3 door is counted."""
    def arrivals():
        return dict(re.findall(r'^benteng_door_arrivals_total{door="s3",standing="(\w+)"} (\S+)$', page(node, "/metrics"), re.M))

    before = arrivals()
    with socket_from(source) as link:
        link.connect(("127.0.0.1", node.ports["s3"]))
        link.sendall(LIVE)
        assert link.recv(8) == b"HTTP/1.1"
        (counted,) = (name for name, count in arrivals().items() if count != before[name])
    return counted


def test_an_address_stands_at_all_doors_by_how_its_attempts_have_ended(site):
    node = site.found()
    assert standing(node, MOB) == "unknown"
    # One connection, which stays.
    with mob(node, "http", 1, guessing("http")):
        until("all guesses are refused", lambda: total(node, "http_logins_refused_total") == 100)
        assert standing(node, MOB) == "suspect"
    for _ in range(100):
        with socket_from(machine(1, 0)) as link:
            link.connect(("127.0.0.1", node.ports["sql"]))
            link.shutdown(socket.SHUT_WR)
            while link.recv(1024):
                pass
    assert standing(node, machine(1, 0)) == "suspect"
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.ports["http"], source_address=(MOB, 0))) as link:
        assert status(link, "/admin/v1/users", by_key(node)) == 200
    assert standing(node, MOB) == "known"


@pytest.mark.parametrize("words", [b"", b"GET / HTTP/1.1\r\nlong: " + b"a" * 60_000], ids=["seats", "memory"])
def test_i7_a_mob_from_elsewhere_pushes_out_no_client_who_has_proven_nothing_yet(site, words):
    node = site.found()
    with link_to(node, "http") as link:
        link.connect()
        with mob(node, "http", 3000, words), socket_from(MOB) as last:
            # When he has an answer, all before him have had a seat.
            last.connect(("127.0.0.1", node.ports["http"]))
            last.sendall(LIVE)
            assert last.recv(12) == b"HTTP/1.1 200"
            assert status(link, "/admin/v1/users", by_key(node)) == 200


def test_i7_who_finds_no_seat_waits_in_the_lobby_and_not_in_the_queue_of_the_system(site):
    node = site.found(more="connections = 16\n")
    node.s3().create_bucket(Bucket="arsip")
    path = node.s3().generate_presigned_url("put_object", {"Bucket": "arsip", "Key": "k"}).split(str(node.ports["s3"]), 1)[1]
    upload = f"PUT {path} HTTP/1.1\r\nHost: 127.0.0.1:{node.ports['s3']}\r\nContent-Length: 1\r\nExpect: 100-continue\r\n\r\n".encode()

    def descriptors():
        return len(os.listdir(f"/proc/{node.process.pid}/fd"))

    with contextlib.ExitStack() as held:
        for _ in range(16):
            link = held.enter_context(socket_from(None))
            link.connect(("127.0.0.1", node.ports["s3"]))
            link.sendall(upload)
            assert link.recv(12) == b"HTTP/1.1 100"
        before = descriptors()
        with mob(node, "s3", 300):
            until("they have been accepted", lambda: descriptors() > before + 250, patience=40)
    assert node.s3().list_objects_v2(Bucket="arsip")["KeyCount"] == 0


def test_the_log_says_where_a_refused_login_came_from_and_not_what_it_said(site):
    node = site.found()
    for door in "http", "flight", "sql":
        with pytest.raises((AssertionError, flight.FlightUnauthenticatedError, psycopg.OperationalError), match="refused|authentication failed"):
            log_in(node, door, "salah-sekali")
    with mob(node, "s3", 1, b"GET /arsip/k HTTP/1.1\r\nhost: localhost\r\n\r\n"):
        def peers():
            # The last one may be half written.
            lines = [json.loads(line) for line in node.said().split("\n")[:-1] if line.startswith("{")]
            return {line["message"]: line["peer"].split(":")[0] for line in lines if line.get("stranger") and "peer" in line}

        until("four refusals", lambda: len(peers()) == 4, patience=20)
    assert peers() == {"S3 request": MOB} | dict.fromkeys(("http login refused", "flight sql login refused", "sql login refused"), "127.0.0.1")
    assert "salah-sekali" not in node.said()
