"""Who has not logged in cannot flood the log, nor keep a node from its work."""

import contextlib
import json
import re
import socket
import urllib.error
import urllib.request

import pytest
from botocore.exceptions import ClientError
from processes import Site, page, until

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
    except BlockingIOError:
        return 0


def long_waits(node, door):
    return float(re.search(rf'^benteng_door_long_waits_total{{door="{door}"}} (\S+)$', page(node, "/metrics"), re.M)[1])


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
