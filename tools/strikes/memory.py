"""Many clients move large objects through all nodes at once, over TLS; with the default limits no node takes more than the
512 MiB of design §2 (I7). Small objects come first, so that the ordered store has filled its own share.

Nodes have one worker and one arena of the allocator, as `benteng dev` starts them on two cores.
"""

import os

from .bench import begin, end
from .big import MEMORY_MAX
from .cluster import Cluster
from .process import memory

# Seconds of each operation.
SECONDS = 5
# Size of an object, and clients of each node.
LOADS = (("16MiB", 16), ("8MiB", 60), ("3MiB", 60), ("1MiB", 200))
# Of 4 KiB: more than cache and write buffers hold.
SMALL = 50_000


def run(binary, folder, options, draw):
    os.environ.setdefault("MALLOC_CONF", "narenas:1")
    cluster = Cluster(binary, folder, limits="[limits]\nworkers = 1\n", tls=True)
    try:
        cluster.form()
        while len(cluster.nodes) < (options.count or 3):
            cluster.add()
        cluster.wait("the site is whole", 300, cluster.whole)
        small = start(cluster, "put,get", "4KiB", 20, "small/", "--requests", str(SMALL), "--seconds", "600")
        breaches = finish(cluster, "small objects", small)
        briefly = ("--seconds", str(SECONDS))
        for size, clients in LOADS:
            kept = f"{size}/"
            breaches += finish(cluster, f"{size}, 4 clients a node", start(cluster, "put", size, 4, kept, *briefly))
            both = [start(cluster, op, size, clients, prefix, *briefly) for op, prefix in (("get", kept), ("put", f"more-{kept}"))]
            breaches += finish(cluster, f"{size}, {clients} readers and writers a node", *both)
        breaches += [f"node {node} took {mib} MiB" for node, mib in peaks(cluster).items() if mib >= MEMORY_MAX]
        cluster.wait("the site is whole", 300, cluster.whole)
        return f"{len(cluster.nodes)} nodes took at most {max(peaks(cluster).values())} MiB", breaches
    finally:
        cluster.stop()


def start(cluster, ops, size, clients, prefix, *words):
    return begin(cluster, ops, "--size", size, "--concurrency", str(clients * len(cluster.nodes)), "--prefix", prefix,
                 "--keep", "--verify", *cluster.ca(cluster.nodes[0]), *words)


def finish(cluster, what, *benches):
    """Waits for benches and tells their rates; breaches. Of the uploads a tenth may be told to slow down."""
    told, breaches = [], []
    for lines, errors in map(end, benches):
        breaches += [f"{what}: {error}" for error in errors if "status 503" not in error]
        for op, line in lines.items():
            told.append(f"{op} {line['mib_per_second']:.0f} MiB/s, {line['errors']} failed")
            if line["errors"] > (line["requests"] / 10 if op == "put" else 0):
                breaches.append(f"{what}: {line['errors']} of {op} failed, {line['requests']} were done")
    now = memory(cluster.processes[cluster.nodes[0]].pid)
    print(f"{what}: {'; '.join(told)}; MiB at most: {list(peaks(cluster).values())}, "
          f"of the program's file {now['VmRSS'] - now['RssAnon'] >> 20}", flush=True)
    return breaches


def peaks(cluster):
    return {node: memory(cluster.processes[node].pid)["VmHWM"] >> 20 for node in cluster.nodes}
