"""Requests that bring rows share one bound of memory, and who stalls within it keeps nobody out (I7)."""

import gzip
import http.client
import re
import struct
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path

import grpc
import pytest
from processes import Site

BODY_MAX = 16 << 20
LONG = b"a" * (32 << 10)
ROWS = BODY_MAX // len(LONG)


@pytest.fixture
def node(binary, tmp_path):
    with Site(binary, tmp_path) as site:
        # What the allocator keeps for later is no request's.
        yield site.found(env=dict.fromkeys(("MALLOC_CONF", "_RJEM_MALLOC_CONF"), "dirty_decay_ms:0"))


def varint(n):
    return bytes([n]) if n < 128 else bytes([n & 127 | 128]) + varint(n >> 7)


def field(number, octets):
    return varint(number << 3 | 2) + varint(len(octets)) + octets


def logs(rows=ROWS):
    """The resource is sent once, and stands in each row."""
    resource = field(1, field(1, b"k") + field(2, field(1, LONG)))
    return field(1, field(1, resource) + field(2, field(2, b"") * rows))


def samples():
    """So do labels. Snappy: one literal."""
    labels = b"".join(field(1, field(1, name) + field(2, value)) for name, value in [(b"__name__", b"m"), (b"k", LONG)])
    now = int(time.time() * 1000)
    plain = field(1, labels + b"".join(field(2, b"\x10" + varint(now + n)) for n in range(ROWS)))
    return varint(len(plain)) + struct.pack("<BI", 63 << 2, len(plain) - 1) + plain


def lines(length):
    return (b"m v=1\n" + (b"#" + LONG + b"\n") * ROWS)[:length]


def headers(node):
    # Under one key rows go all the way but are stored once: writing them to files is not measured.
    return {"authorization": "Token {access_key_id}:{secret_access_key}".format(**node.site.key), "idempotency-key": "one"}


def begin(node, path, body, more):
    link = http.client.HTTPConnection("127.0.0.1", node.ports["http"], timeout=300)
    link.request("POST", "/ingest" + path, body, headers(node) | more)
    return closing(link)


def post(node, path, body, more):
    with begin(node, path, body, more) as link:
        answer = link.getresponse()
        busy = "dropped by Prometheus" if path == "/api/v1/write" else "again"
        return {200: "stored", 204: "stored", 429: busy, 503: "again"}.get(answer.status) or answer.read()


def export(node, body):
    with grpc.insecure_channel(f"127.0.0.1:{node.ports['otlp']}", [("grpc.enable_http_proxy", 0)]) as channel:
        call = channel.unary_unary("/opentelemetry.proto.collector.logs.v1.LogsService/Export")
        try:
            return call(body, metadata=list(headers(node).items())) or "stored"
        except grpc.RpcError as refused:
            return "again" if refused.code() == grpc.StatusCode.UNAVAILABLE else refused.details()


def peak_mib(node):
    return int(re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{node.process.pid}/status").read_text())[1]) >> 10


def test_i7_many_small_requests_that_become_large_take_bounded_memory(node):
    """Each has under 40 KiB and becomes 16 MiB: 512 MiB by each of four ways."""
    protobuf = {"content-type": "application/x-protobuf"}
    records, series, packed = logs(), samples(), gzip.compress(lines(BODY_MAX))
    ways = [
        lambda: post(node, "/v1/logs", records, protobuf),
        lambda: export(node, records),
        lambda: post(node, "/api/v1/write", series, protobuf),
        lambda: post(node, "/write", packed, {"content-encoding": "gzip"}),
    ]
    assert [send() for send in ways] == ["stored"] * 4
    before = peak_mib(node)
    with ThreadPoolExecutor(128) as senders:
        answers = set(senders.map(lambda send: send(), ways * 32))
    assert peak_mib(node) - before < 320
    assert answers - {"again"} == {"stored"}
    assert export(node, records) == "stored"


def test_i7_senders_who_announce_much_and_stall_keep_nobody_out(node):
    with ExitStack() as stalled:
        for _ in range(4):
            stalled.enter_context(begin(node, "/write", lines(300 << 10), {"content-length": str(BODY_MAX)}))
            assert [post(node, "/write", lines(length), {}) for length in (6, 1 << 20)] == ["stored"] * 2


def test_i7_short_lines_to_a_wide_table_are_refused_before_they_are_filled_up(node):
    """360 KB would become 460 MiB of NULLs, and that several times over."""
    wide = b"m v=1" + b"".join(b",f%d=1" % n for n in range(990))
    assert post(node, "/write", wide, {}) == "stored"
    before = peak_mib(node)
    answer = post(node, "/write", b"m v=1\n" * 60_000, {"idempotency-key": "many"})
    assert peak_mib(node) - before < 200
    assert "send fewer rows" in str(answer)
    # No two of these fit one batch: who is left for the next is answered too.
    with ThreadPoolExecutor(4) as senders:
        answers = senders.map(lambda _: post(node, "/write", b"m v=1\n" * 2_200, {}), range(4))
    assert list(answers) == ["stored"] * 4


def test_what_no_batch_can_hold_is_not_asked_for_again(node):
    with ThreadPoolExecutor(4) as senders:
        *small, large = senders.map(lambda rows: export(node, logs(rows)), [1, 1, 1, 16 * ROWS + 1])
    assert small == ["stored"] * 3 and "send fewer rows" in large
