"""One flipped bit at a time, so that none hides behind another, and each followed to its end: its node says that
something is damaged, the file that holds it leaves the device, and all objects read right through all nodes.

It lies in a byte that was written for something, padding and removed chunks included; `flips` strikes free room too.
A running node gets no help but a scrub and, if it ends, a start. One that was down may ask for its operator.
"""

import collections, os, re, shutil, signal, struct, time

from .flips import REMEDIES, Things
from .site import Site
from .states import command

# Where bits flip: the files below a node's directory, and their share of the flips.
PLACES = {
    "chunks": ("chunks/*.seg", 8),
    "around chunks": ("chunks/*.seg", 4),
    "beside chunks": ("chunks/[sw]*[ek]", 1),
    "log": ("raft/*.seg", 4),
    "beside the log": ("raft/watermark", 1),
    "tables": ("kv/*.sst", 4),
    "MANIFEST": ("kv/MANIFEST-*", 2),
    "CURRENT": ("kv/CURRENT", 1),
}
WHILE_DOWN = 0.15
OBJECTS = 40
HEAL_MAX = 120.0
DAMAGE = re.compile(rb"damage|[cC]orrupt|unreadable|move it aside|join --replace")
# docs/formats.md: a segment's first block, and magic, lengths and life in the 64 bytes before each record.
BLOCK, RECORD = 4096, struct.Struct("<4s2xHI4x12s36x")


def run(binary, folder, options, draw):
    site, count = Site(binary, folder), options.count or 1000
    try:
        things, breaches = Things(site, draw, OBJECTS), []
        struck, helped = collections.Counter(), collections.Counter()
        while struck.total() < count:
            place = draw.choices(list(PLACES), [share for _, share in PLACES.values()])[0]
            node, down, began = draw.choice(site.nodes), draw.random() < WHILE_DOWN, time.monotonic()
            if down:
                site.signal(signal.SIGTERM, node)
            bit = Bit.flip(site, node, place, draw)
            if bit is None:
                if down:
                    site.restart(node)
                continue
            wrong = bit.follow(helped if down else None)
            site.wait(f"the site is whole after {bit}", HEAL_MAX, site.whole)
            wrong += things.verdict()
            struck[place] += 1
            breaches += wrong
            print(f"{struck.total()} of {count}: {bit}{', down' if down else ''}; "
                  f"{time.monotonic() - began:.0f} s; {wrong or 'found and gone'}", flush=True)
            things.renew()
        places = ", ".join(f"{place} {struck[place]}" for place in PLACES)
        return (f"{count} bits ({places}); by hand: {helped['kv']} states removed, {helped['all']} nodes replaced; "
                f"{things.reads} reads"), breaches
    finally:
        site.stop()


def stretches(file, bodies):
    """What this life of a segment has written: the bodies of its records, or what stands around them."""
    if not bodies:
        yield range(BLOCK)
    at, first = BLOCK, None
    while len(head := os.pread(file.fileno(), RECORD.size, at)) == RECORD.size:
        magic, tag, body, life = RECORD.unpack(head)
        first = first or life
        if magic != b"BJR1" or life != first:
            return
        begin = at + RECORD.size + tag
        end = (begin + body + 15) // 16 * 16
        yield from [range(begin, begin + body)] if bodies else [range(at, begin), range(begin + body, end)]
        at = end


class Bit:
    """A flipped bit. Its file is held open: a name may become another file's."""

    def __init__(self, site, node, file, at):
        self.site, self.node, self.file, self.at = site, node, file, at
        self.logged = os.path.getsize(site.log.name)

    def __str__(self):
        return f"byte {self.at} of {os.path.relpath(self.file.name, self.site.dir)}"

    @classmethod
    def flip(cls, site, node, place, draw):
        """None: there is no such file now."""
        try:
            path = draw.choice(sorted((site.dir / f"node-{node}").glob(PLACES[place][0])))
            file = open(path, "r+b", buffering=0)
        except (IndexError, FileNotFoundError):
            return None
        written = [range(file.seek(0, os.SEEK_END))]
        if path.suffix == ".seg":
            written = list(stretches(file, place == "chunks" or (place == "log" and draw.random() < 0.5)))
            # What was written just now is outside the fault model (J3).
            time.sleep(0.1)
        if not any(written):
            # A table that is just being begun.
            return file.close()
        bit = cls(site, node, file, draw.choice(draw.choices(written, map(len, written))[0]))
        bit.wrong = bytes([bit.byte()[0] ^ 1 << draw.randrange(8)])
        os.pwrite(file.fileno(), bit.wrong, bit.at)
        os.fsync(file.fileno())
        return bit

    def byte(self):
        return os.pread(self.file.fileno(), 1, self.at)

    def is_there(self):
        return os.fstat(self.file.fileno()).st_nlink > 0 and self.byte() == self.wrong

    def said(self, since=None):
        with open(self.site.log.name, "rb") as log:
            log.seek(since or self.logged)
            return b"".join(line for line in log if b'"process":"node-%d"' % self.node in line)

    def runs(self):
        return os.path.exists(f"/proc/{self.site.env[f'BENTENG_NODE_{self.node}_PID']}")

    def start(self, helped):
        """Starts the node; if it refuses, does what it asks for and counts that. Breaches."""
        site, node, logged = self.site, self.node, os.path.getsize(self.site.log.name)
        refused = command(site, node, "dev", "--data", str(site.dir), "--restart-node", str(node)).wait()
        site.read_env()
        if not refused:
            return []
        why = self.said(logged).decode(errors="replace")
        remedy = next((what for words, what in REMEDIES.items() if words in why), None)
        if remedy in (None, "nothing") and "start the node again" in why:
            return []
        shutil.rmtree(site.dir / f"node-{node}" / ("kv" if remedy == "kv" else ""))
        site.restart(node)
        if remedy is None or helped is None:
            return [f"{self}: the node does not start: {why[-1500:]}"]
        helped[remedy] += 1
        return []

    def follow(self, helped):
        """Until the bit is gone. `helped` counts what an operator did; None: there is none. Breaches."""
        site, breaches, until = self.site, [], time.monotonic() + HEAL_MAX
        while time.monotonic() < until and (self.is_there() or not self.runs()):
            if not self.runs():
                breaches += self.start(helped)
                continue
            scrub = command(site, self.node, "scrub", "run", "--wait", "--node", site.env[f"BENTENG_NODE_{self.node}_ID"])
            while scrub.poll() is None and self.runs() and time.monotonic() < until:
                time.sleep(0.05)
            scrub.kill()
            if scrub.wait() == 0 and not DAMAGE.search(self.said()):
                break
        if not DAMAGE.search(self.said()):
            breaches.append(f"{self} was not detected, and is {'still there' if self.is_there() else 'gone'}")
        elif self.is_there():
            breaches.append(f"{self} was detected, and is still there after {HEAL_MAX:.0f} s")
        self.file.close()
        return breaches
