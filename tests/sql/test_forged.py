"""Manifests that lie: about whose files they name, and about how much they hold."""

import gzip
import json
import uuid

import psycopg
import pytest
from pyiceberg.exceptions import CommitFailedException, RESTError
from pyiceberg.manifest import ManifestEntry, ManifestEntryStatus, ManifestWriterV2, write_manifest_list
from pyiceberg.table.snapshots import Operation, Snapshot, Summary
from pyiceberg.table.update import AddSnapshotUpdate, RemoveSnapshotsUpdate, SetSnapshotRefUpdate


@pytest.fixture
def made(catalog, space, connection):
    def made(name, how="AS SELECT 1 AS a"):
        connection.execute(f"CREATE TABLE {space}.{name} {how}")
        return catalog.load_table((space, name))

    return made


def new_file(table):
    return table.io.new_output(f"{table.location()}/metadata/{uuid.uuid4()}.avro")


def listed(table, id, manifests):
    file = new_file(table)
    with write_manifest_list(2, file, id, None, 9, "deflate") as out:
        out.add_manifests(manifests)
    return file


def added(table, id, file, sequence=9):
    return AddSnapshotUpdate(snapshot=Snapshot(
        snapshot_id=id, parent_snapshot_id=table.current_snapshot().snapshot_id, sequence_number=sequence, manifest_list=file.location,
        timestamp_ms=table.metadata.last_updated_ms + 1, summary=Summary(Operation.APPEND), schema_id=table.schema().schema_id))


@pytest.mark.parametrize("old", ["manifest", "snapshot"])
def test_what_claims_to_be_old_names_no_file_of_another(catalog, space, made, old):
    [secret] = made("rahasia").scan().plan_files()
    made("asal")
    clone = made("salinan", f"CLONE {space}.asal")
    with ManifestWriterV2(clone.spec(), clone.schema(), new_file(clone), 7, "null") as out:
        out.add(ManifestEntry.from_args(status=ManifestEntryStatus.ADDED, snapshot_id=7, data_file=secret.file))
    forged = listed(clone, 7, [out.to_manifest_file()])
    updates = (added(clone, 8, forged),)
    if old == "snapshot":
        catalog.commit_table(clone, (), (added(clone, 7, listed(clone, 7, clone.current_snapshot().manifests(clone.io))),))
        updates = (RemoveSnapshotsUpdate(snapshot_ids=[7]), added(clone.refresh(), 7, forged, 10))
    with pytest.raises(RESTError, match="not in the location"):
        catalog.commit_table(clone, (), updates)


def length(n):
    n, out = n << 1, b""
    while n >= 0x80:
        n, out = n >> 7, out + bytes([n & 0x7F | 0x80])
    return out + bytes([n])


@pytest.mark.parametrize("schema, block", [
    ({"type": "record", "name": "r", "fields": [{"name": "a", "type": "r"}]}, b"a"),
    ({"type": "fixed", "name": "f", "size": 1 << 60}, b"a"),
    ({"type": "array", "items": "int"}, length(500_000_000)),
], ids=["itself", "fixed", "count"])
def test_a_hostile_list_ends_no_node(catalog, made, schema, block):
    table, schema = made("t"), json.dumps(schema).encode()
    file = new_file(table)
    with file.create() as out:
        out.write(b"Obj\x01\x02\x16avro.schema" + length(len(schema)) + schema + bytes(17) + length(1) + length(len(block)) + block + bytes(16))
    with pytest.raises(RESTError, match="write it anew"):
        catalog.commit_table(table, (), (added(table, 7, file),))


def test_a_manifest_that_is_listed_again_and_again_fills_no_memory(catalog, space, made, run):
    class Padded(ManifestWriterV2):
        """Its entries count as those of a very wide partition do."""

        @property
        def _meta(self):
            return {**super()._meta, "partition-spec": "[" + " " * 3_000_000 + "]"}

    table = made("t")
    [task] = table.scan().plan_files()
    with Padded(table.spec(), table.schema(), new_file(table), 7, "null") as out:
        for _ in range(150):
            out.add(ManifestEntry.from_args(status=ManifestEntryStatus.ADDED, snapshot_id=7, data_file=task.file))
    catalog.commit_table(table, (), (added(table, 7, listed(table, 7, [out.to_manifest_file()] * 200)),))
    with pytest.raises(psycopg.Error, match="outgrow the memory"):
        run(f"SELECT count(*) FROM {space}.t FOR VERSION AS OF 7")


def test_metadata_of_too_many_values_is_not_read(catalog, space, put):
    file = put("forged/1.gz.metadata.json", gzip.compress(b"[" + b"0," * (9 << 20) + b"0]"))
    with pytest.raises(RESTError, match="expire old snapshots"):
        catalog.register_table((space, "t"), file)


@pytest.mark.parametrize("way", ["body", "metadata", "manifest"])
def test_a_long_name_above_many_fields_is_refused(catalog, space, made, put, way):
    def field(id, name, kind):
        return {"id": id, "name": name, "required": False, "type": kind}

    many = {"type": "struct", "fields": [field(id, f"f{id}", "int") for id in range(2, 2002)]}
    schema = {"type": "struct", "schema-id": 0, "fields": [field(1, "n" * 70_000, many)]}

    class Named(ManifestWriterV2):
        @property
        def _meta(self):
            return {**super()._meta, "schema": json.dumps(schema)}

    if way == "body":
        # Staged: no metadata is written, whose check would answer, too.
        answer = catalog._session.post(catalog.url(f"namespaces/{space}/tables"), json={"name": "t", "schema": schema, "stage-create": True})
        assert answer.status_code == 400 and "shorter names" in answer.text
    elif way == "metadata":
        with pytest.raises(RESTError, match="shorter names"):
            catalog.register_table((space, "t"), put("forged/2.metadata.json", json.dumps({"schemas": [schema]}).encode()))
    else:
        table = made("t")
        [task] = table.scan().plan_files()
        with Named(table.spec(), table.schema(), new_file(table), 7, "null") as out:
            out.add(ManifestEntry.from_args(status=ManifestEntryStatus.ADDED, snapshot_id=7, data_file=task.file))
        with pytest.raises(RESTError, match="too much memory"):
            catalog.commit_table(table, (), (added(table, 7, listed(table, 7, [out.to_manifest_file()])),))


def test_a_late_append_of_a_clone_takes_no_manifest_of_its_source(catalog, space, made, connection):
    source, clone = made("asal"), made("salinan", f"CLONE {space}.asal")
    for name in ("asal", "salinan"):
        connection.execute(f"INSERT INTO {space}.{name} VALUES (2)")
    later = source.refresh().current_snapshot()
    id = later.snapshot_id
    head = SetSnapshotRefUpdate(ref_name="main", type="branch", snapshot_id=id)
    with pytest.raises(CommitFailedException, match="older state"):
        catalog.commit_table(clone, (), (added(clone, id, listed(clone, id, later.manifests(source.io))), head))
