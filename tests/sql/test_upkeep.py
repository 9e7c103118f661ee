"""Files of tables: many become few, old states are forgotten, and what nothing names goes."""

import threading
import time
import uuid

import psycopg
import pytest


@pytest.fixture
def table(connection):
    name = f"up_{uuid.uuid4().hex[:10]}"
    connection.execute(f"CREATE TABLE {name} (id int, n int)")
    yield name
    connection.execute(f"DROP TABLE IF EXISTS {name}")


@pytest.fixture
def files(connection):
    """Keys of a table's folder, without the folder."""

    def files(table, kind=""):
        sql = "SELECT key FROM system.objects WHERE bucket = 'lake' AND key LIKE %s ORDER BY key"
        keys = connection.execute(sql, [f"public/{table}-%"]).fetchall()
        return [key.split("/", 2)[2] for (key,) in keys if key.split("/", 2)[2].startswith(kind)]

    return files


def eventually(look, expected):
    """What nobody waits for happens within seconds; a minute is for busy machines."""
    end = time.monotonic() + 60
    while (seen := look()) != expected:
        assert time.monotonic() < end, f"{seen} instead of {expected}"
        time.sleep(0.2)


def test_a_rolled_back_transaction_leaves_no_file(connection, conninfo, table, files):
    before = files(table)
    with psycopg.connect(conninfo) as other:
        other.execute(f"INSERT INTO {table} SELECT i, i FROM generate_series(1, 1000) AS t(i)")
        other.execute(f"CREATE TABLE {table}_b AS SELECT 1 AS a")
        assert len(files(table, "data/")) == 1
        other.rollback()
    eventually(lambda: files(table), before)
    eventually(lambda: files(f"{table}_b"), [])


def test_a_failed_statement_leaves_no_file(connection, table, files):
    before = files(table)
    with pytest.raises(psycopg.errors.DivisionByZero):
        connection.execute(f"INSERT INTO {table} SELECT i, 1 / (i - 90000) FROM generate_series(1, 100000) AS t(i)")
    eventually(lambda: files(table), before)


def test_what_a_savepoint_took_back_goes_and_the_rest_stays(connection, conninfo, table, files):
    with psycopg.connect(conninfo) as other:
        other.execute(f"INSERT INTO {table} VALUES (1, 1)")
        other.execute("SAVEPOINT a")
        other.execute(f"INSERT INTO {table} VALUES (2, 2)")
        other.execute("ROLLBACK TO a")
        other.commit()
    eventually(lambda: len(files(table, "data/")), 1)
    assert connection.execute(f"SELECT id FROM {table}").fetchall() == [(1,)]


def test_a_table_that_is_dropped_right_after_a_write_can_be_registered_again(catalog, connection, conninfo, run, table, files):
    with psycopg.connect(conninfo) as other:
        # After a savepoint, as after a lost race, the site looks later which files of a write are named.
        other.execute(f"INSERT INTO {table} VALUES (1, 1)")
        other.execute("SAVEPOINT a")
        other.execute("ROLLBACK TO a")
        other.commit()
        metadata = catalog.load_table(f"public.{table}").metadata_location
        connection.execute(f"DROP TABLE {table}")
        # It has looked once the file of a later write is gone.
        other.execute(f"CREATE TABLE {table}_b AS SELECT 1 AS a")
        other.rollback()
    eventually(lambda: files(f"{table}_b"), [])
    catalog.register_table(("public", table), metadata)
    assert run(f"SELECT id, n FROM {table}") == [(1, 1)]


def test_vacuum_makes_few_files_of_many(connection, run, table, files):
    for i in range(12):
        connection.execute(f"INSERT INTO {table} VALUES ({i}, 1), ({i}, 2)")
    assert len(files(table, "data/")) == 12
    answer = run(f"SELECT sum(id), sum(n), count(*) FROM {table}")
    connection.execute(f"VACUUM {table}")
    assert run(f"SELECT sum(id), sum(n), count(*) FROM {table}") == answer
    (plan,) = run(f"EXPLAIN SELECT * FROM {table}")[-1:]
    assert str(plan).count(".parquet") == 1, plan
    # Its past is still there, and with it its files.
    assert len(files(table, "data/")) == 13
    (first,) = run(f'SELECT snapshot FROM "{table}$history" WHERE snapshot IS NOT NULL ORDER BY at LIMIT 1')[0]
    assert run(f"SELECT count(*) FROM {table} FOR VERSION AS OF {first}") == [(2,)]


def test_metadata_of_long_ago_goes_without_upkeep(connection, run, table, files):
    connection.execute(f"ALTER TABLE {table} SET (\"benteng.upkeep.enabled\" = 'false', "
                       "\"write.metadata.previous-versions-max\" = '3')")
    for i in range(10):
        connection.execute(f"INSERT INTO {table} VALUES ({i}, 1)")
    eventually(lambda: sum(key.endswith(".metadata.json") for key in files(table, "metadata/")), 4)
    # Nothing else went: each state can be read.
    states = run(f'SELECT snapshot FROM "{table}$history" WHERE snapshot IS NOT NULL ORDER BY at')
    for rows, (snapshot,) in enumerate(states, 1):
        assert run(f"SELECT count(*) FROM {table} FOR VERSION AS OF {snapshot}") == [(rows,)]


def test_vacuum_full_keeps_what_is_current(connection, run, fails, table, files):
    for i in range(5):
        connection.execute(f"INSERT INTO {table} VALUES ({i}, {i})")
    connection.execute(f"UPDATE {table} SET n = 7 WHERE id = 3")
    connection.execute(f"DELETE FROM {table} WHERE id = 4")
    (first,) = run(f'SELECT snapshot FROM "{table}$history" WHERE snapshot IS NOT NULL ORDER BY at LIMIT 1')[0]
    connection.execute(f"VACUUM FULL {table}")
    assert run(f"SELECT id, n FROM {table} ORDER BY id") == [(0, 0), (1, 1), (2, 2), (3, 7)]
    eventually(lambda: len(files(table, "data/")), 1)
    state, message = fails(f"SELECT count(*) FROM {table} FOR VERSION AS OF {first}")
    assert state == "22023" and str(first) in message


def test_rows_come_back_as_they_were(connection, run, fails, table):
    connection.execute(f"INSERT INTO {table} VALUES (1, 1)")
    (good,) = run(f'SELECT snapshot FROM "{table}$history" ORDER BY at DESC LIMIT 1')[0]
    connection.execute(f"UPDATE {table} SET n = 0")
    connection.execute(f"CALL system.rollback('{table}', {good})")
    assert run(f"SELECT * FROM {table}") == [(1, 1)]
    connection.execute(f"INSERT INTO {table} VALUES (2, 2)")
    assert run(f"SELECT count(*) FROM {table}") == [(2,)]
    assert fails(f"CALL system.rollback('{table}', 1)")[0] == "22023"
    assert fails("CALL system.unheard_of('x')")[0] == "0A000"
    assert fails("CALL system.compact('no_such_table')")[0] == "42P01"


def test_updates_that_meet_lose_nothing(conninfo, connection, run, table):
    """Each either lands or is told (40001): the sum says so."""
    connection.execute(f"INSERT INTO {table} SELECT i, 0 FROM generate_series(0, 3) AS t(i)")
    landed, refused = [], []

    def write(worker):
        with psycopg.connect(conninfo, autocommit=True) as own:
            for turn in range(6):
                try:
                    own.execute(f"UPDATE {table} SET n = n + 1 WHERE id = {(worker + turn) % 4}")
                    landed.append(1)
                except psycopg.errors.SerializationFailure:
                    refused.append(1)

    workers = [threading.Thread(target=write, args=[worker]) for worker in range(6)]
    [worker.start() for worker in workers]
    [worker.join() for worker in workers]
    assert len(landed) + len(refused) == 36 and landed
    assert run(f"SELECT sum(n), count(*) FROM {table}") == [(len(landed), 4)]


def test_vacuum_beside_writers(conninfo, connection, run, table):
    """Whoever changes rows while they are packed wins; no row is lost."""
    stop = threading.Event()

    def pack():
        with psycopg.connect(conninfo, autocommit=True) as own:
            while not stop.is_set():
                try:
                    own.execute(f"VACUUM FULL {table}")
                except psycopg.errors.SerializationFailure:
                    pass

    packer = threading.Thread(target=pack)
    packer.start()
    try:
        for i in range(15):
            connection.execute(f"INSERT INTO {table} VALUES ({i}, 0)")
            connection.execute(f"UPDATE {table} SET n = n + 1 WHERE id % 3 = {i % 3}")
    finally:
        stop.set()
        packer.join()
    assert run(f"SELECT count(*), sum(id) FROM {table}") == [(15, 105)]
    expected = sum(1 for i in range(15) for later in range(i, 15) if later % 3 == i % 3)
    assert run(f"SELECT sum(n) FROM {table}") == [(expected,)]


def test_rows_to_come_can_be_laid_out_in_another_way(connection, run, fails, table, files):
    connection.execute(f"INSERT INTO {table} VALUES (1, 1), (2, 2)")
    connection.execute(f"ALTER TABLE {table} SET (partitioning = 'id', sorted_by = 'n DESC')")
    connection.execute(f"INSERT INTO {table} VALUES (1, 3), (2, 4)")
    assert len(files(table, "data/")) == 3
    assert run(f"SELECT id, n FROM {table} WHERE id = 1 ORDER BY n") == [(1, 1), (1, 3)]
    connection.execute(f"VACUUM FULL {table}")
    eventually(lambda: len(files(table, "data/")), 2)
    assert run(f"SELECT sum(n) FROM {table} WHERE id = 2") == [(6,)]
    assert fails(f"ALTER TABLE {table} SET (location = 's3://lake/x/')")[0] == "0A000"
    assert fails(f"ALTER TABLE {table} SET (fillfactor = 70)")[0] == "22023"
    assert fails(f"ALTER TABLE {table} SET (partitioning = 'tidak_ada')")[0] == "22023"


def test_rows_of_many_partitions_make_one_file_each(connection, run, table, files):
    connection.execute(f"ALTER TABLE {table} SET (partitioning = 'id', sorted_by = 'n DESC')")
    # One after another, then each again and again.
    connection.execute(f"INSERT INTO {table} SELECT i / 100, i FROM generate_series(0, 4999) AS t(i)")
    assert len(files(table, "data/")) == 50
    connection.execute(f"TRUNCATE {table}")
    connection.execute(f"INSERT INTO {table} SELECT i % 200, i FROM generate_series(0, 39999) AS t(i)")
    assert run("SELECT files, rows FROM system.tables WHERE name = %s", table) == [(200, 40000)]
    assert run(f"SELECT count(*), min(n), max(n) FROM {table} WHERE id = 7") == [(200, 7, 39807)]
    # Rows of a file are in the table's order.
    (first,) = run(f"SELECT n FROM {table} WHERE id = 7 LIMIT 1")[0]
    assert first == 39807
    assert connection.execute(f"UPDATE {table} SET n = n + 1").rowcount == 40000
    assert run("SELECT files, rows FROM system.tables WHERE name = %s", table) == [(200, 40000)]


def test_tables_say_how_large_they_are(connection, run, table):
    look = f"SELECT rows, files, bytes > 0, snapshot IS NULL, snapshots FROM system.tables WHERE schema = 'public' AND name = '{table}'"
    assert run(look) == [(0, 0, False, True, 0)]
    connection.execute(f"INSERT INTO {table} VALUES (1, 1), (2, 2)")
    connection.execute(f"INSERT INTO {table} VALUES (3, 3)")
    assert run(look) == [(3, 2, True, False, 2)]
    assert run(f"SELECT count(*) FROM system.tables WHERE name = '{table}'") == [(1,)]
    assert run("SELECT count(*) FROM system.tables")[0][0] >= 1
    connection.execute(f"DROP TABLE {table}")
    assert run(look) == []


def test_rows_are_kept_as_long_as_the_table_says(connection, table, files):
    with pytest.raises(psycopg.errors.Error, match="column \"time\""):
        connection.execute(f"ALTER TABLE {table} SET (retention = '90 days')")
    connection.execute(f"ALTER TABLE {table} ADD COLUMN time timestamptz")
    connection.execute(f"ALTER TABLE {table} SET (partitioning = 'day(time)')")
    for span in ("lama", "0 days", "-3 days", "2147483647 months"):
        with pytest.raises(psycopg.errors.Error, match="a day to a century"):
            connection.execute(f"ALTER TABLE {table} SET (retention = '{span}')")
    connection.execute(f"INSERT INTO {table} SELECT i, i, now() - i * INTERVAL '1 day' FROM generate_series(0, 99) AS t(i)")
    connection.execute(f"VACUUM {table}")
    assert connection.execute(f"SELECT count(*) FROM {table}").fetchone() == (100,), "nobody has said how long"
    connection.execute(f"ALTER TABLE {table} SET (retention = '90 days')")
    connection.execute(f"VACUUM {table}")
    assert connection.execute(f"SELECT count(*), max(id) FROM {table}").fetchone() == (91, 90)
