"""More clients come at once than the links between the nodes carry. What a link does carry must be of use (decision 0056)."""

import concurrent.futures, signal, time

from . import bench
from .far import site
from .limps import HEAL_MAX
from .s3 import S3

# What the nodes send each other, to what they would have to.
TRAFFIC_MAX = 1.5
# Writes a second of a crowd, to those of a few clients who also fill the link.
GOODPUT_MIN = 0.7


def run(binary, folder, options, draw):
    breaches = []
    for nodes, steps in ((3, (small_writes, repair)), (5, (downloads,))):
        (folder / str(nodes)).mkdir()
        with site(binary, folder / str(nodes), nodes) as (cluster, delay):
            S3(cluster).request(1, "PUT", "")
            for step in steps:
                for line, held in step(cluster, delay, draw):
                    print(line, flush=True)
                    breaches += [] if held else [line]
                delay.set([], 0, 1000)
                cluster.settle(HEAL_MAX)
    return "small writes, repair and downloads", breaches


def small_writes(cluster, delay, draw):
    """As each step: yields what was seen, and whether that is good."""
    def rate(clients, nodes):
        words = ("--size", "8KiB", "--concurrency", str(clients), "--seconds", "25", "--keep", *cluster.ca(1))
        return bench.end(bench.begin(cluster, "put", *words, nodes=nodes))[0]["put"]["ops_per_second"]

    delay.set([], 0, 20)
    few = rate(64, cluster.nodes)
    for nodes in ([cluster.leader() % 3 + 1], cluster.nodes):
        many = rate(1500, nodes)
        yield f"PUTs of 8 KiB a second: {few:.0f} of 64 clients, {many:.0f} of 1,500 through {len(nodes)} nodes", many >= GOODPUT_MIN * few


def repair(cluster, delay, draw):
    behind = cluster.leader() % 3 + 1
    cluster.signal(signal.SIGKILL, behind)
    mib = sum(map(len, fill(cluster, draw, 8))) >> 20
    delay.set([], 0, 10)
    before, began = delay.sent_mib(), time.monotonic()
    cluster.start(behind)
    cluster.settle(HEAL_MAX)
    sent = delay.sent_mib() - before
    yield f"{mib} MiB repaired at 10 Mbit/s in {time.monotonic() - began:.0f} s; {sent} MiB sent", sent <= TRAFFIC_MAX * mib


def downloads(cluster, delay, draw):
    bodies = fill(cluster, draw, 16)
    cluster.settle(HEAL_MAX)

    def is_whole(number):
        number %= len(bodies)
        return S3(cluster, patience=60).request(2, "GET", str(number))[2] == bodies[number]

    # A gateway holds three chunks of five itself, by chance.
    before = delay.sent_mib()
    whole = sum(map(is_whole, range(len(bodies))))
    once = delay.sent_mib() - before
    yield f"{whole} of {len(bodies)} downloads one after the other; {once} MiB sent", whole == len(bodies)
    for mbit, count in ((100, 128), (20, 16), (20, 48)):
        delay.set([], 0, mbit)
        before, began = delay.sent_mib(), time.monotonic()
        with concurrent.futures.ThreadPoolExecutor(count) as clients:
            whole = sum(clients.map(is_whole, range(count)))
        sent, needed = delay.sent_mib() - before, once * count // len(bodies)
        yield (f"{whole} of {count} downloads at once at {mbit} Mbit/s in {time.monotonic() - began:.0f} s; {sent} MiB sent for {needed}",
               whole == count and sent <= TRAFFIC_MAX * needed)


def fill(cluster, draw, count):
    """Stores objects of 8 MiB under their numbers, and returns them."""
    bodies = [draw.randbytes(8 << 20) for _ in range(count)]
    s3, node = S3(cluster), cluster.leader()
    for number, body in enumerate(bodies):
        status, _, said = s3.request(node, "PUT", str(number), body)
        if status != 200:
            raise SystemExit(f"object {number} is not stored: {status} {said[:300]!r}")
    return bodies
