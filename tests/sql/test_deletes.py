"""Rows that other engines delete without writing their files anew: by their places (DuckDB), and by their values (files
that Spark has written)."""

import datetime
import os
import pathlib
import uuid

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from pyiceberg.manifest import (
    DataFile,
    DataFileContent,
    FileFormat,
    ManifestContent,
    ManifestEntry,
    ManifestEntryStatus,
    ManifestWriterV2,
    write_manifest_list,
)
from pyiceberg.schema import Schema
from pyiceberg.table import StaticTable
from pyiceberg.table.update import AddSnapshotUpdate, SetSnapshotRefUpdate, UpgradeFormatVersionUpdate
from pyiceberg.table.snapshots import Operation, Snapshot, Summary
from pyiceberg.typedef import Record
from pyiceberg.types import LongType, NestedField, StringType


def delete_files(table):
    """How many delete files the current state of a table has."""
    table.refresh()
    manifests = table.current_snapshot().manifests(table.io)
    deletes = [manifest for manifest in manifests if manifest.content == ManifestContent.DELETES]
    return sum(len(manifest.fetch_manifest_entry(table.io)) for manifest in deletes)


@pytest.fixture
def pierced(catalog, space, duck):
    """A table of 1,000 rows in two files, of which DuckDB has deleted every tenth."""
    schema = Schema(NestedField(1, "id", LongType(), required=False), NestedField(2, "nama", StringType(), required=False))
    # The site's upkeep, whenever it comes, would write the files anew.
    table = catalog.create_table((space, "bolong"), schema, properties={"benteng.upkeep.enabled": "false"})
    for first in (0, 500):
        rows = range(first, first + 500)
        table.append(pa.table({"id": pa.array(rows, pa.int64()), "nama": [f"warga {n}" for n in rows]}))
    duck.execute(f"DELETE FROM kota.{space}.bolong WHERE id % 10 = 0")
    assert delete_files(table) > 0, "DuckDB has written the files anew: this is no test of delete files"
    return table


def test_rows_deleted_by_their_places_are_not_there(pierced, space, run):
    assert run(f"SELECT count(*), min(id), max(id), sum(id) FROM {space}.bolong") == [(900, 1, 999, 450_000)]
    assert run(f"SELECT count(*) FROM {space}.bolong") == [(900,)], "also if nothing is read but statistics"
    assert run(f"SELECT id FROM {space}.bolong WHERE id BETWEEN 499 AND 502 ORDER BY id") == [(499,), (501,), (502,)]
    assert run(f"SELECT nama FROM {space}.bolong WHERE id = 500") == []
    before = pierced.history()[-2].snapshot_id
    assert run(f"SELECT count(*) FROM {space}.bolong FOR VERSION AS OF {before}") == [(1000,)]


def test_rows_are_changed_where_others_were_deleted(pierced, space, connection, duck, run):
    assert connection.execute(f"UPDATE {space}.bolong SET nama = 'lain' WHERE id < 15").rowcount == 13
    assert connection.execute(f"DELETE FROM {space}.bolong WHERE id >= 990").rowcount == 9
    expected = [(891, 13)]
    assert run(f"SELECT count(*), count(*) FILTER (WHERE nama = 'lain') FROM {space}.bolong") == expected
    assert delete_files(pierced) == 0, "nothing is left that they hold for"
    again = f"SELECT count(*), count(*) FILTER (WHERE nama = 'lain') FROM kota.{space}.bolong"
    assert duck.execute(again).fetchall() == expected
    assert connection.execute(f"TRUNCATE {space}.bolong").rowcount in (-1, 891)
    assert run(f"SELECT count(*) FROM {space}.bolong") == [(0,)]


def test_upkeep_writes_files_anew_that_have_holes(pierced, space, connection, run):
    connection.execute(f"CALL system.compact('{space}.bolong')")
    assert delete_files(pierced) == 0
    assert run(f"SELECT count(*), sum(id) FROM {space}.bolong") == [(900, 450_000)]
    assert run(f"SELECT rows, files FROM system.tables WHERE schema = '{space}' AND name = 'bolong'") == [(900, 1)]


class DeletesWriter(ManifestWriterV2):
    """PyIceberg writes manifests of data files only."""

    def content(self):
        return ManifestContent.DELETES

    @property
    def _meta(self):
        return {**super()._meta, "content": "deletes"}


def follow(catalog, table, manifests, id, sequence):
    """Makes these manifests the table's current state."""
    path = f"{table.location()}/metadata/snap-{uuid.uuid4()}.avro"
    before = table.current_snapshot()
    parent = before.snapshot_id if before else None
    with write_manifest_list(2, table.io.new_output(path), id, parent, sequence, "null") as out:
        out.add_manifests(manifests)
    new = Snapshot(
        snapshot_id=id,
        parent_snapshot_id=parent,
        sequence_number=sequence,
        timestamp_ms=table.metadata.last_updated_ms + 1,
        manifest_list=path,
        summary=Summary(Operation.DELETE if before else Operation.APPEND),
        schema_id=table.schema().schema_id,
    )
    head = SetSnapshotRefUpdate(ref_name="main", type="branch", snapshot_id=id)
    catalog.commit_table(table, (), (AddSnapshotUpdate(snapshot=new), head))


def delete(catalog, table, rows, **what):
    """Commits a delete file of these rows."""
    path = f"{table.location()}/data/hapus-{uuid.uuid4()}.parquet"
    with table.io.new_output(path).create() as out:
        pq.write_table(rows, out)
    file = DataFile.from_args(
        file_path=path,
        file_format=FileFormat.PARQUET,
        partition=Record(),
        record_count=len(rows),
        file_size_in_bytes=len(table.io.new_input(path)),
        **what,
    )
    id, manifest = 4711, table.io.new_output(f"{table.location()}/metadata/{uuid.uuid4()}.avro")
    with DeletesWriter(table.spec(), table.schema(), manifest, id, "null") as out:
        out.add(ManifestEntry.from_args(status=ManifestEntryStatus.ADDED, snapshot_id=id, data_file=file))
    old = table.current_snapshot().manifests(table.io)
    follow(catalog, table, [*old, out.to_manifest_file()], id, table.metadata.last_sequence_number + 1)


def test_values_are_deleted_from_a_file_that_is_older_than_their_columns(catalog, space, run):
    rows = pa.table({"id": [1, 2]})
    table = catalog.create_table((space, "tua"), rows.schema, properties={"benteng.upkeep.enabled": "false"})
    path = f"{table.location()}/data/plain.parquet"
    with table.io.new_output(path).create() as out:
        pq.write_table(rows, out)
    table.add_files([path])
    # Defaults need format 3, of which PyIceberg writes no files: the delete comes before the column that it names.
    both = Schema(NestedField(1, "nomor", LongType()), NestedField(2, "kota", StringType()))
    gone = pa.table({"nomor": [1], "kota": ["Baubau"]}, schema=both.as_arrow())
    delete(catalog, table, gone, content=DataFileContent.EQUALITY_DELETES, equality_ids=[1, 2])
    catalog.commit_table(table, (), (UpgradeFormatVersionUpdate(format_version=3),))
    with table.refresh().update_schema() as columns:
        columns.rename_column("id", "nomor")
        columns.add_column("kota", StringType(), default_value="Baubau")
    assert run(f"SELECT * FROM {space}.tua") == [(2, "Baubau")]


def test_places_that_a_file_has_not_count_for_no_row(catalog, space, connection, run):
    table = catalog.create_table((space, "meleset"), Schema(NestedField(1, "id", LongType(), required=False)))
    table.append(pa.table({"id": pa.array(range(10), pa.int64())}))
    [task] = table.scan().plan_files()
    places = [3, *range(10, 30)]
    rows = pa.table({"file_path": [task.file.file_path] * len(places), "pos": pa.array(places, pa.int64())})
    delete(catalog, table, rows, content=DataFileContent.POSITION_DELETES)
    assert run(f"SELECT count(*), sum(id) FROM {space}.meleset") == [(9, 42)]
    assert run(f"SELECT count(*) FROM {space}.meleset") == [(9,)]
    connection.execute(f"VACUUM FULL {space}.meleset")
    assert run(f"SELECT count(*), sum(id) FROM {space}.meleset") == [(9, 42)]


@pytest.fixture
def taken_over(catalog, space, sql_s3, monkeypatch, tmp_path):
    """Takes over a table that another engine has written: its files as they are, listed anew where they lie now. Returns
    the table as it was, too."""
    shared = os.environ.get("BENTENG_SHARED")
    if not shared:
        pytest.skip("BENTENG_SHARED names no folder with real files")
    source = pathlib.Path(shared, "data/lake/iceberg")
    # Their metadata names files from where they were written.
    (tmp_path / "data").mkdir()
    (tmp_path / "data/persistent").symlink_to(source)
    (tmp_path / "lineitem_iceberg").symlink_to(source / "iceberg/lineitem_iceberg")
    monkeypatch.chdir(tmp_path)

    def take(folder, name, newest="*"):
        found = list((source / folder / "metadata").glob(f"{newest}.metadata.json"))
        old = StaticTable.from_metadata(str(max(found, key=lambda path: int(path.name.lstrip("v").split(".")[0].split("-")[0]))))
        table = catalog.create_table((space, name), old.schema(), partition_spec=old.spec())
        bucket, prefix = table.location().removeprefix("s3://").split("/", 1)
        snapshot = old.current_snapshot()

        def listed(manifest, number):
            file = table.io.new_output(f"{table.location()}/metadata/taken-{number}-{uuid.uuid4()}.avro")
            writer = DeletesWriter if manifest.content == ManifestContent.DELETES else ManifestWriterV2
            with writer(table.spec(), table.schema(), file, snapshot.snapshot_id, "null") as out:
                for entry in manifest.fetch_manifest_entry(old.io):
                    path = pathlib.Path(entry.data_file.file_path)
                    sql_s3.upload_file(str(path), bucket, f"{prefix}/data/{number}/{path.name}")
                    entry.data_file._data[1] = f"{table.location()}/data/{number}/{path.name}"
                    out.existing(entry)
            return out.to_manifest_file()

        manifests = [manifest for manifest in snapshot.manifests(old.io) if manifest.fetch_manifest_entry(old.io)]
        manifests = [listed(manifest, number) for number, manifest in enumerate(manifests)]
        follow(catalog, table, manifests, snapshot.snapshot_id, snapshot.sequence_number or 1)
        return table, old

    return take


def plain(value):
    """In words that do not depend on the client: of moments the same zone."""
    return value.astimezone(datetime.timezone.utc).isoformat() if isinstance(value, datetime.datetime) else str(value)


FOREIGN = {
    "uuid": ("uuid", "*"),
    "partition_integer": ("partition_integer", "*"),
    "partition_timestamptz": ("partition_timestamptz/default.db/partition_timestamptz", "*"),
    "lineitem": ("iceberg/lineitem_iceberg", "*"),
    "version_1": ("iceberg_v1_repro/repro/merch_v1", "00003*"),
}


@pytest.mark.parametrize("name", FOREIGN)
def test_what_others_have_written_reads_as_they_read_it(taken_over, space, duck, run, name):
    _, old = taken_over(FOREIGN[name][0], name, FOREIGN[name][1])
    theirs = duck.execute(f"SELECT * FROM iceberg_scan('{old.metadata_location}')").to_arrow_table().to_pylist()
    theirs = [tuple(row.values()) for row in theirs]
    assert theirs
    ours = run(f"SELECT * FROM {space}.{name}")
    assert sorted([plain(value) for value in row] for row in ours) == sorted([plain(value) for value in row] for row in theirs)


def day(number):
    return datetime.date(2025, 1, number)


# What DuckDB's iceberg_scan answers over the same files.
LEFT = {
    "mytable": [(4, "d", day(4)), (5, "e", day(5))],
    "mytable_partitioned": [(1, "a", day(1)), (4, "d", day(4)), (5, "e", day(5))],
}


@pytest.mark.parametrize("name", LEFT)
def test_rows_deleted_by_their_values_are_not_there(taken_over, space, connection, run, name):
    table, _ = taken_over(f"equality_deletes/warehouse/mydb/{name}", name)
    assert run(f"SELECT * FROM {space}.{name} ORDER BY id") == LEFT[name]
    assert run(f"SELECT count(*) FROM {space}.{name} WHERE name IN ('b', 'c', 'f')") == [(0,)]
    connection.execute(f"INSERT INTO {space}.{name} VALUES (2, 'b', '2026-01-02')")
    new = (2, "b", datetime.date(2026, 1, 2))
    assert new in run(f"SELECT * FROM {space}.{name}"), "a row that came later is another one"
    connection.execute(f"VACUUM FULL {space}.{name}")
    assert run(f"SELECT * FROM {space}.{name} ORDER BY id") == sorted([*LEFT[name], new])
    assert delete_files(table) == 0
    assert table.scan().to_arrow().num_rows == len(LEFT[name]) + 1
