"""Another engine changes the columns of a table that has rows. SQL reads those rows as that engine does, also once it
has written them anew; or the change is refused."""

import urllib.request

import psycopg
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from pyiceberg.exceptions import BadRequestError
from pyiceberg.table.update import UpgradeFormatVersionUpdate
from pyiceberg.types import DoubleType, IntegerType, ListType, LongType, StringType

STILL = {"benteng.upkeep.enabled": "false"}
ADDRESS = pa.struct([("jalan", pa.string()), ("desa", pa.string()), ("rt", pa.int32())])
HOME = {"jalan": "Jl. Sultan", "desa": "Melai", "rt": 7}

# The column's type, its value around an address, the address's name to PyIceberg, and to SQL.
PLACES = {
    "struct": (ADDRESS, HOME, "v", "v"),
    "deeper": (pa.struct([("rumah", ADDRESS)]), {"rumah": HOME}, "v.rumah", "v['rumah']"),
    "list": (pa.list_(ADDRESS), [None, HOME], "v.element", "v[2]"),
    "map": (pa.map_(pa.string(), ADDRESS), [("a", None), ("b", HOME)], "v.value", "map_values(v)[2]"),
}
# Changes, one commit each, and the address afterwards.
CHANGES = {
    "renamed": ([("rename", "desa", "kelurahan")], {"jalan": "Jl. Sultan", "kelurahan": "Melai", "rt": 7}),
    "swapped": (
        [("rename", "desa", "x"), ("rename", "jalan", "desa"), ("rename", "x", "jalan")],
        {"desa": "Jl. Sultan", "jalan": "Melai", "rt": 7},
    ),
    "dropped": ([("drop", "jalan")], {"desa": "Melai", "rt": 7}),
    "name_taken": ([("drop", "desa"), ("add", "desa")], {"jalan": "Jl. Sultan", "rt": 7, "desa": None}),
    "all_others": ([("add", "x"), ("drop", "jalan"), ("drop", "desa"), ("drop", "rt")], {"x": None}),
    "widened": ([("widen", "rt"), ("rename", "rt", "rw")], {"jalan": "Jl. Sultan", "desa": "Melai", "rw": 7}),
}


@pytest.fixture
def load(catalog, schema):
    """Table `t` as it is now."""
    return lambda: catalog.load_table((schema, "t"))


@pytest.fixture
def make(catalog, schema):
    """Makes table `t` of values `v`, which `id` counts."""

    def make(values, kind=None, **properties):
        rows = pa.table({"id": pa.array(range(len(values)), pa.int32()), "v": pa.array(values, kind)})
        table = catalog.create_table((schema, "t"), rows.schema, properties=STILL | properties)
        if values:
            table.append(rows)
        return table

    return make


def update(table, column="v", **how):
    with table.update_schema(allow_incompatible_changes=True) as columns:
        columns.update_column(column, **how)


def stored(table, column="v"):
    return table.scan().to_arrow().sort_by("id")[column].to_pylist()


@pytest.mark.parametrize(("kind", "value", "path", "address"), PLACES.values(), ids=list(PLACES))
@pytest.mark.parametrize(("changes", "expected"), CHANGES.values(), ids=list(CHANGES))
def test_fields_within_a_column_are_found_by_id(make, load, connection, run, kind, value, path, address, changes, expected):
    make([value, None], kind)
    for what, name, *to in changes:
        with load().update_schema() as columns:
            match what:
                case "rename":
                    columns.rename_column(f"{path}.{name}", *to)
                case "drop":
                    columns.delete_column(f"{path}.{name}")
                case "add":
                    columns.add_column((*path.split("."), name), StringType())
                case "widen":
                    columns.update_column(f"{path}.{name}", LongType())
    theirs = stored(load())
    fields = ", ".join(f"({address})['{name}']" for name in expected)
    for _ in ("their files", "ours"):
        assert run(f"SELECT {fields} FROM t ORDER BY id") == [tuple(expected.values()), (None,) * len(expected)]
        assert run("SELECT v IS NULL FROM t ORDER BY id") == [(row is None,) for row in theirs]
        for name, one in expected.items():
            assert run(f"SELECT id FROM t WHERE ({address})['{name}'] = %s", one) == ([] if one is None else [(0,)])
        connection.execute("VACUUM FULL t")
    assert stored(load()) == theirs


def test_the_past_has_the_fields_that_it_had(make, load, run):
    make([HOME], ADDRESS)
    then = load().current_snapshot().snapshot_id
    with load().update_schema() as columns:
        columns.rename_column("v.desa", "kelurahan")
    assert run("SELECT v['kelurahan'] FROM t") == [("Melai",)]
    assert run(f"SELECT v['desa'] FROM t FOR VERSION AS OF {then}") == [("Melai",)]


@pytest.mark.parametrize(("kind", "value", "path", "address"), PLACES.values(), ids=list(PLACES))
def test_a_file_without_ids_is_read_by_the_name_mapping(make, load, connection, run, kind, value, path, address):
    table = make([], kind)
    file = f"{table.location()}/data/plain.parquet"
    with table.io.new_output(file).create() as out:
        pq.write_table(pa.table({"id": pa.array([4], pa.int32()), "v": pa.array([value], kind)}), out)
    table.add_files([file])
    with load().update_schema() as columns:
        columns.rename_column(f"{path}.desa", "kelurahan")
    connection.execute("ALTER TABLE t RENAME COLUMN id TO nomor")
    connection.execute("ALTER TABLE t ADD COLUMN id int")
    for _ in ("their files", "ours"):
        assert run(f"SELECT nomor, id, ({address})['kelurahan'] FROM t WHERE nomor = 4") == [(4, None, "Melai")]
        connection.execute("VACUUM FULL t")


def test_rows_that_are_older_than_a_column_have_its_default(catalog, make, load, connection, run):
    catalog.commit_table(make([HOME, None], ADDRESS), (), (UpgradeFormatVersionUpdate(format_version=3),))
    with load().update_schema() as columns:
        columns.add_column("kota", StringType(), default_value="Baubau")
        columns.add_column("n", LongType(), required=True, default_value=5)
        columns.add_column(("v", "rw"), IntegerType(), default_value=2)
        columns.add_column(("v", "lain"), ListType(99, StringType(), element_required=False))
    connection.execute("INSERT INTO t (id, kota, n) VALUES (2, NULL, 6)")
    for _ in ("their files", "ours"):
        assert run("SELECT kota, n, v['rw'] FROM t ORDER BY id") == [("Baubau", 5, 2), ("Baubau", 5, None), (None, 6, None)]
        assert run("SELECT count(kota), min(n) FROM t") == [(2, 5)]
        assert run("SELECT id FROM t WHERE kota = 'Baubau' AND n = 5 ORDER BY id") == [(0,), (1,)]
        connection.execute("VACUUM FULL t")
    assert stored(load(), "kota") == ["Baubau", "Baubau", None]


@pytest.mark.parametrize(("values", "to"), [([2.5], LongType()), ([2**40], IntegerType()), ([2**53 + 1], DoubleType()), (["007"], LongType())])
def test_rows_keep_the_type_of_their_column(make, load, connection, values, to):
    with pytest.raises(BadRequestError, match="column v of table .* cannot change from"):
        update(make(values), field_type=to)
    connection.execute("VACUUM FULL t")
    assert stored(load()) == values


def test_rows_keep_the_types_within_a_column(make):
    with pytest.raises(BadRequestError, match=r"column v\.element\.desa of table"):
        update(make([[HOME]], pa.list_(ADDRESS)), "v.element.desa", field_type=LongType())


def test_a_type_changes_together_with_all_rows(make, run):
    with make([2.5]).transaction() as replacement:
        replacement.delete("id >= 0")
        update(replacement, field_type=StringType())
        replacement.append(pa.table({"id": pa.array([0], pa.int32()), "v": ["dua"]}))
    assert run("SELECT v FROM t") == [("dua",)]


def test_not_null_waits_until_the_nulls_are_gone(make, load, connection, run):
    with pytest.raises(BadRequestError, match="column v of table .* cannot be NOT NULL"):
        update(make([1, None]), required=True)
    connection.execute("UPDATE t SET v = 0 WHERE v IS NULL")
    update(load(), required=True)
    assert run("SELECT v FROM t ORDER BY id") == [(1,), (0,)]


def test_a_file_that_counts_no_nulls_may_have_some(make):
    with pytest.raises(BadRequestError, match="cannot be NOT NULL"):
        update(make([1, None], **{"write.metadata.metrics.default": "none"}), required=True)


def test_a_new_column_is_null_in_the_rows_that_are_there(make):
    with pytest.raises(BadRequestError, match="column w of table .* cannot be NOT NULL"):
        with make([1]).update_schema(allow_incompatible_changes=True) as columns:
            columns.add_column("w", LongType(), required=True)


def test_rows_that_are_in_no_file_yet_count(sql_site, schema, connection, load):
    connection.execute("CREATE TABLE t (time timestamptz, v double precision, w bigint) WITH (\"benteng.upkeep.enabled\" = 'false')")
    request = urllib.request.Request(f"{sql_site['BENTENG_INGEST_URL']}/write?db={schema}", b"t v=2.5")
    request.add_header("Authorization", f"Token {sql_site['AWS_ACCESS_KEY_ID']}:{sql_site['AWS_SECRET_ACCESS_KEY']}")
    urllib.request.urlopen(request).close()
    with pytest.raises(BadRequestError, match="cannot be NOT NULL"):
        update(load(), "w", required=True)
    with pytest.raises(BadRequestError, match="cannot change from"):
        update(load(), field_type=LongType())
    update(load(), required=True)


def test_no_rollback_and_no_clone_brings_nulls_back(make, load, connection, run, fails):
    then = make([1, None]).current_snapshot().snapshot_id
    connection.execute("DELETE FROM t WHERE v IS NULL")
    update(load(), required=True)
    with pytest.raises(BadRequestError, match="cannot be NOT NULL"):
        load().manage_snapshots().rollback_to_snapshot(then).commit()
    for statement in (f"CALL system.rollback('t', {then})", f"CREATE TABLE c CLONE t FOR VERSION AS OF {then}"):
        assert "cannot be NOT NULL" in fails(statement)[1]
    assert run("SELECT count(*) FROM t") == [(1,)]


@pytest.mark.parametrize("others", [[], ["INSERT INTO t VALUES (1, 1)"]], ids=["as_it_is", "rebased"])
def test_no_late_append_brings_nulls(make, load, connection, run, others):
    late = make([1]).transaction()
    late.append(pa.table({"id": pa.array([9], pa.int32()), "v": pa.array([None], pa.int64())}))
    for statement in others:
        connection.execute(statement)
    update(load(), required=True)
    with pytest.raises(BadRequestError, match="cannot be NOT NULL"):
        late.commit_transaction()
    assert run("SELECT count(*) FROM t WHERE id = 9") == [(0,)]


def test_no_late_insert_brings_another_type(make, conninfo, schema, run):
    table = make([], pa.float64())
    with psycopg.connect(conninfo) as late:
        late.execute(f"INSERT INTO {schema}.t VALUES (0, 2.5)")
        update(table, field_type=LongType())
        with pytest.raises(psycopg.errors.SerializationFailure):
            late.commit()
    assert run("SELECT v FROM t") == []
