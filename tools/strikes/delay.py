"""Long ways between nodes, beneath the kernel's own TCP. Many kernels lack netem: packets wait in a process of ours."""

import contextlib, fcntl, heapq, itertools, multiprocessing, os, select, struct, time

# linux/if_tun.h
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x1, 0x1000
# Debian's. It fills whatever queue there is.
CONGESTION = "cubic"


class Delay:
    """All that the nodes of a `Network` send each other goes through here. Clients stay near."""

    def __init__(self, network):
        self.network = network
        fork = multiprocessing.get_context("fork")
        # Seconds of one way, by node. Of two the longer counts.
        self.ways = fork.RawArray("d", 256)
        # Of the router behind each node: seconds for a byte, and seconds that its queue holds.
        self.router = fork.RawArray("d", 2)
        self.carried = fork.RawValue("Q")
        self.devices = {node: self.lay(node) for node in network.names}
        self.process = fork.Process(target=self.carry, daemon=True)
        self.process.start()

    def lay(self, node):
        """Routes a node's packets for the others into a device; returns our end of it."""
        network, name = self.network, self.network.names[node]
        device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"far", IFF_TUN | IFF_NO_PI))
        network.inside(network.hub, "ip", "link", "set", "far", "netns", name)
        network.inside(name, "ip", "addr", "add", network.address(node), "dev", "far")
        network.inside(name, "ip", "link", "set", "far", "txqueuelen", "10000", "up")
        for other in set(network.names) - {node}:
            network.inside(name, "ip", "route", "add", network.address(other), "dev", "far", "congctl", CONGESTION)
        return device

    def set(self, nodes, round_trip_ms, mbit):
        """These nodes are so far from all others. Each node sends at most `mbit` Mbit/s, through a queue of 20 ms."""
        self.router[:] = 0, 0
        for node, name in self.network.names.items():
            self.ways[node] = round_trip_ms / 2000 if node in nodes else 0
            self.network.inside(name, "tc", "qdisc", "replace", "dev", "far", "root", "tbf", "rate", f"{mbit}mbit",
                                "burst", "32k", "latency", "20ms")

    def narrow(self, mbit, queue_ms):
        """Until the next `set` a router behind each node passes on so much. Linux keeps its own queue short; this one it cannot see."""
        self.router[:] = 8e-6 / mbit, queue_ms / 1000

    def sent_mib(self):
        """By all nodes to each other so far, with the headers of packets."""
        return self.carried.value >> 20

    def carry(self):
        # A network does not wait for a processor.
        os.nice(-15)
        under_way, numbers, free = [], itertools.count(), [0.0] * 256
        while True:
            wait = max(0, under_way[0][0] - time.monotonic()) if under_way else None
            for device in select.select(self.devices.values(), [], [], wait)[0]:
                with contextlib.suppress(BlockingIOError):
                    for _ in range(64):
                        packet = os.read(device, 2048)
                        if packet[0] >> 4 == 4:
                            # A node's number is the last byte of its address (RFC 791).
                            sender, receiver = packet[15], packet[19]
                            now, (a_byte, queue) = time.monotonic(), self.router
                            if free[sender] > now + queue:
                                continue
                            free[sender] = max(free[sender], now) + len(packet) * a_byte
                            due = free[sender] + max(self.ways[sender], self.ways[receiver])
                            heapq.heappush(under_way, (due, next(numbers), receiver, packet))
            while under_way and under_way[0][0] <= time.monotonic():
                _, _, receiver, packet = heapq.heappop(under_way)
                self.carried.value += os.write(self.devices[receiver], packet)

    def close(self):
        self.process.kill()
        self.process.join()
        for device in self.devices.values():
            os.close(device)
