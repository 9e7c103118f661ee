"""A node of a large site is down for long, then replaced, while clients write as fast as they can. The other strikes have
sites whose whole state is sent in a moment."""

import signal, time

from . import bench
from .cluster import Cluster
from .load import Load
from .process import memory

# More entries than a log keeps unless somebody is waited for.
LOG_KEPT = 32_000
HEAL_MAX = 900.0
MEMORY_MAX = 512 << 20
SLICE_SECONDS = 10


def run(binary, folder, options, draw):
    # Three nodes share this machine, as those of `benteng dev` do.
    cluster = Cluster(binary, folder, limits="[limits]\nworkers = 1\n")
    try:
        cluster.form()
        cluster.add()
        cluster.add()
        cluster.wait("three nodes vote", HEAL_MAX, cluster.healed)
        return strike(cluster, options.objects, draw)
    finally:
        cluster.stop()


def strike(cluster, objects, draw):
    breaches = []

    def put(what, size, nodes, *until):
        words = ("--prefix", f"{what}/", "--size", size, "--concurrency", "64", "--keep", *until)
        lines, errors = bench.end(bench.begin(cluster, "put", *words, nodes=nodes))
        line = lines["put"]
        print(f"{what}: {line['requests']} PUTs of {size}, {line['ops_per_second']:.0f}/s, p99 {line['p99_ms']:.0f} ms, "
              f"the slowest {line['max_ms']:.0f} ms", flush=True)
        breaches.extend(f"{what}: {error}" for error in errors)
        return line["requests"]

    stored = {"before": ("8KiB", objects), "meanwhile": ("9KiB", max(LOG_KEPT, objects // 4))}
    store = lambda what, nodes: put(what, stored[what][0], nodes, "--requests", str(stored[what][1]), "--seconds", "3600")
    store("before", cluster.nodes)
    leader = cluster.leader()
    lost = draw.choice([node for node in cluster.nodes if node != leader])
    cluster.signal(signal.SIGKILL, lost)
    survivors = cluster.nodes
    store("meanwhile", survivors)
    put("down", "256", survivors, "--seconds", str(SLICE_SECONDS))

    load = Load(cluster, draw, workers=1, light=True)
    load.start()
    fresh = cluster.join(replaces=lost)
    cluster.forget(lost)
    cluster.launch(fresh)
    began, written = time.monotonic(), 0
    while not cluster.healed() and time.monotonic() - began < HEAL_MAX:
        written += put(f"healing-{time.monotonic() - began:.0f}s", "256", survivors, "--seconds", str(SLICE_SECONDS))
    took = time.monotonic() - began
    load.stop()
    if not cluster.healed():
        return f"{written} writes meanwhile", [*breaches, f"the new node has not caught up within {took:.0f} s"]

    snapshots = (cluster.dir / f"node-{fresh}.log").read_text().count("a snapshot is pulled")
    peaks = [memory(cluster.processes[node].pid)["VmHWM"] for node in cluster.nodes]
    if snapshots != 1:
        breaches.append(f"it took {snapshots} snapshots")
    if max(peaks) > MEMORY_MAX:
        breaches.append(f"a node took {max(peaks) >> 20} MiB")
    for what, (size, count) in stored.items():
        words = ("--prefix", f"{what}/", "--size", size, "--requests", str(count), "--seconds", "3600", "--verify", "--keep")
        breaches += bench.end(bench.begin(cluster, "get", *words, nodes=[fresh]))[1]
    return (f"whole after {took:.0f} s, {snapshots} snapshots and {written} writes meanwhile; "
            f"at most {', '.join(str(peak >> 20) for peak in peaks)} MiB"), breaches + load.verdict()
