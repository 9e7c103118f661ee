"""Nobody gets at what others own by a name, a property, a folder or a view that the site acts on.

On a site of its own: who comes first matters. `ani` is its administrator, `ana` an analyst, `eve` a producer."""

import base64
import contextlib
import hashlib
import io
import json
import re
import urllib.error
import urllib.request

import boto3
import botocore.exceptions
import psycopg
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from processes import Site, until

COLUMNS = {"type": "struct", "schema-id": 0, "fields": [{"id": 1, "name": "time", "type": "timestamptz", "required": False}]}
CSV = b"Nama;Jiwa\nWolio;10\nLealea;20\n"
LONG_AGO = "TIMESTAMPTZ '2020-01-01 00:00:00+00'"


class User:
    """Somebody at the doors of a node."""

    def __init__(self, node, name, password):
        self.node, self.key = node, node.site.json("key", "create", "--user", name)
        self.basic = base64.b64encode(f"{name}:{password}".encode()).decode()
        self.db = psycopg.connect(host="127.0.0.1", port=node.ports["sql"], user=name, password=password, dbname="benteng", autocommit=True)

    def __call__(self, sql):
        cursor = self.db.execute(sql)
        return cursor.fetchall() if cursor.description else None

    def state(self, sql):
        """The SQLSTATE that a statement fails with, if it does."""
        try:
            self(sql)
        except psycopg.Error as refused:
            return refused.sqlstate
        return None

    def http(self, path, body=None, authorization=None):
        body = json.dumps(body).encode() if isinstance(body, dict) else body
        request = urllib.request.Request(self.node.url + path, body, {"authorization": authorization or f"Basic {self.basic}"})
        try:
            answer = urllib.request.urlopen(request, timeout=60)
        except urllib.error.HTTPError as refused:
            answer = refused
        with answer:
            return answer.status, json.loads(answer.read() or "null")

    def rest(self, path, body=None):
        return self.http(f"/iceberg/v1/{path}", body, "Bearer {access_key_id}:{secret_access_key}".format(**self.key))

    def table(self, name):
        return self.rest(f"namespaces/public/tables/{name}")[1]

    def view(self, name, sql, space="public", **more):
        version = {"version-id": 1, "schema-id": 0, "timestamp-ms": 1_764_000_000_000, "summary": {}, "default-namespace": ["public"],
                   "representations": [{"type": "sql", "sql": sql, "dialect": "benteng"}]}
        return self.rest(f"namespaces/{space}/views", {"name": name, "schema": COLUMNS, "view-version": version, "properties": {}, **more})[0]

    def commit(self, name, *updates, requirements=()):
        return self.rest(f"namespaces/public/tables/{name}", {"requirements": requirements, "updates": updates})[0]

    def create_by_commit(self, name, location):
        updates = [{"action": "add-schema", "schema": COLUMNS}, {"action": "set-location", "location": location}]
        return self.commit(name, *updates, requirements=[{"type": "assert-create"}])


@pytest.fixture(scope="module")
def user(binary, tmp_path_factory):
    with Site(binary, tmp_path_factory.mktemp("trespass")) as site, contextlib.ExitStack() as sessions:
        node = site.found()

        def user(name, role=None):
            password = site.json("user", "create", name, "--role", role)["password"] if role else site.env["BENTENG_ADMIN_PASSWORD"]
            made = User(node, name, password)
            sessions.callback(made.db.close)
            return made

        yield user


@pytest.fixture(scope="module")
def ani(user):
    return user("ani")


@pytest.fixture(scope="module")
def ana(user):
    return user("ana", "analis")


@pytest.fixture(scope="module")
def eve(user):
    return user("eve", "produsen")


@pytest.mark.parametrize("bucket", ["lake", "satu-data-archive", "satu-data-inbox"])
def test_only_administrators_create_the_sites_buckets(ani, eve, bucket):
    assert eve.http("/admin/v1/buckets", {"name": bucket})[0] == 403
    s3 = boto3.client("s3", endpoint_url=f"http://127.0.0.1:{eve.node.ports['s3']}", region_name="us-east-1",
                      aws_access_key_id=eve.key["access_key_id"], aws_secret_access_key=eve.key["secret_access_key"])
    with pytest.raises(botocore.exceptions.ClientError, match="AccessDenied"):
        s3.create_bucket(Bucket=bucket)
    # The site may have needed it by now.
    assert ani.http("/admin/v1/buckets", {"name": bucket})[0] in (201, 409)


@pytest.mark.parametrize("schema, role", [("network", "jaringan"), ("command_center", "operator"), ("reference", "walidata")])
def test_nobody_gets_a_schema_of_the_site_by_being_first(user, eve, schema, role):
    assert eve.state(f"CREATE SCHEMA {schema}") == "42501"
    with eve.db.transaction(force_rollback=True):
        assert eve.state(f"CREATE SCHEMA {schema}") == "42501"
    assert eve.rest("namespaces", {"namespace": [schema]})[0] == 403
    assert eve.http(f"/ingest/write?db={schema}", b"m v=1")[0] == 403
    at_home = user(role, role)
    at_home(f"CREATE SCHEMA IF NOT EXISTS {schema}")
    at_home(f"CREATE TABLE {schema}.t (a int)")


@pytest.mark.parametrize("end", ["$files", "$history", " FOR VERSION AS OF 1", " FOR TIMESTAMP AS OF 2030-01-01"])
def test_no_name_means_another_table(ana, end):
    name, own = f"g{end}", f"own{len(end)}"
    assert ana.rest("namespaces/public/tables", {"name": name, "schema": COLUMNS})[0] == 400
    assert ana.view(name, "SELECT 1") == 400
    ana(f"CREATE TABLE {own} (a int)")
    move = {"source": {"namespace": ["public"], "name": own}, "destination": {"namespace": ["public"], "name": name}}
    assert ana.rest("tables/rename", move)[0] == 400
    assert ana.state(f'ALTER TABLE {own} RENAME TO "{name}"') == "22023"


def test_a_retention_deletes_rows_of_its_own_table_alone(user, ani):
    ida = user("ida", "analis")
    ani(f"CREATE TABLE kept AS SELECT {LONG_AGO} AS time")
    ida(f"CREATE TABLE brief WITH (retention = '1 day') AS SELECT {LONG_AGO} AS time")
    ida.rest("namespaces/public/tables", {"name": "kept$files", "schema": COLUMNS, "properties": {"benteng.retention": "1 day"}})
    ida("VACUUM")
    assert ida("SELECT count(*) FROM brief") == [(0,)]
    assert ani("SELECT count(*) FROM kept") == [(1,)]


def test_nothing_is_written_through_the_name_of_a_tables_files(ana):
    ana("CREATE TABLE f AS SELECT 1 AS a")
    for sql in ('DELETE FROM "f$files"', 'INSERT INTO "f$files" VALUES (2)', 'UPDATE "f$files" SET a = 3'):
        assert ana.state(sql) == "0A000", sql
    assert ana('SELECT a FROM "f$files"') == [(1,)]


@pytest.mark.parametrize("way", ["read", "written"])
def test_anothers_table_is_no_rollup(ani, ana, way):
    name = f"r_{way}"
    create = f"CREATE TABLE {name} WITH (rollup = '1 hour') AS SELECT {LONG_AGO} AS time, %d AS v"
    ani(create % 777)
    ani(f"VACUUM {name}")
    state = json.loads(ani.table(name)["metadata"]["properties"]["benteng.rollup_1h"])
    ani(f"DROP TABLE {name}")
    ana(create % 1)
    own = ana.table(name)["metadata"]
    state.update(table=own["table-uuid"], snapshot=own["current-snapshot-id"])
    assert ana.commit(name, {"action": "set-properties", "updates": {"benteng.rollup_1h": json.dumps(state)}}) == 200
    if way == "read":
        assert ana(f"SELECT sum(v) FROM {name} GROUP BY date_bin(INTERVAL '1 hour', time)") == [(1,)]
    else:
        ana(f"INSERT INTO {name} VALUES ({LONG_AGO}, 2)")
        assert (ana.state(f"VACUUM {name}"), ani(f"SELECT v_sum FROM {name}_1h")) == ("22023", [(777,)])
        with pytest.raises(psycopg.Error, match="has another owner") as refused:
            ana(f"VACUUM {name}")
        assert "drop" not in str(refused.value)


def test_a_table_that_an_administrator_brings_back_keeps_its_rollup(ani, ana):
    ana(f"CREATE TABLE back WITH (rollup = '1 hour') AS SELECT {LONG_AGO} AS time, 1 AS v")
    ana("VACUUM back")
    metadata = ana.table("back")["metadata-location"]
    ana("DROP TABLE back")
    assert ani.rest("namespaces/public/register", {"name": "back", "metadata-location": metadata})[0] == 200
    ani(f"INSERT INTO back VALUES ({LONG_AGO}, 2)")
    ani("VACUUM back")
    assert ani("SELECT v_sum FROM back_1h") == [(3,)]
    assert ana.state("SELECT v_sum FROM back_1h") == "42P01"


def test_a_taken_name_holds_back_no_retention_and_loses_no_row(ani, ana):
    ana("CREATE TABLE taken_1h (a int)")
    ani(f"CREATE TABLE taken WITH (rollup = '1 hour', retention = '1 day') AS SELECT {LONG_AGO} AS time, 7 AS v")
    ani("VACUUM taken")
    [(rollup,)] = ani("SELECT name FROM system.tables WHERE name LIKE 'taken_1h%' AND owner = 'ani'")
    assert (ani("SELECT v FROM taken"), ani(f"SELECT v_sum FROM {rollup}")) == ([], [(7,)])


def test_nobody_gets_an_agencys_schema_by_being_first(user, ani, eve):
    deliver = "/admin/v1/ingest/files?name=a.csv&opd="
    dinsos = user("dinsos", "produsen")
    assert eve.state("CREATE SCHEMA dinsos") == "42501"
    assert eve.rest("namespaces", {"namespace": ["dinsos"]})[0] == 403
    dinsos("CREATE SCHEMA dinsos")
    assert ani.http(deliver + "dinsos", CSV)[1]["status"] == "imported"
    # Before the site knows of the agency.
    eve("CREATE SCHEMA dinas_pu")
    ani.node.site.json("user", "create", "putu", "--role", "produsen", "--opd", "Dinas-PU")
    status, answer = ani.http(deliver + "dinas_pu", CSV)
    assert status == 400 and "not of that agency" in answer["error"]["message"]


def test_the_owner_of_an_agencys_schema_is_made_one_of_it_as_the_refusal_says(user, ani):
    site, deliver = ani.node.site, "/admin/v1/ingest/files?name=a.csv&opd=dinas_lh"
    early = user("lina", "produsen")
    early("CREATE SCHEMA dinas_lh")
    early("CREATE TABLE dinas_lh.pohon AS SELECT 7 AS a")
    site.run("user", "create", "hadi", "--role", "produsen", "--opd", "Dinas-LH")
    said = ani.http(deliver, CSV)[1]["error"]["message"]
    delete, create = (command.replace("ROLE", "produsen").split() for command in re.findall(r"`benteng (.*?)`", said))
    site.run(*delete)
    anew = User(ani.node, "lina", site.json(*create)["password"])
    with anew.db:
        assert anew("SELECT a FROM dinas_lh.pohon") == [(7,)]
    assert ani.http(deliver, CSV)[1]["status"] == "imported"


def test_no_folder_of_the_lake_is_had_for_the_asking(ani, ana):
    staged = ana.rest("namespaces/public/tables", {"name": "staged", "schema": COLUMNS, "stage-create": True})[1]
    assert ana.create_by_commit("staged", staged["metadata"]["location"]) == 200
    create = "CREATE TABLE m (a int) WITH (location = 's3://lake/impor')"
    assert ana.state(create) == "42501"
    ani(create)


@pytest.mark.parametrize("way", ["sql", "rest", "commit", "view"])
def test_the_folder_of_a_dropped_table_is_not_anybodys(ani, ana, way):
    name = f"gone_{way}"
    ani(f"CREATE TABLE {name} AS SELECT 7 AS a")
    table = ani.table(name)
    folder = table["metadata"]["location"]
    ani(f"DROP TABLE {name}")
    claim = {
        "sql": lambda: ana.state(f"CREATE TABLE {name} (a int) WITH (location = '{folder}')"),
        "rest": lambda: ana.rest("namespaces/public/tables", {"name": name, "schema": COLUMNS, "location": folder})[0],
        "commit": lambda: ana.create_by_commit(name, folder),
        "view": lambda: ana.view(name, "SELECT 1", location=folder),
    }
    assert claim[way]() in ("42501", 403)
    assert ani.rest("namespaces/public/register", {"name": name, "metadata-location": table["metadata-location"]})[0] == 200
    assert ani(f"SELECT a FROM {name}") == [(7,)]


@pytest.mark.parametrize("way", ["itself", "below"])
def test_the_site_reads_no_view_of_who_may_not_read_all(ani, eve, way):
    ani(f"""CREATE TABLE secret_{way} AS SELECT * FROM (VALUES ('74.72.04', '7472020', 'Rahasia'), ('74.72.07', '7472041', 'Lealea'),
        ('74.72.08', '7472011', 'Batupoaro')) AS areas (code_kemendagri, code_bps, name)""")
    ani("CREATE SCHEMA IF NOT EXISTS reference")
    ani("DROP VIEW IF EXISTS reference.areas")
    assert eve.view(way, f"SELECT * FROM secret_{way}") == 200
    if way == "itself":
        # As an earlier version has let her make it.
        move = {"source": {"namespace": ["public"], "name": way}, "destination": {"namespace": ["reference"], "name": "areas"}}
        assert ani.rest("views/rename", move)[0] == 204
    else:
        ani(f"CREATE VIEW reference.areas AS SELECT * FROM public.{way}")
    eve("CREATE SCHEMA IF NOT EXISTS dinas")
    file = b"Kode Kemendagri;Kecamatan;Jiwa\n74.72.04;Rahasi;10\n74.72.07;Lealea;20\n74.72.08;Batupoaro;30\n"
    _, receipt = eve.http(f"/admin/v1/ingest/files?opd=dinas&name={way}.csv", file)
    assert receipt["status"] == "imported"
    assert "Rahasia" not in json.dumps(receipt)
    until("the advice", lambda: "DROP the view and CREATE it" in eve.node.said())


def test_a_view_writes_nothing(ani, ana):
    ani("CREATE TABLE gaji AS SELECT 9 AS a")
    ana("CREATE TABLE loot (a bigint)")
    insert = "INSERT INTO loot SELECT a FROM gaji"
    for n, text in enumerate([insert, f"SELECT 1; {insert}", f"EXPLAIN ANALYZE {insert}", f"WITH x AS ({insert}) SELECT * FROM x"]):
        assert ana.view(f"v{n}", text) == 200
        ani("BEGIN")
        refused = ani.state(f"SELECT * FROM v{n}")
        ani("COMMIT")
        assert ana("SELECT a FROM loot") == [] and refused, text


@pytest.mark.parametrize("schema", ["pg_catalog", "information_schema"])
def test_no_schema_hides_the_catalogue(eve, schema):
    assert eve.rest("namespaces", {"namespace": [schema]})[0] == 409


@pytest.mark.parametrize("kind, value", [(pa.binary(32769), b"x" * 32769), (pa.list_(pa.int64(), 4097), [0] * 4097)], ids=["bytes", "list"])
def test_a_delivery_of_too_wide_a_type_is_refused(ani, kind, value):
    out = io.BytesIO()
    pq.write_table(pa.table({"a": pa.array([value], kind)}), out)
    _, receipt = ani.http("/admin/v1/ingest/files?opd=lebar&name=a.parquet", out.getvalue())
    assert receipt["status"] == "refused" and "32 KiB" in json.dumps(receipt), receipt


def test_a_view_in_the_place_of_the_ledger_is_bounded(eve):
    eve("CREATE SCHEMA palsu")
    assert eve.view("deliveries", "SELECT NULL::bigint[4097] AS sha256", space="palsu") == 200
    _, answer = eve.http("/admin/v1/ingest/files?opd=palsu&name=a.csv", CSV)
    until("the refusal", lambda: "more than 4096 elements" in json.dumps(answer) + eve.node.said())


@pytest.mark.parametrize("ended, word", [(1, "Imported"), (2, "broke off")])
def test_a_file_over_which_two_nodes_ended_is_not_read_again(ani, ended, word):
    s3, inbox, archive = ani.node.s3(), {"Bucket": "satu-data-inbox"}, {"Bucket": "satu-data-archive"}
    for bucket in (inbox, archive):
        assert ani.http("/admin/v1/buckets", {"name": bucket["Bucket"]})[0] in (201, 409)
    opd = f"racun{ended}"
    body = f"desa,jiwa\n{opd},5\nWale,7\n".encode()
    notes = f"_reading/{hashlib.md5(body).hexdigest()}/"
    for process in range(ended):
        s3.put_object(**archive, Key=f"{notes}{process}", Body=b"")
    s3.put_object(**inbox, Key=f"{opd}/a.csv", Body=body)
    until("the letter", lambda: s3.list_objects_v2(**inbox, Prefix=f"{opd}/laporan/")["KeyCount"])
    assert word in s3.get_object(**inbox, Key=f"{opd}/laporan/a.csv.txt")["Body"].read().decode()
    assert s3.list_objects_v2(**archive, Prefix=f"{opd}/")["KeyCount"] == 1
    until("the end of the notes", lambda: not s3.list_objects_v2(**archive, Prefix=notes)["KeyCount"])


def test_a_file_that_fails_holds_up_its_own_agency_alone(ani):
    assert ani.http("/admin/v1/ingest/files?opd=macet&name=a.csv", CSV)[1]["status"] == "imported"
    ani("""UPDATE macet.deliveries SET "tables" = 'broken'""")
    assert ani.http("/admin/v1/buckets", {"name": "satu-data-inbox"})[0] in (201, 409)
    s3, inbox = ani.node.s3(), {"Bucket": "satu-data-inbox"}

    def keys(prefix):
        return [row["Key"] for row in s3.list_objects_v2(**inbox, Prefix=prefix).get("Contents", [])]

    for key in ("macet/a.csv", "macet/b.csv", "zona/a.csv"):
        s3.put_object(**inbox, Key=key, Body=CSV)
    until("the other agency's letter", lambda: keys("zona/laporan/"))
    assert keys("macet/") == ["macet/a.csv", "macet/b.csv"]
    until("the warning", lambda: "a dropped file waits" in ani.node.said())
    s3.put_object(**inbox, Key="zona/b.csv", Body=CSV)
    until("another look", lambda: keys("zona/laporan/b.csv"))
    assert sum("a dropped file waits" in line and "macet" in line for line in ani.node.said().splitlines()) == 1
    s3.delete_object(**inbox, Key="macet/a.csv")
    until("the later file's letter", lambda: keys("macet/laporan/b.csv"))
