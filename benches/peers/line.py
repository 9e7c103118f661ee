"""One line of load, and how it is measured."""

import json
import os
import subprocess
import sys
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from .machine import forget
from .site import Site

# Objects that are read cold. A power of two: as many GETs of the bench then take each once.
COLD = 32


@dataclass(frozen=True)
class Line:
    """PUT, then GET of what was put."""

    name: str
    size: str
    clients: int
    # GET twice more: of what was read already, and of what nobody has read and no page cache holds.
    hot_and_cold: bool = False


LINES = {line.name: line for line in (
    Line("4k-1", "4KiB", 1),
    Line("4k-16", "4KiB", 16),
    Line("4k-64", "4KiB", 64),
    Line("64k-16", "64KiB", 16),
    Line("16m-4", "16MiB", 4, hot_and_cold=True),
)}


def warm(bench: Path, site: Site, lines: Iterable[Line]) -> None:
    """Some requests that nobody measures: a system may make its volumes when the first object comes."""
    for line in lines:
        for op in ("put", "delete"):
            if said := run(bench, site, line, op, "warm/", 60, "--requests", str(2 * line.clients))["errors"]:
                print(f"{site.name} warms up: {said}", file=sys.stderr)


def load(bench: Path, site: Site, line: Line, seconds: int) -> Iterator[dict]:
    """Loads a site; one figure per operation, as soon as it is known. Objects are deleted again, unmeasured."""
    prefix = f"{line.name}/"

    def measure(name: str, op: str, *more: str) -> dict:
        before = site.cpu_seconds()
        document = run(bench, site, line, op, prefix, seconds, *more)
        spent = site.cpu_seconds() - before
        figure = document["operations"][0]
        figure["line"] = f"{name}-{line.name}"
        figure["cpu_us"] = spent * 1e6 / max(figure["requests"], 1)
        figure["said"] = document["errors"]
        return figure

    yield measure("put", "put")
    yield measure("get", "get")
    if line.hot_and_cold:
        yield measure("hot", "get")
        run(bench, site, line, "delete", prefix, seconds)
        run(bench, site, line, "put", prefix, 60, "--requests", str(COLD))
        forget(site.dir)
        yield measure("cold", "get", "--requests", str(COLD))
    run(bench, site, line, "delete", prefix, seconds)


def run(bench: Path, site: Site, line: Line, op: str, prefix: str, seconds: int, *more: str) -> dict:
    """One operation by `benteng bench s3`."""
    endpoints = [word for url in site.endpoints for word in ("--endpoint", url)]
    command = [bench, "bench", "s3", *endpoints, "--bucket", "bench", "--ops", op, "--size", line.size,
               "--concurrency", str(line.clients), "--seconds", str(seconds), "--prefix", prefix, "--keep",
               "--output", "json", *more]
    env = {**os.environ, "AWS_ACCESS_KEY_ID": site.key_id, "AWS_SECRET_ACCESS_KEY": site.secret,
           "AWS_REGION": site.region}
    done = subprocess.run(command, env=env, capture_output=True, text=True)
    if not done.stdout:
        raise SystemExit(f"{site.name}: the bench failed: {done.stderr}")
    return json.loads(done.stdout)
