"""Wrong passwords have a budget, and a refusal says nothing of the password or the user (decision 0067).

A budget fills again with time, however slow this machine is. So what is to be refused is tried, behind a wrong password, until it is."""

import base64
import contextlib
import http.client
import itertools
import json
import socket
import struct

import psycopg
import pytest
from processes import Site, until
from pyarrow import flight
from strikes.mobs import machine

HERE, ELSEWHERE = "127.0.0.1", "127.0.0.2"
WRONG = (f"tebakan-{number}" for number in itertools.count())
DOORS = ("http", "iceberg", "flight", "sql")


@pytest.fixture
def site(binary, tmp_path):
    with Site(binary, tmp_path) as site:
        yield site


def refusal(node, door, password, user="ani", source=HERE):
    """What he is told, without the name; None if he is let in. Only clients of HTTP can choose their `source`."""
    try:
        if door == "flight":
            with flight.connect(f"grpc://127.0.0.1:{node.ports[door]}") as client:
                client.authenticate_basic_token(user, password)
        elif door == "sql":
            psycopg.connect(host="127.0.0.1", port=node.ports[door], dbname="benteng", user=user, password=password).close()
        else:
            return by_http(node, door, f"{user}:{password}", source)
    except (flight.FlightUnauthenticatedError, psycopg.OperationalError) as refused:
        return str(refused).split("gRPC client debug context")[0].replace(f'"{user}"', "")
    return None


def by_http(node, door, login, source):
    asked = ("GET", "/admin/v1/users") if door == "http" else ("POST", "/iceberg/v1/oauth/tokens", "grant_type=client_credentials")
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.ports["http"], timeout=120, source_address=(source, 0))) as link:
        link.request(*asked, headers={"Authorization": "Basic " + base64.b64encode(login.encode()).decode()})
        with link.getresponse() as answer:
            assert answer.status in (200, 401)
            return None if answer.status == 200 else answer.read().decode()


def right(site):
    return site.env["BENTENG_ADMIN_PASSWORD"]


@pytest.mark.parametrize("door", DOORS)
def test_guesses_at_one_door_count_at_all_and_the_right_password_is_told_what_a_wrong_one_is(site, door):
    node = site.found()
    assert all(refusal(node, door, next(WRONG)) for _ in range(9))
    assert refusal(node, door, right(site)) is None
    for other in DOORS:
        told = until(f"a refusal at {other}", lambda: refusal(node, door, next(WRONG)) and refusal(node, other, right(site)), patience=30)
        assert "wait a minute" in told
        assert told == refusal(node, other, next(WRONG)) == refusal(node, other, right(site), user="nobody")
    assert refusal(node, "http", right(site), source=ELSEWHERE) is None
    assert refusal(node, "http", site.key["secret_access_key"], user=site.key["access_key_id"]) is None

    def warned():
        # The last one may be half written.
        lines = [json.loads(line) for line in node.said().split("\n")[:-1] if line.startswith("{")]
        return {(line["principal"], line["peer"].split(":")[0]) for line in lines if line["message"] == "too many wrong passwords"}

    assert until("a warning", warned, patience=20) == {("ani", HERE)}
    assert "tebakan" not in node.said()


def test_many_machines_share_a_budget_and_keep_nobody_out_where_he_works(site):
    node, machines = site.found(), (machine(1, number) for number in itertools.count())

    def from_a_new_address(password):
        return refusal(node, "http", password, source=next(machines))

    assert all(from_a_new_address(next(WRONG)) for _ in range(30))
    until("a refusal", lambda: from_a_new_address(next(WRONG)) and from_a_new_address(right(site)), patience=30)
    assert [refusal(node, door, right(site)) for door in DOORS] == [None] * len(DOORS)


def test_a_new_password_lets_in_at_once_who_has_forgotten_his(site):
    node = site.found()
    first = site.json("user", "create", "budi", "--role", "admin")["password"]
    until("a refusal", lambda: refusal(node, "sql", next(WRONG), "budi") and refusal(node, "sql", first, "budi"), patience=60)
    assert refusal(node, "sql", site.json("user", "password", "budi")["password"], "budi") is None


def test_a_program_that_repeats_an_old_password_keeps_nobody_out(site):
    node = site.found()
    assert all(refusal(node, door, "yang lama") for door in ("http", "iceberg", "flight") for _ in range(15))
    assert refusal(node, "sql", right(site)) is None


def test_the_limit_can_be_turned_off(site):
    node = site.found(more="wrong_passwords = 0\n")
    assert all(refusal(node, "http", next(WRONG)) for _ in range(40))
    assert refusal(node, "http", right(site)) is None


def salt(node, user):
    """That the SQL door shows for a name. Source: RFC 5802, section 5.1."""
    startup, first = b"\0\3\0\0user\0%s\0\0" % user, b"n,,n=,r=nonce"
    initial = b"SCRAM-SHA-256\0" + struct.pack(">i", len(first)) + first
    with socket.create_connection(("127.0.0.1", node.ports["sql"]), timeout=60) as link, link.makefile("rb") as answers:
        for kind, body in (b"", startup), (b"p", initial):
            link.sendall(kind + struct.pack(">i", len(body) + 4) + body)
            answer = answers.read(struct.unpack(">ci", answers.read(5))[1] - 4)
    return answer.split(b",s=")[1]


def test_no_second_node_or_start_gives_away_which_names_are_users(site):
    first, names = site.found(), (b"ani", b"nobody", b"nobody-else")
    shown = [salt(first, name) for name in names]
    first.end()
    first.start()
    until("the node", first.is_ready)
    for node in first, site.add("second"):
        assert [salt(node, name) for name in names] == shown
    assert len(set(shown)) == len(names)
