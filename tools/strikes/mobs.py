"""Strangers, who can prove nothing, keep the doors of the leader as busy as they can; an agency goes on writing and reading.

The leader stays, and none of the agency's requests fails: through the other nodes, and through the leader's own door.
"""

import collections, concurrent.futures, contextlib, resource, selectors, socket, ssl, time

from .bench import begin, end
from .cluster import Cluster

# Of PUTs, and of GETs.
SECONDS = 6


def run(binary, folder, options, draw):
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    cluster = Cluster(binary, folder, limits=f"[limits]\nworkers = {options.count or 1}\n", tls=True)
    try:
        cluster.form()
        cluster.add()
        cluster.add()
        cluster.settle(300)
        breaches, slowest = [], 0
        for mob, count, *doors in MOBS:
            found, p99 = beside(cluster, mob, count, doors)
            breaches, slowest = breaches + found, max(slowest, p99)
            cluster.settle(300)
        return f"{len(MOBS)} mobs; through other nodes the 99th percentile was at most {slowest:.0f} ms", breaches
    finally:
        cluster.stop()


def beside(cluster, mob, count, doors):
    """The agency's requests beside one mob: the breaches, and the worst 99th percentile through other nodes, in ms."""
    what = f"{mob.__name__} of {count} at {' and '.join(doors)}"
    leader, term = cluster.leader(), newest_term(cluster)
    host, ports = cluster.ports[leader]
    ways = {"others": [node for node in cluster.nodes if node != leader], "leader": [leader]}
    with concurrent.futures.ThreadPoolExecutor() as pool:
        rounds = mob([(host, ports[door]) for door in doors] * count)
        next(rounds)
        words = ("--size", "4KiB", "--concurrency", "2", "--seconds", str(SECONDS), "--verify", *cluster.ca(leader))
        ends = {way: pool.submit(end, begin(cluster, "put,get", "--prefix", f"{way}/", *words, nodes=nodes)) for way, nodes in ways.items()}
        while not all(ended.done() for ended in ends.values()):
            next(rounds)
        rounds.close()
    breaches, told, slowest = [], [], 0
    for way, ended in ends.items():
        # A bench that finds no bucket gives no report.
        lines, errors = ({}, [ended.exception()]) if ended.exception() else ended.result()
        slowest = max([slowest, *(line["p99_ms"] for line in lines.values() if way == "others")])
        breaches += [f"{what}, through {way}: {error}" for error in errors]
        told += [f"{op} through {way} {line['requests']} done, p50 {line['p50_ms']:.0f} ms, p99 {line['p99_ms']:.0f}" for op, line in lines.items()]
    cluster.wait("the site has a leader", 60, cluster.leader)
    if (now := newest_term(cluster)) != term:
        breaches.append(f"{what}: term {term} became {now}")
    print(f"{what}: {'; '.join(told)}", flush=True)
    return breaches, slowest


def newest_term(cluster):
    return max(int(cluster.metrics(node)["benteng_raft_term"]) for node in cluster.nodes)


def trusting():
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


def requests(addresses):
    """Each connection sends requests without waiting for answers, and takes those as they come. Yields after each round."""
    many = b"GET /health/live HTTP/1.1\r\nhost: localhost\r\n\r\n" * 256
    context = trusting()
    with selectors.DefaultSelector() as ready, contextlib.ExitStack() as held:
        for address in addresses:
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


def handshakes(addresses):
    """Each connection sends the same first message of TLS, which costs the node a key and a signature; when that has come,
    it begins anew. Yields after each round."""
    out = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        trusting().wrap_bio(ssl.MemoryBIO(), out).do_handshake()
    hello, idle = out.read(), collections.deque(addresses)
    with selectors.DefaultSelector() as ready:
        try:
            while True:
                while idle:
                    connection, address = socket.socket(), idle.popleft()
                    connection.setblocking(False)
                    connection.connect_ex(address)
                    ready.register(connection, selectors.EVENT_WRITE, address)
                for key, events in ready.select(0.1):
                    with contextlib.suppress(OSError):
                        if events & selectors.EVENT_WRITE:
                            key.fileobj.send(hello)
                            ready.modify(key.fileobj, selectors.EVENT_READ, key.data)
                            continue
                    ready.unregister(key.fileobj)
                    key.fileobj.close()
                    idle.append(key.data)
                yield
        finally:
            for key in ready.get_map().values():
                key.fileobj.close()


# What they do, with how many connections, at which doors. A door has 1,024 seats.
MOBS = ((requests, 900, "s3"), (requests, 900, "http"), (handshakes, 900, "s3"), (handshakes, 3000, "s3"),
        (handshakes, 900, "http", "flight"), (handshakes, 900, "rpc"))
