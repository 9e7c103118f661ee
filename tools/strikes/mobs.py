"""Strangers, who can prove nothing, keep the doors of the leader, or of all nodes, as busy or as full as they can; an agency goes on
writing, reading and asking by SQL, and moves large objects.

The leader stays, no node passes its bound of memory, and none of the agency's requests fails: through the other nodes, and through the leader's own door.
Most mobs come from the agency's own address, as through a proxy. Beside one from elsewhere its new clients are to be served at once, too;
and so is a visitor from an address that the node has never seen, unless the mob has so many that it is as new as he.
"""

import concurrent.futures, contextlib, itertools, resource, statistics, subprocess, time

from .bench import begin, end
from .big import MEMORY_MAX
from .cluster import DOORS, Cluster
from .memory import LOADS, crowd, fill, finish, peaks, start
from .strangers import LIVE, deaf, guesses, handshakes, heads, hellos, lines, requests, socket_from, trusting

# Of PUTs, and of GETs.
SECONDS = 6
# Seconds that a new client may take beside a mob from elsewhere, the start of its process included.
NEWCOMER_MAX = 1
# Of more machines each fails too seldom to be told from a visitor, in the seconds that a mob lasts here. His times are only said then.
MACHINES_MAX = 30
# Each mob and each visitor comes from a network of his own, 127.N.0.0/16 or one address of 127.255.0.0/16: the node remembers addresses.
NETWORKS, VISITORS = itertools.count(1), itertools.count()
# The number of the node that a load balancer stands for.
BALANCER = 0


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
        for mob, count, machines, *doors in ELSEWHERE:
            breaches += beside(cluster, mob, count, doors, [cluster.leader()], machines)[0]
            cluster.settle(300)
        breaches += [f"node {node} took {mib} MiB" for node, mib in peaks(cluster).items() if mib > MEMORY_MAX]
        return f"{len(MOBS + EVERYWHERE + BESIDE_TRANSFERS + ELSEWHERE)} mobs; through nodes without one the 99th percentile was at most {slowest:.0f} ms", breaches
    finally:
        cluster.stop()


def beside(cluster, mob, count, doors, struck, machines=0):
    """The agency's requests beside one mob at the nodes `struck`, which comes from so many other `machines`: the breaches, and the worst
    99th percentile through other nodes, in ms."""
    leader, term = cluster.leader(), newest_term(cluster)
    name, front = ("balancer", BALANCER) if struck == [BALANCER] else ("leader", leader)
    what = f"{mob.__name__} of {count} at {' and '.join(doors)} of {f'the {name}' if len(struck) == 1 else 'all nodes'}" + f", from {machines} elsewhere" * bool(machines)
    ways = {"others": [node for node in cluster.nodes if node != leader], name: [front]}
    with concurrent.futures.ThreadPoolExecutor() as pool:
        rounds = mob(places(cluster, struck, doors, count, machines))
        next(rounds)
        words = ("--size", "4KiB", "--concurrency", "2", "--seconds", str(SECONDS), "--verify", *cluster.ca(leader))
        ends = {way: pool.submit(end, begin(cluster, "put,get", "--prefix", f"{way}/", *words, nodes=nodes)) for way, nodes in ways.items()}
        newcomers = {"SQL": lambda: cluster.sql(front, "SELECT 1")} | (by_other_doors(cluster, front, "s3" if "s3" in doors else "http") if machines else {})
        asked = {way: pool.submit(ask, newcomer, ends.values()) for way, newcomer in newcomers.items()}
        while not all(asking.done() for asking in asked.values()):
            next(rounds)
        rounds.close()
    breaches, slowest, told = [], 0, []
    for way, asking in asked.items():
        took, refusals = asking.result()
        breaches += [f"{what}, by {way}: {refusal}" for refusal in refusals]
        if machines and max(took) > NEWCOMER_MAX and (way != "visit" or machines <= MACHINES_MAX):
            breaches.append(f"{what}, by {way}: a new client took {max(took):.1f} s")
        told.append(f"{len(took)} new by {way}, median {statistics.median(took) * 1000:.0f} ms, at most {max(took) * 1000:.0f} ms")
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
    with concurrent.futures.ThreadPoolExecutor() as pool, contextlib.closing(mob(places(cluster, [cluster.leader()], doors, count))) as rounds:
        next(rounds)
        moved = pool.submit(crowd, cluster, *LOADS[0], f", and {mob.__name__} of {count} at {' and '.join(doors)}")
        while not moved.done():
            next(rounds)
    return moved.result()


def places(cluster, nodes, doors, count, machines=0):
    network = next(NETWORKS)
    sources = [machine(network, number) for number in range(machines)] or [None]
    return [(door, (host, ports[door]), sources[number % len(sources)])
            for number in range(count) for host, ports in map(cluster.ports.get, nodes) for door in doors]


def machine(network, number):
    return f"127.{network}.{number // 250}.{number % 250 + 1}"


def by_other_doors(cluster, node, door):
    """New clients of a node: one with a password at the HTTP door, one who writes an object, and a visitor of `door`."""
    login = {"BENTENG_ADMIN_USER": cluster.env["PGUSER"], "BENTENG_ADMIN_PASSWORD": cluster.env["PGPASSWORD"], "BENTENG_ADMIN_TOKEN": ""}
    words = ("--size", "1KiB", "--concurrency", "1", "--requests", "1", "--prefix", "new/", *cluster.ca(node))

    def put():
        if errors := end(begin(cluster, "put", *words, nodes=[node]))[1]:
            raise SystemExit(errors[0])

    def visit():
        host, ports = cluster.ports[node]
        try:
            with socket_from(machine(255, next(VISITORS))) as link:
                link.settimeout(60)
                link.connect((host, ports[door]))
                with trusting().wrap_socket(link) as secured:
                    secured.sendall(LIVE)
                    if secured.recv(8) != b"HTTP/1.1":
                        raise SystemExit("no answer")
        except OSError as failed:
            raise SystemExit(repr(failed)) from failed
    return {"password": lambda: cluster.cli(node, "user", "list", env=login), "S3": put, "visit": visit}


def ask(newcomer, others):
    """Calls `newcomer` once a second, until the `others` are done: how many seconds each took, and what failed."""
    took, refusals = [], []
    while not took or concurrent.futures.wait(others, timeout=1).not_done:
        began = time.monotonic()
        try:
            newcomer()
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
# After the connections: from how many machines.
ELSEWHERE = ((handshakes, 3000, 1, "sql"), (handshakes, 8000, 1, "s3"), (handshakes, 900, 30, *SEATED), (guesses, 900, 1, "http"),
             (guesses, 900, 10, "http", "flight"), (hellos, 1500, 1, *SEATED), (requests, 900, 1, "s3", "http"), (requests, 3000, 1, "s3"),
             (handshakes, 2000, 2000, "s3", "http", "sql"), (guesses, 900, 900, "http"), (hellos, 1500, 1500, "s3", "http", "sql"))
