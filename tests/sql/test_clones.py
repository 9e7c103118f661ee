"""Clones: a table over the files of another one, and a life of its own."""

import time
import uuid

import psycopg
import pyarrow as pa
import pytest
from pyiceberg.exceptions import RESTError


@pytest.fixture
def names(connection):
    """A table with three rows, and a free name."""
    source = f"asal_{uuid.uuid4().hex[:10]}"
    clone = source.replace("asal", "salinan")
    connection.execute(f"CREATE TABLE {source} (id int, n int)")
    connection.execute(f"INSERT INTO {source} VALUES (1, 10), (2, 20), (3, 30)")
    yield source, clone
    connection.execute(f"DROP TABLE IF EXISTS {source}")
    connection.execute(f"DROP TABLE IF EXISTS {clone}")


def data_files(run, table):
    sql = "SELECT count(*) FROM system.objects WHERE bucket = 'lake' AND key LIKE %s"
    return run(sql, f"public/{table}-%/data/%")[0][0]


def test_a_clone_copies_nothing_and_goes_its_own_way(connection, run, names):
    source, clone = names
    connection.execute(f"CREATE TABLE {clone} CLONE {source}")
    assert run(f"SELECT * FROM {clone} ORDER BY id") == [(1, 10), (2, 20), (3, 30)]
    assert data_files(run, clone) == 0
    connection.execute(f"INSERT INTO {clone} VALUES (4, 40)")
    connection.execute(f"UPDATE {source} SET n = 0 WHERE id = 1")
    connection.execute(f"DELETE FROM {clone} WHERE id = 2")
    assert run(f"SELECT * FROM {clone} ORDER BY id") == [(1, 10), (3, 30), (4, 40)]
    assert run(f"SELECT * FROM {source} ORDER BY id") == [(1, 0), (2, 20), (3, 30)]


def test_a_clone_outlives_its_source(connection, run, names):
    source, clone = names
    connection.execute(f"CREATE TABLE {clone} CLONE {source}")
    connection.execute(f"UPDATE {source} SET n = 0")
    # Packed and forgotten, the source's old files are the clone's alone; then the source itself goes.
    connection.execute(f"VACUUM FULL {source}")
    assert run(f"SELECT sum(n) FROM {clone}") == [(60,)]
    connection.execute(f"DROP TABLE {source}")
    assert run(f"SELECT sum(n) FROM {clone}") == [(60,)]
    connection.execute(f"VACUUM FULL {clone}")
    assert run(f"SELECT sum(n) FROM {clone}") == [(60,)]
    assert data_files(run, clone) == 1


@pytest.mark.parametrize("dropped", ["before", "after"])
def test_what_a_clone_forgets_stays_for_its_dropped_source(catalog, connection, run, names, dropped):
    source, clone = names
    connection.execute(f"CREATE TABLE {clone} CLONE {source}")
    metadata = catalog.load_table(f"public.{source}").metadata_location
    steps = [f"DROP TABLE {source}", f"VACUUM FULL {clone}"]
    for step in steps if dropped == "before" else reversed(steps):
        connection.execute(step)
    end = time.monotonic() + 60
    while True:
        try:
            catalog.register_table(("public", source), metadata)
            break
        except RESTError as e:
            # Files that were marked while the source lived are spared by the leader's next round.
            assert dropped == "after" and "being removed" in str(e) and time.monotonic() < end, e
            time.sleep(0.2)
    assert run(f"SELECT sum(n) FROM {source}") == run(f"SELECT sum(n) FROM {clone}") == [(60,)]


def test_a_clone_of_the_past_and_of_a_clone(connection, run, fails, names):
    source, clone = names
    (first,) = run(f'SELECT snapshot FROM "{source}$history" WHERE snapshot IS NOT NULL')[0]
    connection.execute(f"DELETE FROM {source} WHERE id > 1")
    connection.execute(f"CREATE TABLE {clone} CLONE {source} FOR VERSION AS OF {first}")
    try:
        connection.execute(f"CREATE TABLE {clone}_lagi CLONE {clone}")
        connection.execute(f"DROP TABLE {clone}")
        assert run(f"SELECT count(*) FROM {clone}_lagi") == [(3,)]
        assert run(f"SELECT count(*) FROM {source}") == [(1,)]
    finally:
        connection.execute(f"DROP TABLE IF EXISTS {clone}_lagi")
    connection.execute(f"CREATE TABLE {clone}_kosong (id int)")
    try:
        connection.execute(f"CREATE TABLE {clone} CLONE {clone}_kosong")
        connection.execute(f"INSERT INTO {clone} VALUES (1)")
        assert run(f"SELECT * FROM {clone}") == [(1,)]
    finally:
        connection.execute(f"DROP TABLE {clone}_kosong")
    connection.execute(f"DROP TABLE {clone}")
    assert fails(f"CREATE TABLE {clone} CLONE {source} FOR VERSION AS OF 1")[0] == "22023"
    assert fails(f"CREATE TABLE {clone} CLONE tidak_ada")[0] == "42P01"
    assert fails(f"CREATE TABLE {source} CLONE {source}")[0] == "42P07"


def test_a_clone_of_the_past_names_no_marked_file(connection, run, names):
    source, clone = names
    (first,) = run(f'SELECT snapshot FROM "{source}$history" WHERE snapshot IS NOT NULL')[0]
    connection.execute(f"INSERT INTO {source} VALUES (4, 40)")
    with pytest.raises(psycopg.errors.SerializationFailure, match="being removed"):
        # What a clone forgets is marked until the leader's next round, which may come in between.
        for _ in range(8):
            connection.execute(f"CREATE TABLE {clone} CLONE {source} FOR VERSION AS OF {first}")
            connection.execute(f"VACUUM FULL {clone}")
            connection.execute(f"DROP TABLE {clone}")


def test_a_clone_within_a_transaction(conninfo, connection, run, fails, names):
    source, clone = names
    with psycopg.connect(conninfo) as other:
        other.execute(f"CREATE TABLE {clone} CLONE {source}")
        other.execute(f"INSERT INTO {clone} VALUES (9, 90)")
        assert other.execute(f"SELECT sum(n) FROM {clone}").fetchone() == (150,)
        assert fails(f"SELECT * FROM {clone}")[0] == "42P01"
        other.commit()
    assert run(f"SELECT sum(n) FROM {clone}") == [(150,)]


def test_a_clone_that_is_renamed_in_a_transaction_is_still_one(conninfo, connection, run, names):
    source, clone = names
    connection.execute(f"CREATE TABLE {clone} CLONE {source}")
    with psycopg.connect(conninfo) as other:
        other.execute(f"ALTER TABLE {clone} RENAME TO {clone}_baru")
        assert other.execute(f"SELECT sum(n) FROM {clone}_baru").fetchone() == (60,)
        other.execute(f"INSERT INTO {clone}_baru VALUES (4, 40)")
        other.execute(f"ALTER TABLE {clone}_baru RENAME TO {clone}")
        other.commit()
    assert run(f"SELECT sum(n) FROM {clone}") == [(100,)]


def test_other_engines_read_a_clone_and_name_no_more_of_its_source(catalog, connection, run, names):
    source, clone = names
    connection.execute(f"CREATE TABLE {clone} CLONE {source}")
    connection.execute(f"INSERT INTO {source} VALUES (4, 40)")
    seen = catalog.load_table(f"public.{clone}")
    assert seen.scan().to_arrow().num_rows == 3
    seen.append(pa.Table.from_pylist([{"id": 5, "n": 50}], seen.schema().as_arrow()))
    assert run(f"SELECT sum(n) FROM {clone}") == [(110,)]
    own = {task.file.file_path for task in seen.scan().plan_files()}
    files = [task.file for task in catalog.load_table(f"public.{source}").scan().plan_files()]
    (newer,) = [file for file in files if file.file_path not in own]
    with pytest.raises(RESTError, match="not in the location"), seen.transaction() as change:
        with change.update_snapshot().fast_append() as append:
            append.append_data_file(newer)
    assert run(f"SELECT sum(n) FROM {clone}") == [(110,)]
