"""Whoever takes a node's log may stall, be full or be gone: the node serves on, and says what was lost."""

import fcntl
import json
import os
import re
import signal
import urllib.request

import pytest
from processes import Site, until

OBJECTS = 60


@pytest.fixture(scope="module")
def founded(binary, tmp_path_factory):
    with Site(binary, tmp_path_factory.mktemp("log")) as site:
        node = site.found()
        node.s3().create_bucket(Bucket="arsip")
        node.end()
        yield node


@pytest.fixture
def node(founded):
    yield founded
    if founded.process:
        founded.end()


@pytest.fixture
def pipe():
    """One that a few lines fill."""
    reader, writer = os.pipe()
    fcntl.fcntl(writer, fcntl.F_SETPIPE_SZ, 4096)
    with open(reader) as reader, open(writer, "w") as writer:
        yield reader, writer


def start(node, log):
    node.start(log)
    until("the node", node.is_ready, patience=60)


def serves(node):
    s3 = node.s3()
    for _ in range(OBJECTS):
        body = os.urandom(9)
        s3.put_object(Bucket="arsip", Key="akta", Body=body)
    assert s3.get_object(Bucket="arsip", Key="akta")["Body"].read() == body


def stops(node):
    process = node.process
    node.end(signal.SIGTERM)
    assert process.returncode == 0


def lost(node):
    token = "{access_key_id}:{secret_access_key}".format(**node.site.key)
    asked = urllib.request.Request(f"{node.url}/metrics", headers={"Authorization": f"Bearer {token}"})
    with urllib.request.urlopen(asked, timeout=30) as answer:
        return int(re.search(r"^benteng_log_lines_lost_total (\d+)", answer.read().decode(), re.M)[1])


def test_a_reader_that_stalls_holds_nothing_up_and_gets_every_line_later(node, pipe):
    reader, writer = pipe
    start(node, writer)
    serves(node)
    puts = (line for line in map(json.loads, reader) if line.get("operation") == "PutObject")
    assert lost(node) == 0
    assert len({next(puts)["request"] for _ in range(OBJECTS)}) == OBJECTS
    serves(node)
    stops(node)


def test_a_reader_that_is_gone_ends_no_node(node, pipe):
    reader, writer = pipe
    start(node, writer)
    reader.close()
    serves(node)
    until("the count", lambda: lost(node) >= OBJECTS)
    stops(node)


def test_a_node_starts_and_serves_with_its_log_on_a_full_disk(node):
    start(node, open("/dev/full", "w"))
    serves(node)
    until("the count", lambda: lost(node) >= OBJECTS)
    stops(node)
