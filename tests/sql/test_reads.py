"""What makes reads of tables fast changes no answer: kept column chunks, bounds of pages, the order of files."""

import io
import math
import re

import pyarrow
import pyarrow.parquet
import pytest

pytestmark = pytest.mark.usefixtures("schema")
ROWS = 5000


@pytest.fixture
def plan(run):
    return lambda sql: "\n".join(str(cell) for row in run(f"EXPLAIN ANALYZE {sql}") for cell in row)


@pytest.fixture
def chunks(plan):
    """Runs a query; how many column chunks it found kept, and how many it decoded to keep them."""

    def chunks(sql):
        said = plan(sql)
        return tuple(sum(map(int, re.findall(rf"column_chunks_{what}=(\d+)", said))) for what in ("reused", "decoded"))

    return chunks


@pytest.fixture
def always(run):
    """The answer of a query: the same from a file that is new, while its chunks are taken in, and from those."""

    def always(sql):
        first = run(sql)
        assert [run(sql), run(sql)] == [first, first]
        return first

    return always


def fill(connection, rows=ROWS):
    connection.execute("CREATE TABLE t (id int, besar bigint, uang numeric(20, 2), nama text, waktu timestamptz)")
    connection.execute(f"""INSERT INTO t SELECT i, i * i * i, nullif(i % 7, 0) * 1234.5, 'puskesmas nomor ' || nullif(i % 5, 0),
                           to_timestamp(i) FROM generate_series(1, {rows}) AS g(i) ORDER BY 1""")


def test_columns_that_are_asked_for_again_are_decoded_once(connection, chunks, run):
    fill(connection)
    assert [chunks("SELECT sum(id), sum(uang) FROM t") for _ in range(3)] == [(0, 0), (0, 2), (2, 0)]
    assert run("SELECT count(*) FROM t WHERE besar = id::bigint * id * id") == [(ROWS,)], "a kept column beside a new one"
    assert chunks("SELECT sum(besar), max(waktu) FROM t") == (1, 1)


def test_kept_columns_answer_as_files_do(connection, always):
    fill(connection)
    assert len(always("SELECT * FROM t ORDER BY id")) == ROWS
    assert always("SELECT nama, count(*) FROM t GROUP BY 1 ORDER BY 1")[-2:] == [("puskesmas nomor 4", 1000), (None, 1000)]
    assert always("SELECT count(*) FROM t a JOIN t b ON a.id = b.besar") == [(17,)]


def test_kept_columns_follow_their_table(connection, always):
    fill(connection, 100)
    assert always("SELECT sum(id) FROM t") == [(5050,)]
    for change in ("RENAME id TO nomor", "ADD COLUMN id int", "ALTER COLUMN nomor TYPE bigint"):
        connection.execute(f"ALTER TABLE t {change}")
    assert always("SELECT sum(nomor), sum(id) FROM t") == [(5050, None)]
    connection.execute("UPDATE t SET id = 1, nomor = 0 WHERE nomor > 10")
    assert always("SELECT sum(nomor), sum(id) FROM t") == [(55, 90)]


def test_who_needs_a_few_pages_decodes_no_whole_chunk(connection, chunks):
    fill(connection, 70_000)
    for sql in ("SELECT nama FROM t WHERE id = 7", "SELECT nama FROM t LIMIT 3", "SELECT id FROM t ORDER BY id DESC LIMIT 3"):
        assert [chunks(sql), chunks(sql)] == [(0, 0), (0, 0)], sql
    assert chunks("SELECT sum(id) FROM t WHERE id > 7") == (0, 1)


@pytest.mark.parametrize("writer", ["sql", "pyiceberg", "file"])
def test_nan_is_found_beside_numbers_whose_bounds_leave_it_out(writer, connection, schema, catalog, put, always):
    rows, table = pyarrow.table({"id": [1, 2, 3], "f": [1.0, math.nan, 1.0]}), "t"
    connection.execute("CREATE TABLE t (id bigint, f double precision)")
    if writer == "sql":
        connection.execute("INSERT INTO t VALUES (1, 1), (2, 'NaN'), (3, 1)")
    elif writer == "pyiceberg":
        catalog.load_table(f"{schema}.t").append(rows)
    else:
        pyarrow.parquet.write_table(rows, file := io.BytesIO())
        table = f"read_parquet('{put('nan.parquet', file.getvalue())}')"
    for condition in ("f > 5", "f <> 1", "f = 'NaN'", "f IN (SELECT 'NaN'::float8)"):
        assert always(f"SELECT id FROM {table} WHERE {condition}") == [(2,)], condition
    assert always(f"SELECT id FROM {table} WHERE f < 5 ORDER BY 1") == [(1,), (3,)]


def test_sorted_files_are_merged_and_others_sorted(connection, plan, always):
    connection.execute("CREATE TABLE t (a int, b text) WITH (sorted_by = 'a, b DESC')")
    for step in (7, 11, 13):
        connection.execute(f"INSERT INTO t SELECT nullif(i * {step} % 500, 0), (i % 9)::text FROM generate_series(1, 3000) AS g(i)")

    def is_sorted_anew(order, rest=""):
        sql = f"SELECT a, b FROM t WHERE a IS DISTINCT FROM 3 ORDER BY {order} {rest}"
        assert always(sql) == always(sql.replace("SELECT a, b FROM t", "SELECT a, b FROM (SELECT a % 1000 AS a, b || '' AS b FROM t) s"))
        return "SortExec" in plan(sql)

    assert not is_sorted_anew("a, b DESC")
    assert not is_sorted_anew("a, b DESC", "LIMIT 40 OFFSET 5")
    assert is_sorted_anew("a, b") and is_sorted_anew("a NULLS FIRST, b DESC")
    connection.execute("UPDATE t SET a = 499 - a WHERE b = '1'")
    is_sorted_anew("a, b DESC")
    connection.execute("ALTER TABLE t SET (sorted_by = 'b, a')")
    assert is_sorted_anew("b, a"), "the files have the order that the table had"
    connection.execute("VACUUM FULL t")
    assert not is_sorted_anew("b, a")


def test_the_first_rows_of_sorted_files_that_are_shorter_than_the_limit(connection, always):
    """A thread that was done with its file once went on with that of another."""
    connection.execute("CREATE TABLE t (a int, p int) WITH (sorted_by = 'a', partitioning = 'p')")
    connection.execute("INSERT INTO t SELECT i, i % 4 FROM generate_series(1, 40) AS g(i)")
    assert always("SELECT a FROM t WHERE a % 7 <> 0 ORDER BY a LIMIT 20") == [(a,) for a in range(1, 24) if a % 7]
    assert always("SELECT a FROM t ORDER BY a LIMIT 20") == [(a,) for a in range(1, 21)]


def test_the_order_of_moments_is_not_that_of_their_times_of_day(connection, run):
    connection.execute("CREATE TABLE t (id int, waktu timestamptz) WITH (sorted_by = 'waktu')")
    connection.execute("INSERT INTO t VALUES (1, '2026-12-01 23:00Z'), (2, '2026-12-02 01:00Z')")
    for sql in ("SELECT id, waktu::time AS jam FROM t ORDER BY jam", "SELECT id FROM t ORDER BY waktu::time"):
        assert [row[0] for row in run(sql)] == [2, 1], sql
