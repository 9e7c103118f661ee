"""A file is read by a process of its own: whatever it costs there, the node lives (decision 0042)."""

import base64
import http.client
import io
import json
import os
import re
import resource
import shutil
import signal
import subprocess
from contextlib import closing, suppress
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from processes import Site, until

SMALL = b"Kecamatan;Kunjungan\nWolio;12\nMurhum;30\n"
ROWS = 999_999


@pytest.fixture(scope="module")
def large():
    """8 million cells in 63 MiB."""
    rows = (b"Desa %07d,Betoambari,Puskesmas Wajo,Perempuan,%d,%d,12.5,7.25\n" % (n, 100 + n % 89, 10 + n % 83) for n in range(ROWS))
    return b"desa,kecamatan,tempat,kelamin,kunjungan,rujukan,biaya,jarak\n" + b"".join(rows)


@pytest.fixture
def node(binary, tmp_path):
    with Site(binary, tmp_path) as site:
        yield site.found()


def bomb():
    """Parquet whose dictionaries say 5 MiB once and its 512 cells each: 2.5 GiB, held twice before a cell is paid for."""
    column = pa.DictionaryArray.from_arrays(pa.array([0] * 256, pa.int32()), pa.array(["a" * (5 << 20)]))
    file = io.BytesIO()
    pq.write_table(pa.table({"a": column, "b": column}), file, compression="zstd", store_schema=False,
                   write_statistics=False, dictionary_pagesize_limit=64 << 20)
    return file.getvalue()


def send(node, content, name="a.csv"):
    login = base64.b64encode(f"ani:{node.site.env['BENTENG_ADMIN_PASSWORD']}".encode()).decode()
    request = http.client.HTTPConnection("127.0.0.1", node.ports["http"], timeout=300)
    request.request("POST", f"/admin/v1/ingest/files?opd=dinkes&name={name}", content, {"Authorization": f"Basic {login}"})
    return request


def answer(request, status=200):
    with closing(request):
        got = request.getresponse()
        body = got.read()
    assert got.status == status, body
    return json.loads(body)


def refusal(request):
    receipt = answer(request)
    message = receipt["report"]["messages"][0]
    assert (receipt["status"], message["code"]) == ("refused", "too_large")
    return message["text"]


def status_of(pid):
    """Empty for a process that is gone."""
    with suppress(OSError):
        return dict(re.findall(r"(\w+):\s+(\S+)", Path(f"/proc/{pid}/status").read_text()))
    return {}


def held_reader(node):
    """Stops the node's reader once it has begun its work; returns its id."""
    def is_reader(pid):
        return {"PPid": str(node.process.pid), "Threads": "2"}.items() <= status_of(pid).items()

    pid = int(until("a reader", lambda: next(filter(is_reader, filter(str.isdigit, os.listdir("/proc"))), None), 30))
    os.kill(pid, signal.SIGSTOP)
    return pid


def test_i7_a_small_file_that_takes_gigabytes_is_refused_and_the_node_lives(node):
    content = bomb()
    assert len(content) < 10_000
    said = refusal(send(node, content, "a.parquet"))
    assert int(status_of(node.process.pid)["VmHWM"]) << 10 < 1 << 30
    assert "memori" in said["id"] and "memory" in said["en"]
    assert answer(send(node, SMALL))["status"] == "imported"


def test_a_reader_out_of_time_refuses_and_one_that_is_killed_does_not(node, large):
    request = send(node, large)
    os.kill(held_reader(node), signal.SIGKILL)
    assert "SIGKILL" in str(answer(request, 503))
    request = send(node, large)
    pid = held_reader(node)
    assert resource.prlimit(pid, resource.RLIMIT_CPU)[0] == 300
    os.kill(pid, signal.SIGXCPU)
    os.kill(pid, signal.SIGCONT)
    assert "too long" in refusal(request)["en"]


def test_the_inbox_gives_up_a_file_whose_reader_was_killed_twice(node, large):
    s3, inbox = node.s3(), {"Bucket": "satu-data-inbox"}
    until("the inbox", lambda: inbox["Bucket"] in [bucket["Name"] for bucket in s3.list_buckets()["Buckets"]])
    s3.put_object(**inbox, Key="dinkes/a.csv", Body=large)
    for _ in range(2):
        pid = held_reader(node)
        os.kill(pid, signal.SIGKILL)
        until("its end", lambda: not status_of(pid))
    until("the letter", lambda: s3.list_objects_v2(**inbox, Prefix="dinkes/laporan/")["KeyCount"])
    assert b"broke off" in s3.get_object(**inbox, Key="dinkes/laporan/a.csv.txt")["Body"].read()


def test_a_reader_inherits_nothing_and_ends_with_its_request_or_its_node(node, large):
    with closing(send(node, large)):
        pid = held_reader(node)
        assert Path(f"/proc/{pid}/oom_score_adj").read_text() == "1000\n"
        # Only root may look into a process that dumps no core.
        with suppress(PermissionError):
            assert Path(f"/proc/{pid}/environ").read_bytes() == b""
            assert sorted(os.listdir(f"/proc/{pid}/fd")) == ["0", "1", "2"]
    until("its end with the request", lambda: status_of(pid).get("State", "Z") == "Z")
    with closing(send(node, large)):
        pid = held_reader(node)
        node.end()
        until("its end with the node", lambda: status_of(pid).get("State", "Z") == "Z")


def test_files_are_read_after_the_binary_is_gone(binary, tmp_path):
    with Site(shutil.copy(binary, tmp_path / "benteng"), tmp_path) as site:
        node = site.found()
        os.remove(site.binary)
        assert answer(send(node, SMALL))["status"] == "imported"


def test_an_honest_file_at_the_limits_fits_into_a_reader(binary, large):
    # Its name; unpivot where certain, no areas, no earlier tables.
    order = b"\x05a.csv\0\0\0"
    done = subprocess.run([binary, "file-reader"], input=order + large, stdout=subprocess.PIPE, check=True)
    _, head, rows = done.stdout.split(b"\n", 2)
    assert head.startswith(b'{"Ok"'), head
    assert pa.ipc.open_stream(rows).read_all().num_rows == ROWS
