"""Two changes of one table that meet: the first begins, the second commits on another node, the first commits. It is refused
as a whole or both hold; either way the table has the right rows, and can still be written anew."""

import contextlib

import psycopg
import pytest
from psycopg.errors import SerializationFailure

INSERT = "INSERT INTO t VALUES (50, 50, 50)"
UPDATE = "UPDATE t SET id = 10 WHERE id = 1"
MERGE = "MERGE INTO t USING (SELECT 9 AS id) s ON t.id = s.id WHEN NOT MATCHED THEN INSERT (id) VALUES (9)"
WIDEN = "ALTER TABLE t ALTER COLUMN p TYPE bigint"
PARTITION = "ALTER TABLE t SET (partitioning = '{}')".format
SORT = "ALTER TABLE t SET (sorted_by = '{}')".format

# The first, the second, what the first is told, the ids afterwards.
MEETINGS = {
    "spec_id": ([PARTITION("bucket(5, id)"), INSERT], [PARTITION("id"), PARTITION("p")], SerializationFailure, [1, 2]),
    "order_id": (
        [SORT("id DESC"), "INSERT INTO t VALUES (8, 1, 1), (7, 1, 1)"],
        [SORT("id"), SORT("n")],
        SerializationFailure,
        [1, 2],
    ),
    "field_id": (["ALTER TABLE t ADD COLUMN a int", UPDATE], ["ALTER TABLE t ADD COLUMN b text"], SerializationFailure, [1, 2]),
    "more_partitions": ([INSERT], [PARTITION("p, n")], None, [1, 2, 50]),
    "insert_widened": ([INSERT], [WIDEN], None, [1, 2, 50]),
    "update_widened": ([UPDATE], [WIDEN], None, [2, 10]),
    "partition_dropped": ([UPDATE], [PARTITION("n"), "ALTER TABLE t DROP COLUMN p"], None, [2, 10]),
    "truncated": ([UPDATE], ["TRUNCATE t"], SerializationFailure, []),
    "merged": ([MERGE], [MERGE], SerializationFailure, [1, 2, 9]),
    "vacuumed": (["DELETE FROM t WHERE id = 1"], ["VACUUM FULL t"], SerializationFailure, [1, 2]),
    "replaced": ([INSERT], ["DROP TABLE t", "CREATE TABLE t AS SELECT 6 AS id"], SerializationFailure, [6]),
}


@pytest.fixture
def ids(connection, run, schema):
    """Makes table `t`; reads its ids."""
    connection.execute(
        "CREATE TABLE t WITH (partitioning = 'p', sorted_by = 'n', \"benteng.upkeep.enabled\" = 'false') "
        "AS SELECT i::int AS id, i::int AS n, i::int AS p FROM generate_series(1, 2) AS s(i)"
    )
    return lambda: [id for (id,) in run("SELECT id FROM t ORDER BY id")]


@pytest.mark.parametrize(("first", "second", "error", "expected"), MEETINGS.values(), ids=list(MEETINGS))
def test_l1_changes_that_meet_leave_a_right_table(sql_site, conninfo, connection, schema, ids, first, second, error, expected):
    with psycopg.connect(conninfo, port=sql_site.get("BENTENG_NODE_2_SQL_PORT")) as slow:
        for statement in [f"SET search_path = {schema}", *first]:
            slow.execute(statement)
        for statement in second:
            connection.execute(statement)
        with pytest.raises(error) if error else contextlib.nullcontext():
            slow.commit()
    assert ids() == expected
    connection.execute("VACUUM FULL t")
    assert ids() == expected


def test_null_does_not_reach_a_column_that_became_required(conninfo, catalog, schema, ids):
    with psycopg.connect(conninfo) as slow:
        slow.execute(f"INSERT INTO {schema}.t VALUES (NULL, 3, 3)")
        with catalog.load_table((schema, "t")).update_schema(allow_incompatible_changes=True) as columns:
            columns.update_column("id", required=True)
        with pytest.raises(SerializationFailure):
            slow.commit()
    assert ids() == [1, 2]


def test_manifests_from_before_and_after_a_widening_become_one(connection, run, ids):
    connection.execute("ALTER TABLE t SET (\"commit.manifest.min-count-to-merge\" = '1')")
    for statement in [WIDEN, "INSERT INTO t VALUES (3, 3, 5000000000)", INSERT]:
        connection.execute(statement)
    assert ids() == [1, 2, 3, 50]
    assert run("SELECT id FROM t WHERE p IN (2, 5000000000) ORDER BY id") == [(2,), (3,)]


def test_rows_that_another_engine_deletes_after_a_widening_are_gone(connection, run, schema, duck):
    connection.execute("CREATE TABLE t (id int, p int) WITH (partitioning = 'p', \"benteng.upkeep.enabled\" = 'false')")
    connection.execute("INSERT INTO t VALUES (1, 7), (2, 7)")
    connection.execute(WIDEN)
    duck.execute(f"DELETE FROM kota.{schema}.t WHERE id = 1")
    assert run("SELECT id FROM t") == [(2,)]
