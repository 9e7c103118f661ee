"""A disk that turns read-only under a running node, as ext4 does when it meets an error (J6); one that loses its power (I1);
one on which bits flip while the page cache shows the right ones, and one with sectors that cannot be read (I4); one too full for a snapshot (O6)."""

import fcntl
import hashlib
import os
import re
import shutil
import signal
import struct
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest
from botocore.exceptions import BotoCoreError, ClientError
from processes import Site, page, until
from worn import BLOCK

SIZE = 1400 << 20
# linux/ext4.h
EXT4_IOC_SHUTDOWN, NOLOGFLUSH = 0x8004587D, 2
# linux/fs.h
FIBMAP = 1


def run(*words, check=True):
    return subprocess.run([str(word) for word in words], check=check, capture_output=True, text=True)


@pytest.fixture
def image(request, tmp_path):
    """A file that holds an empty ext4 file system, of as many bytes as its parameter says."""
    image = tmp_path / "image"
    try:
        run("mkfs.ext4", "-q", "-F", "-b", BLOCK, image, getattr(request, "param", SIZE) // BLOCK)
    except OSError as error:
        pytest.skip(f"file systems cannot be made here: {error}")
    return image


@contextmanager
def mounted(device, place):
    place.mkdir()
    try:
        run("mount", "-o", "loop,errors=remount-ro", device, place)
    except (OSError, subprocess.CalledProcessError) as error:
        pytest.skip(f"file systems cannot be mounted here: {getattr(error, 'stderr', '') or error}")
    try:
        yield place
    finally:
        run("umount", "-l", place, check=False)


@pytest.fixture
def place(image, tmp_path):
    """Where the image is mounted, through a loop device."""
    with mounted(image, tmp_path / "disk") as place:
        yield place


@pytest.fixture
def disk(image, place):
    """A file system of its own: (where it is mounted, how to break it, how to mend it)."""
    loop = run("losetup", "-j", image).stdout.split(":")[0]
    trigger = Path("/sys/fs/ext4") / Path(loop).name / "trigger_fs_error"
    if not os.access(trigger, os.W_OK):
        pytest.skip(f"{trigger} cannot be written: no file system can be made to fail here")

    def turn_read_only():
        trigger.write_text("1")

    def mend():
        run("umount", place)
        # 1: errors were corrected.
        assert run("e2fsck", "-p", "-f", image, check=False).returncode in (0, 1)
        run("mount", "-o", "loop,errors=remount-ro", image, place)

    return place, turn_read_only, mend


def test_j6_a_disk_that_turns_read_only_ends_its_node_and_nothing_else(binary, tmp_path, disk):
    place, turn_read_only, mend = disk
    with Site(binary, tmp_path) as site:
        client = site.found().s3()
        site.grown("second", "third", dirs={"third": place / "data"})
        client.create_bucket(Bucket="arsip")
        body = os.urandom(600_000)
        client.put_object(Bucket="arsip", Key="before", Body=body)
        third = site.nodes["third"]

        turn_read_only()

        def writes(key):
            try:
                return client.put_object(Bucket="arsip", Key=key, Body=body)
            except (ClientError, BotoCoreError):
                return None

        # It ends by itself: what a failed write has left on the disk is not known (J6). The others go on.
        until("a write", lambda: writes("while"), 30)
        until("the end of the node", lambda: third.process.poll() is not None, 60)
        assert third.process.returncode != 0
        said = third.said()
        assert "J6" in said or "ead-only file system" in said, said[-2000:]
        until("a write", lambda: writes("after"), 30)
        finding = next(f for f in site.json("site", "doctor", code=1)["findings"] if f["check"] == "nodes")
        assert "third" in finding["message"]

        # Started on the broken disk it says what is wrong and does not serve.
        done = subprocess.run(
            [binary, "server", "--config", str(third.file)], capture_output=True, text=True, timeout=60
        )
        assert done.returncode != 0 and "ead-only file system" in done.stderr, done.stderr[-2000:]

        mend()
        third.start()
        until("the node on its mended disk", third.is_ready)
        site.whole(3)
        for key in ("before", "while", "after"):
            assert third.s3().get_object(Bucket="arsip", Key=key)["Body"].read() == body


def cut_power(place):
    """Stops the file system at once: what was not synced is lost, of files and of its own journal."""
    assert place.is_mount(), "only one of the test's own"
    folder = os.open(place, os.O_RDONLY)
    try:
        fcntl.ioctl(folder, EXT4_IOC_SHUTDOWN, struct.pack("I", NOLOGFLUSH))
    finally:
        os.close(folder)


def test_i1_what_was_acknowledged_outlives_the_page_cache(binary, tmp_path, disk):
    """One node, so that no other copy helps. Bodies in the log, in small chunks, and written past the cache."""
    place, _, mend = disk
    with Site(binary, tmp_path) as site:
        node = site.found(place / "data")
        node.s3().create_bucket(Bucket="arsip")
        acknowledged = {}

        def put(client, key, size):
            body = os.urandom(size)
            client.put_object(Bucket="arsip", Key=key, Body=body)
            acknowledged[key] = hashlib.sha256(body).digest()

        sizes = [4_000, 60_000, (1 << 20) + 1, 9_000_001]
        for last in sizes:
            client = node.s3()
            with ThreadPoolExecutor(4) as writers:
                for done in [writers.submit(put, client, f"{last}/{n}", size) for n, size in enumerate(sizes * 2)]:
                    done.result()
            put(client, f"{last}/last", last)
            cut_power(place)
            node.end()
            mend()
            node.start()
            until("the node after the power cut", node.is_ready)
            client = node.s3()
            for key, digest in acknowledged.items():
                assert hashlib.sha256(client.get_object(Bucket="arsip", Key=key)["Body"].read()).digest() == digest, key


def block_of(file, at):
    """The number of the block of the device that holds a byte of a file."""
    os.fsync(file.fileno())
    (block,) = struct.unpack("I", fcntl.ioctl(file, FIBMAP, struct.pack("I", at // BLOCK)))
    assert block, "a hole"
    return block


def reads(path):
    """Whether the device gives all of a file."""
    return run("dd", f"if={path}", "iflag=direct", "bs=1M", "of=/dev/null", check=False).returncode == 0


@pytest.fixture
def rotting(image, place):
    """(Where a disk is mounted, how to flip a bit of a file on it.) The page cache goes on showing the file as it was."""

    def spoil(path, at):
        with open(path, "rb") as file, open(image, "r+b") as device:
            there = block_of(file, at) * BLOCK + at % BLOCK
            before = file.read(at + 1)
            assert os.pread(device.fileno(), 1, there) == before[at:]
            os.pwrite(device.fileno(), bytes([before[at] ^ 1]), there)
            assert os.pread(file.fileno(), at + 1, 0) == before

    return place, spoil


@pytest.fixture
def worn(image, tmp_path):
    """(Where a disk is mounted, how to make a sector of a file on it unreadable.)"""
    if not os.access("/dev/fuse", os.W_OK) or os.geteuid() != 0:
        pytest.skip("a device whose reads fail takes /dev/fuse and root")
    device, bad = tmp_path / "device", tmp_path / "bad"
    device.touch()
    bad.mkdir()

    def spoil(path, at):
        with open(path, "rb") as file:
            (bad / str(block_of(file, at))).touch()
        assert not reads(path)

    with subprocess.Popen([sys.executable, Path(__file__).with_name("worn.py"), image, bad, device]) as server:
        try:
            until("the device", lambda: device.stat().st_size)
            with mounted(device, tmp_path / "disk") as place:
                yield place, spoil
        finally:
            run("umount", "-l", device, check=False)
            server.kill()


@pytest.mark.parametrize("direct_io", ["true", "false"])
@pytest.mark.parametrize("ailment", ["rotting", "worn"])
def test_i4_a_scrub_sees_the_device_and_not_the_page_cache(binary, tmp_path, request, ailment, direct_io):
    place, spoil = request.getfixturevalue(ailment)
    with Site(binary, tmp_path) as site:
        client = site.found().s3()
        site.grown("second", "third", dirs={"third": place / "data"}, env={"BENTENG_NODE__DIRECT_IO": direct_io})
        third, number = site.nodes["third"], site.node("third")["id"]
        client.create_bucket(Bucket="arsip")
        body = os.urandom(200_000)
        client.put_object(Bucket="arsip", Key="akta", Body=body)
        site.whole(3)

        def rot(pattern, at):
            spoil(min(third.data_dir.glob(pattern)), at)

        def journals():
            return [*third.data_dir.glob("chunks/*"), *third.data_dir.glob("raft/*")]

        def scrubbed():
            return next(line["scrub"] for line in site.json("scrub", "status")["nodes"] if line["node"] == number)

        rot("chunks/*.seg", 100_000)
        rot("raft/*.seg", 5_000)
        site.run("scrub", "run", "--node", "third", "--wait")
        assert (scrubbed()["damaged_found"], scrubbed()["log_damaged_found"]) == (1, 1)
        until("the repair", lambda: (scrubbed()["repaired"], scrubbed()["log_damaged"]) == (1, 0))
        # No spares are made of them: a start reads the newest segment to its end.
        until("journals whose files can all be read", lambda: all(map(reads, journals())), 60)

        # What the log no longer holds stands in a table of the ordered store.
        for rebuilt, (pattern, at) in enumerate([("kv/MANIFEST-*", 20), ("kv/*.sst", 20)], 1):
            until("a table", lambda: list(third.data_dir.glob("kv/*.sst")))
            rot(pattern, at)
            site.run("scrub", "run", "--node", "third")
            until("the end of the node", lambda: third.process.poll() is not None, 60)
            assert "S6" in third.said()
            third.start()
            until("the node with its store built anew", third.is_ready)
            site.whole(3)
            assert scrubbed()["store_rebuilt"] == rebuilt
        assert third.s3().get_object(Bucket="arsip", Key="akta")["Body"].read() == body


# With the room that the node asks for: the state, and 512 MiB.
@pytest.mark.parametrize("image", [SIZE + (512 << 20)], indirect=True)
def test_o6_a_snapshot_that_does_not_fit_waits_for_room(binary, tmp_path, place):
    with Site(binary, tmp_path) as site:
        first = site.found()
        site.grown("second", "third", dirs={"third": place / "data"})
        third = site.nodes["third"]
        third.end(signal.SIGTERM)
        site.env |= {"AWS_ACCESS_KEY_ID": site.key["access_key_id"], "AWS_SECRET_ACCESS_KEY": site.key["secret_access_key"]}
        # 250 MB of state, in more entries than the log keeps.
        site.run("bench", "s3", "--endpoint", f"http://127.0.0.1:{first.ports['s3']}", "--ops", "put", "--bucket", "arsip", "--keep",
                 "--size", "4KiB", "--concurrency", "32", "--requests", "60000", "--seconds", "900", timeout=960)
        first.s3().put_object(Bucket="arsip", Key="last", Body=b"isi")
        run("fallocate", "-l", shutil.disk_usage(place).free - (100 << 20), place / "other")

        third.start()
        until("the wait", lambda: "a snapshot waits for room" in third.said())
        assert shutil.disk_usage(place).free > 0

        def status_tells():
            status = site.json("site", "status", via=first)
            return any(re.search(r"waits for room on node 3: free at least \d+ MiB", note) for note in status["notes"]) and status

        status = until("a word in the status", status_tells)
        assert (status["health"], status["survives_one_loss"]) == ("degraded", False)
        until("the doctor's word", lambda: re.search(r"PROBLEM.*disk of third.*waits for room", site.run("site", "doctor", code=(0, 1), via=first)))
        until("its own word", lambda: "waits for room" in page(third, "/health/ready"))
        until("the metric", lambda: re.search(r"(?m)^benteng_raft_snapshot_lacks_bytes [1-9]", page(third, "/metrics")))
        (place / "other").unlink()
        until("the node", third.is_ready)
        until("the metric's end", lambda: re.search(r"(?m)^benteng_raft_snapshot_lacks_bytes 0", page(third, "/metrics")))
        site.whole(3)
        assert third.s3().get_object(Bucket="arsip", Key="last")["Body"].read() == b"isi"
        assert "No space left" not in third.said()
