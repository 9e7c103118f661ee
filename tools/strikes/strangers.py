"""What anybody can do at a node's doors, without any credentials. Each mob takes its places, one for each connection: a door,
its address, and the address to come from, or None; it yields after each round. Who is let go comes again."""

import base64, collections, contextlib, itertools, select, selectors, socket, ssl, struct, time

# What a client of PostgreSQL says, and has answered, before TLS.
SSL_REQUEST = b"\0\0\0\x08\x04\xd2\x16\x2f"
IP_BIND_ADDRESS_NO_PORT = 24
LIVE = b"GET /health/live HTTP/1.1\r\nhost: localhost\r\n\r\n"
CALLS = {"flight": b"/arrow.flight.protocol.FlightService/Handshake", "otlp": b"/opentelemetry.proto.collector.logs.v1.LogsService/Export"}


def socket_from(source):
    """A socket of the machine at `source`: all of 127.0.0.0/8 are this one."""
    connection = socket.socket()
    if source:
        # Else each would keep a port from all others, also when it has ended (ip(7)).
        connection.setsockopt(socket.IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, 1)
        connection.bind((source, 0))
    return connection


def trusting():
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


def requests(places):
    """Each connection sends requests without waiting for answers, and takes those as they come."""
    many, context, idle = LIVE * 256, trusting(), collections.deque(places)
    with selectors.DefaultSelector() as ready:
        try:
            for turn in itertools.count():
                for connection, place in arrivals(idle, turn, lambda _, connection: context.wrap_socket(connection)):
                    connection.setblocking(False)
                    ready.register(connection, selectors.EVENT_READ | selectors.EVENT_WRITE, place)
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
                    key.fileobj.close()
                    idle.append(key.data)
                yield
                # The sockets hold work for much longer.
                time.sleep(0.5)
        finally:
            for key in ready.get_map().values():
                key.fileobj.close()


def lines(places):
    """Each connection sends syslog as fast as it is taken."""
    many = b"<13>Jan  4 08:00:00 router app: text\n" * 2048
    with contextlib.ExitStack() as held:
        connections = [held.enter_context(socket_from(source)) for *_, source in places]
        for connection, (_, address, _) in zip(connections, places):
            connection.connect(address)
        while True:
            for connection in connections:
                with contextlib.suppress(BlockingIOError):
                    connection.send(many, socket.MSG_DONTWAIT)
            yield
            time.sleep(0.5)


def handshakes(places):
    """Each connection sends the same first message of TLS, which costs the node a key and a signature; when that has come,
    it begins anew."""
    out = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        trusting().wrap_bio(ssl.MemoryBIO(), out).do_handshake()
    hello, idle = out.read(), collections.deque(places)
    with selectors.DefaultSelector() as ready:
        try:
            while True:
                while idle:
                    door, address, source = place = idle.popleft()
                    connection = socket_from(source)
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


def hellos(places):
    """Each connection sends nearly all of the longest first message of TLS."""
    message = b"\1" + (65_000).to_bytes(3) + bytes(63_996)
    records = b"".join(struct.pack(">BHH", 22, 0x301, 16_000) + message[at:at + 16_000] for at in range(0, 64_000, 16_000))
    return hoarding(places, lambda door: records, tls=False)


def heads(places):
    """Each connection sends nearly all of the longest head that HTTP's library takes by default, or that the doors take."""
    lengths = collections.deque((400_000, 60_000))
    return hoarding(places, lambda door: lengths.rotate() or b"GET / HTTP/1.1\r\nlong: " + b"a" * lengths[0])


def deaf(places):
    """Each connection sends more requests than sockets hold answers, and takes none."""
    return hoarding(places, lambda door: LIVE * 2000)


def guesses(places):
    """Each connection tries passwords: one after the other, or with as many calls at once, and as many bytes, as HTTP/2 lets it.
    From the agency's own address it is always the same one: different ones keep its user out, and are meant to (decision 0067)."""
    elsewhere = all(source for *_, source in places)
    words = {door: guessing(door, different=elsewhere) for door in {door for door, *_ in places}}
    return hoarding(places, words.get)


def guessing(door, data=15, different=False):
    """What a connection of `guesses` sends; so many of its calls have `data`."""
    def guess(number):
        return b"Basic " + base64.b64encode(b"kepala:not-the-password-%d" % (number * different))

    def head(number):
        fields = {b":method": b"POST", b":scheme": b"https", b":authority": b"localhost", b":path": CALLS[door],
                  b"content-type": b"application/grpc", b"te": b"trailers", b"authorization": guess(number)}
        return b"".join(bytes([0, len(name)]) + name + bytes([len(value)]) + value for name, value in fields.items())

    if door not in CALLS:
        return b"".join(b"GET /admin/v1/users HTTP/1.1\r\nhost: localhost\r\nauthorization: " + guess(number) + b"\r\n\r\n" for number in range(100))
    streams = range(1, 2 * (128 if door == "flight" else 32), 2)
    return b"".join([b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", frame(4, 0, 0, b""), *(frame(1, 4, stream, head(stream)) for stream in streams),
                     *(frame(0, 0, stream, bytes(16_000)) for stream in streams[:data])])


def frame(kind, flags, stream, payload):
    """Source: RFC 9113, section 4.1."""
    return len(payload).to_bytes(3) + struct.pack(">BBI", kind, flags, stream) + payload


def hoarding(places, words, tls=True):
    """Each connection sends the `words` of its door, reads nothing, and stays."""
    context, idle, held, ended = trusting(), collections.deque(places), {}, select.poll()
    context.set_alpn_protocols(["h2", "http/1.1"])

    def greet(door, connection):
        if door == "sql":
            connection.sendall(SSL_REQUEST)
            connection.recv(1)
        if tls:
            connection = context.wrap_socket(connection)
        connection.sendall(words(door))
        return connection

    # Little of what the node answers fits into the sockets, and all that is said.
    options = ((socket.SOL_SOCKET, socket.SO_RCVBUF, 4096), (socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1400), (socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 20))
    try:
        for turn in itertools.count():
            for connection, place in arrivals(idle, turn, greet, options):
                held[connection.fileno()] = connection, place
                ended.register(connection, select.POLLRDHUP)
            yield
            for number, _ in ended.poll(100):
                ended.unregister(number)
                connection, place = held.pop(number)
                connection.close()
                idle.append(place)
    finally:
        for connection, _ in held.values():
            connection.close()


def arrivals(idle, turn, greet, options=()):
    """New connections for the `idle` places, each with its place: all in the first `turn`, later for a moment."""
    until = time.monotonic() + (0.3 if turn else 60)
    for _ in range(len(idle)):
        if time.monotonic() > until:
            return
        door, address, source = place = idle.popleft()
        connection = socket_from(source)
        try:
            for option in options:
                connection.setsockopt(*option)
            connection.settimeout(2)
            connection.connect(address)
            connection = greet(door, connection)
        except OSError:
            connection.close()
            idle.append(place)
        else:
            yield connection, place
