"""Files that agencies deliver become tables, with a report that a person can act on."""

import json
import os
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import boto3
import pytest

FIRST = """Jumlah Kunjungan Wisatawan Kota Baubau;;;
;;;
No;Kecamatan;Kunjungan;Pendapatan (Rp)
1;Betoambari;1.234;10.500,50
2;Murhum;2.000;20.000,00
3;Wolio;766;1.250,25
;Jumlah;4.000;31.750,75
"""


@pytest.fixture
def opd(name):
    """An agency of this test alone."""
    return "d" + name.replace("-", "_")


@pytest.fixture
def deliver(cli, tmp_path, opd):
    """Imports a file with these bytes; returns its report."""

    def deliver(content, *words, name="kunjungan.csv", code=0):
        path = tmp_path / name
        path.write_bytes(content if isinstance(content, bytes) else content.encode())
        return json.loads(cli("ingest", "file", str(path), "--opd", opd, *words, code=code)[0])

    return deliver


def test_a_file_becomes_a_table(deliver, ask, opd):
    report = deliver(FIRST)
    (stored,) = report["tables"]
    assert (report["status"], stored["rows"], stored["set_aside"]) == ("imported", 3, 1)
    assert stored["table"].startswith(f"{opd}.")
    rows = ask(f"SELECT kecamatan, kunjungan, pendapatan FROM {stored['table']} ORDER BY 1")
    assert [list(row.values()) for row in rows] == [
        ["Betoambari", 1234, 10500.5], ["Murhum", 2000, 20000], ["Wolio", 766, 1250.25]]
    # The total is not a row of the data, nor is it lost.
    (aside,) = ask(f"SELECT sheet_row, code, cells FROM {opd}.quarantine")
    assert (aside["sheet_row"], aside["code"]) == (7, "total")
    assert "4.000" in aside["cells"]
    bucket, key = report["original"].removeprefix("s3://").split("/", 1)
    (original,) = ask(f"SELECT size FROM system.objects WHERE bucket = '{bucket}' AND key = '{key}'")
    assert original["size"] == len(FIRST.encode())


def test_the_first_files_of_an_agency_may_come_at_once(deliver, ask, opd):
    def one(n):
        return deliver(FIRST, "--dataset", f"data_{n}", name=f"{n}.csv")

    with ThreadPoolExecutor(6) as together:
        reports = list(together.map(one, range(6)))
    assert [report["status"] for report in reports] == ["imported"] * 6
    assert len({report["tables"][0]["table"] for report in reports}) == 6
    assert ask(f"SELECT count(*) AS n FROM {opd}.deliveries") == [{"n": 6}]


def test_first_deliveries_of_one_dataset_that_meet_make_one_table(deliver, tmp_path):
    def one(rows):
        (tmp_path / str(rows)).mkdir()
        head = "Jumlah Kunjungan Wisatawan;\n;\nNama;Kunjungan\n"
        content = head + "".join(f"tempat {n};{100 + n * 37 % 89}\n" for n in range(rows))
        return deliver(content, "--dataset", "kunjungan", name=f"{rows}/kunjungan.csv")

    # The short one is stored while the long one is read.
    with ThreadPoolExecutor(2) as together:
        long, short = together.map(one, [20_000, 5])
    assert long["tables"][0]["table"] == short["tables"][0]["table"]


def test_a_delivery_takes_the_place_of_the_last_one(deliver, ask, opd):
    table = deliver(FIRST)["tables"][0]["table"]
    assert deliver(FIRST)["status"] == "unchanged"
    second = FIRST.replace("Pendapatan (Rp)", "Hotel").replace("1.234", "1.235").replace("4.000", "4.001")
    assert deliver(second)["tables"][0]["table"] == table
    (row,) = ask(f"SELECT kunjungan, hotel, pendapatan FROM {table} WHERE kecamatan = 'Betoambari'")
    assert (row["kunjungan"], row["pendapatan"]) == (1235, None) and row["hotel"] is not None
    states = ask(f"SELECT snapshot FROM {opd}.\"{table.split('.')[1]}$history\" WHERE snapshot IS NOT NULL ORDER BY at")
    (before,) = ask(f"SELECT sum(kunjungan) AS n FROM {table} FOR VERSION AS OF {states[0]['snapshot']}")
    assert int(before["n"]) == 4000
    # A corrected title makes no other table, another year does.
    assert deliver(second.replace("Wisatawan", "Turis"))["tables"][0]["table"] == table
    assert deliver(second.replace("Wisatawan", "Turis 2027"))["tables"][0]["table"] != table
    # Another dataset whose table has the same name gets one of its own.
    other = deliver(FIRST.replace("1.234", "5"), "--dataset", "lain")["tables"][0]["table"]
    assert other != table
    assert ask(f"SELECT count(*) AS n FROM {opd}.deliveries WHERE status = 'imported'") == [{"n": 5}]


def test_deliveries_are_compared_and_taken_back(deliver, cli, ask, opd):
    table = deliver(FIRST)["tables"][0]["table"]
    deliver(b"%PDF-1.7 bukan tabel", code=1)
    second = FIRST.replace("1;Betoambari;1.234;", "1;Betoambari;1.235;").replace("4.000", "4.001")
    deliver(second)
    of = f"{opd}/kunjungan"
    (line,) = cli.json("dataset", "list", "--opd", opd)
    assert (line["dataset"], line["deliveries"]) == ("kunjungan", 2)
    assert [one["number"] for one in cli.json("dataset", "history", of)] == [1, None, 2]
    changes = {(row["change"], row["kecamatan"], row["kunjungan"]) for row in cli.json("dataset", "diff", of)}
    assert changes == {("-", "Betoambari", 1234), ("+", "Betoambari", 1235)}
    cli("dataset", "rollback", of, "--to", "1")
    total = f"SELECT sum(kunjungan) AS n FROM {table}"
    assert int(ask(total)[0]["n"]) == 4000
    # It is a delivery: what was taken back can be delivered again.
    assert deliver(second)["status"] == "imported"
    assert int(ask(total)[0]["n"]) == 4001
    assert [one["number"] for one in cli.json("dataset", "history", of)] == [1, None, 2, 3, 4]
    assert "no delivery 9" in cli("dataset", "rollback", of, "--to", "9", code=1)[1]


def test_a_load_that_fails_changes_nothing(deliver, cli, ask, opd):
    two = "Tabel 1. Kunjungan\nKecamatan;Kunjungan\nWolio;{0}\nMurhum;2\n\nTabel 2. Kamar\nKelurahan;Kamar\nTomba;{0}\nWale;4\n"
    visits, rooms = [table["table"] for table in deliver(two.format(1))["tables"]]
    # Somebody has put a view where the second table was, after the first one is written.
    cli("sql", "-c", f"DROP TABLE {rooms}")
    cli("sql", "-c", f"CREATE VIEW {rooms} AS SELECT 7 AS kamar")
    assert f"{rooms} is a view" in deliver(two.format(5), code=1)["error"]["message"]
    deliver(b"%PDF-1.7 bukan tabel", code=1)
    assert [int(row["kunjungan"]) for row in ask(f"SELECT kunjungan FROM {visits} ORDER BY 1")] == [1, 2]
    assert ask(f"SELECT status FROM {opd}.deliveries ORDER BY delivered") == [{"status": "imported"}, {"status": "refused"}]


def test_codes_and_names_of_areas_are_held_against_the_citys_table(deliver, cli, opd):
    file = """Kode Kemendagri;Kode BPS;Kecamatan;Jiwa
74.72.04;7472020;Wolio;10
74.72.07;7472041;LEALEA;20
74.72.08;7472020;Batupoaro;30
74.72.99;7472011;Batupora;40
"""

    def told(*words):
        messages = deliver(file, *words)["report"]["tables"][0]["messages"]
        return {message["code"]: message["cells"] for message in messages if message["code"].startswith("area_")}

    assert told("--dataset", "sebelum") == {}
    cli("sql", "-c", "CREATE SCHEMA IF NOT EXISTS reference")
    areas = """SELECT * FROM (VALUES ('74.72', '7472', 'Kota Bau Bau'), ('74.72.04', '7472020', 'Wolio'), ('74.72.07', '7472041', 'Lea-Lea'),
        ('74.72.08', '7472011', 'Batupoaro')) AS areas (code_kemendagri, code_bps, name)"""
    faults = {
        "area_code_unknown": ["A5: 74.72.99"],
        "area_mismatch": ["B4: 7472020 = Wolio, Batupoaro?"],
        "area_name_unknown": ["C5: Batupora → Batupoaro?"],
    }
    # One that cannot be used keeps nobody from delivering.
    for kind, query, expected in (("TABLE", areas, faults), ("VIEW", areas, faults), ("VIEW", "SELECT 1 AS kode", {})):
        cli("sql", "-c", f"CREATE {kind} reference.areas AS {query}")
        try:
            assert told("--dataset", f"{kind}{len(query)}") == expected
        finally:
            cli("sql", "-c", f"DROP {kind} reference.areas")


def test_what_cannot_be_read_is_refused_with_a_reason(deliver, ask, opd):
    report = deliver(b"%PDF-1.7 bukan tabel", name="laporan.pdf", code=1)
    assert report["status"] == "refused" and report["tables"] == []
    (message,) = [message for message in report["report"]["messages"] if message["severity"] == "refused"]
    assert message["text"]["id"] and message["text"]["en"] and message["action"]
    assert ask(f"SELECT status, file FROM {opd}.deliveries") == [{"status": "refused", "file": "laporan.pdf"}]


def test_only_who_manages_schemas_says_which_agencies_there_are(cli, endpoints, deliver, ask, opd, name):
    user = cli.json("user", "create", name, "--role", "produsen")
    env = {**endpoints, "BENTENG_ADMIN_TOKEN": "", "BENTENG_ADMIN_USER": name, "BENTENG_ADMIN_PASSWORD": user["password"]}
    as_producer = type(cli)(cli.binary, endpoints["BENTENG_ADMIN_URL"])
    path = Path(__file__)
    refused = json.loads(as_producer("ingest", "file", str(path), "--opd", opd, env=env, code=1)[0])
    assert refused["error"]["code"] == "denied"
    assert ask(f"SELECT count(*) AS n FROM information_schema.schemata WHERE schema_name = '{opd}'") == [{"n": 0}]


def test_every_failure_is_a_report(cli, tmp_path):
    missing = json.loads(cli("ingest", "file", str(tmp_path / "tidak-ada.csv"), "--opd", "x", code=1)[0])
    assert missing["status"] == "refused" and "tidak-ada.csv" in missing["error"]["message"]
    (tmp_path / "a.csv").write_text(FIRST)
    odd = json.loads(cli("ingest", "file", str(tmp_path / "a.csv"), "--opd", "bukan nama", code=1)[0])
    assert odd["error"]["code"] == "bad_request"


def test_real_files_are_imported(cli, opd):
    shared = Path(os.environ.get("BENTENG_SHARED", "../../shared")) / "data/opd"
    if not shared.is_dir():
        pytest.skip("the shared files are not here")
    files = sorted(path for path in shared.glob("*/*") if path.suffix.lower() in (".xlsx", ".xls", ".csv"))[::7]
    assert files
    for path in files:
        report = json.loads(cli("ingest", "file", str(path), "--opd", opd)[0])
        assert report["status"] == "imported" and sum(table["rows"] for table in report["tables"]) > 0, path


def test_a_file_that_is_dropped_is_taken_and_answered_by_a_letter(endpoints, ask, opd):
    names = {"aws_access_key_id": "AWS_ACCESS_KEY_ID", "aws_secret_access_key": "AWS_SECRET_ACCESS_KEY",
             "endpoint_url": "AWS_ENDPOINT_URL", "region_name": "AWS_REGION"}
    s3 = boto3.client("s3", **{name: endpoints[key] for name, key in names.items()})
    inbox = {"Bucket": "satu-data-inbox"}

    def when_there(call):
        for _ in range(300):
            try:
                return call()
            except (s3.exceptions.NoSuchKey, s3.exceptions.NoSuchBucket):
                time.sleep(0.1)
        return call()

    for name, content in {"kunjungan.csv": FIRST.encode(), "surat.pdf": b"%PDF-1.7 bukan tabel"}.items():
        when_there(lambda: s3.put_object(**inbox, Key=f"{opd}/2024/{name}", Body=content))
        letter = when_there(lambda: s3.get_object(**inbox, Key=f"{opd}/laporan/{name}.txt"))["Body"].read().decode()
        assert name in letter and ("Diterima" if name.endswith("csv") else "Ditolak") in letter, letter
        for _ in range(100):
            left = s3.list_objects_v2(**inbox, Prefix=f"{opd}/2024/").get("KeyCount")
            if left == 0:
                break
            time.sleep(0.1)
        assert left == 0
    assert ask(f"SELECT status, count(*) AS n FROM {opd}.deliveries GROUP BY 1 ORDER BY 1") == [
        {"status": "imported", "n": 1}, {"status": "refused", "n": 1}]
