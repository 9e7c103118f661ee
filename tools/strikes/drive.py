"""A real file system on a drive whose power can be cut (root, /dev/fuse)."""

import contextlib, functools, os, pathlib, shutil, subprocess, time

from .cache import SECTOR
from .cluster import run

HERE = pathlib.Path(__file__).parent
GIB = 8
# Debian's package, and how one is made: all of it at once, so that nothing is left to write in the background.
FILE_SYSTEMS = {
    "ext4": ("e2fsprogs", "mkfs.ext4", "-q", "-F", "-E", "assume_storage_prezeroed=1"),
    "xfs": ("xfsprogs", "mkfs.xfs", "-q", "-s", f"size={SECTOR}"),
    "btrfs": ("btrfs-progs", "mkfs.btrfs", "-q"),
}


@functools.cache
def python_for(package):
    """Installs what a drive needs; the interpreter that has the clients of `tools/test`."""
    if os.geteuid() or not os.access("/dev/fuse", os.W_OK):
        raise SystemExit("a drive whose power can be cut takes root and /dev/fuse")
    needs = f'. "$0" && need_packages libfuse3-3 {package} >&2 && need_clients >&2 && echo "$VENV/bin/python"'
    done = subprocess.run(["bash", "-c", needs, HERE.parent / "needs.sh"], stdout=subprocess.PIPE, text=True)
    if done.returncode:
        raise SystemExit(f"libfuse3-3, {package} and tests/requirements.txt could not be installed")
    return done.stdout.strip()


class Drive:
    """An empty file system of that kind at `place`; its image lies beside it."""

    def __init__(self, place, kind, draw):
        package, *make = FILE_SYSTEMS[kind]
        self.place, self.kind, self.draw, self.python = place, kind, draw, python_for(package)
        self.image, self.device = place.with_suffix(".image"), place.with_suffix(".device")
        self.cache = self.loop = None
        place.mkdir()
        self.device.touch()
        with open(self.image, "wb") as image:
            image.truncate(GIB << 30)
        run(*make, self.image)

    def power_on(self):
        """Mounts it: the file system replays its own journal, and nothing else is repaired."""
        self.cache = subprocess.Popen([self.python, HERE / "cache.py", self.image, self.device, str(self.draw.random())])
        while not self.device.stat().st_size:
            if self.cache.poll() is not None:
                raise SystemExit(f"{self.device} cannot be served")
            time.sleep(0.02)
        self.loop = run("losetup", "--find", "--show", "--sector-size", str(SECTOR), self.device).strip()
        run("mount", "-t", self.kind, self.loop, self.place)

    def room(self):
        """Bytes in all files, and bytes that the file system says are used."""
        run("sync", "--file-system", self.place)
        files = 0
        for path in self.place.rglob("*"):
            with contextlib.suppress(FileNotFoundError):
                files += path.stat().st_size
        return files, shutil.disk_usage(self.place).used

    def power_off(self):
        """From now on nothing reaches the image."""
        if self.cache:
            self.cache.kill()

    def unplug(self):
        """Takes away what the kernel still knows of it, once nobody has files open there."""
        self.power_off()
        if self.cache:
            self.cache.wait()
        if self.loop:
            subprocess.run(["umount", self.place], capture_output=True)
            run("losetup", "--detach", self.loop)
        subprocess.run(["umount", "--lazy", self.device], capture_output=True)
        self.cache = self.loop = None
