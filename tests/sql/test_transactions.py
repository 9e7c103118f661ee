"""Transactions: one moment for all that they read, and all that they write at once or not at all."""

import time
import uuid

import pandas
import psycopg
import pytest
import sqlalchemy


@pytest.fixture
def other(conninfo):
    """A second client, without autocommit, as drivers have it."""
    with psycopg.connect(conninfo) as other:
        yield other
        other.rollback()


@pytest.fixture
def table(connection):
    name = f"tx_{uuid.uuid4().hex[:10]}"
    connection.execute(f"CREATE TABLE {name} (id int, kata text)")
    yield name
    connection.execute(f"DROP TABLE IF EXISTS {name}")


def count(connection, table):
    return connection.execute(f"SELECT count(*) FROM {table}").fetchone()[0]


def test_nobody_sees_what_is_not_committed(connection, other, table):
    other.execute(f"INSERT INTO {table} VALUES (1, 'satu'), (2, 'dua')")
    other.execute(f"UPDATE {table} SET kata = 'DUA' WHERE id = 2")
    other.execute(f"DELETE FROM {table} WHERE id = 1")
    assert other.execute(f"SELECT * FROM {table}").fetchall() == [(2, "DUA")]
    assert count(connection, table) == 0
    other.commit()
    assert connection.execute(f"SELECT * FROM {table}").fetchall() == [(2, "DUA")]


def test_of_two_who_empty_and_fill_an_empty_table_one_wins(connection, other, run, table):
    with connection.transaction():
        for n, client in enumerate([connection, other]):
            client.execute(f"TRUNCATE {table}")
            client.execute(f"INSERT INTO {table} VALUES ({n}, 'satu')")
    with pytest.raises(psycopg.errors.SerializationFailure):
        other.commit()
    assert run(f"SELECT id FROM {table}") == [(0,)]


def test_rollback_leaves_nothing(connection, other, table):
    other.execute(f"INSERT INTO {table} VALUES (1, 'satu')")
    other.execute(f"CREATE TABLE {table}_b AS SELECT 1 AS a")
    other.execute(f"ALTER TABLE {table} ADD COLUMN c int")
    assert count(other, f"{table}_b") == 1
    other.rollback()
    assert count(connection, table) == 0
    with pytest.raises(psycopg.errors.UndefinedTable):
        connection.execute(f"SELECT * FROM {table}_b")
    with pytest.raises(psycopg.errors.UndefinedColumn):
        connection.execute(f"SELECT c FROM {table}")


def test_a_failed_statement_takes_the_transaction_with_it(connection, other, table):
    other.execute(f"INSERT INTO {table} VALUES (1, 'satu')")
    with pytest.raises(psycopg.errors.DivisionByZero):
        other.execute("SELECT 1 / 0")
    with pytest.raises(psycopg.errors.InFailedSqlTransaction):
        other.execute("SELECT 1")
    other.commit()
    assert count(connection, table) == 0


def test_savepoints_take_back_what_came_after(connection, other, table):
    other.execute(f"INSERT INTO {table} VALUES (1, 'satu')")
    other.execute("SAVEPOINT a")
    other.execute(f"INSERT INTO {table} VALUES (2, 'dua')")
    other.execute("ROLLBACK TO a")
    other.execute(f"INSERT INTO {table} VALUES (3, 'tiga')")
    other.commit()
    assert connection.execute(f"SELECT id FROM {table} ORDER BY id").fetchall() == [(1,), (3,)]


def test_a_transaction_reads_one_moment(connection, other, table):
    assert count(other, table) == 0
    connection.execute(f"INSERT INTO {table} VALUES (1, 'satu')")
    assert count(other, table) == 0
    other.commit()
    assert count(other, table) == 1


def test_tables_change_together(connection, other, table):
    other.execute(f"CREATE TABLE {table}_b (id int)")
    other.execute(f"INSERT INTO {table}_b VALUES (7)")
    other.execute(f"DROP TABLE {table}")
    other.execute(f"ALTER TABLE {table}_b RENAME TO {table}")
    other.commit()
    assert connection.execute(f"SELECT * FROM {table}").fetchall() == [(7,)]


def test_appends_of_others_are_kept_and_changes_of_others_are_a_conflict(connection, other, table):
    other.execute(f"INSERT INTO {table} VALUES (1, 'satu')")
    connection.execute(f"INSERT INTO {table} VALUES (2, 'dua')")
    other.commit()
    assert count(connection, table) == 2
    # As REPEATABLE READ has it: the rows that it saw change, those of others stay.
    other.execute(f"UPDATE {table} SET kata = 'x'")
    connection.execute(f"INSERT INTO {table} VALUES (3, 'tiga')")
    other.commit()
    assert connection.execute(f"SELECT id, kata FROM {table} ORDER BY id").fetchall() == [(1, "x"), (2, "x"), (3, "tiga")]
    other.execute(f"UPDATE {table} SET kata = 'y' WHERE id = 1")
    connection.execute(f"UPDATE {table} SET kata = 'z' WHERE id = 1")
    with pytest.raises(psycopg.errors.SerializationFailure):
        other.commit()
    assert connection.execute(f"SELECT count(*) FROM {table} WHERE kata = 'y'").fetchone() == (0,)


def test_several_appends_of_one_transaction_are_kept_beside_those_of_others(connection, other, table):
    for i in range(3):
        other.execute(f"INSERT INTO {table} VALUES ({i}, 'satu')")
    connection.execute(f"INSERT INTO {table} VALUES (9, 'dua')")
    other.commit()
    assert connection.execute(f"SELECT id FROM {table} ORDER BY id").fetchall() == [(0,), (1,), (2,), (9,)]


def test_the_statements_of_one_message_are_one_transaction(connection, table):
    with pytest.raises(psycopg.errors.DivisionByZero):
        connection.execute(f"INSERT INTO {table} VALUES (1, 'satu'); SELECT 1 / 0")
    assert count(connection, table) == 0
    connection.execute(f"INSERT INTO {table} VALUES (1, 'satu'); INSERT INTO {table} VALUES (2, 'dua')")
    assert count(connection, table) == 2
    with pytest.raises(psycopg.errors.DivisionByZero), connection.pipeline():
        connection.execute(f"INSERT INTO {table} VALUES (%s, 'x')", (3,))
        connection.execute("SELECT 1 / %s::int", (0,))
    assert count(connection, table) == 2


def test_a_transaction_may_be_for_reading_only(connection, table):
    connection.execute("BEGIN READ ONLY")
    with pytest.raises(psycopg.errors.ReadOnlySqlTransaction):
        connection.execute(f"INSERT INTO {table} VALUES (1, 'satu')")
    connection.execute("ROLLBACK")
    connection.execute(f"INSERT INTO {table} VALUES (1, 'satu')")


def test_pandas_stores_a_frame(connection, sql_site, table):
    address = "postgresql+psycopg://{PGUSER}:{PGPASSWORD}@{PGHOST}:{PGPORT}/{PGDATABASE}".format(**sql_site)
    engine = sqlalchemy.create_engine(address)
    frame = pandas.DataFrame({"kecamatan": ["Wolio", "Murhum"], "warga": [100, 200]})
    frame.to_sql(f"{table}_f", engine, index=False)
    frame.to_sql(f"{table}_f", engine, index=False, if_exists="append")
    back = pandas.read_sql(f"SELECT kecamatan, sum(warga) AS warga FROM {table}_f GROUP BY 1 ORDER BY 1", engine)
    engine.dispose()
    connection.execute(f"DROP TABLE {table}_f")
    assert back["warga"].tolist() == [400, 200]


def test_an_idle_transaction_ends(conninfo):
    with psycopg.connect(conninfo) as other:
        other.execute("SET idle_in_transaction_session_timeout = 200")
        # The server says why, and hangs up.
        with pytest.raises(psycopg.OperationalError):
            for _ in range(100):
                time.sleep(0.1)
                other.pgconn.consume_input()
                if other.pgconn.status == psycopg.pq.ConnStatus.BAD:
                    other.execute("SELECT 1")


def test_schemas_and_views_come_with_the_rest(connection, other, table):
    """As migrations and drivers without autocommit do it: everything that is new in one transaction."""
    space = f"{table}_s"
    other.execute(f"CREATE SCHEMA {space}")
    other.execute(f"CREATE TABLE {space}.t AS SELECT 1 AS a")
    other.execute(f"CREATE VIEW {space}.v AS SELECT a + 1 AS b FROM {space}.t")
    other.execute(f"CREATE OR REPLACE VIEW {space}.v AS SELECT a + 2 AS b FROM {space}.t")
    assert other.execute(f"SELECT b FROM {space}.v").fetchall() == [(3,)]
    with pytest.raises(psycopg.errors.UndefinedTable):
        connection.execute(f"SELECT * FROM {space}.t")
    other.commit()
    assert connection.execute(f"SELECT b FROM {space}.v").fetchall() == [(3,)]
    with pytest.raises(psycopg.errors.DependentObjectsStillExist):
        connection.execute(f"DROP SCHEMA {space}")
    other.execute(f"DROP SCHEMA {space} CASCADE")
    with pytest.raises(psycopg.errors.UndefinedTable):
        other.execute(f"SELECT b FROM {space}.v")
    other.rollback()
    assert connection.execute(f"SELECT b FROM {space}.v").fetchall() == [(3,)]
    connection.execute(f"DROP SCHEMA {space} CASCADE")
    with pytest.raises(psycopg.errors.InvalidSchemaName):
        connection.execute(f"CREATE TABLE {space}.t (a int)")


def test_a_schema_that_is_rolled_back_was_never_there(connection, other, table):
    space = f"{table}_s"
    other.execute(f"CREATE SCHEMA {space}")
    with pytest.raises(psycopg.errors.DuplicateSchema):
        other.execute(f"CREATE SCHEMA {space}")
    other.rollback()
    connection.execute(f"CREATE SCHEMA {space}")
    connection.execute(f"DROP SCHEMA {space}")


def test_time_stands_still_in_a_transaction_and_others_see_its_rows_from_its_end_on(connection, other, table):
    connection.execute(f"INSERT INTO {table} VALUES (1, 'satu')")
    other.execute(f"INSERT INTO {table} VALUES (2, 'dua')")
    ((began,),) = other.execute("SELECT now()").fetchall()
    ((between,),) = connection.execute("SELECT now()").fetchall()
    time.sleep(0.01)
    assert other.execute("SELECT now()").fetchall() == [(began,)] and began < between
    other.commit()
    as_of = lambda moment: connection.execute(f"SELECT id FROM {table} FOR TIMESTAMP AS OF '{moment.isoformat()}' ORDER BY id").fetchall()
    assert as_of(between) == [(1,)], "nobody saw the second row then"
    ((after,),) = connection.execute("SELECT now()").fetchall()
    assert as_of(after) == [(1,), (2,)]


def test_the_catalogue_shows_what_the_transaction_has_made(connection, other, table):
    """Tools look for a table that they have just created."""
    other.execute(f"CREATE SCHEMA {table}_s")
    other.execute(f"CREATE TABLE {table}_s.a (id int, kata text)")
    other.execute(f"CREATE TABLE {table}_s.b (nilai double precision)")
    columns = f"""SELECT c.relname, a.attname FROM pg_class c JOIN pg_attribute a ON a.attrelid = c.oid
                  JOIN pg_namespace n ON n.oid = c.relnamespace WHERE n.nspname = '{table}_s' AND a.attnum > 0 ORDER BY 1, a.attnum"""
    there = [("a", "id"), ("a", "kata"), ("b", "nilai")]
    assert other.execute(columns).fetchall() == there and connection.execute(columns).fetchall() == []
    other.commit()
    assert connection.execute(columns).fetchall() == there
    connection.execute(f"DROP SCHEMA {table}_s CASCADE")
