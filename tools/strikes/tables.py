"""kill -9 of nodes while they write, pack and clean a table, and the verdict over its rows and its files."""

import signal, time

from .site import Site
from .statements import RESUME_MAX, Statements

WRITERS = 3
# Rows of a statement: they come all, or none does.
ROWS = 40
# Kills between two looks at everything that was written.
VERIFY_EVERY = 10
CLEAN_MAX = 180.0
TABLE = "pukulan"


class Writers(Statements):
    """Clients of all nodes. A batch is written once: acknowledged, or nobody knows."""

    def __init__(self, site, draw):
        super().__init__(site, draw)
        self.acknowledged, self.unknown, self.reads, self.packs = {}, set(), 0, 0

    def works(self):
        return [lambda number=number: self.write(number) for number in range(WRITERS)] + [self.pack, self.read]

    def write(self, writer):
        batch = time.monotonic_ns() * WRITERS + writer
        rows = self.run(f"INSERT INTO {TABLE} SELECT {batch}, i FROM generate_series(1, {ROWS}) AS t(i)")
        if rows is None:
            self.unknown.add(batch)
        else:
            self.acknowledged[batch] = time.monotonic()

    def pack(self):
        """Compaction and expiry at once; the nodes' own upkeep goes on beside it."""
        self.packs += self.run(f"VACUUM {'FULL ' if self.packs % 2 else ''}{TABLE}") is not None

    def read(self):
        before = len(self.acknowledged)
        rows = self.run(f"SELECT count(*), sum(n) FROM (SELECT batch, count(*) AS n FROM {TABLE} GROUP BY batch) AS b")
        if rows is None:
            return
        self.reads += 1
        (batches, total), = [map(int, [cell or "0" for cell in row]) for row in rows]
        if batches < before or total != batches * ROWS:
            self.breaches.append(f"{batches} batches with {total} rows are read; {before} were acknowledged before")

    def acked_after(self, moment):
        return any(at > moment for at in list(self.acknowledged.values())[-WRITERS * 2:])

    def verdict(self):
        """Reads all through every node; breaches since the last look."""
        for node in self.site.nodes:
            there = {int(batch): int(n) for batch, n in
                     self.must(f"SELECT batch, count(*) FROM {TABLE} GROUP BY batch", node)}
            lost = self.acknowledged.keys() - there.keys()
            strange = there.keys() - self.acknowledged.keys() - self.unknown
            torn = [batch for batch, n in there.items() if n != ROWS]
            for what, which in (("lost", lost), ("nobody wrote", strange), ("not whole", torn)):
                self.breaches += [f"node {node}: batch {batch} {what}" for batch in list(which)[:5]]
        found, self.breaches = self.breaches, []
        return found

    def clean(self):
        """Waits until there is no data file that the table does not name; breaches."""
        self.must(f"VACUUM FULL {TABLE}")
        until = time.monotonic() + CLEAN_MAX
        while True:
            (named,), = self.must(f"SELECT files FROM system.tables WHERE schema = 'public' AND name = '{TABLE}'")
            (there,), = self.must("SELECT count(*) FROM system.objects WHERE bucket = 'lake' "
                                  f"AND key LIKE 'public/{TABLE}-%/data/%'")
            if named == there:
                return []
            if time.monotonic() > until:
                return [f"{there} files are there and {named} named, {CLEAN_MAX:.0f} s after the last write"]
            time.sleep(1)


def run(binary, folder, options, draw):
    site = Site(binary, folder)
    try:
        clients, breaches = Writers(site, draw), []
        clients.must(f"CREATE TABLE {TABLE} (batch bigint, i int)")
        kills = options.count or 50
        for number in range(1, kills + 1):
            if number % VERIFY_EVERY == 1:
                clients.start()
            time.sleep(draw.uniform(0.5, 3.0))
            # The leader, whose upkeep it is; any node; all of them.
            nodes = (site.leader(),) if number % 3 == 1 else (draw.choice(site.nodes),) if number % 3 else site.nodes
            site.signal(signal.SIGKILL, *nodes)
            site.restart(*nodes)
            served = time.monotonic()
            site.wait("a write is acknowledged again", RESUME_MAX, lambda: clients.acked_after(served))
            if number % VERIFY_EVERY == 0 or number == kills:
                clients.stop()
                breaches += clients.verdict()
                print(f"{number} of {kills} kills, {len(clients.acknowledged)} batches acknowledged, {clients.packs} times "
                      f"packed, {clients.reads} reads, {len(breaches)} breaches", flush=True)
        breaches += clients.clean() + clients.verdict()
        return (f"{kills} kills, {len(clients.acknowledged)} batches of {ROWS} rows acknowledged, {clients.packs} times "
                f"packed, {clients.reads} reads"), breaches
    finally:
        site.ending.set()
        site.stop()
