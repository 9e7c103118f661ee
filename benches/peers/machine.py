"""The machine under the systems: what its disk takes without any, and its page cache."""

import mmap
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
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


@contextmanager
def busy_processors() -> Iterator[None]:
    """Keeps all processors at work that yields to any other. A virtual disk is slower then, if its host serves it with the same ones."""
    spin = "import os; os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))\nwhile True: pass"
    with ExitStack() as stack:
        for _ in os.sched_getaffinity(0):
            stack.callback(stack.enter_context(subprocess.Popen([sys.executable, "-c", spin])).kill)
        yield


def forget(folder: Path) -> None:
    """Takes the files under `folder` out of the page cache."""
    os.sync()
    for path in filter(Path.is_file, folder.rglob("*")):
        # Its system runs, and removes files.
        with suppress(FileNotFoundError), open(path, "rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
