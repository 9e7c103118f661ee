"""`tools/nemesis` on a machine where it cannot strike."""

import os
import subprocess
from pathlib import Path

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
