"""Nodes stand in different towns, or the network is thinner than its clients' (decision 0055)."""

import contextlib, signal, time

from . import bench
from .cluster import Cluster
from .delay import Delay
from .limps import HEAL_MAX, puts
from .load import Load

# How many nodes are far, the leader first; the round trip in ms; Mbit/s.
WAYS = ((3, 0, 100), (3, 50, 100), (1, 100, 100), (3, 120, 100), (3, 300, 100))
RESUME_MAX = 30.0


def run(binary, folder, options, draw):
    with site(binary, folder, 3) as (cluster, delay):
        return strike(cluster, delay, draw)


@contextlib.contextmanager
def site(binary, folder, nodes):
    """A healthy cluster of so many, and the ways between them."""
    with contextlib.ExitStack() as stack:
        cluster = Cluster(binary, folder, netns=True, limits="[limits]\nworkers = 1\n")
        stack.callback(cluster.stop)
        cluster.form()
        for _ in range(nodes - 1):
            cluster.add()
        delay = stack.enter_context(contextlib.closing(Delay(cluster.network)))
        cluster.settle(HEAL_MAX)
        yield cluster, delay


def strike(cluster, delay, draw):
    load, breaches = Load(cluster, draw, workers=1, light=True), []
    load.start()
    for count, round_trip, mbit in WAYS:
        what, leader = f"{count} of 3 at {round_trip} ms, {mbit} Mbit/s", cluster.leader()
        delay.set(cluster.nodes if count == 3 else [leader], round_trip, mbit)
        breaches += puts(cluster, what, cluster.nodes)
        # As one `aws s3 cp`.
        breaches += [f"{what}: {error}" for error in crowd(cluster, 10, "8MiB")[1][:1]]
        began = time.monotonic()
        cluster.settle(HEAL_MAX)
        print(f"healthy after {time.monotonic() - began:.0f} s; a new leader after {elect(cluster, load):.1f} s", flush=True)
    load.stop()
    # More than the gateway has room for: some may be refused, but not most.
    delay.set([], 0, 200)
    done, errors = crowd(cluster, 24, "16MiB")
    if done < 16:
        breaches.append(f"{done} of 24 uploads at once have ended: {errors[:1]}")
    delay.set([], 0, 1000)
    return f"{len(WAYS)} networks, {load.acknowledged} writes read back", breaches + load.verdict()


def crowd(cluster, count, size):
    """So many uploads at once through one node. Returns how many have ended well, and errors."""
    words = ("--prefix", "crowd/", "--size", size, "--concurrency", str(count), "--requests", str(count), "--keep")
    lines, errors = bench.end(bench.begin(cluster, "put", *words, *cluster.ca(1), nodes=[1]))
    print(f"{lines['put']['requests']} of {count} uploads of {size} at once, {lines['put']['mib_per_second']:.1f} MiB/s", flush=True)
    return lines["put"]["requests"], errors


def elect(cluster, load):
    """All start anew, so that they must dial, and then lose their leader. Returns the seconds until a write is acknowledged."""
    nodes = cluster.nodes
    load.stop()
    cluster.signal(signal.SIGKILL, *nodes)
    load.move_on()
    cluster.start(*nodes)
    load.start()
    cluster.settle(HEAL_MAX)
    leader = cluster.leader()
    cluster.signal(signal.SIGKILL, leader)
    load.move_on()
    lost = time.monotonic()
    # Its last answers are still under way.
    cluster.wait("a write is acknowledged again", RESUME_MAX, lambda: load.acked_after(lost + 1))
    took = time.monotonic() - lost
    cluster.start(leader)
    cluster.settle(HEAL_MAX)
    return took
