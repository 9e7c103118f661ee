"""What once ended a node, or filled its memory, is refused; the node goes on."""

import base64
import io
import struct
import threading
import urllib.parse

import grpc
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from pyiceberg.manifest import DataFile, DataFileContent, FileFormat
from pyiceberg.typedef import Record
from pyiceberg.types import FixedType

LONG = "repeat('y', 1000000)"
ROWS = "FROM generate_series(1, 1000) n"
LEAF = b"\x15\x02\x25\x00\x18\x01a\x00"


@pytest.mark.parametrize("method", ["GetFlightInfo", "DoGet", "ListFlights"])
@pytest.mark.parametrize("token", [None, "unknown", "BTKEY:wrong"])
def test_flight_does_not_wait_for_the_message_of_a_stranger(sql_site, method, token):
    answered = threading.Event()

    def unfinished():
        answered.wait()
        yield b""

    with grpc.insecure_channel(urllib.parse.urlsplit(sql_site["BENTENG_FLIGHT_URL"]).netloc) as channel:
        call = channel.stream_unary(f"/arrow.flight.protocol.FlightService/{method}")
        headers = [("authorization", f"Bearer {token}")] if token else []
        try:
            assert call.future(unfinished(), metadata=headers, timeout=30).code() == grpc.StatusCode.UNAUTHENTICATED
        finally:
            answered.set()


@pytest.mark.parametrize(
    "what",
    [
        "length(repeat(arrow_cast('x', 'LargeUtf8'), 1000000000000))",
        f"length(repeat(arrow_cast(n, 'LargeUtf8'), 50000000)) {ROWS}",
        f"length(lpad(n::text, 2000000000)) {ROWS}",
        f"length(rpad(n::text, 2000000000)) {ROWS}",
        f"length(replace({LONG}, 'y', {LONG}))",
        f"length(regexp_replace({LONG}, 'Y', {LONG}, 'gi'))",
        f"length(regexp_replace({LONG}, '(.*)', repeat('${{1}}', 100000)))",
        "cardinality(array_repeat(1, 2000000000))",
        "cardinality(list_repeat(range(10000), 200000))",
        "cardinality(array_resize(ARRAY[1], 2000000000, 0))",
        f"cardinality(array_replace_all(array_repeat('x', 10000), 'x', {LONG}))",
        f"length(array_to_string(range(10000), {LONG}))",
        "cardinality(range(2000000000))",
        "generate_series(2000000000, 1, -1)",
        "range(TIMESTAMP '2026-01-01', TIMESTAMP '2027-01-01', INTERVAL '1 millisecond')",
        "range(DATE '2026-01-01', DATE '2027-01-01', INTERVAL '1 day -24 hours')",
        "arrow_try_cast(NULL, 'FixedSizeList(2000000000 x Int64)') IS NULL",
        "arrow_cast(NULL, 'FixedSizeList(1000 x FixedSizeBinary(2000000000))') IS NULL",
        "NULL::bigint[2000][1000][1000] IS NULL",
        f"approx_percentile_cont(0.5, 1000000000000) WITHIN GROUP (ORDER BY n) {ROWS}",
        f"approx_percentile_cont_with_weight(1, 0.5, 1000000000000) WITHIN GROUP (ORDER BY n) {ROWS}",
        pytest.param(f"arrow_cast(NULL, '{'List(' * 500_000}Int8{')' * 500_000}')", id="deep type"),
    ],
)
def test_an_argument_does_not_set_the_memory(fails, what):
    code, text = fails(f"SELECT {what}")
    assert code == "54000", text[:300]


def test_within_their_bounds_functions_answer(run):
    for what, expected in [
        ("repeat('ab', 2) || repeat('x', -1) || lpad('7', 3, '0')", "abab007"),
        ("repeat(NULL, 1000000000000)", None),
        (f"length(replace({LONG}, 'x', {LONG}))", 1_000_000),
        (f"length(regexp_replace({LONG} || 'x', 'x', repeat('z', 1000), 'g'))", 1_001_000),
        ("array_to_string(array_resize(list_repeat(1, 2), 3, 0), '-')", "1-1-0"),
        ("cardinality(range(0, 1000000000000, 100000000000))", 10),
        ("cardinality(range(DATE '2026-01-01', DATE '2027-01-01', INTERVAL '1 month'))", 12),
        ("arrow_cast('7', 'Int32') + (ARRAY[1, 2]::int[2])[2]", 9),
        ("approx_percentile_cont(0.5, 200) WITHIN GROUP (ORDER BY n) FROM generate_series(1, 10) n", 5.5),
    ]:
        assert run(f"SELECT {what}") == [(expected,)], what


def test_a_limit_makes_no_room_for_groups_that_are_not_there(run):
    assert run(f"SELECT DISTINCT n % 2 {ROWS} ORDER BY 1 LIMIT 1000000000000") == [(0,), (1,)]
    assert run(f"SELECT n % 2, max(n) m {ROWS} GROUP BY 1 ORDER BY m DESC LIMIT 1000000000000") == [(0, 1000), (1, 999)]


def varint(value):
    return bytes([value]) if value < 128 else bytes([value & 127 | 128]) + varint(value >> 7)


def footer(depth=1, children=1, row_groups=0):
    group = b"\x35\x00\x18\x01a\x15" + varint(2 * children) + b"\x00"
    return b"\x15\x02\x19\xfc" + varint(depth + 1) + group * depth + LEAF + b"\x16\x00\x19\xfc" + varint(row_groups) + b"\x00"


def file(end):
    return b"PAR1" + end + struct.pack("<I", len(end)) + b"PAR1"


def written(**options):
    out = io.BytesIO()
    pq.write_table(pa.table({"a": [1, 2, 3]}), out, **options)
    return out.getvalue()


DEEP = footer(depth=300_000)
FOOTERS = {
    "deep": DEEP,
    # The version as a text: the decoder takes its length for the number, and reads on within it.
    "hidden": b"\x18" + varint(len(DEEP) - 2) + DEEP[2:] + b"\x00",
    "children": footer(children=2**31 - 1),
    "row_groups": footer(row_groups=2**31 - 1),
    "wide": footer().replace(LEAF, b"\x15\x0e\x15" + varint(2 * (2**31 - 1)) + b"\x15\x02\x18\x01a\x00"),
}


@pytest.mark.parametrize("name", FOOTERS)
def test_a_footer_is_checked_before_it_is_decoded(fails, put, name):
    url = put(f"fatal/{name}.parquet", file(FOOTERS[name]))
    code, text = fails(f"SELECT * FROM read_parquet('{url}')")
    assert code == "22P04" and "the footer" in text, text


def test_also_behind_the_files_that_tell_the_columns(fails, put, bucket):
    for n in range(33):
        put(f"fatal/many/{n:02}.parquet", written() if n < 32 else file(DEEP))
    code, text = fails(f"SELECT sum(a) FROM read_parquet('s3://{bucket}/fatal/many/')")
    assert code == "22P04" and "32.parquet: the footer is nested" in text, text


def test_also_in_a_table(fails, catalog, space):
    table = catalog.create_table(f"{space}.dalam", pa.schema([("a", pa.int64())]))
    path, body = f"{table.location()}/data/dalam.parquet", file(DEEP)
    with table.io.new_output(path).create() as out:
        out.write(body)
    kind = {"content": DataFileContent.DATA, "file_format": FileFormat.PARQUET, "partition": Record()}
    with table.transaction() as change, change.update_snapshot().fast_append() as append:
        append.append_data_file(DataFile.from_args(file_path=path, record_count=1, file_size_in_bytes=len(body), **kind))
    code, text = fails(f"SELECT sum(a) FROM {space}.dalam")
    assert code == "22P04" and "the footer is nested" in text, text


def test_a_page_index_that_lies_is_left_aside(run, put):
    whole = written(write_page_index=True)
    # The list of the one page, last before the footer.
    at = whole.rindex(b"\x19\x1c\x16", 0, len(whole) - 8 - struct.unpack("<I", whole[-8:-4])[0])
    url = put("fatal/index.parquet", whole[:at] + b"\x19\xfc" + varint(2**31 - 1) + whole[at + 7 :])
    assert run(f"SELECT a FROM read_parquet('{url}') WHERE a = 2") == [(2,)]


def test_a_hint_does_not_set_the_memory(run, fails, put):
    def hinted(length):
        out, rows = io.BytesIO(), pa.table({"a": pa.array([None], pa.list_(pa.int64()))})
        hint = pa.schema([("a", pa.list_(pa.int64(), length))]).serialize()
        with pq.ParquetWriter(out, rows.schema, store_schema=False) as writer:
            writer.write_table(rows)
            writer.add_key_value_metadata({"ARROW:schema": base64.b64encode(hint)})
        return put(f"fatal/hint{length}.parquet", out.getvalue())

    assert run(f"SELECT a IS NULL FROM read_parquet('{hinted(4096)}')") == [(True,)]
    code, text = fails(f"SELECT a IS NULL FROM read_parquet('{hinted(2_000_000_000)}')")
    assert code == "22P04" and "32 KiB" in text, text


def test_nor_does_a_column_that_is_added(connection, run, fails, catalog, space):
    connection.execute(f"CREATE TABLE {space}.lebar AS SELECT n {ROWS}")
    with catalog.load_table(f"{space}.lebar").update_schema() as change:
        change.add_column("b", FixedType(2_000_000_000))
    code, text = fails(f"SELECT * FROM {space}.lebar")
    assert code == "54000", text
    assert run(f"SELECT table_name FROM information_schema.tables WHERE table_schema = '{space}'") == [("lebar",)]
