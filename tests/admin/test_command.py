"""The command centre: what happens is heard as it happens, and an incident is led from its opening to its end."""

import json
import os
import re
import shlex
import subprocess
import threading
import urllib.error
import urllib.request
import uuid
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from pathlib import Path

import pytest


@pytest.fixture
def send(endpoints):
    """Sends JSON to a node's admin API; returns the status and the answer."""

    def send(path, body=None, node=1, headers=None):
        url = f"{endpoints[f'BENTENG_NODE_{node}_HTTP_URL']}/admin/v1/{path}"
        headers = {"Authorization": f"Bearer {endpoints['BENTENG_ADMIN_TOKEN']}", **(headers or {})}
        request = urllib.request.Request(url, headers=headers, data=None if body is None else json.dumps(body).encode())
        try:
            with urllib.request.urlopen(request, timeout=60) as answer:
                return answer.status, json.load(answer)
        except urllib.error.HTTPError as refused:
            return refused.code, json.load(refused)

    return send


@pytest.fixture
def measure(tell):
    """A sensor's reading arrives."""

    def measure(name, value, at=1.8e9):
        assert tell("senml", [{"bn": name, "u": "m", "v": value, "t": at}])[0] == 200

    return measure


class Listener:
    """A client of server-sent events."""

    def __init__(self, endpoints, query="", after=None, node=2):
        url = f"{endpoints[f'BENTENG_NODE_{node}_HTTP_URL']}/admin/v1/live?{query}"
        headers = {"Authorization": f"Bearer {endpoints['BENTENG_ADMIN_TOKEN']}"}
        if after:
            headers["Last-Event-ID"] = after
        self.answer = urllib.request.urlopen(urllib.request.Request(url, headers=headers), timeout=60)

    def next(self):
        """Id, kind and row of the next event; comments that keep the line alive are skipped."""
        said = {}
        for line in self.answer:
            name, _, value = line.decode().rstrip("\n").partition(":")
            if name:
                said[name] = value.removeprefix(" ")
            elif "data" in said:
                return said.get("id"), said["event"], json.loads(said["data"])
            else:
                said = {}
        raise AssertionError("the feed has ended")

    def until(self, wanted):
        while True:
            place, kind, row = self.next()
            if wanted(row):
                return place, kind, row


@pytest.fixture
def listen(endpoints):
    opened = []

    def listen(*args, **options):
        opened.append(Listener(endpoints, *args, **options))
        return opened[-1]

    yield listen
    for listener in opened:
        listener.answer.close()


def test_what_is_stored_on_one_node_is_heard_on_another(measure, listen, name):
    measure(f"{name}-before", 1)
    listener = listen("kind=sensor")
    threading.Thread(target=lambda: [measure(name, value) for value in (2.5, 3.5)]).start()
    place, kind, row = listener.until(lambda row: row["source"].startswith(name))
    assert kind == "event" and row["source"] == name and json.loads(row["payload"])["v"] == 2.5
    # It comes back, and hears what it has missed, once and in order.
    measure(name, 4.5)
    again = listen("kind=sensor", after=place)
    values = [json.loads(again.until(lambda row: row["source"] == name)[2]["payload"])["v"] for _ in range(2)]
    assert values == [3.5, 4.5]


def test_who_was_away_for_long_hears_what_is_in_files_by_now(measure, listen, cli, name):
    measure(name, 1)
    place, _, _ = listen("since=2020-01-01T00:00:00Z&severity=unknown").until(lambda row: row["source"] == name)
    measure(name, 2)
    # Changing rows writes all that has arrived to files.
    cli("sql", "-c", f"UPDATE command_center.events SET place = 'Wolio' WHERE source = '{name}'")
    measure(name, 3)
    again, heard = listen(after=place), []
    while 3 not in heard:
        heard.append(json.loads(again.until(lambda row: row["source"] == name)[2]["payload"])["v"])
    assert set(heard) in ({2, 3}, {1, 2, 3})


def test_a_feed_that_comes_again_after_days_is_stored_once(measure, cli, ask, name):
    count = f"SELECT count(*) AS n FROM command_center.events WHERE source = '{name}'"
    measure(name, 1, at=1.7e9)
    # A table that is made anew remembers no requests: as if days had passed.
    cli("sql", "-c", f'CREATE TABLE public."{name}" AS SELECT * FROM command_center.events')
    cli("sql", "-c", "DROP TABLE command_center.events")
    measure(f"{name}-other", 1)
    cli("sql", "-c", f'INSERT INTO command_center.events SELECT * FROM public."{name}"')
    measure(name, 1, at=1.7e9)
    assert ask(count) == [{"n": 1}]
    measure(name, 2, at=1.7e9)
    assert ask(count) == [{"n": 2}], "news of it is stored"


def test_json_of_other_systems_is_read_by_rules(endpoints, ask, name):
    key = f"{endpoints['AWS_ACCESS_KEY_ID']}:{endpoints['AWS_SECRET_ACCESS_KEY']}"

    def call(method, url, body):
        request = urllib.request.Request(url, data=body.encode(), method=method, headers={"Authorization": f"Bearer {key}"})
        try:
            with urllib.request.urlopen(request, timeout=60) as answer:
                return answer.status, answer.read().decode()
        except urllib.error.HTTPError as refused:
            return refused.code, refused.read().decode()

    rules = f"{endpoints['BENTENG_ADMIN_URL']}/admin/v1/webhooks/{name}"
    door = f"{endpoints['BENTENG_INGEST_URL']}/events/json?rules={name}"
    message = json.dumps({"no": name, "type": "KEBAKARAN", "text": "Api di pasar", "at": "21-12-2026 20:32"})
    status, why = call("POST", door, message)
    assert status == 400 and "no rules" in why
    status, why = call("PUT", rules, "id = 7")
    assert status == 400 and "line 1" in why
    assert call("PUT", rules, """
        id = "/no"
        source = "siaga-112"
        title = "/text"
        kind = { at = "/type", words = { KEBAKARAN = "fire" }, otherwise = "emergency_call" }
        happened = { at = "/at", form = "%d-%m-%Y %H:%M", zone = "WITA" }
    """)[0] == 204
    assert call("POST", door, message)[0] == 200
    found = ask(f"SELECT kind, title, time::text AS time FROM command_center.events WHERE source = 'siaga-112' AND id = '{name}'")
    assert found == [{"kind": "fire", "title": "Api di pasar", "time": "2026-12-21 12:32:00+00"}]


def test_an_incident_goes_from_its_opening_to_its_end(send, listen, cli, name):
    listener = listen("kind=flood&within=122,-6,123,-5")
    about = ("--kind", "flood", "--severity", "severe", "--at", "-5.47,122.61", "--place", "Wolio")
    opened = cli.json("incident", "open", f"Banjir {name}", *about)
    number = opened["id"]
    assert (opened["state"], opened["revision"], opened["severity"]) == ("open", 1, "Severe")
    assert listener.until(lambda row: row["id"] == number)[1] == "incident"
    cli("incident", "assign", number, "--to", "bpbd", "--to", "damkar")
    cli("incident", "dispatch", number, "--note", "dua perahu")
    assert number in cli("incident", "list")[0]
    assert cli.json("incident", "resolve", number)["assigned"] == ["bpbd", "damkar"]
    assert number not in cli("incident", "list")[0]
    history = cli.json("incident", "show", number)
    assert [one["action"] for one in history] == ["open", "assign", "dispatch", "resolve"]
    assert history[2]["note"] == "dua perahu" and history[2]["who"]
    status, why = send(f"incidents/{number}", {"action": "dispatch"})
    assert status == 409 and "resolved" in why["error"]["message"]
    assert "no incident" in cli("incident", "note", "NO-ONE", "--note", "?", code=1)[1]


def test_two_who_change_an_incident_at_once_do_not_overwrite_each_other(send, name):
    _, opened = send("incidents", {"kind": "fire", "title": name})
    answers = []

    def take(node):
        body = {"action": "assign", "to": [f"regu-{node}"], "revision": 1}
        answers.append(send(f"incidents/{opened['id']}", body, node=node))

    takers = [threading.Thread(target=take, args=(node,)) for node in (1, 2, 3)]
    for taker in takers:
        taker.start()
    for taker in takers:
        taker.join()
    assert sorted(status for status, _ in answers) == [200, 409, 409], answers
    (winner,) = [answer for status, answer in answers if status == 200]
    _, history = send(f"incidents/{opened['id']}")
    assert [one["assigned"] for one in history] == [[], winner["assigned"]]
    # A request whose answer was lost is sent again: it is done once.
    key, note = {"Idempotency-Key": str(uuid.uuid4())}, {"action": "note", "note": "sekali"}
    first, second = (send(f"incidents/{opened['id']}", note, headers=key) for _ in range(2))
    assert first == second and first[1]["revision"] == 3


def test_a_request_that_comes_again_while_it_is_under_way_is_done_once(send, name):
    def everywhere(path, body):
        key = {"Idempotency-Key": str(uuid.uuid4())}
        with ThreadPoolExecutor(3) as together:
            first, *others = together.map(lambda node: send(path, body, node, key), (1, 2, 3))
        assert first[0] == 200 and others == [first, first]
        return first[1]

    opened = everywhere("incidents", {"kind": "fire", "title": name})
    assert everywhere(f"incidents/{opened['id']}", {"action": "note", "note": "sekali"})["revision"] == 2


def test_the_page_can_be_followed(cli, ask, tell, follow, endpoints, name):
    """What docs/command-center.md tells people to type works as it stands there."""
    page = (Path(__file__).parents[2] / "docs/command-center.md").read_text()
    # Others use this site, too.
    page = page.replace("siti", name).replace("siaga-112", name).replace("Banjir di Jalan Betoambari", name)
    account, feed, incident, rules = re.findall(r"```sh\n(.*?)```", page, re.DOTALL)
    opening, *steps = incident.splitlines()
    follow(account)
    # What happens before it listens is heard as well.
    feed = feed.replace("curl", "curl --max-time 60").replace("live?", f"live?since={datetime.now(UTC):%FT%TZ}&")
    with subprocess.Popen(["bash", "-c", f"exec {feed}"], env={**os.environ, **endpoints}, stdout=subprocess.PIPE, text=True) as listener:
        number = cli.json(*shlex.split(opening)[1:])["id"]
        heard = next(line for line in listener.stdout if name in line)
        listener.terminate()
    assert number in heard
    assert "dua perahu" in follow("\n".join(steps).replace("K7Q-2MD", number))
    follow(rules)
    call = {"no": "7", "type": "KEBAKARAN", "priority": 1, "created": "21-12-2026 20:32", "position": {"lat": -5.47, "lng": 122.6}}
    assert tell(f"json?rules={name}", {"data": {"calls": [call | {"report": {"text": "Api"}}]}})[0] == 200
    assert ask(f"SELECT kind, severity FROM command_center.events WHERE source = '{name}'") == [{"kind": "fire", "severity": "Severe"}]
    (query,) = re.findall(r"```sql\n(.*?)```", page, re.DOTALL)
    assert any(row["kind"] == "flood" and row["until_help"] for row in ask(query))
