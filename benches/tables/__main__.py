"""What the lake bears: benches/lake LINE …

writers     16 clients append 100 times each, half by SQL, half by PyIceberg; then 16 update the same rows
packing     a table of 10 million rows in 5,000 files is packed while it is queried
partitions  100,000 files of one table: written, found, read
tpch        all 22 queries of TPC-H beside DuckDB and plain DataFusion on local files
"""

import argparse
import os
import sys
import tempfile
from pathlib import Path

from peers.benteng import Benteng

from . import packing, partitions, tpch, writers
from .site import Tables

LINES = {"writers": writers.run, "packing": packing.run, "partitions": partitions.run, "tpch": tpch.run}


def main() -> None:
    parser = argparse.ArgumentParser(prog="benches/lake", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("line", choices=LINES)
    parser.add_argument("--clients", type=int, default=16, help="writers: at once")
    parser.add_argument("--appends", type=int, default=100, help="writers: of each")
    parser.add_argument("--rows", type=int, default=10_000_000, help="packing: in the table")
    parser.add_argument("--files", type=int, default=5_000, help="packing: that they are in at first")
    parser.add_argument("--partitions", type=int, default=100_000, help="partitions: one file each")
    parser.add_argument("--scale", type=float, default=1.0, help="tpch: 1 is a gigabyte")
    parser.add_argument("--repeats", type=int, default=3, help="tpch: warm passes")
    parser.add_argument("--column-cache", type=int, default=1024, help="tpch: MiB of Benteng's memory that keep decoded columns")
    options = parser.parse_args()
    if options.line == "tpch":
        os.environ.update(tpch.environment(options))
    with tempfile.TemporaryDirectory(prefix="benteng-lake.") as scratch:
        options.scratch = Path(scratch)
        with Benteng().start(Path(scratch) / "site") as site:
            wrong = LINES[options.line](Tables.of(site.dir / "site"), options)
    for fault in wrong:
        print(f"WRONG {fault}")
    sys.exit(bool(wrong))


main()
