"""What an operator may well do: replace or remove the wrong node, move too much aside, give a machine another address."""

import os
import re
import shutil
import signal
import socket
import subprocess

import pytest
from botocore.exceptions import BotoCoreError, ClientError
from processes import Node, Site, until

BODY = os.urandom(400_000)


@pytest.fixture
def site(binary, tmp_path):
    with Site(binary, tmp_path) as site:
        site.found().s3().create_bucket(Bucket="arsip")
        assert writes(site.nodes["first"], "only")
        yield site


def writes(node, key):
    try:
        return node.s3().put_object(Bucket="arsip", Key=key, Body=BODY)
    except (ClientError, BotoCoreError):
        return None


def serves(node):
    until(f"a write through {node.name}", lambda: writes(node, "again"), 60)
    assert node.s3().get_object(Bucket="arsip", Key="only")["Body"].read() == BODY


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can make this mistake")
def test_root_leaves_no_files_in_the_directory_of_another_user(site):
    node = site.nodes["first"]
    node.end()
    subprocess.run(["chown", "-R", "nobody", node.data_dir], check=True)
    for words in (["recover", "--accept-loss"], ["server"]):
        assert "runuser -u nobody --" in site.run(*words, "--config", str(node.file), via=node, code=1)
    assert {path.owner() for path in node.data_dir.rglob("*")} == {"nobody"}


@pytest.mark.skipif(os.geteuid() != 0, reason="systemd's credentials are root's")
@pytest.mark.parametrize(("handed_in", "owner", "mode", "taken"), [
    (".", (0, 0), 0o440, True),
    (".", (0, 0), 0o444, False),
    (".", (0, 0), 0o460, False),
    (".", (0, 1), 0o440, False),
    (".", (1, 0), 0o440, False),
    ("elsewhere", (0, 0), 0o440, False),
])
def test_only_a_credential_of_systemd_may_be_read_by_its_group(binary, tmp_path, monkeypatch, handed_in, owner, mode, taken):
    site = Site(binary, tmp_path)
    site.run("init", "--config", str(Node(site, "maker", tmp_path / "maker").file))
    os.chown(tmp_path / "root.key", *owner)
    os.chmod(tmp_path / "root.key", mode)
    monkeypatch.setenv("CREDENTIALS_DIRECTORY", str(tmp_path / handed_in))
    said = site.run("init", "--config", str(Node(site, "reader", tmp_path / "reader").file), code=0 if taken else 1)
    assert taken or "chmod 600" in said


@pytest.mark.parametrize("host", ["198.51.100.77", "node.invalid"])
def test_a_node_waits_for_an_address_that_its_machine_lacks(site, host):
    node = site.nodes["first"]
    node.end()
    node.env = {"BENTENG_LISTEN__S3": f"{host}:7400"}
    node.start()
    until("a word of it", lambda: node.is_ready() or "waits until this machine has its address" in node.said())
    process = node.process
    node.end(signal.SIGTERM)
    assert process.returncode == 0


def test_sql_goes_to_the_site_that_other_commands_go_to(site):
    site.env |= {"PGHOST": "", "PGUSER": "", "PGPASSWORD": "", "PGPORT": str(site.nodes["first"].ports["sql"])}
    assert site.json("sql", "-c", "SELECT name FROM system.nodes") == [{"name": "first"}]
    assert "at 127.0.0.2:" in site.run("table", "list", "--site", "http://127.0.0.2:7401", code=1)


def test_a_machine_that_trusts_nobody_reaches_a_door_without_tls(site):
    site.env |= {"SSL_CERT_FILE": "/dev/null", "SSL_CERT_DIR": "/nowhere"}
    assert site.node("first")


def test_sql_reads_no_authorities_for_a_door_without_tls(site):
    # Whoever opens it waits for ever.
    os.mkfifo(site.folder / "authorities")
    site.env |= {"PGHOST": "", "PGUSER": "", "PGPASSWORD": "", "PGPORT": str(site.nodes["first"].ports["sql"])}
    site.env["SSL_CERT_FILE"] = str(site.folder / "authorities")
    site.run("sql", "-c", "SELECT 1", timeout=60)


def test_sql_does_not_go_in_the_clear_to_a_site_of_https(site):
    site.env |= {"PGHOST": "", "PGUSER": "", "PGPASSWORD": "", "PGPORT": str(site.nodes["first"].ports["sql"])}
    assert "TLS" in site.run("sql", "-c", "SELECT 1", "--site", "https://127.0.0.1:7401", code=1)


def test_an_address_that_is_taken_is_told_once(site):
    node = site.nodes["first"]
    node.end()
    for door in ("s3", "http", "sql", "flight"):
        with socket.create_server(("127.0.0.1", node.ports[door])):
            said = site.run("server", "--config", str(node.file), via=node, code=1)
        for line in (re.search("^error: .*", said, re.M)[0], re.search(".*node does not run.*", said)[0]):
            assert [line.count(part) for part in ("127.0.0.1:", "already in use", f"`listen.{door}`")] == [1, 1, 1], line


@pytest.mark.parametrize("one, other, code", [
    ("http", "otlp", 1), ("sql", "flight", 1), ("syslog", "syslog_tls", 1), ("syslog", "trap", 1), ("flow", "trap", 1),
    ("http", "flow", 0),
])
def test_two_doors_of_one_protocol_share_no_address(binary, tmp_path, one, other, code):
    file = tmp_path / "benteng.toml"
    file.write_text(f'[listen]\n{one} = "127.0.0.1:9000"\n{other} = "127.0.0.1:9000"\n')
    said = Site(binary, tmp_path).run("config", "check", str(file), code=code)
    assert not code or f"`listen.{other}` and `listen.{one}` are both" in said, said


@pytest.fixture(params=["link", "mount"])
def attach(request):
    """Makes a folder appear at another place."""
    def attach(folder, place):
        if request.param == "link":
            return place.symlink_to(folder)
        place.mkdir()
        if subprocess.run(["mount", "--bind", folder, place], capture_output=True).returncode:
            pytest.skip("file systems cannot be mounted here")
        request.addfinalizer(lambda: subprocess.run(["umount", "--lazy", place], check=True))

    return attach


def test_a_state_that_lies_elsewhere_is_refused_to_a_new_node_and_told_to_an_old_one(attach, site):
    first, fresh = site.nodes["first"], Node(site, "fresh", site.folder / "fresh node")
    for folder in (fresh.data_dir, site.folder / "empty"):
        folder.mkdir()
    attach(site.folder / "empty", fresh.data_dir / "kv")
    for words in (["init"], ["join", "--token", site.json("node", "add")["token"]]):
        assert "kv is a mount or a link" in site.run(*words, "--config", str(fresh.file), code=1)
    first.end(signal.SIGTERM)
    assert "a mount or a link" not in first.said()
    attach((first.data_dir / "kv").rename(site.folder / "disk"), first.data_dir / "kv")
    first.start()
    serves(first)
    until("a line in the log", lambda: "kv is a mount or a link" in first.said())


def stretch(segment):
    """Some bytes from where the middle of a segment's first chunk is."""
    with open(segment, "rb") as file:
        file.seek(len(BODY) // 2)
        return file.read(64)


def rot(node):
    """Flips a bit of the one chunk. Other segments are empty there."""
    [segment] = [path for path in (node.data_dir / "chunks").glob("*.seg") if any(stretch(path))]
    with open(segment, "r+b") as file:
        file.seek(len(BODY) // 2)
        file.write(bytes([stretch(segment)[0] ^ 1]))


def test_s8_the_only_node_gets_new_hardware(site):
    assert "node drain 1" in site.run("node", "add", "--replace", "1", code=1)
    site.grown("second")
    assert "node drain 1" in site.run("node", "remove", "first", "--accept-one-voter", code=1)
    site.run("node", "drain", "first")
    until("the vote moves", lambda: (site.node("first")["role"], site.node("second")["role"]) == ("learner", "leader"))
    site.run("node", "remove", "first", "--accept-one-voter", via=site.nodes["second"])
    site.nodes["first"].end()
    serves(site.nodes["second"])


def test_s8_the_second_of_two_is_lost_and_the_refusal_says_the_way(site):
    site.grown("second")
    site.nodes["second"].end()
    said = site.run("node", "add", "--replace", "2", code=1)
    assert "node remove 2 --accept-one-voter" in said and "without --replace" in said, said
    site.run("node", "remove", "2", "--accept-one-voter")
    site.add("fresh")
    site.whole(2)
    serves(site.nodes["fresh"])


def test_s8_the_second_of_two_is_lost_with_a_last_copy_and_the_refusal_says_the_way(site):
    site.grown("second")
    first, second = site.nodes.values()
    first.s3().put_object(Bucket="arsip", Key="small", Body=b"isi")
    second.end()
    rot(first)
    site.run("scrub", "run", "--node", "first")
    until("the finding", lambda: site.json("site", "status")["chunks_one_copy"] == 1)
    remove = ["node", "remove", "2", "--accept-one-voter"]
    advice = until("a refusal", lambda: re.search(r"`benteng (recover .*?)`.*", site.run(*remove, code=1)), 30)
    assert '"arsip/only"' in advice[0]
    assert "room of deleted small objects" in site.run("site", "doctor", code=1)
    first.end(signal.SIGTERM)
    site.run(*(word.replace("FILE", str(first.file)) for word in advice[1].split()), via=first)
    first.start()
    until("the survivor", first.is_ready)
    said = site.run("site", "doctor", code=1)
    assert '"arsip/only"' in said and "no node can be removed" in said and "PUT again" in said, said
    until("the object from its backup", lambda: writes(first, "only"), 60)
    until("nothing is lost", lambda: site.json("site", "status")["chunks_no_copy"] == 0)
    fresh = site.add("fresh")
    serves(fresh)
    assert fresh.s3().get_object(Bucket="arsip", Key="small")["Body"].read() == b"isi"


def test_s8_the_wrong_node_is_named_while_another_is_down(site):
    site.grown("second", "third")
    first, _, third = site.nodes.values()
    third.end()
    assert "only 1 of 3 voters" in site.run("node", "remove", "second", "--accept-one-voter", code=1)
    assert "node 2 runs" in site.run("node", "add", "--replace", "2", code=1)
    # And the right one comes back before its replacement does.
    token = site.json("node", "add", "--replace", "3")["token"]
    third.start()
    until("the third node", third.is_ready)
    site.whole(3)
    fresh = Node(site, "fresh", site.folder / "fresh")
    assert "node 3 runs" in site.run("join", "--site", first.url, "--token", token, "--config", str(fresh.file), code=1)
    serves(first)


def test_a_last_copy_is_given_up_only_by_word_and_what_is_lost_has_a_name(site):
    auditor = site.json("user", "create", "budi", "--role", "auditor")
    site.grown("second")
    site.grown("third")
    first, second, third = site.nodes.values()
    second.end()
    early = site.json("node", "add", "--replace", "2")["token"]
    # The one chunk rots while nobody can mend it.
    for node in (first, third):
        rot(node)
    for name in ("first", "third"):
        site.run("scrub", "run", "--node", name)
    until("the finding", lambda: site.json("site", "status")["chunks_one_copy"] == 1)
    said = site.run("node", "add", "--replace", "2", code=1)
    assert "copy of 1 chunks" in said and '"arsip/only"' in said and "--accept-loss" in said, said
    token = site.json("node", "add", "--replace", "2", "--accept-loss")["token"]
    fresh = Node(site, "fresh", site.folder / "fresh")
    join = ["join", "--site", first.url, "--config", str(fresh.file), "--token"]
    # A token from before the rot gives nothing up, whatever its holder makes of it.
    said = site.run(*join, early, code=1)
    assert "only good copy" in said and "--accept-loss" in said and "arsip" not in said, said
    site.run(*join, early.replace("btjoin-", "btjoin-loss-"), code=1)
    site.run(*join, token)
    assert '"arsip/only"' in site.run("site", "doctor", code=1)
    assert '"arsip/only"' in site.run("node", "remove", "fresh", "--accept-one-voter", code=1)
    site.env = {"BENTENG_ADMIN_USER": "budi", "BENTENG_ADMIN_PASSWORD": auditor["password"]}
    said = site.run("site", "doctor", code=1)
    assert "1 chunks have NO good copy" in said and "arsip" not in said, said


def test_s3_a_node_without_log_and_state_neither_votes_nor_founds_anew(site):
    site.grown("second")
    for node in reversed(site.nodes.values()):
        node.end(signal.SIGTERM)
    for node in site.nodes.values():
        for part in ("raft", "kv"):
            shutil.move(node.data_dir / part, site.folder / f"{node.name}-{part}")
        for words in (["server"], ["recover", "--accept-loss"], ["server"]):
            done = subprocess.run([site.binary, *words, "--config", str(node.file)], capture_output=True, text=True, timeout=60)
            assert done.returncode == 1 and "Raft log is gone" in done.stderr, done.stderr[-2000:]
        for part in ("raft", "kv"):
            shutil.rmtree(node.data_dir / part)
            shutil.move(site.folder / f"{node.name}-{part}", node.data_dir / part)
        node.start()
    serves(site.nodes["second"])


@pytest.mark.parametrize("who, how", [("first", signal.SIGKILL), ("second", signal.SIGTERM)])
def test_a_leader_or_follower_moves_and_is_found_after_elections(site, who, how):
    """One that was killed has not even its own row."""
    site.grown("second", "third")
    old = site.nodes[who]
    old.end(how)
    serves(site.nodes["third"])
    moved = site.nodes[who] = Node(site, who, old.data_dir)
    moved.start()
    until("the node at its new address", moved.is_ready, 60)
    site.whole(3)
    gone = next(node for node in site.nodes.values() if site.node(node.name)["role"] == "leader")
    gone.end()
    for node in site.nodes.values():
        if node is not gone:
            serves(node)


def test_an_address_that_nobody_reaches_is_taken_back(site):
    """It still listens at the old one, and must not take itself for a twin there."""
    site.grown("second", "third")
    second = site.nodes["second"]
    second.end(signal.SIGTERM)
    second.env = {"BENTENG_ADVERTISE__HOST": "127.0.0.2"}
    second.start()
    until("the site hears of it", lambda: "127.0.0.2:" in site.run("node", "list", "--output", "json"), 60)
    second.end()
    second.env = {}
    second.start()
    until("the node at its old address", second.is_ready, 60)
    serves(second)


def test_no_node_begins_on_what_is_left_of_another(site):
    first = site.nodes["first"]
    first.end()
    (first.data_dir / "node.json").unlink()
    site.env = None
    for part in ("raft", "kv", "chunks", "peers"):
        assert f"{part} is left of an earlier node" in site.run("init", "--config", str(first.file), code=1)
        shutil.move(first.data_dir / part, site.folder / part)
    site.found()
