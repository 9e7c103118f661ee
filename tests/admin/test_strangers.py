"""Who has not logged in cannot flood the log, keep a node from its work, or fill its memory."""

import contextlib
import http.client
import json
import re
import select
import socket
import urllib.error
import urllib.request

import pytest
from botocore.exceptions import ClientError
from processes import Site, page, until
from strikes.strangers import guessing

ROUNDS, STRANGERS = 300, 4


def test_i7_a_flood_of_strangers_is_counted_and_every_line_of_a_user_stays(binary, tmp_path):
    with Site(binary, tmp_path) as site:
        node = site.found()
        ani = node.s3()
        ani.create_bucket(Bucket="arsip")
        for _ in range(ROUNDS):
            for _ in range(STRANGERS):
                with pytest.raises(urllib.error.HTTPError, match="403") as refused:
                    urllib.request.urlopen(f"http://127.0.0.1:{node.ports['s3']}/arsip/none", timeout=30)
                refused.value.close()
            with pytest.raises(ClientError, match="NoSuchKey"):
                ani.get_object(Bucket="arsip", Key="none")

        def lines(**fields):
            # The last one may be half written.
            whole = [json.loads(line) for line in node.said().split("\n")[:-1] if line.startswith("{")]
            return [line for line in whole if fields.items() <= line.items()]

        def left_out():
            return sum(line["lines"] for line in lines(message="lines about strangers were left out", like="S3 request"))

        until("every line of the user", lambda: len(lines(principal="ani", status=404)) == ROUNDS)
        until("the count", lambda: len(lines(principal="anonymous", status=403)) + left_out() == ROUNDS * STRANGERS)
        assert left_out() > 0 and len(lines(stranger=True, status=403)) >= 100


@contextlib.contextmanager
def mob(port):
    """Hundreds of connections, each with far more requests under way than the node can answer during a test. Yields how many
    answers each has had so far, on the average."""
    with contextlib.ExitStack() as held:
        links = [held.enter_context(socket.create_connection(("127.0.0.1", port))) for _ in range(600)]
        for link in links:
            link.setblocking(False)
            link.send(b"GET /health/live HTTP/1.1\r\nhost: localhost\r\n\r\n" * 2000)
        yield lambda: sum(map(answers, links)) / len(links)


def answers(link):
    try:
        return link.recv(1 << 20).count(b"HTTP/1.1 ")
    except (BlockingIOError, ConnectionError):
        return 0


def figure(node, name):
    return float(re.search(rf"^benteng_door_{name} (\S+)$", page(node, "/metrics"), re.M)[1])


def long_waits(node, door):
    return figure(node, f'long_waits_total{{door="{door}",who="strangers"}}')


def turned_out(node, door):
    return figure(node, f'strangers_turned_out_total{{door="{door}"}}')


@contextlib.contextmanager
def user(node, door):
    """Yields what makes a user's request; all of them go over one connection, or fail."""
    key, path, headers = node.site.key, "/admin/v1/buckets", {}
    if door == "s3":
        path = node.s3().generate_presigned_url("list_buckets").split(str(node.ports[door]), 1)[1]
    else:
        headers = {"Authorization": f"Bearer {key['access_key_id']}:{key['secret_access_key']}"}
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.ports[door], timeout=60)) as link:
        def ask():
            link.request("GET", path, headers=headers)
            with link.getresponse() as answer:
                assert (answer.status, answer.will_close) == (200, False), answer.read()
                answer.read()
        ask()
        yield ask


@pytest.mark.parametrize("door", ["s3", "http"])
def test_i7_a_mob_at_one_door_waits_there_and_users_write_through_another(binary, tmp_path, door):
    with Site(binary, tmp_path) as site:
        node = site.found()
        with mob(node.ports[door]) as answered:
            for number in range(5):
                if door == "s3":
                    site.run("bucket", "create", f"arsip-{number}")
                else:
                    node.s3().create_bucket(Bucket=f"arsip-{number}")
            # If each step of a write waited for all of the mob, it would have had many hundreds.
            assert 0 < answered() < 200
        until("the mob has left", node.is_ready)
        assert long_waits(node, door) > 0 and long_waits(node, "sql") == 0


@pytest.mark.parametrize("door", ["s3", "http"])
def test_i7_a_user_stands_in_no_line_with_the_mob_at_his_own_door(binary, tmp_path, door):
    with Site(binary, tmp_path) as site:
        node = site.found()
        with user(node, door) as ask, mob(node.ports[door]) as answered:
            for _ in range(200):
                ask()
            # In one line with them, each of them would have had an answer for each of his.
            assert 0 < answered() < 100


@contextlib.contextmanager
def hoarders(port, count, words):
    """Connections that have sent these words, and wait. Yields what counts those of them that the node has not ended."""
    with contextlib.ExitStack() as held:
        ended = select.poll()
        for _ in range(count):
            link = held.enter_context(socket.create_connection(("127.0.0.1", port)))
            ended.register(link, select.POLLRDHUP)
            with contextlib.suppress(ConnectionError):
                link.sendall(words)
        yield lambda: count - len(ended.poll(0))


@pytest.mark.parametrize("door, other", [("s3", "http"), ("http", "s3")])
def test_i7_strangers_who_hold_too_much_are_turned_out_and_nobody_else(binary, tmp_path, door, other):
    head = b"GET / HTTP/1.1\r\nlong: " + b"a" * 60_000
    with Site(binary, tmp_path) as site:
        node = site.found()
        with user(node, door) as ask, hoarders(node.ports[other], 20, head) as elsewhere, hoarders(node.ports[door], 600, head):
            # There is room for 330.
            until("the oldest have gone", lambda: turned_out(node, door) >= 200)
            ask()
            assert (elsewhere(), turned_out(node, other)) == (20, 0)


def test_i7_calls_that_wait_for_their_passwords_count_as_held(binary, tmp_path):
    with Site(binary, tmp_path) as site:
        node = site.found()
        with hoarders(node.ports["flight"], 100, guessing("flight", data=0)) as left:
            until("most have gone", lambda: turned_out(node, "flight") >= 50 and left() <= 50)


def test_the_body_of_a_refused_upload_does_not_count_as_held(binary, tmp_path):
    with Site(binary, tmp_path) as site:
        node = site.found()
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.ports["s3"], timeout=60)) as link:
            link.request("PUT", "/arsip/besar", bytes(60 << 20))
            assert link.getresponse().status == 403
        assert turned_out(node, "s3") == 0


def test_i7_the_http_door_takes_no_head_beyond_64_kib(binary, tmp_path):
    with Site(binary, tmp_path) as site:
        node = site.found()
        for length, status in (60_000, 200), (66_000, 431):
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.ports["http"], timeout=60)) as link:
                link.request("GET", "/health/live", headers={"long": "a" * length})
                assert link.getresponse().status == status
