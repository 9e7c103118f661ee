"""`tools/nemesis` on a machine where it cannot strike, and the ports that its sites and those of the tests get."""

import os
import subprocess
import sys
from pathlib import Path

from strikes.ports import free_ports

NEMESIS = Path(__file__).parents[2] / "tools/nemesis"


def refusal(folder, *words):
    env = {**os.environ, "TMPDIR": str(folder), "BENTENG_BINARY": "/bin/false"}
    done = subprocess.run([NEMESIS, *words], env=env, capture_output=True, text=True, timeout=120)
    assert done.returncode == 1 and "Traceback" not in done.stderr, done.stderr
    return done.stderr


def test_a_strike_without_room_takes_none(tmp_path):
    assert "set TMPDIR" in refusal(tmp_path, "big", "--gib", "1000000000")
    assert not list(tmp_path.iterdir())


def test_a_site_that_does_not_start_names_its_log(tmp_path):
    said = refusal(tmp_path, "listing")
    (log,) = tmp_path.glob("**/site.log")
    assert str(log) in said


def ports_of_another_process(calls):
    code = f"from strikes.ports import free_ports\nfor _ in range({calls}): print(*free_ports(1))"
    said = subprocess.check_output([sys.executable, "-c", code], cwd=NEMESIS.parent, timeout=120)
    return [int(port) for port in said.split()]


def test_no_port_is_given_twice_though_nothing_listens_yet():
    ours, theirs = free_ports(60), ports_of_another_process(5_000)
    assert len(set(theirs)) == 5_000
    assert not set(ours) & set(theirs)
