"""Buckets of 2,000, 20,000 and 200,000 objects are listed page by page, with a delimiter too: a page of a large bucket
costs what one of a small bucket costs.

It is held against a small site that is asked in turn, since a virtual machine's speed may halve within a minute. The site whose
turn it is not stands still, so merges that slow the whole machine count against the site that makes them, and against no other.

Then all but the last 2,000 objects are deleted. With nothing more written, the first page must come to cost what it does there.
"""

import contextlib, os, re, signal, statistics, time, urllib.parse

from .bench import bench
from .process import cpu
from .s3 import S3
from .site import Site

SIZES = (2_000, 20_000, 200_000)
# Of a page's time and CPU in a bucket, to those on the small site.
GROWTH_MAX = 1.5
# Each listing is repeated until so many pages were looked at and so many seconds were spent on it: the kernel counts a
# process's time in steps of 10 ms, and 60 small pages take five of them.
PAGES = 60
SECONDS = 3.0
# Seconds of one site's turn: pages enough that most find the processor's caches as if the site were alone.
TURN = 0.05
# The time of a page is taken right after the upload. CPU is that of the nodes, which still merge what came: it is taken when
# they need less than this without a listing.
IDLE_CPU, IDLE_WITHIN = 0.1, 120.0
# Seconds of listing until deleted objects cost nothing any more.
HEALED_WITHIN = 180.0
# Those first that suffer most from tables which are not merged yet.
WAYS = {
    "delimiter, pages of 16": {"max-keys": "16", "delimiter": "/"},
    "delimiter within a prefix, pages of 5": {"max-keys": "5", "delimiter": "1", "prefix": "8"},
    "flat, pages of 1,000": {"max-keys": "1000"},
}


def run(binary, folder, options, draw):
    breaches, told = [], {way: [] for way in WAYS}
    with site_in(binary, folder / "small") as small, site_in(binary, folder / "large") as large:
        fill(small, SIZES[0])
        for size in [n for n in SIZES if n <= options.objects]:
            fill(large, size)
            def listed():
                return {way: in_turn(Listing(small, SIZES[0], query), Listing(large, size, query)) for way, query in WAYS.items()}
            fresh = listed()
            for site in (large, small):
                site.wait("the nodes rest", IDLE_WITHIN, lambda: cpu_in_a_second(site) < IDLE_CPU)
            rested = listed()
            for way in WAYS:
                costs = {"time": [one.time_ms() for one in fresh[way]], "CPU": [one.cpu_ms() for one in rested[way]]}
                for what, (base, cost) in costs.items():
                    line = f"{size} objects, {way}: {what} of a page {cost:.2f} ms, on the small site {base:.2f}"
                    print(line, flush=True)
                    if cost > base * GROWTH_MAX:
                        breaches.append(line)
                told[way].append(f"{size} " + " and ".join(f"{cost / base:.2f}" for base, cost in costs.values()))
                if way.startswith("flat") and fresh[way][1].found != size:
                    breaches.append(f"{size} objects were put, {fresh[way][1].found} are listed")
        prune(large, size)
        line, healed = after_deletes(small, large, size)
        breaches += [] if healed else [line]
    ratios = "; ".join(f"{way}: {', '.join(sizes)}" for way, sizes in told.items())
    return f"time and CPU of a page to those on the small site: {ratios}; {line}", breaches


@contextlib.contextmanager
def site_in(binary, folder):
    folder.mkdir()
    site = Site(binary, folder)
    try:
        yield site
    finally:
        site.stop()


def fill(site, size):
    """Makes the bucket of so many objects. Keys lie in 256 folders, spread like those of real objects."""
    bench(site, "put", "--bucket", f"list-{size}", "--size", "64", "--concurrency", "32", "--requests", str(size),
          "--seconds", "600", "--keep", "--prefix", "")


def prune(site, size):
    """Deletes from the front, as whoever keeps only the newest does."""
    listing = Listing(site, size, {"max-keys": "1000"})
    for _ in range((size - SIZES[0]) // 1000):
        keys = re.findall(rb"<Key>.+?</Key>", listing.page())
        if len(keys) != 1000:
            raise SystemExit(f"a page has {len(keys)} keys, not 1,000")
        delete(listing.s3, listing.node, keys)


def delete(s3, node, keys):
    """`keys`: elements, as a listing has them."""
    for first in range(0, len(keys), 1000):
        some = [b"<Object>%s</Object>" % key for key in keys[first:first + 1000]]
        status, _, body = s3.request(node, "POST", "", b"<Delete>%s</Delete>" % b"".join(some), "delete=")
        if body.count(b"<Deleted>") != len(some):
            raise SystemExit(f"objects are not deleted behind the first {first}: {status} {body[:300]!r}")


def after_deletes(small, large, size):
    """What the first page costs, in words, and whether that is little enough in the end."""
    began, first, query = time.monotonic(), None, {"max-keys": "1000"}
    while True:
        pruned = Listing(large, size, query)
        base, cost = Listing(small, SIZES[0], query).first_pages_ms(), pruned.first_pages_ms()
        # Not the median: the merge may have ended before half of these pages.
        first = first or 1000 * pruned.times[0]
        waited, healed = time.monotonic() - began, cost <= base * GROWTH_MAX
        if healed or waited > HEALED_WITHIN:
            return (f"behind {size - SIZES[0]} deleted objects a page took {first:.2f} ms, after {waited:.0f} s {cost:.2f}, "
                    f"on the small site {base:.2f}"), healed


def in_turn(one, other):
    while not (one.is_enough() and other.is_enough()):
        for asked, waiting in ((one, other), (other, one)):
            with standing_still(waiting.site):
                asked.turn()
    return one, other


@contextlib.contextmanager
def standing_still(site):
    """For a turn: far less than an election's time-out."""
    try:
        for pid in pids(site):
            os.kill(pid, signal.SIGSTOP)
        yield
    finally:
        for pid in pids(site):
            os.kill(pid, signal.SIGCONT)


class Listing:
    """A bucket that is listed again and again."""

    def __init__(self, site, size, query):
        # The leader on both sites: a follower has a longer way.
        self.site, self.node, self.s3, self.query = site, site.leader(), S3(site, bucket=f"list-{size}"), query
        self.times, self.busy, self.token = [], 0.0, None
        # Keys and groups of the last whole listing, and of this one so far.
        self.found, self.lines = None, 0

    def turn(self):
        began, until = taken_by(self.site), time.monotonic() + TURN
        while time.monotonic() < until:
            self.page()
        self.busy += taken_by(self.site) - began

    def page(self):
        arguments = {"list-type": "2", **self.query, **({"continuation-token": self.token} if self.token else {})}
        text = urllib.parse.urlencode(sorted(arguments.items()), quote_via=urllib.parse.quote)
        at = time.monotonic()
        status, _, body = self.s3.request(self.node, "GET", "", query=text)
        self.times.append(time.monotonic() - at)
        if status != 200:
            raise SystemExit(f"a page is refused: {status} {body[:300]!r}")
        self.lines += body.count(b"<Contents>") + body.count(b"<CommonPrefixes>")
        token = re.search(rb"<NextContinuationToken>(.+?)</NextContinuationToken>", body)
        self.token = token and token[1].decode()
        if not token:
            self.found, self.lines = self.lines, 0
        return body

    def first_pages_ms(self):
        """Median of the first page, again and again."""
        for _ in range(PAGES):
            self.token = None
            self.page()
        return self.time_ms()

    def is_enough(self):
        return self.found is not None and len(self.times) >= PAGES and sum(self.times) >= SECONDS

    def time_ms(self):
        """Median of the pages."""
        return 1000 * statistics.median(self.times)

    def cpu_ms(self):
        """Of all nodes, for one page."""
        return 1000 * self.busy / len(self.times)


def cpu_in_a_second(site):
    began = taken_by(site)
    time.sleep(1.0)
    return taken_by(site) - began


def taken_by(site):
    return sum(map(cpu, pids(site)))


def pids(site):
    return [int(site.env[f"BENTENG_NODE_{node}_PID"]) for node in site.nodes]
