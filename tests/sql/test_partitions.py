"""Lists of files are read only where a query's partitions are in them, and answers are those of a table without any."""

import uuid

import psycopg
import pytest

ROWS = [
    ("1969-12-30 23:59:59.999999+00", -11, "Wolio"),
    ("1970-01-01 00:00:00+00", -1, "Wajo"),
    ("2023-12-31 23:59:59.999999+00", 0, "Wameo"),
    ("2024-02-29 12:30:00+00", 10, "Batulo"),
    ("2024-03-01 00:00:00+00", 19, "Baadia"),
    (None, None, None),
]
FILTERS = [
    *(f"waktu {sign} '{row[0]}'" for row in ROWS[:5] for sign in ("=", "<", ">=", "<>")),
    *(f"n {sign} {n}" for n in (-11, -10, -1, 0, 9, 10, 19, 20) for sign in ("=", "<=", ">")),
    *(f"tempat {sign} '{place}'" for place in ("Wa", "Wajo", "Wolio") for sign in ("=", "<", ">")),
    "tempat LIKE 'Wa%'",
    "tempat IS NULL",
    "n IS NOT NULL AND waktu IS NOT NULL",
    "waktu::date = '2024-02-29'",
    "n = 10 OR tempat = 'Wajo'",
]
PARTS = ["year(waktu)", "month(waktu)", "day(waktu)", "hour(waktu)", "truncate(10, n)", "truncate(2, tempat)", "tempat", "n",
         "bucket(4, n)", "day(waktu), tempat"]


@pytest.fixture(scope="module")
def expected(conninfo):
    """The rows of each filter, by a table without partitions."""
    name = f"polos_{uuid.uuid4().hex[:8]}"
    with psycopg.connect(conninfo, autocommit=True) as connection:
        connection.execute(f"CREATE TABLE {name} (waktu timestamptz, n int, tempat text)")
        connection.cursor().executemany(f"INSERT INTO {name} VALUES (%s, %s, %s)", ROWS)
        try:
            yield [connection.execute(f"SELECT * FROM {name} WHERE {filter} ORDER BY n").fetchall() for filter in FILTERS]
        finally:
            connection.execute(f"DROP TABLE {name}")


@pytest.mark.parametrize("parts", PARTS)
def test_answers_are_those_of_a_table_without_partitions(connection, expected, parts):
    name = f"bagian_{uuid.uuid4().hex[:8]}"
    connection.execute(f"CREATE TABLE {name} (waktu timestamptz, n int, tempat text) WITH (partitioning = '{parts}')")
    try:
        for row in ROWS:
            connection.execute(f"INSERT INTO {name} VALUES (%s, %s, %s)", row)
        for filter, rows in zip(FILTERS, expected, strict=True):
            assert connection.execute(f"SELECT * FROM {name} WHERE {filter} ORDER BY n").fetchall() == rows, filter
    finally:
        connection.execute(f"DROP TABLE {name}")


def test_lists_of_other_partitions_are_not_read(connection):
    name = f"daftar_{uuid.uuid4().hex[:8]}"
    connection.execute(f"CREATE TABLE {name} (waktu timestamptz, tempat text) WITH (partitioning = 'month(waktu)')")
    try:
        for month in range(1, 7):
            connection.execute(f"INSERT INTO {name} VALUES ('2026-{month:02}-15 08:00+00', 'Wajo')")
        asked = f"EXPLAIN ANALYZE SELECT * FROM {name} WHERE waktu >= '2026-03-01+00' AND waktu < '2026-05-01+00'"
        plan = " ".join(str(row) for row in connection.execute(asked).fetchall())
        assert "table_manifests=6 total → 2 matched" in plan, plan
        assert "table_files=6 total → 2 matched" in plan, plan
    finally:
        connection.execute(f"DROP TABLE {name}")


CHANGES = {
    "ended": ["SET (partitioning = '', sorted_by = '')", "DROP COLUMN a"],
    "widened": ["ALTER COLUMN a TYPE bigint"],
    "dropped": ["SET (partitioning = 'id', sorted_by = 'id')", "DROP COLUMN a"],
    "added_again": ["SET (partitioning = 'id', sorted_by = 'id')", "DROP COLUMN a", "ADD COLUMN a text", "SET (partitioning = 'a')"],
    "present_name_taken": ["RENAME COLUMN a TO c", "RENAME COLUMN b TO a"],
    "former_name_taken": ["SET (partitioning = 'id')", "RENAME COLUMN a TO c", "RENAME COLUMN b TO a"],
    "named_as_a_column": ["RENAME COLUMN b TO a_bucket", "SET (partitioning = 'bucket(2, a)')"],
}


@pytest.mark.parametrize("change", CHANGES)
def test_rows_are_changed_and_packed_after_their_partitions_column_was(connection, schema, change):
    connection.execute("CREATE TABLE t (id int, a int, b text) WITH (partitioning = 'a', sorted_by = 'a')")
    connection.execute("INSERT INTO t VALUES (1, 10, 'x'), (2, 20, 'y')")
    for step in CHANGES[change]:
        connection.execute(f"ALTER TABLE t {step}")
    connection.execute("INSERT INTO t (id) VALUES (3)")
    for sql in ("DELETE FROM t WHERE id = 1", "VACUUM FULL t"):
        connection.execute(sql)
        assert connection.execute("SELECT id FROM t ORDER BY id").fetchall() == [(2,), (3,)]


@pytest.mark.parametrize("option", ["partitioning = 'a b'", "sorted_by = 'a DESC b'", "partitioning = 'bucket(2, a, b)'"])
def test_no_word_of_a_layout_is_passed_over(connection, schema, option):
    with pytest.raises(psycopg.errors.InvalidParameterValue):
        connection.execute(f"CREATE TABLE t (a int, b int) WITH ({option})")
