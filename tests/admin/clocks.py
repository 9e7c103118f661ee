"""Wall clocks that a test sets, and what the doctor says of them."""

from pathlib import Path

import pytest

LIBRARY = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)


class Clocks:
    """Wall clocks of nodes, each set by a file; their monotonic clocks stay as they are."""

    def __init__(self, folder):
        self.folder = folder

    def env(self, name):
        self.turn(name, "+0")
        return {
            "LD_PRELOAD": str(LIBRARY),
            "FAKETIME_TIMESTAMP_FILE": str(self.folder / f"clock-{name}"),
            "FAKETIME_NO_CACHE": "1",
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
            "NO_FAKE_STAT": "1",
        }

    def turn(self, name, offset):
        file = self.folder / f"clock-{name}.new"
        file.write_text(f"{offset}\n")
        file.rename(self.folder / f"clock-{name}")


@pytest.fixture
def clocks(tmp_path):
    if LIBRARY is None:
        pytest.skip("libfaketime is not installed (Debian: faketime): no clock can be set here")
    return Clocks(tmp_path)


def finding(site, check, **options):
    """What `site doctor` says of one thing; it may find others."""
    return next(f for f in site.json("site", "doctor", code=(0, 1), **options)["findings"] if f["check"] == check)
