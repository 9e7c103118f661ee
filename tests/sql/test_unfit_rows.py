"""Rows of a feed that do not fit their table, or do so no longer."""

import time
import urllib.error
import urllib.request
import uuid

import pytest


@pytest.fixture
def send(sql_site, schema):
    def send(lines):
        request = urllib.request.Request(f"{sql_site['BENTENG_INGEST_URL']}/write?db={schema}", lines.encode())
        request.add_header("Authorization", f"Token {sql_site['AWS_ACCESS_KEY_ID']}:{sql_site['AWS_SECRET_ACCESS_KEY']}")
        urllib.request.urlopen(request).close()

    return send


def test_a_text_that_is_no_uuid_leaves_its_row_out(connection, run, send):
    connection.execute("CREATE TABLE t (v uuid NOT NULL)")
    with pytest.raises(urllib.error.HTTPError, match="400"):
        send(f't v="x"\nt v="{uuid.uuid4()}"')
    connection.execute("DELETE FROM t WHERE time IS NULL")
    assert run("SELECT count(*) FROM t") == [(1,)]


def test_who_lacks_a_required_column_is_not_told_to_send_again(connection, send):
    connection.execute("CREATE TABLE t (v int NOT NULL)")
    with pytest.raises(urllib.error.HTTPError, match="400"):
        send("t w=1")


@pytest.mark.parametrize(("kind", "partitioning", "value"), [
    ("date", "year(v)", "2147483647i"),
    ("date", "month(v)", "-2147483648i"),
    ("timestamptz", "hour(v)", "9223372036854775807i"),
    ("bigint", "truncate(10, v)", "-9223372036854775807i"),
])
def test_a_value_that_no_partition_holds_leaves_its_row_out(connection, run, send, kind, partitioning, value):
    connection.execute(f"CREATE TABLE t (v {kind}) WITH (partitioning = '{partitioning}')")
    with pytest.raises(urllib.error.HTTPError, match="400") as refused:
        send(f"t v={value}\nt v=1i")
    assert "no partition holds" in refused.value.read().decode()
    # Whoever changes rows writes them to files first.
    connection.execute("DELETE FROM t WHERE time IS NULL")
    assert run("SELECT count(*) FROM t") == [(1,)]


def test_a_row_without_a_partition_holds_up_no_other_table(connection, run, send):
    connection.execute("CREATE TABLE a (v date)")
    send("a v=2147483647i")
    connection.execute("ALTER TABLE a SET (partitioning = 'year(v)')")
    send("b v=1")
    deadline = time.monotonic() + 90
    while not run('SELECT 1 FROM "b$history" WHERE snapshot IS NOT NULL'):
        assert time.monotonic() < deadline, "the row of b is in no file"
        time.sleep(0.5)
    connection.execute("ALTER TABLE a SET (partitioning = '')")
    assert connection.execute("DELETE FROM a WHERE v IS NOT NULL").rowcount == 1


def test_rows_in_no_file_yet_are_read_after_a_column_was_dropped(connection, run, send):
    send("t a=1i,b=2i")
    connection.execute("ALTER TABLE t DROP COLUMN a")
    assert run("SELECT b FROM t") == [(2,)]
