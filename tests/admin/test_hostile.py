"""Callers of the HTTP door who mean harm: bodies held back, strangers who sit, probe or write into the log (I7)."""

import base64
import contextlib
import http.client
import json
import socket

import pytest
from processes import Node, Site, until

SEATS = 16


@pytest.fixture(scope="module")
def site(binary, tmp_path_factory):
    with Site(binary, tmp_path_factory.mktemp("hostile")) as site:
        site.found(env={"BENTENG_LIMITS__CONNECTIONS": str(SEATS)})
        site.run("bucket", "create", "arsip")
        yield site


def basic(user, secret):
    return {"Authorization": "Basic " + base64.b64encode(f"{user}:{secret}".encode()).decode()}


def by_key(key):
    return basic(key["access_key_id"], key["secret_access_key"])


def connect(site):
    return contextlib.closing(http.client.HTTPConnection("127.0.0.1", site.nodes["first"].ports["http"], timeout=20))


def call(site, method, path, who=None, document=None):
    """Status and text of an answer of the admin API."""
    with connect(site) as link:
        link.request(method, f"/admin/v1/{path}", document and json.dumps(document), who or {})
        answer = link.getresponse()
        return answer.status, answer.read().decode()


def begin(link, request, length, who=None):
    """Sends a head alone; returns the first status: 100 once the door waits for the body."""
    link.request(*request.split(), headers={"Content-Length": str(length), "Expect": "100-continue", **(who or {})})
    return int(link.sock.recv(12, socket.MSG_PEEK).split()[1])


def finish(link, body):
    link.send(body.encode())
    return link.getresponse().status


WRITES = {
    "POST /admin/v1/users": '{"name": "heir", "roles": ["admin"]}',
    "POST /admin/v1/keys": '{"user": "ani"}',
    "POST /admin/v1/tokens": "{}",
    "POST /admin/v1/scrub": "{}",
    "POST /admin/v1/buckets": '{"name": "late"}',
    "PUT /admin/v1/buckets/arsip/object?key=late": "late",
}
WRITES_OF_THE_LAKE = {
    "POST /admin/v1/incidents": "{}",
    "PUT /admin/v1/webhooks/late": "#",
    "POST /admin/v1/ingest/files?opd=late&name=late.csv": "a,b\n1,2\n",
    "POST /ingest/write": "late n=1",
    "POST /ingest/events/senml": "[]",
    "POST /iceberg/v1/namespaces": '{"namespace": ["late"]}',
}
all_writes = pytest.mark.parametrize("writes", [WRITES, WRITES_OF_THE_LAKE], ids=["site", "lake"])


@all_writes
@pytest.mark.parametrize("loss", ["key", "user", "user, whose name is given again"])
def test_a_credential_that_is_lost_before_the_body_ends_does_nothing(site, name, writes, loss):
    password = site.json("user", "create", name, "--role", "admin")["password"]
    key = site.json("key", "create", "--user", name)
    who = by_key(key) if loss == "key" else basic(name, password)
    with contextlib.ExitStack() as stack:
        links = {request: stack.enter_context(connect(site)) for request in writes}
        for request, link in links.items():
            assert begin(link, request, len(writes[request]), who) == 100, request
        lost = f"keys/{key['access_key_id']}" if loss == "key" else f"users/{name}"
        assert call(site, "DELETE", lost, by_key(site.key))[0] == 204
        if loss.endswith("again"):
            site.run("user", "create", name, "--role", "admin")
        assert {request: finish(link, writes[request]) for request, link in links.items()} == dict.fromkeys(writes, 401)
    assert call(site, "GET", "buckets/arsip/object?key=late", by_key(site.key))[0] == 404


@all_writes
def test_i7_no_body_is_awaited_from_a_stranger(site, writes):
    for request in writes:
        with connect(site) as link:
            assert begin(link, request, 100) == 401, request


@pytest.mark.parametrize("path", ["/admin/v1/join", "/iceberg/v1/oauth/tokens"], ids=["site", "lake"])
def test_i7_strangers_give_their_seats_up_and_who_is_proven_does_not(site, name, path):
    with contextlib.ExitStack() as stack:
        proven = stack.enter_context(connect(site))
        assert begin(proven, f"PUT /admin/v1/buckets/arsip/object?key={name}", 4, by_key(site.key)) == 100
        for _ in range(2 * SEATS):
            assert begin(stack.enter_context(connect(site)), f"POST {path}", 100) == 100
        assert call(site, "GET", "site/status", by_key(site.key))[0] == 200
        assert finish(proven, "kept") == 200


def test_strangers_do_not_learn_which_buckets_there_are(site):
    for request in ("GET {}", "DELETE {}", "GET {}/objects", "GET {}/object?key=k", "GET {}/object/stat?key=k"):
        there, missing = (call(site, *request.format(f"buckets/{bucket}").split()) for bucket in ("arsip", "tiada"))
        assert there == missing and there[0] == 401, request


def test_the_key_of_another_is_answered_like_none(site, name):
    auditor = basic(name, site.json("user", "create", name, "--role", "auditor")["password"])
    for who in (None, auditor):
        answers = {key: call(site, "DELETE", f"keys/{key}", who) for key in (site.key["access_key_id"], "BT" + "A" * 18)}
        there, missing = ((status, text.replace(key, "")) for key, (status, text) in answers.items())
        assert there == missing and there[0] >= 400


def test_the_log_says_who_gave_and_took_access(site, name):
    first = site.nodes["first"]
    password = site.json("user", "create", name, "--role", "auditor")["password"]
    key = site.json("key", "create", "--user", name)
    token = site.json("node", "add")["token"]
    for path in ("users/x%0Aforged", f"keys/{key['access_key_id']}", f"users/{name}"):
        call(site, "DELETE", path, by_key(site.key))

    def logged(*words):
        return any(all(word in line for word in ('"ani"', *words)) for line in first.said().splitlines())

    until("the last line", lambda: logged("user deleted", name), patience=20)
    assert logged("user created", name) and logged("join token made")
    assert all(logged(f"access key {done}", name, key["access_key_id"]) for done in ("created", "deleted"))
    assert not any(text in first.said() for text in (password, key["secret_access_key"], token, "\nforged"))


def test_a_join_without_a_token_is_not_proposed(site):
    formed = json.loads((site.nodes["first"].data_dir / "node.json").read_text())
    join = dict.fromkeys(("token", "name", "zone", "rpc", "s3", "http", "sql", "flight"), "x")
    before, tries = site.json("site", "status")["sequence"], 200
    for _ in range(tries):
        status, text = call(site, "POST", "join", document={**join, "root_check": formed["root_check"]})
        assert status == 403 and "invalid_token" in text
    # The site has a few commands of its own.
    assert site.json("site", "status")["sequence"] - before < tries


def test_a_refused_init_leaves_no_root_key(binary, tmp_path):
    site = Site(binary, tmp_path)
    node = Node(site, "first", tmp_path / "first")
    site.run("init", "--config", str(node.file))
    (tmp_path / "root.key").unlink()
    assert "already" in site.run("init", "--config", str(node.file), code=1)
    assert not (tmp_path / "root.key").exists()
