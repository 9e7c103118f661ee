"""The machine under the systems: what its disk takes without any, and its page cache."""

import mmap
import os
import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

MIB = 1 << 20
COPIES = 3


def bare_disk(folder: Path, seconds: int) -> float:
    """MiB/s of objects if nothing were done but to write three copies to new files, past the page cache, and to sync each 16 MiB."""
    body = mmap.mmap(-1, 16 * MIB, mmap.MAP_PRIVATE)
    body.madvise(mmap.MADV_HUGEPAGE)
    body.write(os.urandom(len(body)))
    folder.mkdir()
    began = time.monotonic()

    def write(copy: int) -> int:
        with open(folder / str(copy), "wb", buffering=0, opener=lambda path, flags: os.open(path, flags | os.O_DIRECT)) as file:
            while time.monotonic() < began + seconds:
                file.write(body)
                os.fdatasync(file.fileno())
            return file.tell()

    with ThreadPoolExecutor(COPIES) as writers:
        written = sum(writers.map(write, range(COPIES)))
    took = time.monotonic() - began
    shutil.rmtree(folder)
    return written / COPIES / MIB / took


def forget(folder: Path) -> None:
    """Takes the files under `folder` out of the page cache."""
    os.sync()
    for path in filter(Path.is_file, folder.rglob("*")):
        # Its system runs, and removes files.
        with suppress(FileNotFoundError), open(path, "rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
