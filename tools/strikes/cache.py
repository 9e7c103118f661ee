"""A drive with a volatile write cache: cache.py IMAGE PLACE SEED shows the file IMAGE as the file PLACE, for a loop device.

A write is held in memory until the next flush (fsync, to a loop device). Before that all of it, some of its sectors or none
may reach IMAGE, as a drive writes back in any order. So kill -9 of this process is a power cut.
Source: Linux, `Documentation/block/writeback_cache_control.rst`.
"""

import os, random, sys, time

SECTOR = 4096
# Seconds that a flush waits before it writes: most cuts shall find the cache filled.
FLUSH = 0.001


class Cache:
    """The operations of a file system of one file (libfuse, `struct fuse_operations`)."""

    use_ns = True

    def __init__(self, image, draw):
        self.image, self.draw = os.open(image, os.O_RDWR), draw
        # (offset, bytes) since the last flush, oldest first.
        self.held = []

    def getattr(self, _path, _file=None):
        stat = os.fstat(self.image)
        return {"st_mode": stat.st_mode, "st_nlink": 1, "st_size": stat.st_size}

    def open(self, _path, file):
        # No page cache between the loop device and us.
        file.direct_io = 1
        return 0

    def read(self, _path, size, offset, _file):
        found = bytearray(os.pread(self.image, size, offset))
        for at, data in self.held:
            first, end = max(at, offset), min(at + len(data), offset + len(found))
            if first < end:
                found[first - offset:end - offset] = data[first - at:end - at]
        return bytes(found)

    def write(self, _path, data, offset, _file):
        self.held.append((offset, data))
        first, end = sorted(self.draw.randrange(0, len(data) + 1, SECTOR) for _ in range(2))
        for first, end in self.draw.choice(([], [], [(0, len(data))], [(first, end)], [(0, first), (end, len(data))])):
            os.pwrite(self.image, data[first:end], offset + first)
        return len(data)

    def fsync(self, _path, _data_only, _file):
        time.sleep(FLUSH)
        for offset, data in self.held:
            os.pwrite(self.image, data, offset)
        self.held = []
        return 0


if __name__ == "__main__":
    from mfusepy import FUSE

    image, place, seed = sys.argv[1:]
    FUSE(Cache(image, random.Random(seed)), place, raw_fi=True, foreground=True, nothreads=True)
