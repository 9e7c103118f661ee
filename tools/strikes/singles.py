"""One flipped bit at a time, so that none hides behind another, and each followed to its end: its node says that
something is damaged, the file that holds it leaves the device, and all objects read right through all nodes.

It lies in a byte that was written for something, padding and removed chunks included; `flips` strikes free room too.
A running node gets no help but a scrub and, if it ends, a start. One that was down may ask for its operator.

A chunk of which no good copy is left on any disk cannot be repaired, and may not go before its time (O5): new nodes get
no chunks of deleted objects. Such a bit must be reported, too, and is counted apart; then its node is replaced.

The device must stay under 85 % full: above that nodes remove early, and a removed chunk would be taken for a good copy here.
"""

import collections, contextlib, os, re, shutil, signal, struct, time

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
# docs/formats.md: a segment's first block, and magic, kind, lengths and life in the 64 bytes before each record.
BLOCK, RECORD, CLAIM = 4096, struct.Struct("<4sBxHI4x12s36x"), 0x82


def run(binary, folder, options, draw):
    site, count = Site(binary, folder), options.count or 1000
    try:
        things, breaches = Things(site, draw, OBJECTS), []
        struck, helped = collections.Counter(), collections.Counter()
        copied = last = 0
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
            if bit.is_last:
                # Or its node would tell of it again, for a later bit.
                site.signal(signal.SIGTERM, node)
                shutil.rmtree(site.dir / f"node-{node}")
                site.restart(node)
                site.wait(f"the site is whole without {bit}", HEAL_MAX, site.whole)
            copied, last = copied + bit.had_copy, last + bit.is_last
            struck[place] += 1
            breaches += wrong
            print(f"{struck.total()} of {count}: {bit}{', down' if down else ''}; "
                  f"{time.monotonic() - began:.0f} s; {wrong or ('found, no good copy' if bit.is_last else 'found and gone')}", flush=True)
            things.renew()
        places = ", ".join(f"{place} {struck[place]}" for place in PLACES)
        return (f"{count} bits ({places}); in chunks {copied} had a good copy, {last} stayed for want of one; by hand: "
                f"{helped['kv']} states removed, {helped['all']} nodes replaced; {things.reads} reads"), breaches
    finally:
        site.stop()


def stretches(file, bodies):
    """What this life of a segment has written: the bodies of its records, or what stands around them."""
    if not bodies:
        yield range(BLOCK)
    at, first = BLOCK, None
    while len(head := os.pread(file.fileno(), RECORD.size, at)) == RECORD.size:
        magic, kind, tag, body, life = RECORD.unpack(head)
        first = first or life
        if magic != b"BJR1" or life != first:
            return
        begin = at + RECORD.size + tag
        end = (begin + body + 15) // 16 * 16
        # Its zeros are nobody's chunk.
        body = 0 if kind == CLAIM else body
        yield from [range(begin, begin + body)] if bodies else [range(at, begin), range(begin + body, end)]
        at = end


def is_kept(site, body):
    """Whether a record of any node's chunks has this body: copies are verbatim."""
    for path in site.dir.glob("node-*/chunks/*.seg"):
        with contextlib.suppress(FileNotFoundError), open(path, "rb", buffering=0) as file:
            alike = (one for one in stretches(file, True) if len(one) == len(body))
            if any(os.pread(file.fileno(), len(one), one.start) == body for one in alike
                   if os.pread(file.fileno(), 16, one.start) == body[:16]):
                return True
    return False


class Bit:
    """A flipped bit. Its file is held open: a name may become another file's."""

    def __init__(self, site, node, file, at):
        self.site, self.node, self.file, self.at = site, node, file, at
        self.logged = os.path.getsize(site.log.name)
        # Of a bit in a chunk: that chunk as it was; whether another copy was good then; whether it stays for want of one.
        self.chunk, self.had_copy, self.is_last = None, False, False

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
        if not any(written) or not path.exists():
            # A table that is just being begun; or a segment that was released, and has had its last reading by now.
            return file.close()
        stretch = draw.choices(written, map(len, written))[0]
        bit = cls(site, node, file, draw.choice(stretch))
        if place == "chunks":
            bit.chunk = os.pread(file.fileno(), len(stretch), stretch.start)
        bit.wrong = bytes([bit.byte()[0] ^ 1 << draw.randrange(8)])
        os.pwrite(file.fileno(), bit.wrong, bit.at)
        os.fsync(file.fileno())
        bit.had_copy = bit.chunk is not None and is_kept(site, bit.chunk)
        return bit

    def byte(self):
        return os.pread(self.file.fileno(), 1, self.at)

    def is_there(self):
        return os.fstat(self.file.fileno()).st_nlink > 0 and self.byte() == self.wrong

    def is_beyond_repair(self):
        return (self.chunk is not None and not self.had_copy and self.is_there()
                and b"chunk is corrupt and quarantined" in self.said() and not is_kept(self.site, self.chunk))

    def said(self, since=None):
        with open(self.site.log.name, "rb") as log:
            log.seek(since or self.logged)
            return b"".join(line for line in log if b'"process":"node-%d"' % self.node in line)

    def is_reported(self):
        """A line reaches the log a moment after its cause."""
        until = time.monotonic() + 1
        while not (found := DAMAGE.search(self.said())) and time.monotonic() < until:
            time.sleep(0.05)
        return bool(found)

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
            has_ended = scrub.wait() == 0
            self.is_last = has_ended and self.is_beyond_repair()
            if self.is_last or (has_ended and not self.is_reported()):
                break
        if not self.is_reported():
            breaches.append(f"{self} was not detected, and is {'still there' if self.is_there() else 'gone'}")
        elif self.is_there() and not self.is_last:
            breaches.append(f"{self} was detected, and is still there after {HEAL_MAX:.0f} s")
        self.file.close()
        return breaches
