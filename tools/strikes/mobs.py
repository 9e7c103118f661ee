"""Strangers, who can prove nothing, keep the doors of the leader, or of all nodes, as busy or as full as they can; an agency goes on
writing, reading and asking by SQL, and moves large objects.

The leader stays, no node passes its bound of memory, and none of the agency's requests fails: through the other nodes, and through the leader's own door.
"""

import concurrent.futures, contextlib, resource, subprocess, time

from .bench import begin, end
from .big import MEMORY_MAX
from .cluster import DOORS, Cluster
from .memory import LOADS, crowd, fill, finish, peaks, start
from .strangers import deaf, guesses, handshakes, heads, hellos, lines, requests

# Of PUTs, and of GETs.
SECONDS = 6


def run(binary, folder, options, draw):
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    cluster = Cluster(binary, folder, limits=f"[limits]\nworkers = {options.count or 1}\n", tls=True, doors=(*DOORS, "otlp", "syslog", "syslog_tls"))
    try:
        cluster.form()
        cluster.add()
        cluster.add()
        cluster.settle(300)
        breaches, slowest = [], 0
        for mob, count, *doors in MOBS:
            found, p99 = beside(cluster, mob, count, doors, [cluster.leader()])
            breaches, slowest = breaches + found, max(slowest, p99)
            cluster.settle(300)
        for mob, count, *doors in EVERYWHERE:
            breaches += beside(cluster, mob, count, doors, cluster.nodes)[0]
            cluster.settle(300)
        size, _ = LOADS[0]
        breaches += fill(cluster) + finish(cluster, size, (start(cluster, "put", size, 4, f"{size}/"), 0.1))
        for mob, count, *doors in BESIDE_TRANSFERS:
            breaches += beside_transfers(cluster, mob, count, doors)
        breaches += [f"node {node} took {mib} MiB" for node, mib in peaks(cluster).items() if mib > MEMORY_MAX]
        return f"{len(MOBS + EVERYWHERE + BESIDE_TRANSFERS)} mobs; through nodes without one the 99th percentile was at most {slowest:.0f} ms", breaches
    finally:
        cluster.stop()


def beside(cluster, mob, count, doors, struck):
    """The agency's requests beside one mob at the nodes `struck`: the breaches, and the worst 99th percentile through other nodes, in ms."""
    what = f"{mob.__name__} of {count} at {' and '.join(doors)} of {'the leader' if len(struck) == 1 else 'all nodes'}"
    leader, term = cluster.leader(), newest_term(cluster)
    ways = {"others": [node for node in cluster.nodes if node != leader], "leader": [leader]}
    with concurrent.futures.ThreadPoolExecutor() as pool:
        rounds = mob(places(cluster, struck, doors) * count)
        next(rounds)
        words = ("--size", "4KiB", "--concurrency", "2", "--seconds", str(SECONDS), "--verify", *cluster.ca(leader))
        ends = {way: pool.submit(end, begin(cluster, "put,get", "--prefix", f"{way}/", *words, nodes=nodes)) for way, nodes in ways.items()}
        asked = pool.submit(ask, cluster, leader, ends.values())
        while not asked.done():
            next(rounds)
        rounds.close()
    took, refusals = asked.result()
    breaches, slowest = [f"{what}, by SQL: {refusal}" for refusal in refusals], 0
    told = [f"{len(took)} SQL sessions, at most {max(took) * 1000:.0f} ms"]
    for way, ended in ends.items():
        # A bench that finds no bucket gives no report.
        lines, errors = ({}, [ended.exception()]) if ended.exception() else ended.result()
        slowest = max([slowest, *(line["p99_ms"] for line in lines.values() if way == "others")])
        breaches += [f"{what}, through {way}: {error}" for error in errors]
        told += [f"{op} through {way} {line['requests']} done, p50 {line['p50_ms']:.0f} ms, p99 {line['p99_ms']:.0f}" for op, line in lines.items()]
    cluster.wait("the site has a leader", 60, cluster.leader)
    if (now := newest_term(cluster)) != term:
        breaches.append(f"{what}: term {term} became {now}")
    print(f"{what}: {'; '.join(told)}; {max(peaks(cluster).values())} MiB so far", flush=True)
    return breaches, slowest


def beside_transfers(cluster, mob, count, doors):
    """The large transfers of `memory` beside one mob at the leader; breaches."""
    with concurrent.futures.ThreadPoolExecutor() as pool, contextlib.closing(mob(places(cluster, [cluster.leader()], doors) * count)) as rounds:
        next(rounds)
        moved = pool.submit(crowd, cluster, *LOADS[0], f", and {mob.__name__} of {count} at {' and '.join(doors)}")
        while not moved.done():
            next(rounds)
    return moved.result()


def places(cluster, nodes, doors):
    return [(door, (host, ports[door])) for host, ports in map(cluster.ports.get, nodes) for door in doors]


def ask(cluster, node, others):
    """Logs in and asks, once a second, until the `others` are done: how many seconds each took, and what failed."""
    took, refusals = [], []
    while not took or concurrent.futures.wait(others, timeout=1).not_done:
        began = time.monotonic()
        try:
            cluster.sql(node, "SELECT 1")
        except (SystemExit, subprocess.TimeoutExpired) as failed:
            refusals.append(str(failed))
        took.append(time.monotonic() - began)
    return took, refusals


def newest_term(cluster):
    return max(int(cluster.metrics(node)["benteng_raft_term"]) for node in cluster.nodes)


SEATED = (*DOORS, "otlp")
# What they do, with how many connections, at which doors. A door has 1,024 seats.
MOBS = ((requests, 900, "s3"), (requests, 900, "http"), (handshakes, 900, "s3"), (handshakes, 3000, "s3"),
        (handshakes, 900, "http", "flight"), (handshakes, 900, "rpc"), (handshakes, 900, "sql"), (handshakes, 3000, "sql"),
        (handshakes, 900, "otlp", "syslog_tls"),
        # The node works off what their sockets hold for minutes: the later mobs find it busy.
        (lines, 900, "syslog"),
        (hellos, 900, *SEATED), (heads, 900, "s3", "http"), (deaf, 900, "s3", "http"), (guesses, 900, "flight"), (guesses, 900, "http", "otlp"))
EVERYWHERE = ((requests, 300, "s3", "http"), (handshakes, 150, *SEATED))
BESIDE_TRANSFERS = ((hellos, 900, *SEATED), (requests, 900, "s3", "http"))
