"""The Iceberg REST catalogue as PyIceberg and DuckDB use it, and as its specification says; the same tables by SQL."""

import datetime
import json
import pathlib
import threading
import urllib.error
import urllib.parse
import urllib.request
import uuid

import botocore.exceptions
import pyarrow as pa
import pytest
from pyiceberg.catalog import load_catalog
from pyiceberg.exceptions import (
    CommitFailedException,
    NamespaceNotEmptyError,
    NoSuchTableError,
    TableAlreadyExistsError,
    ValidationException,
)
from pyiceberg.partitioning import PartitionField, PartitionSpec
from pyiceberg.schema import Schema
from pyiceberg.transforms import DayTransform, IdentityTransform
from pyiceberg.types import IntegerType, LongType, NestedField, StringType, TimestamptzType

UTC = datetime.timezone.utc


@pytest.fixture(scope="module")
def ask(sql_site):
    """Asks the catalogue: returns the status, the headers and the document."""

    def ask(method, path, document=None, credential=None, headers=()):
        credential = credential or f"{sql_site['AWS_ACCESS_KEY_ID']}:{sql_site['AWS_SECRET_ACCESS_KEY']}"
        request = urllib.request.Request(
            f"{sql_site['BENTENG_ICEBERG_URL']}/v1/{path}",
            method=method,
            data=document if document is None or isinstance(document, bytes) else json.dumps(document).encode(),
            headers={"authorization": f"Bearer {credential}", **dict(headers)},
        )
        try:
            answer = urllib.request.urlopen(request, timeout=60)
        except urllib.error.HTTPError as refused:
            answer = refused
        with answer:
            body = answer.read()
        return answer.status, answer.headers, json.loads(body) if body else None

    return ask


def kind(answer):
    """Status and type of an error, which has the shape of the specification."""
    status, _, document = answer
    assert set(document["error"]) == {"message", "type", "code"} and document["error"]["code"] == status
    return status, document["error"]["type"]


PEOPLE = Schema(
    NestedField(1, "id", LongType(), required=True),
    NestedField(2, "nama", StringType(), required=False),
    NestedField(3, "umur", IntegerType(), required=False),
)


def people(first, last):
    rows = range(first, last)
    columns = [
        pa.array(rows, pa.int64()),
        pa.array([f"warga {n}" for n in rows], pa.string()),
        pa.array([n % 90 for n in rows], pa.int32()),
    ]
    fields = [pa.field("id", pa.int64(), False), pa.field("nama", pa.string()), pa.field("umur", pa.int32())]
    return pa.Table.from_arrays(columns, schema=pa.schema(fields))


def test_rows_go_both_ways(catalog, space, run, connection):
    table = catalog.create_table((space, "warga"), PEOPLE)
    table.append(people(0, 1000))
    assert run(f"SELECT count(*), sum(id), max(nama) FROM {space}.warga") == [(1000, 499_500, "warga 999")]
    connection.execute(f"INSERT INTO {space}.warga VALUES (1000, 'dari SQL', 40)")
    table.refresh()
    last = table.scan(row_filter="id >= 999").to_arrow().sort_by("id").to_pylist()
    assert last == [{"id": 999, "nama": "warga 999", "umur": 9}, {"id": 1000, "nama": "dari SQL", "umur": 40}]
    connection.execute(f"CREATE TABLE {space}.dari_sql (id bigint, nilai double precision, kapan timestamptz)")
    connection.execute(f"INSERT INTO {space}.dari_sql VALUES (1, 2.5, '2026-11-24 10:00:00+07')")
    [row] = catalog.load_table((space, "dari_sql")).scan().to_arrow().to_pylist()
    assert (row["id"], row["nilai"]) == (1, 2.5)
    assert row["kapan"] == datetime.datetime(2026, 11, 24, 3, tzinfo=UTC)
    assert sorted(catalog.list_tables(space)) == [(space, "dari_sql"), (space, "warga")]


def test_columns_change_and_old_rows_stay(catalog, space, run):
    table = catalog.create_table((space, "warga"), PEOPLE)
    table.append(people(0, 10))
    with table.update_schema() as change:
        change.add_column("desa", StringType())
        change.rename_column("nama", "nama_lengkap")
        change.update_column("umur", LongType())
    fields = [("id", pa.int64(), False), ("nama_lengkap", pa.string()), ("umur", pa.int64()), ("desa", pa.string())]
    fields = pa.schema([pa.field(*field) for field in fields])
    new = [{"id": 10, "nama_lengkap": "Siti", "umur": 2**40, "desa": "Sukamaju"}]
    table.append(pa.Table.from_pylist(new, schema=fields))
    rows = {row["id"]: row for row in table.scan().to_arrow().to_pylist()}
    assert rows[10] == new[0]
    assert rows[3] == {"id": 3, "nama_lengkap": "warga 3", "umur": 3, "desa": None}
    found = run(f"SELECT id, nama_lengkap, umur, desa FROM {space}.warga WHERE id IN (3, 10) ORDER BY id")
    assert found == [(3, "warga 3", 3, None), (10, "Siti", 2**40, "Sukamaju")]


def test_partitions_and_old_snapshots(catalog, space, run):
    schema = Schema(
        NestedField(1, "kapan", TimestamptzType(), required=False),
        NestedField(2, "kota", StringType(), required=False),
        NestedField(3, "suhu", LongType(), required=False),
    )
    spec = PartitionSpec(
        PartitionField(1, 1000, DayTransform(), "hari"), PartitionField(2, 1001, IdentityTransform(), "kota")
    )
    table = catalog.create_table((space, "cuaca"), schema, partition_spec=spec)

    def weather(day):
        at = datetime.datetime(2026, 11, day, 12, tzinfo=UTC)
        columns = {"kapan": [at] * 4, "kota": ["Bandung", "Bandung", "Bogor", None], "suhu": [day, 2, 3, 4]}
        fields = [("kapan", pa.timestamp("us", "UTC")), ("kota", pa.string()), ("suhu", pa.int64())]
        return pa.Table.from_pydict(columns, schema=pa.schema(fields))

    table.append(weather(1))
    first = table.current_snapshot().snapshot_id
    table.append(weather(2))
    assert table.scan(snapshot_id=first).to_arrow().num_rows == 4
    assert len(list(table.scan(row_filter="kota = 'Bogor'").plan_files())) == 2
    assert run(f"SELECT kota, count(*), sum(suhu) FROM {space}.cuaca GROUP BY kota ORDER BY kota NULLS LAST") == [
        ("Bandung", 4, 7),
        ("Bogor", 2, 6),
        (None, 2, 8),
    ]
    assert run(f"SELECT sum(suhu) FROM {space}.cuaca WHERE kapan >= '2026-11-02T00:00:00Z'") == [(11,)]
    table.delete("kota = 'Bogor'")
    assert run(f"SELECT count(*) FROM {space}.cuaca") == [(6,)]
    assert catalog.load_table((space, "cuaca")).scan(snapshot_id=first).to_arrow().num_rows == 4


def test_two_writers_lose_no_row(catalog, space, run):
    catalog.create_table((space, "ramai"), PEOPLE)
    failed = []

    def write(start):
        try:
            for n in range(start, start + 5):
                for _ in range(100):
                    try:
                        catalog.load_table((space, "ramai")).append(people(n, n + 1))
                        break
                    except CommitFailedException:
                        pass  # surely not applied: once more, on the newest state
                else:
                    raise AssertionError("a hundred tries were not enough")
        except BaseException as e:
            failed.append(e)

    writers = [threading.Thread(target=write, args=(100 * n,)) for n in range(2)]
    for writer in writers:
        writer.start()
    for writer in writers:
        writer.join()
    assert not failed
    assert run(f"SELECT count(*), count(DISTINCT id) FROM {space}.ramai") == [(10, 10)]


def test_a_table_is_created_with_its_rows(catalog, space, run):
    spec = PartitionSpec(PartitionField(3, 1000, IdentityTransform(), "umur"))
    with catalog.create_table_transaction((space, "jadi"), PEOPLE, partition_spec=spec) as creation:
        assert not catalog.table_exists((space, "jadi"))
        creation.append(people(0, 3))
    assert run(f"SELECT count(*) FROM {space}.jadi") == [(3,)]
    assert catalog.load_table((space, "jadi")).scan(row_filter="umur = 1").to_arrow().num_rows == 1
    with pytest.raises(TableAlreadyExistsError):
        catalog.create_table((space, "jadi"), PEOPLE)


def test_names_and_nesting(catalog, space, run):
    catalog.create_table((space, "lama"), PEOPLE).append(people(0, 2))
    nested = (space, "dalam")
    catalog.create_namespace(nested)
    assert catalog.list_namespaces(space) == [nested]
    assert (space,) in catalog.list_namespaces()
    catalog.rename_table((space, "lama"), (*nested, "baru"))
    with pytest.raises(NoSuchTableError):
        catalog.load_table((space, "lama"))
    assert run(f'SELECT count(*) FROM "{space}.dalam".baru') == [(2,)]
    with pytest.raises(NamespaceNotEmptyError):
        catalog.drop_namespace(nested)
    summary = catalog.update_namespace_properties(nested, removals={"tiada"}, updates={"owner": "dinas"})
    assert (summary.updated, summary.removed, summary.missing) == (["owner"], [], ["tiada"])
    # Engines that name a new table's folder themselves ask where.
    location = f"s3://lake/{space}_dalam"
    assert catalog.load_namespace_properties(nested) == {"owner": "dinas", "location": location}
    catalog.purge_table((*nested, "baru"))
    assert catalog.list_tables(nested) == []
    catalog.drop_namespace(nested)


def test_live_files_are_written_once(catalog, space, sql_s3, run):
    table = catalog.create_table((space, "tetap"), PEOPLE)
    table.append(people(0, 5))
    [task] = table.scan().plan_files()
    files = [task.file.file_path, table.metadata_location, table.current_snapshot().manifest_list]
    for file in files:
        bucket, key = file.removeprefix("s3://").split("/", 1)
        for attempt in (
            lambda: sql_s3.put_object(Bucket=bucket, Key=key, Body=b"lain"),
            lambda: sql_s3.delete_object(Bucket=bucket, Key=key),
        ):
            with pytest.raises(botocore.exceptions.ClientError) as refused:
                attempt()
            assert refused.value.response["ResponseMetadata"]["HTTPStatusCode"] == 403
    assert run(f"SELECT count(*) FROM {space}.tetap") == [(5,)]


def test_a_dropped_table_can_be_registered_again(catalog, space, run):
    table = catalog.create_table((space, "pergi"), PEOPLE)
    table.append(people(0, 7))
    metadata = table.metadata_location
    catalog.drop_table((space, "pergi"))
    catalog.register_table((space, "kembali"), metadata)
    assert run(f"SELECT count(*) FROM {space}.kembali") == [(7,)]
    with pytest.raises(Exception, match="location"):
        catalog.register_table((space, "dua_kali"), metadata)


def test_changes_of_several_tables_are_one(catalog, space, ask):
    for name in ("a", "b"):
        catalog.create_table((space, name), PEOPLE)

    def change(name, value, requirements=()):
        return {
            "identifier": {"namespace": [space], "name": name},
            "requirements": list(requirements),
            "updates": [{"action": "set-properties", "updates": {"uji": value}}],
        }

    def values():
        return [catalog.load_table((space, name)).properties.get("uji") for name in ("a", "b")]

    assert ask("POST", "transactions/commit", {"table-changes": [change("a", "1"), change("b", "1")]})[0] == 204
    assert values() == ["1", "1"]
    wrong = {"type": "assert-table-uuid", "uuid": str(uuid.uuid4())}
    refused = ask("POST", "transactions/commit", {"table-changes": [change("a", "2"), change("b", "2", [wrong])]})
    assert kind(refused) == (409, "CommitFailedException")
    assert values() == ["1", "1"], "all or none"


def test_a_commit_from_an_old_state_is_refused(catalog, space, ask):
    """Also from a client that requires nothing: its snapshot would not hold what others have added."""
    table = catalog.create_table((space, "basi"), PEOPLE)
    table.append(people(0, 1))
    old = table.current_snapshot()
    table.append(people(1, 2))
    path = f"namespaces/{space}/tables/basi"
    snapshot = {
        "snapshot-id": 77,
        "parent-snapshot-id": old.snapshot_id,
        "sequence-number": 9,
        "timestamp-ms": table.current_snapshot().timestamp_ms,
        "manifest-list": old.manifest_list,
        "summary": {"operation": "append"},
    }
    head = {"action": "set-snapshot-ref", "ref-name": "main", "type": "branch", "snapshot-id": 77}
    updates = [{"action": "add-snapshot", "snapshot": snapshot}, head]
    assert kind(ask("POST", path, {"requirements": [], "updates": updates})) == (409, "CommitFailedException")
    snapshot["parent-snapshot-id"] = table.current_snapshot().snapshot_id
    snapshot["manifest-list"] = "s3://lake/lain/tempat.avro"
    assert kind(ask("POST", path, {"requirements": [], "updates": updates})) == (400, "ValidationException")
    assert kind(ask("POST", path, {"updates": [{"action": "melompat"}]})) == (400, "BadRequestException")
    assert catalog.load_table((space, "basi")).scan().to_arrow().num_rows == 2


def test_c4_a_snapshot_from_the_future_keeps_no_other_engine_out(catalog, space, ask):
    table = catalog.create_table((space, "esok"), PEOPLE)
    table.append(people(0, 1))
    last = table.current_snapshot()
    snapshot = {
        "snapshot-id": 77,
        "parent-snapshot-id": last.snapshot_id,
        "sequence-number": 9,
        "timestamp-ms": last.timestamp_ms + 8 * 3_600_000,
        "manifest-list": last.manifest_list,
        "summary": {"operation": "append"},
    }
    answer = ask("POST", f"namespaces/{space}/tables/esok", {"requirements": [], "updates": [{"action": "add-snapshot", "snapshot": snapshot}]})
    assert kind(answer) == (400, "ValidationException") and "set your clock right" in str(answer[2])
    table.append(people(1, 2))


def test_views(catalog, space, ask):
    version = {
        "version-id": 1,
        "schema-id": 0,
        "timestamp-ms": 1_764_000_000_000,
        "summary": {"engine-name": "trino"},
        "default-namespace": [space],
        "representations": [{"type": "sql", "sql": "SELECT 1 AS satu", "dialect": "trino"}],
    }
    fields = [{"id": 1, "name": "satu", "type": "int", "required": False}]
    schema = {"type": "struct", "schema-id": 0, "fields": fields}
    create = {"name": "v", "schema": schema, "view-version": version, "properties": {}}
    status, _, made = ask("POST", f"namespaces/{space}/views", create)
    assert status == 200, made
    assert kind(ask("POST", f"namespaces/{space}/views", create)) == (409, "AlreadyExistsException")
    assert kind(ask("GET", f"namespaces/{space}/tables/v")) == (404, "NoSuchTableException")
    assert catalog.list_views(space) == [(space, "v")]
    version["representations"][0]["sql"] = "SELECT 2 AS satu"
    updates = [
        {"action": "add-view-version", "view-version": version},
        {"action": "set-current-view-version", "view-version-id": -1},
    ]
    same = {"type": "assert-view-uuid", "uuid": made["metadata"]["view-uuid"]}
    status, _, replaced = ask("POST", f"namespaces/{space}/views/v", {"requirements": [same], "updates": updates})
    assert status == 200 and replaced["metadata"]["current-version-id"] == 2, replaced
    to = {"source": {"namespace": [space], "name": "v"}, "destination": {"namespace": [space], "name": "w"}}
    assert ask("POST", "views/rename", to)[0] == 204
    assert kind(ask("GET", f"namespaces/{space}/views/v")) == (404, "NoSuchViewException")
    assert ask("HEAD", f"namespaces/{space}/views/w")[0] == 204
    renamed = ask("GET", f"namespaces/{space}/views/w")[2]
    for view in (renamed, replaced):
        # Their order says nothing.
        view["metadata"]["versions"].sort(key=lambda version: version["version-id"])
    assert renamed["metadata"] == replaced["metadata"]


def test_what_is_announced_is_there(ask):
    status, _, config = ask("GET", "config?warehouse=kota")
    assert status == 200 and set(config) == {"defaults", "overrides", "endpoints"}
    assert config["defaults"]["s3.path-style-access"] == "true"
    for endpoint in config["endpoints"]:
        method, path = endpoint.split(" ")
        path = path.replace("/v1/{prefix}/", "")
        for step in ("namespace", "table", "view"):
            path = path.replace("{" + step + "}", "tiada")
        status, _, document = ask(method, path, b"{}" if method == "POST" else None)
        assert status < 500, endpoint
        assert not document or document.get("error", {}).get("type") != "NoSuchEndpointException", endpoint
    assert kind(ask("GET", "tiada")) == (404, "NoSuchEndpointException")


def test_pages(catalog, space, ask):
    for n in range(5):
        catalog.create_table((space, f"t{n}"), PEOPLE)
    names, token = [], ""
    while token is not None:
        _, _, page = ask("GET", f"namespaces/{space}/tables?pageSize=2&pageToken={token}")
        assert len(page["identifiers"]) <= 2
        names += [one["name"] for one in page["identifiers"]]
        token = page["next-page-token"]
    assert names == [f"t{n}" for n in range(5)]
    everything = ask("GET", f"namespaces/{space}/tables?pageSize=2")[2]
    assert len(everything["identifiers"]) == 5, "a client that knows of no pages gets all"


def test_an_unchanged_table_is_not_sent_again(catalog, space, ask):
    table = catalog.create_table((space, "sama"), PEOPLE)
    for n in range(2):
        table.append(people(n, n + 1))
    path = f"namespaces/{space}/tables/sama"
    status, headers, whole = ask("GET", path)
    assert (status, len(whole["metadata"]["snapshots"])) == (200, 2)
    tag = {"if-none-match": headers["etag"]}
    assert ask("GET", path, headers=tag)[0] == 304
    status, _, refs = ask("GET", f"{path}?snapshots=refs", headers=tag)
    assert (status, len(refs["metadata"]["snapshots"])) == (200, 1)
    table.append(people(2, 3))
    assert ask("GET", path, headers=tag)[0] == 200


def test_tokens(sql_site, ask):
    id, secret = sql_site["AWS_ACCESS_KEY_ID"], sql_site["AWS_SECRET_ACCESS_KEY"]

    def token(**form):
        return ask("POST", "oauth/tokens", urllib.parse.urlencode(form).encode())

    status, _, first = token(grant_type="client_credentials", client_id=id, client_secret=secret, scope="catalog")
    assert status == 200 and first["token_type"] == "bearer" and first["expires_in"] >= 3600
    exchange = "urn:ietf:params:oauth:grant-type:token-exchange"
    status, _, second = token(grant_type=exchange, subject_token=first["access_token"])
    assert status == 200
    by_password = {"client_id": sql_site["PGUSER"], "client_secret": sql_site["PGPASSWORD"]}
    status, _, third = token(grant_type="client_credentials", **by_password)
    assert status == 200
    for good in (first, second, third):
        assert ask("GET", "namespaces", credential=good["access_token"])[0] == 200
    wrong = token(grant_type="client_credentials", client_id=id, client_secret=secret[::-1])
    assert (wrong[0], wrong[2]["error"]) == (401, "invalid_client")
    assert token(grant_type="password")[2]["error"] == "invalid_request"
    signed, last = first["access_token"][:-1], first["access_token"][-1]
    forged = signed + ("E" if last == "A" else "A")  # both may end a signature's base64
    for bad in (forged, f"{id}:salah"):
        assert kind(ask("GET", "namespaces", credential=bad)) == (401, "NotAuthorizedException")
    anonymous = urllib.request.Request(f"{sql_site['BENTENG_ICEBERG_URL']}/v1/config")
    with pytest.raises(urllib.error.HTTPError, match="401"):
        urllib.request.urlopen(anonymous, timeout=60)


def test_files_are_reached_by_signed_requests(sql_site, ask):
    """A user without any right to the bucket writes and reads its table's files, and nothing beside them."""

    def admin(method, path, document=None):
        request = urllib.request.Request(
            f"{sql_site['BENTENG_ADMIN_URL']}/admin/v1/{path}",
            method=method,
            data=None if document is None else json.dumps(document).encode(),
            headers={"authorization": f"Bearer {sql_site['BENTENG_ADMIN_TOKEN']}"},
        )
        with urllib.request.urlopen(request, timeout=60) as answer:
            body = answer.read()
        return json.loads(body) if body else None

    names = [f"produsen-{uuid.uuid4().hex[:8]}" for _ in range(2)]
    keys = []
    for name in names:
        admin("POST", "users", {"name": name, "roles": ["produsen"]})
        key = admin("POST", "keys", {"user": name})
        keys.append(f"{key['access_key_id']}:{key['secret_access_key']}")
    mine, other = keys
    space = f"sign_{uuid.uuid4().hex[:8]}"
    delegated = {"x-iceberg-access-delegation": "vended-credentials,remote-signing"}
    fields = [{"id": 1, "name": "id", "type": "long", "required": False}]
    create = {"name": "t", "schema": {"type": "struct", "schema-id": 0, "fields": fields}}
    assert ask("POST", "namespaces", {"namespace": [space]}, credential=mine)[0] == 200
    staged = ask("POST", f"namespaces/{space}/tables", {**create, "stage-create": True}, mine, delegated)[2]
    made = ask("POST", f"namespaces/{space}/tables", create, mine, delegated)[2]
    assert made["config"]["s3.remote-signing-enabled"] == "true"
    here = sql_site["AWS_ENDPOINT_URL"]

    def sign(table, method, path, credential=mine, headers=()):
        wanted = {"region": "us-east-1", "method": method, "uri": f"{here}/{path}", "headers": dict(headers)}
        return ask("POST", table["config"]["s3.signer.endpoint"].removeprefix("v1/"), wanted, credential)

    def send(signed, method, body=None):
        headers = {name: ", ".join(values) for name, values in signed["headers"].items()}
        request = urllib.request.Request(signed["uri"], method=method, data=body, headers=headers)
        with urllib.request.urlopen(request, timeout=60) as answer:
            return answer.read()

    for table in (staged, made):
        folder = table["metadata"]["location"].removeprefix("s3://")
        file = f"{folder}/data/a%20b.parquet"
        status, headers, signed = sign(table, "PUT", file)
        assert status == 200 and headers["cache-control"] == "no-cache", signed
        send(signed, "PUT", b"isi")
        assert send(sign(table, "GET", file)[2], "GET") == b"isi"
        listing = f"lake?list-type=2&prefix={urllib.parse.quote(folder.removeprefix('lake/') + '/', safe='')}"
        assert b"a b.parquet" in send(sign(table, "GET", listing)[2], "GET")
        for method, path in (("GET", "lake?list-type=2"), ("GET", "lake/lain/x"), ("GET", f"{folder}2/x"), ("GET", f"{file}?acl")):
            assert kind(sign(table, method, path)) == (403, "ForbiddenException"), path
        source = {"x-amz-copy-source": ["lake/lain/x"]}
        assert kind(sign(table, "PUT", file, headers=source)) == (403, "ForbiddenException")
        assert sign(table, "GET", file, credential=other)[0] in (403, 404)
    assert ask("GET", f"namespaces/{space}/tables/t", credential=other)[0] == 404
    assert ask("DELETE", f"namespaces/{space}/tables/t", credential=mine)[0] == 204
    assert ask("DELETE", f"namespaces/{space}", credential=mine)[0] == 204
    for name in names:
        admin("DELETE", f"users/{name}")


def test_duckdb_attaches_the_catalogue(catalog, space, duck, connection):
    """DuckDB's own Iceberg client: it reads what PyIceberg and SQL wrote, and writes."""
    catalog.create_table((space, "bebek"), PEOPLE).append(people(0, 100))
    connection.execute(f"INSERT INTO {space}.bebek VALUES (100, 'dari SQL', 1)")
    assert duck.execute(f"SELECT count(*), sum(id) FROM kota.{space}.bebek").fetchone() == (101, 5050)
    duck.execute(f"INSERT INTO kota.{space}.bebek VALUES (101, 'dari DuckDB', 2)")
    found = connection.execute(f"SELECT nama FROM {space}.bebek WHERE id = 101").fetchall()
    assert found == [("dari DuckDB",)]


def test_an_append_from_an_old_state_is_added_to_the_new_one(catalog, space, connection, run):
    """Its client need not read everything again, and lose the next race: what only adds rows fits any state."""
    catalog.create_table((space, "tertinggal"), PEOPLE).append(people(0, 10))
    slow = catalog.load_table((space, "tertinggal"))
    connection.execute(f"INSERT INTO {space}.tertinggal VALUES (10, 'dari SQL', 1)")
    connection.execute(f"DELETE FROM {space}.tertinggal WHERE id = 0")
    slow.append(people(11, 20))
    assert run(f"SELECT count(*), sum(id) FROM {space}.tertinggal") == [(19, 190)]
    now = catalog.load_table((space, "tertinggal"))
    assert slow.current_snapshot().snapshot_id == now.current_snapshot().snapshot_id
    assert len(now.history()) == 4 and now.current_snapshot().summary["total-records"] == "19"
    old = catalog.load_table((space, "tertinggal"))
    connection.execute(f"UPDATE {space}.tertinggal SET umur = 5")
    with pytest.raises((CommitFailedException, ValidationException)):
        old.delete("id = 5")
    assert run(f"SELECT count(*) FROM {space}.tertinggal WHERE umur = 5") == [(19,)]
