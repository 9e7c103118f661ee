"""A wrong clock deletes nothing, stamps nothing, and does not take site time along (C4, I8)."""

import contextlib
import datetime
import signal
import time
import urllib.request

import psycopg
import pytest
from clocks import clocks, finding  # noqa: F401
from processes import Site, until

# A column of each kind that a retention takes; the last table has a roll-up, too.
TABLES = {"a": ("date", ""), "b": ("timestamp", ""), "c": ("timestamptz", ""), "d": ("timestamptz", ", rollup = '1 day'")}


def sql(node, *statements):
    """The first value of the last statement's answer, if it has one."""
    password = node.site.env["BENTENG_ADMIN_PASSWORD"]
    with psycopg.connect(host="127.0.0.1", port=node.ports["sql"], user="ani", password=password, dbname="benteng", autocommit=True) as db:
        for statement in statements:
            cursor = db.execute(statement)
        return cursor.fetchone()[0] if cursor.description else None


def fill(node):
    """Each table gets a row that it is to keep, and one that it is not."""
    today = datetime.datetime.now(datetime.timezone.utc).date()
    days = [today - datetime.timedelta(days=age) for age in (2, 200)]
    for name, (kind, more) in TABLES.items():
        rows = ", ".join(f"('{day}'::{kind}, 1)" for day in days)
        sql(node, f"CREATE TABLE {name} (time {kind}, n int) WITH (retention = '90 days'{more})", f"INSERT INTO {name} VALUES {rows}")


def kept(node):
    """Rows of each table after its upkeep."""
    return [sql(node, f"VACUUM {name}", f"SELECT count(*) FROM {name}") for name in TABLES]


def restart(node, clocks, offset):
    node.end(signal.SIGKILL)
    clocks.turn(node.name, offset)
    node.start()
    until(f"node {node.name}", node.is_ready)


def test_c4_a_clock_that_jumps_deletes_no_row_and_stamps_none(binary, tmp_path, clocks):
    with Site(binary, tmp_path) as site:
        site.found(env=clocks.env("first"))
        for name in ("second", "third", "fourth"):
            site.add(name, env=clocks.env(name))
        nodes = site.whole(3)["nodes"]
        fill(site.nodes["first"])
        for role, offset in (("leader", "+4500d"), ("learner", "-4500d")):
            wrong = site.nodes[next(node["name"] for node in nodes if node["role"] == role)]
            clocks.turn(wrong.name, offset)
            until(f"what is said of the {role}", lambda: wrong.name in finding(site, "clocks")["message"], 30)
            assert kept(wrong) == [1] * len(TABLES)
            request = urllib.request.Request(f"{wrong.url}/ingest/write?db=public", f"{role} v=1".encode())
            request.add_header("Authorization", "Token {access_key_id}:{secret_access_key}".format(**site.key))
            urllib.request.urlopen(request).close()
            for statements in (["SELECT now()"], ["BEGIN", "SELECT now()"], [f"SELECT time FROM {role}"]):
                assert abs(sql(wrong, *statements).timestamp() - time.time()) < 3600, statements
            clocks.turn(wrong.name, "+0")
            until("clocks that agree", lambda: finding(site, "clocks")["level"] == "ok", 30)


@pytest.mark.parametrize("offset", ["-1h", "+4500d"])
def test_c4_a_wrong_clock_leaves_tables_that_others_can_read_and_change(binary, tmp_path, clocks, offset):
    with Site(binary, tmp_path) as site:
        right, wrong = site.found(), site.add("second", env=clocks.env("second"))
        site.whole(2)
        sql(right, "CREATE TABLE altered (n int)", "CREATE TABLE undone AS SELECT 1 AS n")
        first = sql(right, 'SELECT snapshot FROM "undone$history" WHERE snapshot IS NOT NULL')
        sql(right, "INSERT INTO undone VALUES (2)")
        clocks.turn("second", offset)
        sql(wrong, "ALTER TABLE altered ADD COLUMN m int", "CREATE TABLE made (n int)")
        assert sql(right, "SELECT count(*) FROM altered") == 0
        sql(wrong, f"CALL system.rollback('undone', {first})")
        for name, rows in (("altered", 1), ("made", 1), ("undone", 2)):
            changes = [f"INSERT INTO {name} (n) VALUES (3)", f"ALTER TABLE {name} ADD COLUMN more int"]
            assert sql(right, *changes, f"SELECT count(*) FROM {name}") == rows
            changed = sql(right, f"SELECT changed FROM system.tables WHERE name = '{name}'")
            assert abs(changed.timestamp() - time.time()) < 1800, name


def test_c4_site_time_takes_a_long_step_only_when_an_operator_says_so(binary, tmp_path, clocks):
    with Site(binary, tmp_path) as site:
        node = site.found(env=clocks.env("first"))
        fill(node)
        today = datetime.datetime.now(datetime.timezone.utc).date()
        # The only clock is wrong, and nobody outvotes it.
        restart(node, clocks, "+4500d")
        found = finding(site, "site time")
        assert found["level"] == "problem" and "behind" in found["message"] and "site step-time" in found["advice"], found
        assert kept(node) == [1] * len(TABLES)
        assert "not the day that you named" in site.run("site", "step-time", str(today), code=1)
        restart(node, clocks, "+0")
        assert finding(site, "site time")["level"] == "ok"

        # The site was off for a hundred days indeed.
        restart(node, clocks, "+100d")
        assert finding(site, "site time")["level"] == "problem"
        assert kept(node) == [1] * len(TABLES)
        site.run("site", "step-time", str(datetime.datetime.now(datetime.timezone.utc).date() + datetime.timedelta(days=100)))
        assert finding(site, "site time")["level"] == "ok"

        def upkeep():
            # Requests may fail right after a step.
            with contextlib.suppress(psycopg.OperationalError):
                return kept(node)

        assert until("the upkeep", upkeep, 60) == [0] * len(TABLES)
