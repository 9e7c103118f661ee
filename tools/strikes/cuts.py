"""Power cuts beneath real file systems: of a site's only node, while it grows, and of one or all of three.

kill -9 leaves the page cache, and the simulator has neither RocksDB nor a kernel. Here all goes that was not flushed to the
drive. A node must start by itself after that, serve all that was acknowledged, take nothing for damage, and lose no room (I1, J2, I7).
"""

import contextlib, json, shutil, signal, time

from . import bench
from .archive import ARCHIVED, archive
from .cluster import Cluster, run as command
from .drive import FILE_SYSTEMS, Drive
from .load import Load

# Memtables so small that cuts meet flushes and merges.
LIMITS = "[limits]\nworkers = 1\nkv_cache_mib = 32\nkv_write_buffer_mib = 8\nrequests_mib = 64\nsql_mib = 32\n"
# Beside the writes that are read back, to fill memtables and segments.
CHURN = ("--size", "8KiB", "--concurrency", "16", "--seconds", "600", "--prefix", "churn/", "--keep")
VERIFY_EVERY = 10
RESUME_MAX, HEAL_MAX, SCRUB_MAX = 60.0, 600.0, 1800.0
DAMAGE = ("damaged_found", "log_damaged_found", "store_rebuilt", "rows_differing")


def run(binary, folder, options, draw):
    told, breaches = [], []
    for kind in [options.file_system] if options.file_system else FILE_SYSTEMS:
        (folder / kind).mkdir()
        with contextlib.closing(Powered(binary, folder / kind, kind, draw)) as site:
            figures, found = strike(site, options.count or 40, draw)
        told.append(f"{kind}: {figures}")
        breaches += [f"{kind}: {breach}" for breach in found]
        if not (found or options.keep):
            shutil.rmtree(folder / kind)
    return "; ".join(told), breaches


def strike(site, count, draw):
    site.form()
    load = Load(site, draw)
    breaches = archive(site, 1, "PUT") + cuts(site, load, count // 2, draw)
    load.start()
    site.add()
    site.add()
    load.stop()
    site.wait("three nodes hold everything", HEAL_MAX, lambda: site.healed() and site.whole())
    breaches += cuts(site, load, count - count // 2, draw)
    breaches += [breach for node in site.nodes for breach in archive(site, node, "GET")]
    load.read += ARCHIVED * len(site.nodes)
    purges = sum(log.read_text().count("raft log purged") for log in site.dir.glob("node-*.log"))
    return f"{site.cuts} cuts, {purges} purges of a log, {load.acknowledged} writes acknowledged, {load.read} reads", breaches


def cuts(site, load, count, draw):
    """So many cuts of running nodes, then a reading of every key and byte. Returns breaches."""
    breaches = []
    for number in range(1, count + 1):
        if number % VERIFY_EVERY == 1:
            load.start()
        with churn(site):
            time.sleep(draw.uniform(0.5, 5.0))
            nodes = draw.choice((site.nodes, site.nodes, (draw.choice(site.nodes),)))
            # A process that follows a killed one finds in the page cache what may not be on the drive.
            is_killed = draw.random() < 0.2
            site.signal(signal.SIGKILL, *nodes) if is_killed else site.cut(*nodes)
        load.move_on()
        if is_killed or draw.random() < 0.25:
            site.cut_a_start(*nodes)
        site.start(*nodes)
        served = time.monotonic()
        site.wait("a write is acknowledged again", RESUME_MAX, lambda: load.acked_after(served), *site.nodes)
        if number % VERIFY_EVERY == 0 or number == count:
            load.stop()
            breaches += load.verdict(again=number == count)
            print(f"{site.kind}, {len(site.nodes)} nodes: {site.cuts} cuts, {load.acknowledged} writes acknowledged, "
                  f"{load.read} reads, {len(breaches)} breaches", flush=True)
    site.wait("the site is whole", HEAL_MAX, site.whole, *site.nodes)
    return breaches + damage(site) + waste(site)


@contextlib.contextmanager
def churn(site):
    with bench.begin(site, "put", *CHURN) as process:
        try:
            yield
        finally:
            process.kill()


def damage(site):
    """What a scrub finds now, and what a node has taken for damage before."""
    site.cli(site.nodes[0], "scrub", "run", "--wait", timeout=SCRUB_MAX)
    nodes = json.loads(site.cli(site.nodes[0], "scrub", "status", "--output", "json"))["nodes"]
    return [f"node {line['node']}: {what} {line['scrub'][what]}" for line in nodes for what in DAMAGE if line["scrub"][what]]


def waste(site):
    """Room that a drive has given to no file (I7)."""
    breaches = []
    for node, drive in site.drives.items():
        files, used = drive.room()
        print(f"{site.kind}, node {node}: {files >> 20} MiB of files take {used >> 20}", flush=True)
        if used > 1.5 * files:
            breaches.append(f"node {node}: {files >> 20} MiB of files take {used >> 20}")
    return breaches


class Powered(Cluster):
    """A site whose nodes have a drive each, for their data and the root key."""

    def __init__(self, binary, folder, kind, draw):
        super().__init__(binary, folder, limits=LIMITS)
        self.kind, self.draw, self.drives, self.cuts = kind, draw, {}, 0
        # Seconds that the last start took.
        self.start_takes = 1.0

    @property
    def nodes(self):
        """Also those without power: clients do not know."""
        return tuple(self.processes)

    def data_dir(self, node):
        return self.dir / f"drive-{node}/var/lib/benteng"

    def key_file(self, node):
        return self.dir / f"drive-{node}/etc/benteng/root.key"

    def configure(self):
        node = super().configure()
        drive = self.drives[node] = Drive(self.dir / f"drive-{node}", self.kind, self.draw)
        drive.power_on()
        if node > 1:
            command("install", "-D", "-m", "600", self.key_file(1), self.key_file(node))
            command("sync", "--file-system", drive.place)
        return node

    def start(self, *nodes):
        for node in set(nodes) - set(self.processes):
            # Right after `init` or `join`, and while the node makes its stores.
            self.cut(node)
            self.cut_a_start(node)
        began = time.monotonic()
        super().start(*nodes)
        self.start_takes = time.monotonic() - began

    def cut_a_start(self, *nodes):
        for node in nodes:
            self.launch(node)
        time.sleep(self.draw.uniform(0, self.start_takes))
        self.cut(*nodes)

    def cut(self, *nodes):
        """The power goes, and comes back. Nothing is started."""
        processes = {node: self.processes[node] for node in nodes if node in self.processes}
        ended = [node for node, process in processes.items() if process.poll() is not None]
        if ended:
            raise SystemExit(f"node {ended[0]} has ended by itself: see {self.dir}/node-{ended[0]}.log")
        # The processes first: none shall live to tell of a drive that fails.
        for process in processes.values():
            process.kill()
        for node in nodes:
            self.drives[node].power_off()
        for process in processes.values():
            process.wait(20)
        for node in nodes:
            self.drives[node].unplug()
            self.drives[node].power_on()
        self.cuts += 1

    def close(self):
        try:
            self.stop()
        finally:
            for drive in self.drives.values():
                drive.unplug()
