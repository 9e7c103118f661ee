"""rsyslog forwards in each of its ways, and logger writes by itself."""

import contextlib
import socket
import threading
import time
from datetime import UTC, datetime, timedelta

import pytest
from processes import free_ports, until

# What an administrator writes to forward by datagrams, by lines, and by counted messages as RFC 5424 has them, over TLS too.
FORWARD = """
global(workDirectory="{folder}" defaultNetstreamDriverCAFile="{ca}" parser.escapeControlCharactersOnReceive="off")
module(load="imtcp")
input(type="imtcp" address="127.0.0.1" port="{port}" SupportOctetCountedFraming="on")
if $programname == "datagram" then action(type="omfwd" target="{host}" port="{to}" protocol="udp")
if $programname == "baris" then action(type="omfwd" target="{host}" port="{to}" protocol="tcp" template="RSYSLOG_ForwardFormat")
if $programname == "hitungan" then
  action(type="omfwd" target="{host}" port="{to}" protocol="tcp" TCP_Framing="octet-counted" template="RSYSLOG_SyslogProtocol23Format")
if $programname == "rahasia" then
  action(type="omfwd" target="{host}" port="{secret}" protocol="tcp" TCP_Framing="octet-counted" template="RSYSLOG_SyslogProtocol23Format"
         streamDriver="gtls" streamDriverMode="1" streamDriverAuthMode="x509/certvalid")
"""
COUNT = 300


@pytest.fixture
def relay(start, door, site, tmp_path):
    """A connection to rsyslog, which forwards to the site."""
    (port,), config, (host, to) = free_ports(1), tmp_path / "rsyslog.conf", door("SYSLOG")
    ca, (_, secret) = f"{site['BENTENG_NODE_1_DIR']}/ca.pem", door("SYSLOG_TLS")
    config.write_text(FORWARD.format(folder=tmp_path, port=port, host=host, to=to, ca=ca, secret=secret))
    start("rsyslogd", "-n", "-f", config, "-i", tmp_path / "pid")

    def connect():
        try:
            return socket.create_connection(("127.0.0.1", port))
        except ConnectionRefusedError:
            return None

    with until("rsyslog", connect) as stream:
        yield stream


@pytest.mark.parametrize("way", ["datagram", "baris", "hitungan", "rahasia"])
def test_rsyslog_forwards(relay, name, soon, rows, way):
    # A line break within a message is kept where messages are counted.
    text = "satu\n dua" if way in ("hitungan", "rahasia") else "satu dua"
    for n in range(COUNT):
        message = f"<165>Mar  1 08:00:00 {name} {way}[{n}]: {text} é {n}".encode()
        relay.sendall(b"%d %s" % (len(message), message))
    mine = "FROM network.syslog WHERE host = %s"
    soon([(COUNT, COUNT, COUNT * (COUNT - 1) // 2)], f"SELECT count(*), count(DISTINCT message), sum(process::bigint) {mine}", name)
    said = f"SELECT DISTINCT facility, severity, app, raw, strpos(message, process) > 0, replace(message, process, '') {mine}"
    assert rows(said, name) == [(20, 5, way, None, True, f"{text} é ")]


def test_logger_writes(run, door, name, soon):
    host, port = door("SYSLOG", 2)
    to = ["--server", host, "--port", port, "--tag", name, "--id=7"]
    data = ["--rfc5424", "--msgid", "uji", "--sd-id", "a@1", "--sd-param", 'b="c"']
    for n, more in enumerate((["--udp", "--rfc3164"], ["--tcp", "--rfc3164"], ["--tcp", "--octet-count", *data], ["--udp", *data])):
        assert run("logger", *to, *more, "--priority", "local0.err", f"pesan {n}") == (0, "")
    plain, full = (None, None), ("uji", '{"b":"c"}')
    soon([(16, 3, "7", f"pesan {n}", *more) for n, more in enumerate((plain, plain, full, full))],
         """SELECT facility, severity, process, message, message_id, structured::json->>'a@1' FROM network.syslog
            WHERE app = %s ORDER BY message""", name)


def test_a_year_that_is_missing_is_the_nearest_and_an_end_that_is_missing_is_the_connections(door, name, soon):
    host, port = door("SYSLOG")
    day = datetime.now(UTC) + timedelta(days=3)
    with socket.create_connection((host, int(port))) as stream:
        for said in (f"{day:%b %e} 00:00:00 fw-1 {name}: satu", f"{day:%b %e} 00:00:00 fw-1 {name}: dua"):
            stream.sendall(f"\0<13>{said}".encode())
    soon([(f"{day:%Y}", "dua"), (f"{day:%Y}", "satu")],
         "SELECT to_char(time + INTERVAL '1 day', 'YYYY'), message FROM network.syslog WHERE app = %s ORDER BY message", name)


def test_a_stream_that_never_rests_does_not_keep_its_rows_waiting(door, name, soon):
    host, port = door("SYSLOG")
    ended = threading.Event()
    with socket.create_connection((host, int(port))) as stream:

        def write():
            while not ended.wait(0.02):
                stream.sendall(f"<13>{name}: teks\n".encode())

        writer = threading.Thread(target=write)
        writer.start()
        try:
            soon([(True,)], "SELECT count(*) > 0 FROM network.syslog WHERE app = %s", name)
        finally:
            ended.set()
            writer.join()


def test_many_streams_take_no_room_from_a_datagram(door, name, soon):
    host, port = door("SYSLOG")
    with contextlib.ExitStack() as held:
        streams = [held.enter_context(socket.create_connection((host, int(port)))) for _ in range(300)]
        datagrams = held.enter_context(socket.socket(type=socket.SOCK_DGRAM))
        for turn in range(5):
            for stream in streams:
                stream.sendall(f"<13>{name}: aliran\n".encode())
            if turn == 2:
                datagrams.sendto(f"<13>{name}: datagram".encode(), (host, int(port)))
            time.sleep(0.1)
    soon([("aliran", 1500), ("datagram", 1)], "SELECT message, count(*) FROM network.syslog WHERE app = %s GROUP BY 1 ORDER BY 1", name)
