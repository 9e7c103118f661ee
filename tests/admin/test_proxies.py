"""Behind HAProxy, as `ops/haproxy.cfg` sets it up, a node still tells its clients apart (decision 0068)."""

import base64
import contextlib
import http.client
import itertools
import json
import ssl
from pathlib import Path

import boto3
import psycopg
import pytest
from processes import Node, Site, until
from pyarrow import flight
from strikes.balancer import PROXY, USUAL, haproxy
from strikes.ports import free_ports
from strikes.strangers import LIVE, socket_from

USER, GUESSER = "127.0.0.2", "127.0.0.3"
BEHIND = {"BENTENG_LISTEN__PROXIES": f"192.0.2.0/24,{PROXY}"}


@pytest.fixture
def site(binary, tmp_path):
    with Site(binary, tmp_path) as site:
        yield site


@contextlib.contextmanager
def before(node, header):
    """The ports of a balancer. Of its three nodes only the second is there."""
    closed = dict.fromkeys(USUAL.values(), free_ports(1)[0])
    with haproxy(node.site.folder, [closed, node.ports, closed], ca(node), header) as (ports, said):
        until("the others are left out", lambda: all(f"benteng-flight/node-{number} is DOWN" in said() for number in (1, 3)))
        yield ports


def ca(node):
    return f"{node.data_dir}/ca.pem"


def status(node, port, source, password):
    trust = ssl.create_default_context(cafile=ca(node))
    with contextlib.closing(http.client.HTTPSConnection("127.0.0.1", port, timeout=120, source_address=(source, 0), context=trust)) as link:
        link.request("GET", "/admin/v1/users", headers={"Authorization": "Basic " + base64.b64encode(f"ani:{password}".encode()).decode()})
        with link.getresponse() as answer:
            return answer.status


def peers(node, message):
    # The last one may be half written.
    lines = [json.loads(line) for line in node.said().split("\n")[:-1] if line.startswith("{")]
    return {line["peer"].split(":")[0] for line in lines if line["message"].startswith(message)}


@pytest.mark.parametrize("header", ["send-proxy-v2", "send-proxy"])
def test_clients_of_all_doors_are_served_and_told_apart(site, header):
    node = site.found(more="[tls]\nloopback = true\n", env=BEHIND)
    password, wrong = site.env["BENTENG_ADMIN_PASSWORD"], (f"tebakan-{number}" for number in itertools.count())
    with before(node, header) as ports:
        s3 = boto3.client("s3", endpoint_url=f"https://127.0.0.1:{ports['s3']}", region_name="us-east-1", verify=ca(node),
                          aws_access_key_id=site.key["access_key_id"], aws_secret_access_key=site.key["secret_access_key"])
        s3.create_bucket(Bucket="arsip")
        s3.put_object(Bucket="arsip", Key="k", Body=b"isi" * 100_000)
        assert s3.get_object(Bucket="arsip", Key="k")["Body"].read() == b"isi" * 100_000
        with psycopg.connect(host="127.0.0.1", port=ports["sql"], dbname="benteng", user="ani", password=password,
                             sslmode="verify-full", sslrootcert=ca(node)) as session:
            assert session.execute("SELECT 1").fetchall() == [(1,)]
        with flight.connect(f"grpc+tls://127.0.0.1:{ports['flight']}", tls_root_certs=Path(ca(node)).read_bytes()) as client:
            client.authenticate_basic_token("ani", password)

        def is_kept_out():
            return [status(node, ports["http"], GUESSER, tried) for tried in (next(wrong), password)] == [401, 401]

        until("the guesser's budget is spent", is_kept_out, patience=60)
        assert status(node, ports["http"], USER, password) == 200
    assert until("a warning", lambda: peers(node, "too many wrong passwords")) == {GUESSER}
    assert peers(node, "sql session opened") == {"127.0.0.1"}
    assert not peers(node, "no PROXY header"), "its checks of health have one, too"


def test_only_a_proxy_is_believed_and_it_must_say_whom_it_brings(site):
    node, header = site.found(env=BEHIND), b"PROXY TCP4 192.0.2.7 127.0.0.1 4711 7401\r\n"

    def answer(door, source, words):
        with socket_from(source) as link, contextlib.suppress(ConnectionResetError):
            link.settimeout(60)
            link.connect(("127.0.0.1", node.ports[door]))
            link.sendall(words)
            return link.recv(12)
        return b""

    for door in "s3", "http":
        assert answer(door, PROXY, header + LIVE) == answer(door, USER, LIVE) != b""
        assert answer(door, USER, header + LIVE) == b"HTTP/1.1 400"
    preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
    assert answer("otlp", PROXY, header + preface)
    assert [answer(door, PROXY, preface) for door in ("otlp", *USUAL.values())] == [b""] * 5
    assert until("a warning", lambda: peers(node, "no PROXY header")) == {PROXY}


def test_a_proxy_that_is_no_address_is_named(site):
    node = Node(site, "first", site.folder / "first")
    node.file.write_text(node.file.read_text().replace("[listen]\n", '[listen]\nproxies = ["balancer"]\n'))
    assert '`listen.proxies` names "balancer"' in site.run("init", "--config", str(node.file), code=1)
