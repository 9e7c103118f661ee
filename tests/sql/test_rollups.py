"""Roll-ups: whatever happens to a table, a query gives the same with them as without. A twin of the table, which has none,
says what is right."""

import contextlib
import datetime
import random
import re
import urllib.request
import uuid
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest

START = datetime.datetime(2026, 3, 1, tzinfo=datetime.UTC)
COLUMNS = "time timestamptz, opd text, port text, octets bigint, load double precision"

# Each answers from hours; `BETWEEN` and odd ends leave parts of hours to rows.
QUESTIONS = [
    "SELECT opd, count(*), sum(octets), min(octets), max(load) FROM {t} GROUP BY opd",
    "SELECT date_trunc('hour', time) AS hour, opd, sum(octets), count(load) FROM {t} GROUP BY hour, opd",
    "SELECT date_trunc('day', time), avg(octets) FROM {t} WHERE opd = 'kominfo' GROUP BY 1",
    "SELECT count(*), sum(octets) FROM {t}",
    "SELECT count(*), sum(octets) FROM {t} WHERE time >= '2026-03-02 03:20:00+00' AND time < '2026-03-04 17:01:00+00'",
    "SELECT opd, count(*) FROM {t} WHERE time BETWEEN '2026-03-02' AND '2026-03-03' AND port <> 'b' GROUP BY opd",
    "SELECT date_trunc('month', time AT TIME ZONE 'Asia/Makassar') AS bulan, max(octets) FROM {t} GROUP BY bulan",
    "SELECT time::date AS day, min(load) FROM {t} GROUP BY day HAVING count(*) > 3",
    "SELECT DISTINCT opd, port FROM {t}",
    "SELECT opd, approx_percentile_cont(0.25) WITHIN GROUP (ORDER BY load) > 0.5 FROM {t} GROUP BY opd",
    "SELECT date_bin(INTERVAL '5 minutes', time, TIMESTAMPTZ '2026-03-01 00:10:00+00') AS five, max(octets) - min(octets) FROM {t} GROUP BY five",
    # Each bucket of five minutes is a group of its own, but for rows without a time.
    "SELECT date_bin(INTERVAL '5 minutes', time, TIMESTAMPTZ '2026-03-01') AS five, port, opd, sum(octets), avg(load), count(*) FROM {t} GROUP BY five, opd, port",
    "SELECT opd, percentile_cont(0.95) WITHIN GROUP (ORDER BY n) FROM (SELECT opd, port, date_bin(INTERVAL '5 minutes', time) AS five, "
    "max(octets) - min(octets) AS n FROM {t} WHERE time > '2026-03-01 07:03:00+00' GROUP BY opd, port, five) AS s GROUP BY opd",
    "SELECT date_trunc('hour', time) AS hour, opd, port, count(octets), max(load) FROM {t} GROUP BY hour, opd, port",
    "SELECT max(opd), count(port) FROM (SELECT * FROM {t} WHERE octets IS NOT NULL OR true) AS sub",
]
# Rows alone can answer these.
OTHERS = [
    "SELECT count(*) FROM {t} WHERE octets > 500",
    "SELECT date_trunc('minute', time) AS minute, count(*) FROM {t} GROUP BY minute",
    "SELECT opd, count(DISTINCT octets) FROM {t} GROUP BY opd",
    "SELECT percentile_cont(0.5) WITHIN GROUP (ORDER BY load) FROM {t}",
    "SELECT date_bin(INTERVAL '5 minutes', time, TIMESTAMPTZ '2026-03-01 00:01:00+00') AS five, count(*) FROM {t} GROUP BY five",
    "SELECT approx_median(octets) FROM {t} WHERE opd = 'none'",
    "SELECT sum(load::bigint), avg(load::bigint) FROM {t}",
    "SELECT sum(octets * 2), count(*) FILTER (WHERE octets > 10) FROM {t}",
]


@pytest.fixture
def twins(connection):
    names = [f"roll_{uuid.uuid4().hex[:12]}", f"plain_{uuid.uuid4().hex[:12]}"]
    for name in names:
        connection.execute(f"CREATE TABLE {name} ({COLUMNS}) WITH (partitioning = 'day(time)')")
    yield names
    for name in [*names, f"{names[0]}_5m", f"{names[0]}_1h", f"{names[0]}_1d"]:
        connection.execute(f"DROP TABLE IF EXISTS {name}")


def rounded(rows):
    """Sums of floating point numbers differ in their last digits by the order of rows."""
    return sorted((tuple(float(f"{v:.9g}") if isinstance(v, float) else v for v in row) for row in rows), key=repr)


def same(connection, twins):
    for question in QUESTIONS + OTHERS:
        rolled, plain = (rounded(connection.execute(question.format(t=name)).fetchall()) for name in twins)
        assert rolled == plain, question


def plan(connection, question):
    return "\n".join(row[-1] for row in connection.execute(f"EXPLAIN {question}").fetchall())


def rows(rng, count, late=False):
    """Rows as SQL; some without a time, some of long ago."""
    made = []
    for _ in range(count):
        minutes = rng.randrange(-90 * 1440 if late else 0, 6 * 1440)
        time = "NULL" if rng.random() < 0.02 else f"'{(START + datetime.timedelta(minutes=minutes)).isoformat()}'"
        octets = "NULL" if rng.random() < 0.1 else str(rng.randrange(1000))
        made.append(f"({time}, '{rng.choice(['kominfo', 'dinkes', 'bpkad'])}', '{rng.choice('abc')}', {octets}, {rng.random()})")
    return ", ".join(made)


def test_answers_are_the_same_whatever_happens(connection, twins):
    seed = random.randrange(1 << 32)
    print("seed", seed)
    rng = random.Random(seed)

    def both(sql):
        for name in twins:
            connection.execute(sql.format(t=name))

    both(f"INSERT INTO {{t}} VALUES {rows(rng, 300)}")
    connection.execute(f"ALTER TABLE {twins[0]} SET (rollup = '5 minutes, 1 hour, 1 day', rollup_percentiles = 'load')")
    same(connection, twins)
    connection.execute(f"VACUUM {twins[0]}")
    for question in QUESTIONS:
        assert "buckets" in plan(connection, question.format(t=twins[0])), question
    for question in OTHERS:
        assert "buckets" not in plan(connection, question.format(t=twins[0])), question
    for _ in range(8):
        what = rng.choice(["insert", "late", "delete", "update", "vacuum", "add", "meddle"])
        print(what)
        if what in ("insert", "late"):
            both(f"INSERT INTO {{t}} (time, opd, port, octets, load) VALUES {rows(rng, 20, what == 'late')}")
        elif what == "delete":
            both(f"DELETE FROM {{t}} WHERE octets % 7 = {rng.randrange(7)}")
        elif what == "update":
            both(f"UPDATE {{t}} SET opd = 'dishub', octets = octets + 1 WHERE octets % 11 = {rng.randrange(11)}")
        elif what == "add":
            both(f"ALTER TABLE {{t}} ADD COLUMN tag_{rng.randrange(1 << 40)} text")
        elif what == "meddle":
            # Whoever changes a roll-up changes no answer.
            connection.execute(f"UPDATE {twins[0]}_1h SET rows = rows + 1, octets_sum = 0")
        else:
            connection.execute(f"VACUUM {twins[0]}")
        same(connection, twins)
    connection.execute(f"VACUUM {twins[0]}")
    same(connection, twins)
    assert "buckets" in plan(connection, QUESTIONS[0].format(t=twins[0]))


@pytest.mark.parametrize("work", ["created", "appended", "replaced"])
def test_vacuums_that_meet_all_succeed_and_count_each_row_once(sql_site, conninfo, connection, run, twins, work):
    table = twins[0]
    ports = [port for name, port in sql_site.items() if re.fullmatch(r"BENTENG_NODE_\d+_SQL_PORT", name)]
    connection.execute(f"ALTER TABLE {table} SET (rollup = '1 hour')")
    connection.execute(f"INSERT INTO {table} VALUES ('2026-03-01', 'kominfo', 'a', 1, 0)")
    if work != "created":
        connection.execute(f"VACUUM {table}")
    day = "2026-03-01" if work == "replaced" else "2026-03-02"
    connection.execute(f"INSERT INTO {table} VALUES ('{day}', 'kominfo', 'a', 10, 0)")
    with contextlib.ExitStack() as stack, ThreadPoolExecutor(2 * len(ports)) as pool:
        nodes = [stack.enter_context(psycopg.connect(conninfo, port=port, autocommit=True)) for port in 2 * ports]
        list(pool.map(lambda node: node.execute(f"VACUUM {table}"), nodes))
    assert run(f"SELECT sum(rows), sum(octets_sum) FROM {table}_1h") == [(2, 11)]
    total = f"SELECT count(*), sum(octets) FROM {table}"
    assert "buckets" in plan(connection, total) and run(total) == [(2, 11)]


def test_buckets_that_stand_twice_can_be_repaired(connection, run, twins):
    """As earlier versions left them, also where the rows have gone."""
    table, hours = twins[0], f"{twins[0]}_1h"
    connection.execute(f"INSERT INTO {table} VALUES ('2020-01-01', 'kominfo', 'a', 1, 0), (now(), 'kominfo', 'a', 10, 0)")
    connection.execute(f"ALTER TABLE {table} SET (rollup = '1 hour', retention = '30 days', \"benteng.upkeep.enabled\" = 'false')")
    connection.execute(f"VACUUM {table}")
    connection.execute(f"INSERT INTO {hours} SELECT * FROM {hours}")
    assert len(run(f"SELECT time, opd, port FROM {hours} GROUP BY time, opd, port HAVING count(*) > 1")) == 2
    with connection.transaction():
        connection.execute(
            f'CREATE TABLE {table}_once AS SELECT DISTINCT ON (time, opd, port) * FROM {hours} ORDER BY time, opd, port, "rows" DESC'
        )
        connection.execute(f"TRUNCATE {hours}")
        connection.execute(f"INSERT INTO {hours} SELECT * FROM {table}_once")
    connection.execute(f"DROP TABLE {table}_once")
    connection.execute(f"VACUUM {table}")
    assert run(f"SELECT octets_sum FROM {hours} ORDER BY time") == [(1,), (10,)]


def test_buckets_outlive_rows(connection, twins):
    table, hours = twins[0], f"{twins[0]}_1h"
    connection.execute(
        f"INSERT INTO {table} SELECT now() - i * INTERVAL '1 day', 'kominfo', 'a', i, 0 FROM generate_series(0, 99) AS t(i)"
    )
    connection.execute(f"ALTER TABLE {table} SET (rollup = '1 hour')")
    connection.execute(f"VACUUM {table}")
    connection.execute(f"ALTER TABLE {table} SET (retention = '30 days')")
    connection.execute(f"VACUUM {table}")
    connection.execute(f"INSERT INTO {table} VALUES (now(), 'kominfo', 'a', 1000, 0)")
    connection.execute(f"VACUUM {table}")
    assert connection.execute(f"SELECT count(*), max(octets) FROM {table}").fetchone() == (32, 1000), "rows that are kept"
    assert connection.execute(f"SELECT sum(rows), sum(octets_sum) FROM {hours}").fetchone() == (101, 5950), "all there were"


def waits_counted(sql_site):
    with urllib.request.urlopen(f"{sql_site['BENTENG_NODE_1_HTTP_URL']}/metrics", timeout=30) as answer:
        [count] = re.findall(r"(?m)^benteng_lake_retention_waits_total (\d+)$", answer.read().decode())
    return int(count)


def test_retention_waits_for_a_rollup_that_fails(sql_site, connection, run, fails, twins):
    table = twins[0]
    waits = f"SELECT retention_waits FROM system.tables WHERE name = '{table}'"
    connection.execute(f"CREATE TABLE {table}_1h (n int)")
    connection.execute(f"INSERT INTO {table} VALUES ('2020-01-01', 'kominfo', 'a', 7, 0)")
    connection.execute(f"ALTER TABLE {table} SET (rollup = '1 hour', retention = '30 days')")
    before = waits_counted(sql_site)
    assert "rename it or drop it" in fails(f"VACUUM {table}")[1]
    assert waits_counted(sql_site) > before
    assert run(f"SELECT octets FROM {table}") == [(7,)] and run(waits) == [(True,)]
    connection.execute(f"DROP TABLE {table}_1h")
    connection.execute(f"VACUUM {table}")
    assert run(f"SELECT octets FROM {table}") == [] and run(waits) == [(False,)]
    assert run(f"SELECT octets_sum FROM {table}_1h") == [(7,)]


def test_a_rollup_that_is_behind_takes_old_rows_and_keeps_older_buckets(connection, run, twins):
    table = twins[0]
    for days, options in [(90, "rollup = '1 hour'"), (50, "rollup = '', retention = '60 days'"), (40, "rollup = '1 hour', retention = '30 days'")]:
        connection.execute(f"INSERT INTO {table} VALUES (now() - INTERVAL '{days} days', 'kominfo', 'a', {days}, 0)")
        connection.execute(f"ALTER TABLE {table} SET ({options})")
        connection.execute(f"VACUUM {table}")
    assert run(f"SELECT octets FROM {table}") == []
    assert run(f"SELECT octets_sum FROM {table}_1h ORDER BY time") == [(90,), (50,), (40,)]


def test_a_rollup_says_what_it_needs(connection, twins):
    table = twins[0]
    for options, why in [
        ("rollup = '7 minutes'", "'1 minute', '5 minutes', '1 hour' or '1 day'"),
        ("rollup = '1 hour', rollup_by = 'kota'", "kota"),
        ("rollup = '1 hour', rollup_percentiles = 'opd'", "opd"),
    ]:
        with pytest.raises(psycopg.errors.Error, match=why):
            connection.execute(f"ALTER TABLE {table} SET ({options})")
    connection.execute(f"CREATE TABLE {table}_1d (n int)")
    connection.execute(f"INSERT INTO {table} VALUES (now(), 'kominfo', 'a', 1, 0)")
    connection.execute(f"ALTER TABLE {table} SET (rollup = '1 day', rollup_by = 'opd')")
    with pytest.raises(psycopg.errors.Error, match="rename it or drop it"):
        connection.execute(f"VACUUM {table}")
    connection.execute(f"DROP TABLE {table}_1d")
    connection.execute(f"VACUUM {table}")
    columns = "SELECT column_name FROM information_schema.columns WHERE table_name = %s ORDER BY ordinal_position"
    names = [name for (name,) in connection.execute(columns, (f"{table}_1d",)).fetchall()]
    assert names[:3] == ["time", "opd", "rows"] and "port" not in names


def test_rows_that_have_just_arrived_count(connection, sql_site):
    table = f"ifc_{uuid.uuid4().hex[:12]}"
    key = f"{sql_site['AWS_ACCESS_KEY_ID']}:{sql_site['AWS_SECRET_ACCESS_KEY']}"

    def send(lines):
        request = urllib.request.Request(f"{sql_site['BENTENG_INGEST_URL']}/write", "\n".join(lines).encode())
        request.add_header("Authorization", f"Token {key}")
        urllib.request.urlopen(request).close()

    def line(n):
        return f"{table},opd=kominfo octets={n}i {int(START.timestamp() + n * 60) * 10**9}"

    total = f"SELECT count(*), sum(octets) FROM network.{table}"
    send([line(n) for n in range(300)])
    connection.execute(f"ALTER TABLE network.{table} SET (rollup = '1 hour')")
    # What has arrived goes to files after half a minute, or before rows are changed.
    connection.execute(f"DELETE FROM network.{table} WHERE octets = 299")
    connection.execute(f"VACUUM network.{table}")
    assert "buckets" in plan(connection, total)
    assert connection.execute(total).fetchone() == (299, sum(range(299)))
    send([line(1000), line(7).replace("kominfo", "dinkes")])
    assert connection.execute(total).fetchone() == (301, sum(range(299)) + 1007)
    assert "buckets" in plan(connection, total)
    hours = f"SELECT extract(hour FROM hour)::int, opd, n FROM (SELECT date_trunc('hour', time) AS hour, opd, count(*) AS n " \
            f"FROM network.{table} GROUP BY hour, opd) AS hours ORDER BY 1, 2"
    assert "buckets" in plan(connection, hours)
    hour = [(n, "kominfo", 60) for n in range(4)]
    assert connection.execute(hours).fetchall() == [(0, "dinkes", 1), *hour, (4, "kominfo", 59), (16, "kominfo", 1)]


def test_percentiles_come_from_sketches(connection, twins):
    """What is told as approximate may come from buckets: close to what the rows say."""
    table = twins[0]
    # The site's upkeep, whenever it comes, would take the last row into the buckets.
    connection.execute(f"ALTER TABLE {table} SET (\"benteng.upkeep.enabled\" = 'false')")
    connection.execute(
        f"INSERT INTO {table} SELECT '2026-03-01'::timestamptz + i * INTERVAL '1 minute', 'kominfo', 'a', i % 1000, power(i % 997, 2) "
        f"FROM generate_series(1, 20000) AS t(i)"
    )
    connection.execute(f"ALTER TABLE {table} SET (rollup = '1 hour', rollup_percentiles = 'octets, load')")
    connection.execute(f"VACUUM {table}")
    connection.execute(f"INSERT INTO {table} VALUES ('2026-03-02', 'kominfo', 'a', 1000000, 0)")
    for part in (0.05, 0.5, 0.95, 0.99):
        asked = f"SELECT approx_percentile_cont({part}) WITHIN GROUP (ORDER BY octets), "\
                f"approx_percentile_cont({part}) WITHIN GROUP (ORDER BY load) FROM {table}"
        assert "buckets" in plan(connection, asked)
        octets, load = connection.execute(asked).fetchone()
        assert abs(octets - part * 1000) < 10 and abs(load**0.5 - part * 997) < 10, (part, octets, load)
    kept = f"SELECT sketch_percentile(sketch(octets_sketch), 1) FROM {table}_1h"
    assert connection.execute(kept).fetchone() == (999,), "buckets can be asked by themselves"
    with pytest.raises(psycopg.errors.Error, match="no sketch"):
        connection.execute("SELECT sketch_percentile('\\x00'::bytea, 0.5)")


@pytest.mark.parametrize(
    ("was", "change", "value", "kept_in"),
    [
        ("int", "ALTER COLUMN n TYPE bigint", 2**40, "n_max"),
        ("real", "ALTER COLUMN n TYPE double precision", 0.1, "n_max"),
        ("numeric(3, 0)", "ALTER COLUMN n TYPE numeric(20, 0)", 10**17, "n_max"),
        ("int", "DROP COLUMN n, ADD COLUMN n double precision", 2.75, "n_max_4"),
    ],
)
def test_buckets_follow_the_type_of_their_column(connection, run, schema, was, change, value, kept_in):
    connection.execute(f"CREATE TABLE t (time timestamptz, n {was}) WITH (rollup = '1 day', retention = '30 days')")
    for sql in ("INSERT INTO t VALUES ('2020-01-01', 7)", "VACUUM t", f"ALTER TABLE t {change}"):
        connection.execute(sql)
    connection.execute(f"INSERT INTO t VALUES (now(), {value})")
    connection.execute("VACUUM t")
    total = "SELECT max(n), sum(n) FROM t"
    assert "buckets" in plan(connection, total) and run(total) == [(value, value)]
    assert run(f"SELECT {kept_in} FROM t_1d WHERE time < '2021-01-01'") == [(7,)]


@pytest.mark.parametrize("rollup", ["", "1 hour"])
def test_the_ends_of_a_group_outlast_a_nan(connection, run, schema, rollup):
    connection.execute(f"CREATE TABLE t (time timestamptz, opd text, n double precision) WITH (rollup = '{rollup}')")
    values = enumerate([("a", 1), ("a", "NaN"), ("a", 5), ("b", "-Infinity"), ("c", "Infinity")])
    connection.execute("INSERT INTO t VALUES " + ", ".join(f"('2026-03-01 0{at}:00:00', '{opd}', '{n}')" for at, (opd, n) in values))
    connection.execute("VACUUM t")
    assert str(run("SELECT min(n), max(n) FROM t GROUP BY opd ORDER BY opd")) == "[(1.0, nan), (-inf, -inf), (inf, inf)]"
