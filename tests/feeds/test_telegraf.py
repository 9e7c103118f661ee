"""Lines that Telegraf wrote, sent as it sends them. The program itself is in no repository of Debian's."""

import collections
import gzip
import http.client
import os
import urllib.parse
from pathlib import Path

import pytest


def test_lines_of_telegraf(post, name, rows):
    shared = os.environ.get("BENTENG_SHARED")
    if not shared:
        pytest.skip("BENTENG_SHARED names no folder with real files")
    lines = (Path(shared) / "data/telemetry/influx/cloud1.influx").read_bytes()
    status, _, said = post(f"/api/v2/write?bucket={name}&org=kota", gzip.compress(lines), Content_Encoding="gzip",
                           Content_Type="text/plain; charset=utf-8", User_Agent="Telegraf/1.36.1")
    assert (status, said) == (204, b"")
    sent = collections.Counter(line.split(b",")[0].split()[0].decode() for line in lines.splitlines())
    for table, count in sent.items():
        assert rows(f"SELECT count(*), count(DISTINCT time) FROM {name}.\"{table}\"") == [(count, 1)], table
    uptime = "SELECT uptime, started, url FROM {}.influxdb_system"
    assert rows(uptime.format(name)) == [(21_059, "2024-05-31T07:00:46.920991868Z", "http://127.0.0.1:36225/endpoint")]


def test_i7_senders_on_slow_lines_keep_nobody_out(site, key, post, name, rows):
    """A sender that packs as it goes says no length; each such one once took all the room that a node has."""
    url, path, slow = urllib.parse.urlsplit(site["BENTENG_INGEST_URL"]), f"/api/v2/write?bucket={name}", []
    for n in range(5):
        packed, link = gzip.compress(b"suhu,pos=p%d nilai=1" % n), http.client.HTTPConnection(url.netloc, timeout=60)
        link.putrequest("POST", url.path + path)
        link.putheader("Authorization", "Token " + ":".join(key))
        link.putheader("Content-Encoding", "gzip")
        link.putheader("Transfer-Encoding", "chunked")
        link.endheaders(b"a\r\n%s\r\n" % packed[:10])
        slow.append((link, packed[10:]))
    assert post(path, b"suhu,pos=cepat nilai=1")[0] == 204
    for link, rest in reversed(slow):
        link.send(b"%x\r\n%s\r\n0\r\n\r\n" % (len(rest), rest))
        assert link.getresponse().status == 204
        link.close()
    assert rows(f"SELECT count(*) FROM {name}.suhu") == [(6,)]
