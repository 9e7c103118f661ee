"""Trino on the site's tables: as an engine of its own over the REST catalogue and S3, and through the SQL door.

`tools/test trino` installs it and sets ``BENTENG_TRINO`` to its folder."""

import datetime
import math
import os
import re
import subprocess
import time
import uuid
from decimal import Decimal

import pytest
import trino

from processes import free_ports

START_SECONDS = 180
SETTINGS = {
    "node.properties": """
        node.environment=test
        node.id=one
        node.data-dir={home}/data
        node.bind-ip=127.0.0.1
        node.internal-address=127.0.0.1""",
    "jvm.config": """
        -Xmx2G
        -XX:+UseSerialGC
        -XX:+ExitOnOutOfMemoryError
        -Djdk.attach.allowAttachSelf=true""",
    # With static catalogues a node gets their work only once it has announced them, which may be after it has answered
    # `SELECT 1`: "Invalid bucketCount: 0". Dynamic ones, from the same files, count as being on every node.
    "config.properties": """
        catalog.management=dynamic
        coordinator=true
        node-scheduler.include-coordinator=true
        http-server.http.port={port}
        discovery.uri=http://127.0.0.1:{port}""",
    # As docs/clients/trino.md has it.
    "catalog/lake.properties": """
        connector.name=iceberg
        iceberg.catalog.type=rest
        iceberg.rest-catalog.uri={BENTENG_ICEBERG_URL}
        iceberg.rest-catalog.security=OAUTH2
        iceberg.rest-catalog.oauth2.credential={AWS_ACCESS_KEY_ID}:{AWS_SECRET_ACCESS_KEY}
        fs.native-s3.enabled=true
        s3.endpoint={AWS_ENDPOINT_URL}
        s3.region=us-east-1
        s3.path-style-access=true
        s3.aws-access-key={AWS_ACCESS_KEY_ID}
        s3.aws-secret-key={AWS_SECRET_ACCESS_KEY}""",
    # As docs/clients/trino.md has it.
    "catalog/door.properties": """
        connector.name=postgresql
        connection-url=jdbc:postgresql://{PGHOST}:{PGPORT}/{PGDATABASE}
        connection-user={PGUSER}
        connection-password={PGPASSWORD}""",
}


@pytest.fixture(scope="module")
def ask(sql_site, tmp_path_factory):
    """Asks a Trino of the module's own; returns the rows."""
    folder = os.environ.get("BENTENG_TRINO")
    if not folder:
        pytest.skip("BENTENG_TRINO names no Trino")
    home = tmp_path_factory.mktemp("trino")
    [port] = free_ports(1)
    for name, text in SETTINGS.items():
        path = home / "etc" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        lines = (line.strip() for line in text.format(**sql_site, home=home, port=port).strip().splitlines())
        path.write_text("\n".join(lines) + "\n")
    path = f"{folder}/bin:{folder}/lib/jvm/bin:{os.environ['PATH']}"
    command = [f"{folder}/opt/trino-server/bin/launcher", "--etc-dir", home / "etc", "run"]
    with (home / "log").open("w") as log:
        server = subprocess.Popen(command, stdout=log, stderr=log, env={**os.environ, "PATH": path})

    def ask(sql):
        connection = trino.dbapi.connect(host="127.0.0.1", port=port, user="analis", catalog="lake")
        return [tuple(row) for row in connection.cursor().execute(sql).fetchall()]

    def ready():
        assert server.poll() is None, (home / "log").read_text()[-3000:]
        try:
            return ask("SELECT 1") == [(1,)]
        except (trino.exceptions.Error, OSError):
            return False

    try:
        end = time.monotonic() + START_SECONDS
        while not ready():
            assert time.monotonic() < end, f"not ready: {(home / 'log').read_text()[-3000:]}"
            time.sleep(0.5)
        yield ask
    finally:
        server.terminate()
        server.wait(60)


@pytest.fixture
def town(ask, connection):
    """A schema that Trino has made; what is in it goes with it."""
    name = f"trino_{uuid.uuid4().hex[:8]}"
    ask(f"CREATE SCHEMA {name}")
    yield name
    for [table] in ask(f"SHOW TABLES FROM {name}"):
        ask(f"DROP TABLE {name}.{table}")
    ask(f"DROP SCHEMA {name}")


# First in this file: its site has no table yet, and the bucket of their files comes to be with it.
def test_every_type_comes_over(ask, town, run):
    ask(
        f"""CREATE TABLE {town}.warga (id bigint, nama varchar, lahir date, gaji decimal(12, 2),
            masuk timestamp(6) with time zone, catat timestamp(6), aktif boolean, nilai double, n integer, jam time(6),
            kode uuid, isi varbinary, label array(varchar))
            WITH (partitioning = ARRAY['month(lahir)', 'bucket(id, 4)'], sorted_by = ARRAY['id'])"""
    )
    ask(
        f"""INSERT INTO {town}.warga VALUES (1, 'Siti', date '1990-05-01', 1234.56,
            timestamp '2026-01-02 03:04:05.123456 Asia/Makassar', timestamp '2026-01-02 03:04:05.5', true, 1.5, 7,
            time '10:11:12.5', uuid '12151fd2-7586-11e9-8f9e-2a86e4085a59', X'0102', ARRAY['a', NULL])"""
    )
    ask(f"INSERT INTO {town}.warga (id, lahir) VALUES (2, date '1991-06-01')")
    first, second = run(f"SELECT * FROM {town}.warga ORDER BY id")
    assert first == (
        1,
        "Siti",
        datetime.date(1990, 5, 1),
        Decimal("1234.56"),
        datetime.datetime(2026, 1, 1, 19, 4, 5, 123456, tzinfo=datetime.timezone.utc),
        datetime.datetime(2026, 1, 2, 3, 4, 5, 500000),
        True,
        1.5,
        7,
        datetime.time(10, 11, 12, 500000),
        uuid.UUID("12151fd2-7586-11e9-8f9e-2a86e4085a59"),
        b"\x01\x02",
        ["a", None],
    )
    assert second == (2, None, datetime.date(1991, 6, 1), *[None] * 10)
    assert run(f"SELECT id FROM {town}.warga WHERE lahir = '1991-06-01'") == [(2,)]


def test_changed_rows_are_changed_on_both_sides(ask, town, run, connection):
    """Trino deletes by position, in files of their own; the site writes the data files anew."""
    ask(
        f"""CREATE TABLE {town}.besar AS
            SELECT n AS id, 'nama-' || cast(n AS varchar) AS nama, n % 7 AS k FROM UNNEST(sequence(1, 10000)) AS t (n)"""
    )
    ask(f"DELETE FROM {town}.besar WHERE id % 10 = 3")
    ask(f"UPDATE {town}.besar SET nama = 'ganti' WHERE id < 20")
    ask(
        f"""MERGE INTO {town}.besar b USING (VALUES (5, 'lima', 0), (20001, 'baru', 1)) s (id, nama, k) ON b.id = s.id
            WHEN MATCHED THEN UPDATE SET nama = s.nama WHEN NOT MATCHED THEN INSERT VALUES (s.id, s.nama, s.k)"""
    )
    sums = f"SELECT count(*), sum(id), sum(CASE WHEN nama = 'ganti' THEN 1 END) FROM {town}.besar"
    living = [id for id in range(1, 10001) if id % 10 != 3] + [20001]
    assert run(sums) == ask(sums) == [(len(living), sum(living), 16)]
    connection.execute(f"DELETE FROM {town}.besar WHERE id = 20001")
    connection.execute(f"UPDATE {town}.besar SET nama = 'psql' WHERE id = 1")
    assert ask(f"SELECT nama FROM {town}.besar WHERE id IN (1, 20001)") == [("psql",)]
    ask(f"ALTER TABLE {town}.besar EXECUTE optimize")
    ask(f"ALTER TABLE {town}.besar RENAME COLUMN k TO kelompok")
    ask(f"ANALYZE {town}.besar")
    assert run(sums) == ask(sums) == [(len(living) - 1, sum(living) - 20001, 15)]
    assert run(f"SELECT kelompok FROM {town}.besar WHERE id = 6") == [(6,)]


def test_fields_of_a_row_change(ask, town, run, connection):
    ask(f"CREATE TABLE {town}.rumah (alamat row(jalan varchar, desa varchar, rt integer), id bigint)")
    ask(f"INSERT INTO {town}.rumah VALUES (row('Sultan', 'Melai', 7), 1)")
    for change in (
        "RENAME COLUMN alamat.desa TO kelurahan",
        "DROP COLUMN alamat.jalan",
        "ADD COLUMN alamat.jalan varchar",
        "ALTER COLUMN alamat.rt SET DATA TYPE bigint",
    ):
        ask(f"ALTER TABLE {town}.rumah {change}")
    ours = f"SELECT alamat['kelurahan'], alamat['jalan'], alamat['rt'] FROM {town}.rumah"
    assert run(ours) == [("Melai", None, 7)]
    connection.execute(f"VACUUM FULL {town}.rumah")
    assert ask(f"SELECT alamat.kelurahan, alamat.jalan, alamat.rt FROM {town}.rumah") == [("Melai", None, 7)]
    [(definition,)] = ask(f"SHOW CREATE TABLE {town}.rumah")
    location = re.search("location = '[^']+'", definition)[0]
    ask(f"CREATE OR REPLACE TABLE {town}.rumah WITH ({location}) AS SELECT 'satu' AS id")
    assert run(f"SELECT * FROM {town}.rumah") == [("satu",)]


def test_tables_of_the_site(ask, town, connection):
    connection.execute(
        f"""CREATE TABLE {town}.ukur (id bigint, waktu timestamptz, suhu real, n numeric(20, 4), kode uuid, larik int[])
            WITH (partitioning = 'day(waktu)', sorted_by = 'id')"""
    )
    connection.execute(
        f"""INSERT INTO {town}.ukur VALUES (1, '2026-01-31 23:30+08', 1.25, 12.3456,
            '12151fd2-7586-11e9-8f9e-2a86e4085a59', '{{1,NULL}}'), (2, '2026-02-01 08:00+08', 'NaN', NULL, NULL, NULL)"""
    )
    first, second = ask(f"SELECT * FROM {town}.ukur ORDER BY id")
    moment = datetime.datetime(2026, 1, 31, 15, 30, tzinfo=datetime.timezone.utc)
    code = uuid.UUID("12151fd2-7586-11e9-8f9e-2a86e4085a59")
    assert first == (1, moment, 1.25, Decimal("12.3456"), code, [1, None])
    assert second[0] == 2 and math.isnan(second[2]) and second[3:] == (None, None, None)
    assert ask(f"SELECT id FROM {town}.ukur WHERE waktu < timestamp '2026-02-01 00:00:00 UTC'") == [(1,)]
    [before] = connection.execute(f'SELECT count(*) FROM {town}."ukur$history"').fetchone()
    ask(f"DELETE FROM {town}.ukur WHERE waktu < timestamp '2026-02-01 00:00:00 UTC'")
    assert connection.execute(f"SELECT id FROM {town}.ukur").fetchall() == [(2,)]
    assert connection.execute(f'SELECT count(*) FROM {town}."ukur$history"').fetchone() == (before + 1,)


def test_the_sql_door_as_a_source(ask, town, connection):
    """Trino's PostgreSQL connector: names and types by pgJDBC, filters and aggregates left to the site."""
    connection.execute(f"CREATE TABLE {town}.angka AS SELECT i AS id, 'a' || i AS nama FROM generate_series(1, 1000) t(i)")
    connection.execute(f"CREATE VIEW {town}.kecil AS SELECT id FROM {town}.angka WHERE id < 4")
    assert (town,) in ask("SHOW SCHEMAS FROM door")
    assert ask(f"SHOW TABLES FROM door.{town}") == [("angka",), ("kecil",)]
    assert [row[:2] for row in ask(f"DESCRIBE door.{town}.angka")] == [("id", "bigint"), ("nama", "varchar")]
    assert ask(f"SELECT count(*), sum(id) FROM door.{town}.angka WHERE nama LIKE 'a99%'") == [(11, 10044)]
    assert ask(f"SELECT id FROM door.{town}.kecil ORDER BY id DESC LIMIT 2") == [(3,), (2,)]
    joined = f"SELECT a.nama FROM door.{town}.angka a JOIN lake.{town}.angka b ON a.id = b.id WHERE b.nama = 'a7'"
    assert ask(joined) == [("a7",)]
    ask(f"CREATE TABLE door.{town}.baru AS SELECT 1 AS a, 'x' AS b")
    ask(f"INSERT INTO door.{town}.baru VALUES (2, 'y')")
    ask(f"DELETE FROM door.{town}.baru WHERE a = 1")
    assert connection.execute(f"SELECT * FROM {town}.baru").fetchall() == [(2, "y")]
    connection.execute(f"DROP VIEW {town}.kecil")
