"""No system at all: what this machine can do for large objects (`benches/bare`)."""

import os
import subprocess
import time
from pathlib import Path

from .benteng import target
from .site import Site


class Bare:
    """One process that does only what each byte of three encrypted, synced copies costs."""

    name = "bare"
    promise = ("no store, but a yardstick for large objects: MD5, AES at rest and on two hops, 3 copies past the page cache, "
               "2 synced before the answer; no signatures, consensus or checksums, its index in memory")
    lines = ("16m-4",)

    def install(self) -> None:
        command = ["cargo", "build", "--quiet", "--release", "--locked", "--package", "benteng-bare"]
        subprocess.run(command, check=True, env={**os.environ, "CARGO_TARGET_DIR": str(target())}, cwd=Path(__file__).parent)

    def start(self, data: Path) -> Site:
        data.mkdir(parents=True)
        site = Site(self.name, data, key_id="nobody", secret="unchecked")
        process = site.spawn("bare", [target() / "release" / "benteng-bare", data])
        while not (said := (data / "bare.log").read_text()).endswith("\n") and process.poll() is None:
            time.sleep(0.05)
        if not said.startswith("http://"):
            raise SystemExit(f"bare did not start: {said}")
        site.endpoints = [said.strip()]
        return site
