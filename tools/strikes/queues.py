"""The routers between the nodes are thin and have deep queues, which one transfer fills. Other clients must go on, and the
nodes keep their connections (decision 0057)."""

import shutil, signal, time

from . import bench
from .far import site
from .limps import HEAL_MAX
from .outage import LOG_KEPT

ROUND_TRIP_MS = 10
SLICE_SECONDS = 10


def run(binary, folder, options, draw):
    # What fills the queue; Mbit/s; ms that the queue holds.
    ways = ((upload, 20, 300), (upload, 20, 600), (upload, 8, 300), (log, 20, 600), (state, 20, 600))
    breaches = []
    with site(binary, folder, 3) as (cluster, delay):
        fill(cluster, "read/", "100", 100)
        for transfer, mbit, queue_ms in ways:
            what, start = f"{transfer.__name__} at {mbit} Mbit/s behind {queue_ms} ms", transfer(cluster)
            delay.set(cluster.nodes, ROUND_TRIP_MS, 1000)
            delay.narrow(mbit, queue_ms)
            errors = beside(cluster, what, start)
            breaches += [f"{what}: {error}" for error in errors[:3]]
            delay.set([], 0, 1000)
            cluster.settle(HEAL_MAX)
    return f"{len(ways)} transfers", breaches


def beside(cluster, what, start):
    """Small requests through the nodes that run now, until the transfer has ended. Returns errors."""
    nodes, before, began = cluster.nodes, dropped(cluster), time.monotonic()
    outcome, errors, slowest = start(), [], 0
    while (failed := outcome()) is None and time.monotonic() - began < HEAL_MAX:
        words = ("--size", "100", "--concurrency", "3", "--seconds", str(SLICE_SECONDS), "--keep", *cluster.ca(1))
        running = {op: bench.begin(cluster, op, "--prefix", prefix, *words, nodes=nodes) for op, prefix in (("put", "new/"), ("get", "read/"))}
        for op, process in running.items():
            try:
                lines, met = bench.end(process)
                slowest = max(slowest, lines[op]["max_ms"])
            except SystemExit as refused:
                met = [refused]
            errors += met
    lost = dropped(cluster) - before
    print(f"{what}: ended within {time.monotonic() - began:.0f} s; the slowest request beside it took {slowest:.0f} ms; "
          f"{len(failed or []) + len(errors)} errors, {lost} connections dropped", flush=True)
    return ([f"{lost} connections were dropped"] if lost else []) + (["it does not end"] if failed is None else failed) + errors


def upload(cluster):
    """As each transfer: prepares, and returns what starts it. That returns what tells its errors, or None while it lasts."""
    def start():
        words = ("--prefix", "large/", "--size", "8MiB", "--concurrency", "2", "--requests", "2", "--keep", *cluster.ca(1))
        process = bench.begin(cluster, "put", *words, nodes=[cluster.leader()])
        return lambda: None if process.poll() is None else bench.end(process)[1]
    return start


def log(cluster):
    """A node comes back, 40 MiB behind."""
    behind = stop_follower(cluster)
    fill(cluster, "missed/", "8KiB", 5_000)
    return lambda: launch(cluster, behind)


def state(cluster):
    """A node has lost its state, and its log no longer begins at the start."""
    fill(cluster, "purged/", "10", LOG_KEPT)
    cluster.wait("all logs are purged", HEAL_MAX, lambda: all("raft log purged" in text for text in logs(cluster)))
    behind = stop_follower(cluster)
    shutil.rmtree(cluster.data_dir(behind) / "kv")
    return lambda: launch(cluster, behind)


def stop_follower(cluster):
    follower = cluster.leader() % 3 + 1
    cluster.signal(signal.SIGKILL, follower)
    return follower


def launch(cluster, node):
    cluster.launch(node)
    return lambda: [] if cluster.serves(node) else None


def fill(cluster, prefix, size, count):
    bench.bench(cluster, "put", "--prefix", prefix, "--size", size, "--concurrency", "64", "--requests", str(count),
                "--seconds", "600", "--keep", *cluster.ca(1))


def logs(cluster):
    return [path.read_text() for path in cluster.dir.glob("node-*.log")]


def dropped(cluster):
    return sum(text.count("dropping a connection that does not move") for text in logs(cluster))
