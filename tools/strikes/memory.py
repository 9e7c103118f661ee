"""Many clients move large objects through all nodes at once, over TLS; with the default limits no node takes more than the
512 MiB of design §2 (I7). Small objects come first, so that the ordered store has filled its own share; more of them go on
beside the large ones, and in the end queries that spill.

Nodes have one worker, as `benteng dev` starts them on two cores.
"""

import concurrent.futures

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
# Sorts 100 MB; two at once have all that a node gives to queries.
ROWS = 100_000
SORT = f"SELECT max(n) FROM (SELECT row_number() OVER (ORDER BY repeat(md5(v::text), 32)) n FROM generate_series(1, {ROWS}) t(v))"


def run(binary, folder, options, draw):
    cluster = Cluster(binary, folder, limits="[limits]\nworkers = 1\n", tls=True)
    try:
        cluster.form()
        while len(cluster.nodes) < (options.count or 3):
            cluster.add()
        cluster.wait("the site is whole", 300, cluster.whole)
        breaches = fill(cluster)
        for size, clients in LOADS:
            breaches += finish(cluster, f"{size}, 4 clients a node", (start(cluster, "put", size, 4, f"{size}/"), 0.1))
            breaches += crowd(cluster, size, clients)
        with concurrent.futures.ThreadPoolExecutor(2 * len(cluster.nodes)) as analysts:
            answers = [analysts.submit(cluster.sql, node, SORT, 300) for node in 2 * cluster.nodes]
            while True:
                breaches += crowd(cluster, *LOADS[0], ", and two sorts")
                if all(answer.done() for answer in answers):
                    break
        breaches += [f"a sort has answered {answer.result()!r}" for answer in answers if answer.result().split()[-1] != str(ROWS)]
        breaches += [f"node {node} took {mib} MiB" for node, mib in peaks(cluster).items() if mib >= MEMORY_MAX]
        cluster.wait("the site is whole", 300, cluster.whole)
        return f"{len(cluster.nodes)} nodes took at most {max(peaks(cluster).values())} MiB", breaches
    finally:
        cluster.stop()


def fill(cluster):
    """Lets the ordered store take its share; breaches."""
    small = start(cluster, "put,get", "4KiB", 20, "small/", "--requests", str(SMALL), "--seconds", "600")
    return finish(cluster, "small objects", (small, 0))


def crowd(cluster, size, clients, beside=""):
    """Of the large uploads a tenth may be told to slow down; nothing else may fail."""
    return finish(cluster, f"{size}, {clients} readers and writers a node{beside}",
                  (start(cluster, "get", size, clients, f"{size}/"), 0),
                  (start(cluster, "put", size, clients, f"more-{size}/"), 0.1),
                  (start(cluster, "put", "4KiB", 1, "beside/"), 0))


def start(cluster, ops, size, clients, prefix, *words):
    return begin(cluster, ops, "--size", size, "--concurrency", str(clients * len(cluster.nodes)), "--prefix", prefix,
                 "--keep", "--verify", *cluster.ca(cluster.nodes[0]), *(words or ("--seconds", str(SECONDS))))


def finish(cluster, what, *benches):
    """Waits for benches, each with the share of its requests that may be refused, and tells their rates; breaches."""
    told, breaches = [], []
    for bench, refused in benches:
        lines, errors = end(bench)
        breaches += [f"{what}: {error}" for error in errors if "status 503" not in error]
        for op, line in lines.items():
            told.append(f"{op} {line['mib_per_second']:.0f} MiB/s, p99 {line['p99_ms'] / 1000:.1f} s, {line['errors']} failed")
            if line["errors"] > line["requests"] * refused:
                breaches.append(f"{what}: {line['errors']} of {op} failed, {line['requests']} were done")
    now = memory(cluster.processes[cluster.nodes[0]].pid)
    print(f"{what}: {'; '.join(told)}; MiB at most: {list(peaks(cluster).values())}, "
          f"of the program's file {now['VmRSS'] - now['RssAnon'] >> 20}", flush=True)
    return breaches


def peaks(cluster):
    return {node: memory(cluster.processes[node].pid)["VmHWM"] >> 20 for node in cluster.nodes}
