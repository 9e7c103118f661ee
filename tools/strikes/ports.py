"""Ports of 127.0.0.1 for servers that do not listen yet."""

import collections, errno, random, socket

# Higher ones go to connections: one could take a node's before it listens, or while it is down.
UNUSED = random.SystemRandom().sample(range(10_000, 32_000), 22_000)
# Other processes keep off the newest ones, `benteng dev` too (cluster/src/dev/ports.rs). Each takes a descriptor.
CLAIMS, CLAIMS_MAX = collections.deque(), 256


def free_ports(count):
    """Ports that are free for TCP and UDP, and that no other call has given or will give."""
    found = []
    while len(found) < count:
        if claim(port := UNUSED.pop()):
            found.append(port)
    return found


def claim(port):
    """Whether the port is free, and this process's from now on."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as name, socket.socket() as tcp, \
            socket.socket(type=socket.SOCK_DGRAM) as udp:
        try:
            name.bind(f"\0benteng-dev-port-{port}")
            tcp.bind(("127.0.0.1", port))
            udp.bind(("127.0.0.1", port))
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise
            return False
        CLAIMS.append(name.dup())
    if len(CLAIMS) > CLAIMS_MAX:
        CLAIMS.popleft().close()
    return True
