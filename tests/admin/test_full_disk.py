"""A full disk under a real site (O6): on file systems of memory, small enough to fill."""

import os
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from botocore.exceptions import ClientError
from processes import Site, until

SIZE = 1400 << 20


@pytest.fixture
def disks(tmp_path):
    """Three small file systems, by name of the node."""
    mounted = []
    for name in ("first", "second", "third"):
        place = tmp_path / f"disk-{name}"
        place.mkdir()
        done = subprocess.run(
            ["mount", "-t", "tmpfs", "-o", f"size={SIZE}", "benteng-test", str(place)], capture_output=True, text=True
        )
        if done.returncode != 0:
            for place in mounted:
                subprocess.run(["umount", str(place)], check=False)
            pytest.skip(f"file systems cannot be mounted here: {done.stderr.strip()}")
        mounted.append(place)
    yield {place.name.removeprefix("disk-"): place for place in mounted}
    for place in mounted:
        subprocess.run(["umount", "-l", str(place)], check=False)


def press(place, percent, above=6):
    """Takes room until only `percent` of the device is free, and takes what the node gives back of its own, too: a segment
    that it was preparing is more than the rest. It takes again whenever more than `above` percent are free."""
    calm = 0
    with open(place / "filler", "ab") as file:
        while calm < 4:
            stat = os.statvfs(place)
            free, total = stat.f_bavail * stat.f_frsize, stat.f_blocks * stat.f_frsize
            if free > total * above / 100:
                os.posix_fallocate(file.fileno(), os.fstat(file.fileno()).st_size, free - int(total * percent) // 100)
                calm = 0
            calm += 1
            time.sleep(0.25)


def refused_as_full(client, key, body):
    try:
        client.put_object(Bucket="arsip", Key=key, Body=body)
    except ClientError as error:
        return error.response["Error"]["Code"] == "InsufficientStorage"
    return False


def stored(client, key, body):
    try:
        client.put_object(Bucket="arsip", Key=key, Body=body)
    except ClientError:
        return False
    return True


def test_o6_full_disks_take_deletes_only_and_writes_return_by_themselves(binary, tmp_path, disks):
    with Site(binary, tmp_path) as site:
        first = site.found(disks["first"] / "data")
        site.grown("second", "third", dirs={name: disks[name] / "data" for name in ("second", "third")})
        client = first.s3()
        client.create_bucket(Bucket="arsip")
        small, large = b"s" * 500, os.urandom(600_000)
        for n in range(5):
            client.put_object(Bucket="arsip", Key=f"k{n}", Body=large)

        # One disk, the leader's: it hands over, and writes go on.
        names = {node["id"]: node["name"] for node in site.json("node", "list")}
        leader = names[site.json("site", "status")["leader"]]
        press(disks[leader], 3)

        def handed_over():
            now = site.json("site", "status")["leader"]
            return now and names[now] != leader

        until("another leader", handed_over)
        until("a write", lambda: stored(client, "one-full", large))
        finding = next(f for f in site.json("site", "doctor", code=1)["findings"] if f["check"] == f"disk of {leader}")
        assert finding["level"] == "problem"

        # Two of three: nothing but deletes, whatever the size.
        other = next(name for name in disks if name != leader)
        press(disks[other], 3)
        until("the refusal of a large write", lambda: refused_as_full(client, "probe", large))
        until("the refusal of a small write", lambda: refused_as_full(client, "probe", small))
        for body in (small, large):
            assert refused_as_full(client, "never", body)
        client.delete_object(Bucket="arsip", Key="k0")
        assert client.get_object(Bucket="arsip", Key="k1")["Body"].read() == large
        keys = [line["Key"] for line in client.list_objects_v2(Bucket="arsip")["Contents"]]
        assert "never" not in keys and "k0" not in keys

        # All of them. A node that dies on a full disk starts on it: its log has room that nothing else takes.
        last = next(name for name in disks if name not in (leader, other))
        press(disks[last], 3)
        until("all disks full", lambda: all(
            f["level"] == "problem" for f in site.json("site", "doctor", code=1)["findings"] if f["check"].startswith("disk")
        ))
        site.nodes[last].end()
        site.nodes[last].start()
        until("the node on its full disk", site.nodes[last].is_ready)
        until("the refusal, whoever leads now", lambda: refused_as_full(client, "probe", small))
        assert refused_as_full(client, "never", small)
        client.delete_object(Bucket="arsip", Key="k2")
        assert site.nodes[last].s3().get_object(Bucket="arsip", Key="k1")["Body"].read() == large

        # Room again: writes return, and what the full nodes missed is copied.
        for name in (leader, other, last):
            (disks[name] / "filler").unlink()
        until("a small write", lambda: stored(client, "back-small", small))
        until("a large write", lambda: stored(client, "back-large", large))
        site.whole(3)
        assert site.nodes[leader].s3().get_object(Bucket="arsip", Key="one-full")["Body"].read() == large


def test_o6_writes_return_once_small_objects_are_deleted(binary, tmp_path, disks):
    """They lie in the state, whose tables only further writes used to merge."""
    with Site(binary, tmp_path) as site:
        node = site.found(disks["first"] / "data")
        client, body = node.s3(), os.urandom(8192)
        client.create_bucket(Bucket="arsip")
        keys = [f"k{n}" for n in range(4000)]
        with ThreadPoolExecutor(8) as pool:
            assert all(pool.map(lambda key: stored(client, key, body), ["kept", *keys]))

        def is_full():
            # A merge that was under way gives room back.
            press(disks["first"], 4.8, above=4.9)
            return refused_as_full(client, "probe", body)

        until("the refusal", is_full)
        for first in range(0, len(keys), 1000):
            done = client.delete_objects(Bucket="arsip", Delete={"Objects": [{"Key": key} for key in keys[first:][:1000]]})
            assert len(done["Deleted"]) == 1000
        until("a write", lambda: stored(client, "back", body))
        until("its line in the log", lambda: "a merge for room has ended" in node.said())
        assert client.get_object(Bucket="arsip", Key="kept")["Body"].read() == body
