"""Machines are restored from copies of their disks: "An earlier copy" in docs/operations.md."""

import os
import re
import shutil
import signal
import subprocess

import pytest
from botocore.exceptions import ClientError
from processes import Site, page, until

BODY = os.urandom(300_000)


@pytest.fixture
def site(binary, tmp_path):
    with Site(binary, tmp_path) as site:
        site.found()
        site.grown("second", "third")
        site.nodes["first"].s3().create_bucket(Bucket="arsip")
        yield site


def copy_tree(source, target):
    subprocess.run(["cp", "-a", "--sparse=always", source, target], check=True)


def copy_files(node, meanwhile=lambda: None):
    """Its files at one moment, as a hypervisor takes them."""
    node.process.send_signal(signal.SIGSTOP)
    os.waitid(os.P_PID, node.process.pid, os.WSTOPPED)
    copy_tree(node.data_dir, node.data_dir.with_suffix(".copy"))
    meanwhile()
    node.process.send_signal(signal.SIGCONT)


def back_up(node):
    copy_files(node)
    node.site.whole(3)


def restore(node):
    node.end()
    shutil.rmtree(node.data_dir)
    node.data_dir.with_suffix(".copy").rename(node.data_dir)


def answer(call, **arguments):
    """Waits out an election."""
    def ask():
        try:
            return call(Bucket="arsip", **arguments)
        except ClientError as error:
            assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 503, error

    return until("an answer", ask)


def write(node, key, body=BODY):
    answer(node.s3().put_object, Key=key, Body=body)


def write_until_noted(node, witness):
    """Until `witness` has kept its notes twice: the first may have been taken before."""
    file, seen = witness.data_dir / "raft.acknowledged", set()

    def is_noted():
        write(node, "small", b"s")
        seen.add(file.read_bytes() if file.exists() else None)
        return len(seen) > 2

    until("new notes", is_noted)


def start(*nodes):
    for node in nodes:
        node.start()
    for node in nodes:
        until(node.name, node.is_ready)


def holds(node, key):
    return answer(node.s3().get_object, Key=key)["Body"].read() == BODY


def is_refused(node, why="an earlier copy"):
    before = len(node.said())
    node.start()
    code = node.process.wait(120)
    node.end()
    return code == 1 and why in node.said()[before:]


def test_s3_an_earlier_copy_makes_no_majority_forget(site):
    first, second, third = site.nodes.values()
    back_up(second)
    write_until_noted(second, third)
    third.end()
    write(first, "last")
    first.end()
    restore(second)
    third.start()
    assert is_refused(second)
    start(first)
    until("the third node", third.is_ready)
    assert holds(third, "last")
    found = {one["check"]: one for one in site.json("site", "doctor", code=1)["findings"]}
    assert "second" in found["nodes"]["message"] and found["redundancy"]["level"] != "ok"

    # Were it all that is left, it could still go on.
    first.end()
    third.end()
    assert is_refused(second)
    site.run("recover", "--accept-loss", "--config", str(second.file), via=second)
    start(second)
    write(second, "alone")


def test_a_site_is_restored_from_copies_of_different_times(site):
    first, second, third = site.nodes.values()
    back_up(first)
    back_up(second)
    write(third, "between")
    write_until_noted(third, third)
    back_up(third)
    for node in (first, second, third):
        restore(node)
        (node.data_dir / "raft.acknowledged").unlink(missing_ok=True)
    start(third, first)
    start(second)
    until("its chunk on each node", lambda: all((node["disk"] or {}).get("chunks") for node in site.json("node", "list")))
    site.whole(3)
    third.end(signal.SIGTERM)
    assert holds(first, "between") and holds(second, "between")


def write_until_purged(site, *nodes):
    site.env |= {"AWS_ACCESS_KEY_ID": site.key["access_key_id"], "AWS_SECRET_ACCESS_KEY": site.key["secret_access_key"]}

    def is_purged():
        # An election may fail some.
        site.run("bench", "s3", "--endpoint", f"http://127.0.0.1:{nodes[0].ports['s3']}", "--ops", "put", "--bucket", "arsip",
                 "--keep", "--size", "1", "--concurrency", "64", "--seconds", "5", code=(0, 1))
        return all("raft log purged" in node.said() for node in nodes)

    until("purged logs", is_purged, 900)


@pytest.mark.parametrize("purged", [False, True])
def test_s3_the_last_node_with_a_write_keeps_it_from_a_site_that_has_forgotten(site, purged):
    first, second, third = site.nodes.values()
    # Not earlier: the leader keeps its majority, and so its term.
    copy_files(second, meanwhile=third.end)
    write(first, "last")
    write_until_noted(first, first)
    first.end(signal.SIGTERM)
    restore(second)
    # Neither knows better.
    start(second, third)
    write(third, "fork")
    if purged:
        write_until_purged(site, second, third)
    assert is_refused(first, "the leader lacks it")
    second.end()
    third.end()
    site.run("recover", "--accept-loss", "--config", str(first.file), via=first)
    start(first)
    assert holds(first, "last")


def test_s3_both_histories_are_kept_if_the_forgotten_one_is_elected(site):
    first, second, third = site.nodes.values()
    copy_files(second, meanwhile=third.end)
    write(first, "last")
    # More terms than the others will reach.
    for _ in range(5):
        first.end(signal.SIGTERM)
        second.end(signal.SIGTERM)
        start(first, second)
        write(first, "small", b"s")
    write_until_noted(first, first)
    first.end(signal.SIGTERM)
    restore(second)
    start(second, third)
    write(third, "fork")
    write_until_noted(third, third)
    second.end(signal.SIGTERM)
    third.end(signal.SIGTERM)
    first.start()
    assert is_refused(third, "the leader lacks it")
    assert is_refused(second)
    first.end()
    for node in (second, third):
        (node.data_dir / "raft.acknowledged").unlink()
    start(second, third)
    assert holds(third, "fork")
    second.end()
    third.end()
    site.run("recover", "--accept-loss", "--config", str(first.file), via=first)
    start(first)
    assert holds(first, "last")


def test_i6_a_scrub_finds_a_replica_of_another_history(binary, tmp_path):
    """With one voter both histories have the same terms, so Raft takes one log for a prefix of the other."""
    with Site(binary, tmp_path) as site:
        first = site.found()
        site.grown("second")
        second = site.nodes["second"]
        first.s3().create_bucket(Bucket="arsip")
        scrubbed = lambda: [line["scrub"] for line in site.json("scrub", "run", "--wait")["nodes"]]
        assert all(scrub["rows_differing"] == 0 and scrub["rows_compared_seconds"] is not None for scrub in scrubbed())

        def history(key, commands=0):
            """From the copies on, until the site has applied more than so many. Returns how many it has."""
            for node in (first, second):
                shutil.rmtree(node.data_dir, ignore_errors=True)
                copy_tree(node.data_dir.with_suffix(".copy"), node.data_dir)
            start(first, second)
            applied = lambda: site.json("site", "status")["sequence"]
            until("a longer log", lambda: write(second, key, b"s") or applied() > commands)
            reached = applied()
            for node in (second, first):
                node.end(signal.SIGTERM)
                (node.data_dir / "raft.acknowledged").unlink(missing_ok=True)
            return reached

        for node in (second, first):
            node.end(signal.SIGTERM)
            node.data_dir.rename(node.data_dir.with_suffix(".copy"))
        commands = history("here")
        second.data_dir.rename(tmp_path / "other")
        history("there", commands + 20)
        shutil.rmtree(second.data_dir)
        (tmp_path / "other").rename(second.data_dir)
        start(first, second)
        assert [answer(node.s3().list_objects_v2, Prefix="here")["KeyCount"] for node in (first, second)] == [0, 1]
        site.whole(2)

        assert all(scrub["rows_differing"] for scrub in scrubbed()), "of two, either may be right"
        assert "DIFFER" in site.run("scrub", "status") and "rows of second" in site.run("site", "doctor", code=1)
        assert site.json("site", "status")["health"] != "healthy"
        until("the metric", lambda: re.search(r"(?m)^benteng_objects_rows_differing [1-9]", page(second, "/metrics")))

        second.end()
        site.run("node", "remove", "second", "--accept-one-voter")
        site.add("third")
        until("alike rows", lambda: all(one["rows_differing"] == 0 and one["rows_compared_seconds"] is not None for one in scrubbed()))
