"""Strangers, who can prove nothing, keep the doors of the leader, or of all nodes, as busy as they can; an agency goes on writing,
reading and asking by SQL.

The leader stays, no node passes its bound of memory, and none of the agency's requests fails: through the other nodes, and through the leader's own door.
"""

import collections, concurrent.futures, contextlib, resource, selectors, socket, ssl, subprocess, time

from .bench import begin, end
from .big import MEMORY_MAX
from .cluster import DOORS, Cluster
from .memory import peaks

# Of PUTs, and of GETs.
SECONDS = 6
# What a client of PostgreSQL says, and has answered, before TLS.
SSL_REQUEST = b"\0\0\0\x08\x04\xd2\x16\x2f"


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
        breaches += [f"node {node} took {mib} MiB" for node, mib in peaks(cluster).items() if mib > MEMORY_MAX]
        return f"{len(MOBS + EVERYWHERE)} mobs; through nodes without one the 99th percentile was at most {slowest:.0f} ms", breaches
    finally:
        cluster.stop()


def beside(cluster, mob, count, doors, struck):
    """The agency's requests beside one mob at the nodes `struck`: the breaches, and the worst 99th percentile through other nodes, in ms."""
    what = f"{mob.__name__} of {count} at {' and '.join(doors)} of {'the leader' if len(struck) == 1 else 'all nodes'}"
    leader, term = cluster.leader(), newest_term(cluster)
    places = [(door, (host, ports[door])) for host, ports in map(cluster.ports.get, struck) for door in doors]
    ways = {"others": [node for node in cluster.nodes if node != leader], "leader": [leader]}
    with concurrent.futures.ThreadPoolExecutor() as pool:
        rounds = mob(places * count)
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


def trusting():
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


def requests(places):
    """Each connection sends requests without waiting for answers, and takes those as they come. Yields after each round."""
    many = b"GET /health/live HTTP/1.1\r\nhost: localhost\r\n\r\n" * 256
    context = trusting()
    with selectors.DefaultSelector() as ready, contextlib.ExitStack() as held:
        for _, address in places:
            connection = held.enter_context(context.wrap_socket(socket.create_connection(address)))
            connection.setblocking(False)
            ready.register(connection, selectors.EVENT_READ | selectors.EVENT_WRITE)
        while True:
            for key, events in ready.select(0.1):
                try:
                    if events & selectors.EVENT_WRITE:
                        with contextlib.suppress(ssl.SSLWantWriteError):
                            key.fileobj.send(many)
                    while key.fileobj.recv(1 << 16):
                        pass
                except ssl.SSLWantReadError:
                    continue
                except OSError:
                    pass
                ready.unregister(key.fileobj)
            yield
            # The sockets hold work for much longer.
            time.sleep(0.5)


def lines(places):
    """Each connection sends syslog as fast as it is taken. Yields after each round."""
    many = b"<13>Jan  4 08:00:00 router app: text\n" * 2048
    with contextlib.ExitStack() as held:
        connections = [held.enter_context(socket.create_connection(address)) for _, address in places]
        while True:
            for connection in connections:
                with contextlib.suppress(BlockingIOError):
                    connection.send(many, socket.MSG_DONTWAIT)
            yield
            time.sleep(0.5)


def handshakes(places):
    """Each connection sends the same first message of TLS, which costs the node a key and a signature; when that has come,
    it begins anew. Yields after each round."""
    out = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        trusting().wrap_bio(ssl.MemoryBIO(), out).do_handshake()
    hello, idle = out.read(), collections.deque(places)
    with selectors.DefaultSelector() as ready:
        try:
            while True:
                while idle:
                    connection, place = socket.socket(), idle.popleft()
                    door, address = place
                    connection.setblocking(False)
                    connection.connect_ex(address)
                    ready.register(connection, selectors.EVENT_WRITE, (place, [SSL_REQUEST] * (door == "sql") + [hello]))
                for key, events in ready.select(0.1):
                    place, unsaid = key.data
                    with contextlib.suppress(OSError):
                        if unsaid and (events & selectors.EVENT_WRITE or key.fileobj.recv(1)):
                            key.fileobj.send(unsaid.pop(0))
                            ready.modify(key.fileobj, selectors.EVENT_READ, key.data)
                            continue
                    ready.unregister(key.fileobj)
                    key.fileobj.close()
                    idle.append(place)
                yield
        finally:
            for key in ready.get_map().values():
                key.fileobj.close()


# What they do, with how many connections, at which doors. A door has 1,024 seats.
MOBS = ((requests, 900, "s3"), (requests, 900, "http"), (handshakes, 900, "s3"), (handshakes, 3000, "s3"),
        (handshakes, 900, "http", "flight"), (handshakes, 900, "rpc"), (handshakes, 900, "sql"), (handshakes, 3000, "sql"),
        (handshakes, 900, "otlp", "syslog_tls"), (lines, 900, "syslog"))
EVERYWHERE = ((requests, 300, "s3", "http"), (handshakes, 150, "s3", "http", "sql", "flight", "rpc", "otlp"))
