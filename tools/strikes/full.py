"""Three disks are full of small objects, which lie in the state. Nine in ten are deleted, and nothing else is written:
no node ends, writes return by themselves (O6), and the rest is whole. One node is killed while it merges for room."""

import contextlib, os, re, shutil, signal, time

from .bench import bench
from .cluster import Cluster, run as command
from .listing import Listing, delete
from .s3 import S3

OBJECTS = 120_000
BUCKET = f"list-{OBJECTS}"
# Of each image; only what is written takes room. Its reserve must hold a step of a merge.
DISK_BYTES = 30 << 30
# Shares of a disk: what is left free, and from where on a node takes writes again.
LEFT, RESUMES = 0.045, 0.06
# Seconds until they must have returned.
WITHIN = 300


class OnDisks(Cluster):
    def disk(self, node):
        return self.dir / f"disk-{node}"

    def data_dir(self, node):
        return self.disk(node) / "data"

    def free(self, node):
        device = shutil.disk_usage(self.disk(node))
        return device.free / device.total

    def frees(self):
        return ", ".join(f"{self.free(node):.1%}" for node in self.processes)


def run(binary, folder, options, draw):
    site = OnDisks(binary, folder, limits=None)
    with contextlib.ExitStack() as undo:
        for node in (1, 2, 3):
            mount(site.disk(node))
            undo.callback(command, "umount", "-l", site.disk(node))
        undo.callback(site.stop)
        nodes = (site.form(), site.add(), site.add())
        site.wait("the site is whole", 120, site.healed)
        words = ("--bucket", BUCKET, "--prefix", "", "--size", "8KiB", "--concurrency", "64", "--seconds", "1200")
        bench(site, "put", *words, "--requests", str(OBJECTS), "--keep")
        keys, s3 = listed(site), S3(site, bucket=BUCKET, patience=60)
        press(site)
        if (status := s3.request(1, "PUT", "probe", b"x")[0]) != 507:
            raise SystemExit(f"a write on full disks was answered {status}")
        began = time.monotonic()
        delete(s3, 1, [key for number, key in enumerate(keys) if number % 10])
        print(f"deleted in {time.monotonic() - began:.0f} s; free: {site.frees()}", flush=True)
        struck = draw.choice(nodes)
        log = folder / f"node-{struck}.log"
        site.wait("a merge for room", WITHIN, lambda: b"a merge for room begins" in log.read_bytes(), *nodes)
        site.signal(signal.SIGKILL, struck)
        site.start(struck)
        site.wait("room on all disks", WITHIN, lambda: min(map(site.free, nodes)) > RESUMES, *nodes)
        took = time.monotonic() - began
        breaches = [] if listed(site) == keys[::10] else ["other keys are listed than were kept"]
        bench(site, "get", *words, "--requests", str(OBJECTS // 5), "--verify")
        site.wait("a write", WITHIN, lambda: s3.request(1, "PUT", "probe", b"x")[0] == 200, *nodes)
        return f"room on all disks {took:.0f} s after the first DELETE; free in the end: {site.frees()}", breaches


def mount(place):
    image = place.with_suffix(".image")
    place.mkdir()
    command("truncate", "-s", str(DISK_BYTES), image)
    command("mkfs.ext4", "-q", "-m", "0", "-N", "10000", image)
    command("mount", "-o", "loop,discard", image, place)


def press(site):
    """Takes all room but `LEFT`, and what the nodes give back of their own, until they have given none for a while."""
    calm = 0
    while calm < 30:
        for node in site.nodes:
            device = shutil.disk_usage(site.disk(node))
            if (more := device.free - int(LEFT * device.total)) > 1 << 20:
                with open(site.disk(node) / "filler", "ab") as filler:
                    os.posix_fallocate(filler.fileno(), filler.tell(), more)
                calm = 0
        calm += 1
        time.sleep(1)


def listed(site):
    listing, keys = Listing(site, OBJECTS, {"max-keys": "1000"}), []
    while listing.found is None:
        keys += re.findall(rb"<Key>.+?</Key>", listing.page())
    return keys
