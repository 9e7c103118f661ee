"""Machines are restored from copies of their disks: "An earlier copy" in docs/operations.md."""

import os
import shutil
import signal
import subprocess

import pytest
from botocore.exceptions import ClientError
from processes import Site, until

BODY = os.urandom(300_000)


@pytest.fixture
def site(binary, tmp_path):
    with Site(binary, tmp_path) as site:
        site.found()
        site.grown("second", "third")
        site.nodes["first"].s3().create_bucket(Bucket="arsip")
        yield site


def back_up(node):
    """Its files at one moment, as a hypervisor takes them."""
    node.process.send_signal(signal.SIGSTOP)
    os.waitid(os.P_PID, node.process.pid, os.WSTOPPED)
    subprocess.run(["cp", "-a", "--sparse=always", node.data_dir, node.data_dir.with_suffix(".copy")], check=True)
    node.process.send_signal(signal.SIGCONT)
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


def is_refused(node):
    before = len(node.said())
    node.start()
    code = node.process.wait(120)
    node.end()
    return code == 1 and "an earlier copy" in node.said()[before:]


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
