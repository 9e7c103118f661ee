"""The machine under the systems: the same for each of them, and what its disk takes without any."""

import os
import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

MIB = 1 << 20
COPIES = 3


def level(scratch: Path) -> None:
    """Leaves the machine as a server is that has run for a day: nothing waits to be written, the page cache is full.

    Else a system pays for what the one before it has not synced. And a virtual machine hands free memory back to its
    host, and waits 1.5 ms for each MiB that it takes again."""
    os.sync()
    free = next(int(line.split()[1]) << 10 for line in open("/proc/meminfo") if line.startswith("MemFree"))
    # A hole takes no room on the disk, and pages that were read once are the first to go.
    with open(scratch / "hole", "a+b", buffering=0) as hole:
        hole.truncate(hole.seek(0, os.SEEK_END) + free)
        piece = bytearray(MIB)
        while hole.readinto(piece):
            pass


def bare_disk(folder: Path, seconds: int) -> float:
    """MiB/s of objects if nothing were done but to write three copies to new files, and to sync each 16 MiB."""
    body = os.urandom(16 * MIB)
    folder.mkdir()
    began = time.monotonic()

    def write(copy: int) -> int:
        with open(folder / str(copy), "wb", buffering=0) as file:
            while time.monotonic() < began + seconds:
                file.write(body)
                os.fdatasync(file.fileno())
            return file.tell()

    with ThreadPoolExecutor(COPIES) as writers:
        written = sum(writers.map(write, range(COPIES)))
    took = time.monotonic() - began
    shutil.rmtree(folder)
    return written / COPIES / MIB / took
