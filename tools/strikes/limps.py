"""A node lives and answers, but its link is slow or loses packets, or its disk hangs. The others must go on as if it were down
(decision 0034)."""

import contextlib, itertools, os, time

from . import bench
from .cluster import Cluster, run as command
from .load import Load
from .process import memory

DISK_GIB = 12
MEMORY_MAX = 512 << 20
HEAL_MAX = 300.0
# Size, clients, seconds.
LOADS = (("4KiB", 4, 10), ("64KiB", 4, 10), ("16MiB", 4, 25))


def run(binary, folder, options, draw):
    with contextlib.ExitStack() as stack:
        for node in (1, 2, 3):
            stack.enter_context(own_disk(folder / f"node-{node}"))
        # Three nodes share this machine, as those of `benteng dev` do.
        cluster = Cluster(binary, folder, netns=True, limits="[limits]\nworkers = 1\n")
        stack.callback(cluster.stop)
        cluster.form()
        cluster.add()
        cluster.add()
        return strike(cluster, draw)


def strike(cluster, draw):
    cluster.settle(HEAL_MAX)
    load = Load(cluster, draw, workers=1, light=True)
    load.start()
    breaches = puts(cluster, "all are well", cluster.nodes)
    faults = (("the leader's disk hangs", hung_disk, True), ("a follower's disk hangs", hung_disk, False),
              ("the leader's link is slow", slow_link, True), ("a follower's link is slow", slow_link, False),
              ("the leader's link loses packets", lossy_link, True), ("the leader's link drops large packets", narrow_link, True))
    for what, fault, leads in faults:
        leader = cluster.leader()
        struck = leader if leads else draw.choice([node for node in cluster.nodes if node != leader])
        others = [node for node in cluster.nodes if node != struck]
        with fault(cluster, struck):
            breaches += puts(cluster, what, others)
            if fault is hung_disk:
                breaches += [f"{what}: {untold}" for untold in is_told(cluster, struck, others)]
        began = time.monotonic()
        cluster.settle(HEAL_MAX)
        print(f"healthy after {time.monotonic() - began:.0f} s", flush=True)
    acknowledged = load.stop()
    return f"{len(faults)} faults, {acknowledged} writes read back", breaches + load.verdict()


def puts(cluster, what, nodes):
    """Loads these nodes, and prints how they fare. Returns breaches."""
    breaches, figures = [], []
    for size, clients, seconds in LOADS:
        # A fast machine must not fill the disks.
        most = ("--requests", "60") if size == "16MiB" else ()
        words = ("--prefix", f"{size}/", "--size", size, "--concurrency", str(clients), "--seconds", str(seconds), "--keep")
        try:
            lines, errors = bench.end(bench.begin(cluster, "put", *words, *most, *cluster.ca(nodes[0]), nodes=nodes))
            line = lines["put"]
            figures.append(f"{size} {line['ops_per_second']:.1f}/s, p50 {line['p50_ms']:.0f} ms")
        except SystemExit as failed:
            errors = [failed]
            figures.append(f"{size} failed")
        breaches += [f"{what}: {error}" for error in errors[:1]]
    peaks = [memory(cluster.processes[node].pid)["VmHWM"] for node in cluster.nodes]
    print(f"{what}: {'; '.join(figures)}; so far at most {', '.join(str(peak >> 20) for peak in peaks)} MiB", flush=True)
    if max(peaks) > MEMORY_MAX:
        breaches.append(f"{what}: a node has taken {max(peaks) >> 20} MiB")
    return breaches


def is_told(cluster, struck, others):
    """Who is not told of a disk that hangs."""
    if cluster.serves(struck):
        yield "its node says that it is ready"
    notes = cluster.ask("status", others).get("notes", [])
    if not any(f"the disk of node {cluster.ids[struck]} hangs" in note for note in notes):
        yield f"the status says {notes}"


@contextlib.contextmanager
def own_disk(folder):
    """A file system at `folder`, in a file beside it."""
    image = folder.with_suffix(".ext4")
    folder.mkdir()
    command("mkfs.ext4", "-q", "-F", image, f"{DISK_GIB}G")
    command("mount", "-o", "loop,discard", image, folder)
    try:
        (folder / "lost+found").rmdir()
        yield
    finally:
        command("umount", "--lazy", folder)


@contextlib.contextmanager
def hung_disk(cluster, node):
    """No write ends."""
    folder = cluster.dir / f"node-{node}"
    if not os.path.ismount(folder):
        raise SystemExit(f"{folder} has no file system of its own: the machine's would freeze")
    command("fsfreeze", "--freeze", folder)
    try:
        yield
    finally:
        command("fsfreeze", "--unfreeze", folder)


@contextlib.contextmanager
def slow_link(cluster, node):
    """As a port that has fallen back to 100 Mbit/s."""
    port = ("dev", f"v{node}", "root")
    cluster.network.inside(cluster.network.hub, "tc", "qdisc", "add", *port, "tbf", "rate", "100mbit", "burst", "128k", "latency", "20ms")
    try:
        yield
    finally:
        cluster.network.inside(cluster.network.hub, "tc", "qdisc", "del", *port)


@contextlib.contextmanager
def lossy_link(cluster, node, packets="numgen random mod 100 < 5"):
    """Between this node and the others such packets are lost: one in twenty."""
    cluster.network.set_cuts([link for link in itertools.permutations(cluster.nodes, 2) if node in link], packets)
    try:
        yield
    finally:
        cluster.network.set_cuts([])


@contextlib.contextmanager
def narrow_link(cluster, node):
    """As a tunnel, or a switch without jumbo frames, that tells nobody what it drops."""
    def join_at_most(segments):
        for name in cluster.network.names.values():
            cluster.network.inside(name, "ip", "link", "set", "eth", "gso_max_segs", str(segments))

    # Else the filter sees many packets as one.
    join_at_most(1)
    try:
        with lossy_link(cluster, node, "ip length > 1400"):
            yield
    finally:
        join_at_most(65535)
