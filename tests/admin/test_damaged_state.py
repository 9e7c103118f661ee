"""Flipped bits in the tables of the ordered store: no state is given up before a whole one is there (S6, decision 0029)."""

import os
import signal

import pytest
from botocore.exceptions import ClientError
from processes import Site, until

BODIES = {f"k{n}": os.urandom(8000) for n in range(100)}


@pytest.fixture
def site(binary, tmp_path):
    with Site(binary, tmp_path) as site:
        yield site


def filled_and_stopped(site, *others):
    client = site.found().s3()
    site.grown(*others)
    client.create_bucket(Bucket="arsip")
    for key, body in BODIES.items():
        client.put_object(Bucket="arsip", Key=key, Body=body)
    nodes = list(site.nodes.values())
    for node in nodes:
        assert node.s3().list_objects_v2(Bucket="arsip")["KeyCount"] == len(BODIES)
    for node in nodes:
        node.end(signal.SIGTERM)
    return nodes


def flip(node, share):
    """One bit, so far into the largest table: most of that is the bodies."""
    table = max((node.data_dir / "kv").glob("*.sst"), key=lambda file: file.stat().st_size)
    stored = bytearray(table.read_bytes())
    stored[int(len(stored) * share)] ^= 1
    table.write_bytes(stored)


def serve(*nodes):
    """Starts whichever does not run, as systemd does. Whether all are ready."""
    for node in nodes:
        if node.process and node.process.poll() is not None:
            node.end()
        if not node.process:
            node.start()
    return all(node.says_ready() for node in nodes)


def unreadable(node):
    client, refused = node.s3(), 0
    for key, body in BODIES.items():
        try:
            assert client.get_object(Bucket="arsip", Key=key)["Body"].read() == body
        except ClientError as error:
            assert error.response["Error"]["Code"] == "InternalError"
            refused += 1
    return refused


@pytest.mark.parametrize("others", [("second",), ("second", "third")])
def test_states_that_are_all_damaged_mend_each_other(site, others):
    nodes = filled_and_stopped(site, *others)
    for node, share in zip(nodes, (0.3, 0.5, 0.7)):
        flip(node, share)

    def mended():
        if not serve(*nodes):
            return False
        # A node may end while it is asked.
        site.run("scrub", "run", code=(0, 1))
        return all((node.data_dir / "kv.condemned").exists() for node in nodes)

    until("a new state on every node", mended)
    until("all nodes", lambda: serve(*nodes))
    site.whole(len(nodes))
    assert [unreadable(node) for node in nodes] == [0] * len(nodes)


def test_the_last_survivor_keeps_its_damaged_state_and_goes_on_alone(site):
    first, *_ = filled_and_stopped(site, "second", "third")
    flip(first, 0.5)
    site.run("recover", "--config", str(first.file), "--accept-loss", via=first)
    until("the survivor", lambda: serve(first))
    assert 1 <= unreadable(first) <= 3
    findings = site.json("site", "doctor", via=first, code=1)["findings"]
    assert any(f["check"] == "state" and f["level"] == "problem" for f in findings)


def test_a_merge_that_meets_damage_does_not_end_the_node_for_good(site):
    (first,) = filled_and_stopped(site)
    flip(first, 0.5)
    # Each life leaves two tables or more, and nine at most are merged.
    for _ in range(6):
        until("the node", lambda: serve(first), patience=60)
        first.end(signal.SIGTERM)
    until("the node", lambda: serve(first))
    assert (first.data_dir / "kv" / "DAMAGED").exists()
    first.s3().put_object(Bucket="arsip", Key="after", Body=b"the merge")
    assert 1 <= unreadable(first) <= 3


def test_a_single_node_whose_index_of_chunks_is_damaged_loses_nothing(site):
    first = site.found()
    client, body = first.s3(), os.urandom(9000)
    client.create_bucket(Bucket="arsip")
    # The index comes first in a table: enough of it for a block that holds nothing else.
    keys = [f"k{n}" for n in range(400)]
    for key in keys:
        client.put_object(Bucket="arsip", Key=key, Body=body)
    first.end(signal.SIGTERM)
    flip(first, 0.001)
    assert "a whole one stands ready" in site.run("server", "--config", str(first.file), code=1, via=first)
    until("the node", lambda: serve(first))
    client = first.s3()
    assert all(client.get_object(Bucket="arsip", Key=key)["Body"].read() == body for key in keys)


def test_a_flipped_length_in_the_list_of_tables_costs_the_only_node_no_table(site):
    (node,) = filled_and_stopped(site)
    tables = set((node.data_dir / "kv").glob("*.sst"))
    (manifest,) = (node.data_dir / "kv").glob("MANIFEST-*")
    sound, at, lengths = manifest.read_bytes(), 0, {}
    # A record: four bytes of checksum, two of length, one of type. The longest names a table.
    while at < len(sound):
        lengths[at] = int.from_bytes(sound[at + 4:at + 6], "little")
        at += 7 + lengths[at]
    rotten = bytearray(sound)
    rotten[max(lengths, key=lengths.get) + 5] ^= 0x10
    manifest.write_bytes(rotten)
    node.start()
    until("its start or its end", lambda: node.process.poll() is not None or node.says_ready())
    assert tables <= set((node.data_dir / "kv").glob("*.sst"))
    assert node.process.poll() and "the list of tables is damaged" in node.said()
    manifest.write_bytes(sound)
    until("the node", lambda: serve(node))
    assert unreadable(node) == 0
