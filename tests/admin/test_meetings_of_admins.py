"""Administrators who act at once, through different nodes: what each may do alone, they may not all do together."""

import json
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest
from processes import Node, Site, until


def bearer(key):
    return {"Authorization": f"Bearer {key['access_key_id']}:{key['secret_access_key']}"}


def send(node, method, path, body=None, headers=None):
    """Asks a node's admin API; returns the status and the answer."""
    data = None if body is None else json.dumps(body).encode()
    headers = {**bearer(node.site.key), **(headers or {})}
    request = urllib.request.Request(f"{node.url}/admin/v1/{path}", data, headers, method=method)
    try:
        with urllib.request.urlopen(request, timeout=60) as answer:
            return answer.status, json.loads(answer.read() or "null")
    except urllib.error.HTTPError as refused:
        return refused.code, json.load(refused)


def at_once(*requests):
    with ThreadPoolExecutor(len(requests)) as together:
        return list(together.map(lambda request: send(*request), requests))


@pytest.fixture
def three(binary, tmp_path):
    with Site(binary, tmp_path) as site:
        site.found()
        site.grown("second", "third")
        yield site


def test_keys_end_with_their_user_and_one_administrator_stays(three):
    first, second, third = three.nodes.values()
    budi, key = {"name": "budi", "roles": ["admin"]}, ("POST", "keys", {"user": "budi"})
    made = at_once(*((node, "POST", "users", budi) for node in (first, second, third)))
    assert sorted(status for status, _ in made) == [201, 409, 409]
    assert at_once((first, *key), (second, "DELETE", "users/budi"), (third, *key))[1][0] == 204
    assert send(first, "POST", "users", budi)[0] == 201
    assert send(first, "GET", "keys?user=budi") == (200, [])
    his = bearer(send(first, *key)[1])
    at_once((second, "DELETE", "users/budi"), (third, "DELETE", "users/ani", None, his))
    assert sorted(send(first, "GET", "users", None, who)[0] for who in (None, his)) == [200, 401]


def test_not_all_nodes_are_drained_and_a_token_lets_one_in(three):
    nodes = list(three.nodes.values())
    drained = at_once(*((node, "POST", f"nodes/{number}/drain") for number, node in enumerate(nodes, 1)))
    assert sorted(status for status, _ in drained) == [200, 200, 400]
    token = three.json("node", "add")["token"]
    files = [str(Node(three, name, three.folder / name).file) for name in "abc"]

    def join(via, file):
        return three.run("join", "--site", via.url, "--token", token, "--config", file, code=(0, 1))

    with ThreadPoolExecutor(3) as together:
        said = list(together.map(join, nodes, files))
    assert len(three.json("node", "list")) == 4, said


def test_two_voters_that_are_removed_at_once_do_not_stop_the_site(three):
    nodes = dict(enumerate(three.nodes.values(), 1))
    stays = nodes.pop(next(node["id"] for node in three.json("node", "list") if node["role"] == "leader"))
    (one, via), (other, _) = nodes.items()
    path = "nodes/{}?accept_one_voter=true"
    said = at_once((stays, "DELETE", path.format(one)), (via, "DELETE", path.format(other)))
    until("a write", lambda: send(stays, "POST", "keys", {})[0] == 201, patience=30)
    if all(status != 200 for status, _ in said):
        assert send(stays, "DELETE", path.format(one))[0] == 200, said


def test_a_refused_removal_is_not_in_the_way_of_the_next(three):
    first = three.nodes["first"]
    assert send(first, "DELETE", "nodes/2")[0] == 400
    assert send(first, "DELETE", "nodes/3?accept_one_voter=true")[0] == 200


def test_a_new_incident_does_not_take_the_number_of_an_old_one(binary, tmp_path):
    with Site(binary, tmp_path) as site:
        node = site.found()
        site.env |= {"PGHOST": "127.0.0.1", "PGPORT": str(node.ports["sql"]), "PGUSER": "ani"}
        site.env["PGPASSWORD"] = site.env["BENTENG_ADMIN_PASSWORD"]

        def opened(title):
            status, incident = send(node, "POST", "incidents", {"kind": "fire", "title": title}, {"Idempotency-Key": "K"})
            assert status == 200, incident
            return incident["id"]

        old = opened("lama")
        # A copy remembers no request, as the table itself after an hour; and in it the number is another request's.
        for statement in (
            "CREATE TABLE command_center.aged AS SELECT * FROM command_center.incidents",
            "UPDATE command_center.aged SET change = 'another'",
            "DROP TABLE command_center.incidents",
            "CREATE TABLE command_center.incidents AS SELECT * FROM command_center.aged",
        ):
            site.run("sql", "-c", statement)
        new = opened("baru")
        assert new != old and opened("baru") == new
        for number, title in ((old, "lama"), (new, "baru")):
            assert [one["title"] for one in send(node, "GET", f"incidents/{number}")[1]] == [title]
