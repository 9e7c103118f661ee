"""softflowd and pmacctd watch traffic and export it; the tables must have the bytes and packets that the traffic had."""

import collections
import ipaddress
import random
import struct
import time

import pytest
from processes import until

CONVERSATIONS, PACKETS = 40, 800
NETWORKS = random.sample(range(1 << 16), 100)
FORMS = {5: "netflow5", 9: "netflow9", 10: "ipfix"}
PMACCT = """
daemonize: false
pcap_savefile: {file}
aggregate: src_host, dst_host, src_port, dst_port, proto, tos, tcpflags
plugins: sfprobe[sflow], nfprobe[lama], nfprobe[baru], nfprobe[ipfix]
sfprobe_receiver: {to}
nfprobe_receiver: {to}
nfprobe_version[lama]: 5
nfprobe_version[baru]: 9
nfprobe_version[ipfix]: 10
"""


class Traffic:
    """A capture of traffic of the last minute, there and back between addresses that no other test has."""

    def __init__(self, file):
        self.file, self.began, self.packets, self.mine = file, time.time() - 60, [], NETWORKS.pop().to_bytes(2, "big")
        with open(file, "wb") as capture:
            capture.write(struct.pack("<IHHIIII", 0xA1B2C3D4, 2, 4, 0, 0, 65_535, 1))
            for n in range(PACKETS):
                seconds, micros = divmod(round((self.began + n / 20) * 1e6), 1_000_000)
                frame = self.frame(n)
                capture.write(struct.pack("<IIII", seconds, micros, len(frame), len(frame)) + frame)

    def frame(self, n):
        """A packet of TCP to port 443 or back, every fourth conversation by IPv6."""
        number, back = n % CONVERSATIONS, n // CONVERSATIONS % 4 == 3
        ends, ports = [bytes([number]), b"\xff"], [50_000 + number, 443]
        if back:
            ends.reverse(), ports.reverse()
        said = struct.pack(">HHIIBBHHH", *ports, n, 0, 0x50, 0x10, 1_000, 0, 0) + bytes(n)
        if number % 4:
            source, target = (b"\x0a" + self.mine + end for end in ends)
            kind, packet = b"\x08\x00", struct.pack(">BBHHHBBH", 0x45, 0, 20 + len(said), n, 0, 64, 6, 0) + source + target + said
        else:
            source, target = (b"\xfd" + self.mine + bytes(12) + end for end in ends)
            kind, packet = b"\x86\xdd", struct.pack(">IHBB", 0x6000_0000, len(said), 6, 64) + source + target + said
        self.packets.append((str(ipaddress.ip_address(source)), len(packet)))
        return bytes(12) + kind + packet

    def totals(self, form, packets, more=0):
        """Source, packets and bytes of the first packets; `more`: bytes of each that a format adds."""
        found = collections.defaultdict(lambda: [0, 0])
        for source, size in self.packets[:packets]:
            # Version 5 has no room for an address of IPv6.
            if form != "netflow5" or ":" not in source:
                found[source][0] += 1
                found[source][1] += size + more
        return sorted((source, *total) for source, total in found.items())


@pytest.fixture
def traffic(tmp_path):
    return Traffic(tmp_path / "traffic.pcap")


@pytest.fixture
def softflowd(traffic, run, door, tmp_path):
    """Exports the traffic, with these options."""

    def softflowd(*options):
        files = ["-r", traffic.file, "-p", tmp_path / "pid", "-c", "none"]
        code, said = run("softflowd", "-a", "-d", "-n", ":".join(door("FLOW")), *files, *options)
        assert code == 0, said

    return softflowd


@pytest.fixture
def flows(traffic):
    """The rest of a query for flows of this traffic in a format."""
    sources = ", ".join(sorted({f"'{source}'" for source, _ in traffic.packets}))
    return lambda form: f"FROM network.flows WHERE format = '{form}' AND src IN ({sources})"


TOTALS = 'SELECT src, sum(packets)::bigint, sum(bytes)::bigint {} GROUP BY src ORDER BY src COLLATE "C"'


@pytest.mark.parametrize("options", [("-v", 5), ("-v", 9), ("-v", 10), ("-v", 10, "-b")])
def test_softflowd_exports(softflowd, traffic, flows, soon, rows, options):
    softflowd(*options)
    form = FORMS[options[1]]
    soon(traffic.totals(form, PACKETS), TOTALS.format(flows(form)))
    assert rows(f"SELECT DISTINCT least(src_port, dst_port), protocol, time_note, exporter {flows(form)}") == [(443, 6, None, "127.0.0.1")]
    ((first, last),) = rows(f"SELECT extract(epoch FROM min(start))::float8, extract(epoch FROM max(time))::float8 {flows(form)}")
    assert abs(first - traffic.began) < 2 and abs(last - traffic.began - PACKETS / 20) < 2


@pytest.mark.parametrize("version", [5, 9, 10])
def test_packets_that_a_sampler_leaves_out_are_made_up_for(softflowd, flows, soon, version):
    softflowd("-v", version, "-s", 10)
    sums = "SELECT min(sampling_rate), sum(packets)::bigint, sum(packets_raw)::bigint, sum(bytes) = 10 * sum(bytes_raw)"
    soon([(10, PACKETS, PACKETS // 10, True)], f"{sums} {flows(FORMS[version])}")


def test_pmacct_exports(traffic, start, door, flows, soon, rows, tmp_path):
    config = tmp_path / "pmacct.conf"
    config.write_text(PMACCT.format(file=traffic.file, to=":".join(door("FLOW", 2))))
    start("pmacctd", "-f", config)
    for form in FORMS.values():
        soon(traffic.totals(form, PACKETS), TOTALS.format(flows(form)))

    def samples():
        found = rows(TOTALS.format(flows("sflow")))
        return found if sum(packets for _, packets, _ in found) > PACKETS - 10 else None

    # It never sends the last samples, which fill no datagram. sFlow counts frames: this agent adds their check sum.
    found = until("all samples", samples)
    assert found == traffic.totals("sflow", sum(packets for _, packets, _ in found), more=4)
