"""Passwords: who may change one, and the way back in by the root key."""

import base64
import json
import re
import urllib.error
import urllib.request

import pytest
from test_server import Server, configure, run

OLD, NEW = "sandi yang lama", "sandi yang baru"


def request(url, path, login=None, body=None):
    headers = {"Authorization": f"Basic {base64.b64encode(':'.join(login).encode()).decode()}"} if login else {}
    data = None if body is None else json.dumps(body).encode()
    return urllib.request.urlopen(urllib.request.Request(f"{url}/admin/v1/{path}", data, headers), timeout=60)


def status(*asked):
    try:
        with request(*asked) as answer:
            return answer.status
    except urllib.error.HTTPError as refused:
        return refused.code


def challenge(url, user):
    with request(url, f"users/{user}/password/reset") as answer:
        return json.load(answer)["challenge"]


@pytest.fixture
def user(cli, name):
    cli("user", "create", name, "--role", "walidata", "--password-stdin", text=OLD)
    yield name
    cli("user", "delete", name)


def test_an_administrator_changes_it_for_every_node(cli, endpoints, user):
    assert "printable" in cli("user", "password", user, "--password-stdin", text="short", code=1)[1]
    assert "does not exist" in cli("user", "password", f"{user}-not", code=1)[1]
    assert NEW not in cli("user", "password", user, "--password-stdin", text=f"{NEW}\n")[0]
    for url in (value for key, value in endpoints.items() if key.endswith("_HTTP_URL")):
        assert [status(url, "keys", (user, password)) for password in (OLD, NEW)] == [401, 200]


def test_a_user_changes_its_own_by_the_present_one_alone(cli, endpoints, user):
    url, key = endpoints["BENTENG_ADMIN_URL"], cli.json("key", "create", "--user", user)
    key = (key["access_key_id"], key["secret_access_key"])
    for whose, login, expected in [
        (user, None, 401),
        (user, (user, "a wrong one"), 401),
        (user, key, 403),
        (f"{user}-other", (user, OLD), 403),
        (user, (user, OLD), 204),
        (user, (user, OLD), 401),
    ]:
        assert status(url, f"users/{whose}/password", login, {"password": NEW}) == expected, (whose, login)
    assert status(url, "keys", (user, NEW)) == status(url, "keys", key) == 200


def test_the_live_feed_ends_with_the_password(cli, endpoints, tell, user):
    with request(endpoints["BENTENG_ADMIN_URL"], "live?kind=sensor", (user, OLD)) as feed:
        cli("user", "password", user)
        assert tell("senml", [{"bn": user, "u": "m", "v": 1, "t": 1.8e9}])[0] == 200
        heard = next(line for line in feed if line.startswith(b"event: error") or user.encode() in line)
        assert heard.startswith(b"event: error")


def test_a_stranger_resets_nothing_and_learns_no_name(endpoints, user):
    url = endpoints["BENTENG_ADMIN_URL"]
    for whose in (user, f"{user}-not"):
        for proof in ("", challenge(url, whose)):
            assert status(url, f"users/{whose}/password/reset", None, {"password": NEW, "proof": proof}) == 401
    assert status(url, "keys", (user, OLD)) == 200


def test_the_root_key_lets_the_only_administrator_in_again(binary, tmp_path):
    file, ports = configure(tmp_path, "lone")
    url = f"http://127.0.0.1:{ports['http']}"
    bootstrap = re.search(r"BENTENG_ADMIN_TOKEN=(\S+)", run(binary, "init", "--config", str(file)))[1]
    site = {"BENTENG_ADMIN_URL": url, "BENTENG_ADMIN_TOKEN": bootstrap}
    with Server(binary, file, ports) as node:
        lost = json.loads(run(binary, "user", "create", "ani", "--role", "admin", "--output", "json", env=site))["password"]
        before = challenge(url, "ani")
        new = json.loads(run(binary, "user", "password", "ani", "--config", str(file), "--output", "json"))["password"]
        assert [status(url, "users", ("ani", password)) for password in (lost, new)] == [401, 200]
        assert challenge(url, "ani") != before, "a proof serves once"
        run(binary, "user", "password", "ani", env=site, code=1)
    assert "password reset by the root key" in node.log and new not in node.log
