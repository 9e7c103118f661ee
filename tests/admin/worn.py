"""A disk with sectors that cannot be read: worn.py IMAGE BAD PLACE shows the file IMAGE as the file PLACE, for a loop device.

Each file in the folder BAD is named for the number of a block. Reads that touch it fail with EIO, until it is
written again: so long does a drive wait before it takes a spare sector.
"""

import errno
import os
import sys
from pathlib import Path

BLOCK = 4096


class Worn:
    """The operations of a file system of one file (libfuse, `struct fuse_operations`)."""

    use_ns = True

    def __init__(self, image: Path, bad: Path):
        self.image, self.bad = os.open(image, os.O_RDWR), bad

    def touched(self, offset: int, size: int) -> list[Path]:
        return [block for block in self.bad.iterdir() if offset - BLOCK < int(block.name) * BLOCK < offset + size]

    def getattr(self, _path, _file=None):
        stat = os.fstat(self.image)
        return {"st_mode": stat.st_mode, "st_nlink": 1, "st_size": stat.st_size}

    def open(self, _path, file):
        # No page cache between the loop device and us.
        file.direct_io = 1
        return 0

    def read(self, _path, size, offset, _file):
        if self.touched(offset, size):
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        return os.pread(self.image, size, offset)

    def write(self, _path, data, offset, _file):
        for block in self.touched(offset, len(data)):
            block.unlink()
        return os.pwrite(self.image, data, offset)


if __name__ == "__main__":
    from mfusepy import FUSE

    FUSE(Worn(Path(sys.argv[1]), Path(sys.argv[2])), sys.argv[3], raw_fi=True, foreground=True, nothreads=True)
