"""TPC-H: the lake's tables beside DuckDB and plain DataFusion, which read the same Parquet files from the local disk."""

import contextlib
import datetime
import decimal
import math
import multiprocessing
import os
import re
import statistics
import subprocess
import sys
import time
from collections import Counter
from pathlib import Path

import boto3
import duckdb
import duckdb_extension_tpch

from peers.site import CACHE

from .site import Tables

TABLES = ["customer", "lineitem", "nation", "orders", "part", "partsupp", "region", "supplier"]
DATAFUSION = "55.0.0"
# What each of the three may hold: for one query, and for what it keeps between queries.
MEMORY_MIB = 2048
CORES = 2
UNITS = {"ns": 1e-9, "µs": 1e-6, "ms": 1e-3, "s": 1.0}


def environment(options) -> dict[str, str]:
    """Limits of the nodes: kept columns go off the memory of a query, which may hold half of what all may."""
    return {"BENTENG_LIMITS__SQL_MIB": str(2 * (MEMORY_MIB - options.column_cache)),
            "BENTENG_LIMITS__COLUMN_CACHE_MIB": str(options.column_cache)}


def run(tables: Tables, options) -> list[str]:
    scratch, queries = options.scratch, texts()
    files = scratch / "tpch"
    generate = Path(sys.executable).with_name("tpchgen-cli")
    subprocess.run([generate, "parquet", "-s", str(options.scale), "--output-dir", scratch / "generated"], check=True,
                   stdout=subprocess.DEVNULL)
    fill(tables, scratch / "generated")
    copy_out(tables, files)
    need_datafusion()
    print(f"TPC-H at scale {options.scale}, {CORES} cores, {MEMORY_MIB} MiB each, of which Benteng has {options.column_cache} "
          f"for decoded columns; seconds: cold, and the median of {options.repeats} warm ones", flush=True)
    figures, answers = {}, {}
    with contextlib.ExitStack() as sides:
        pools = {}
        for name, engine, where in (("duckdb", DuckDB, files), ("datafusion", DataFusion, files), ("benteng", Benteng, tables.env)):
            forget_pages()
            # In a process of its own: none is beside another one's threads and memory.
            pool = multiprocessing.get_context("spawn").Pool(1, begin, (engine, where))
            pools[name] = sides.enter_context(pool)
            seconds, answers[name] = pool.apply(ask_all, (queries,))
            figures[name] = [[cold] for cold in seconds]
        # Warm passes in turn, so that a machine that gets slower does so for all three. The first
        # finds the files again and does not count.
        for turn in range(options.repeats + 1):
            for name, pool in pools.items():
                seconds, answers[f"{name}, warm pass {turn},"] = pool.apply(ask_all, (queries,))
                if turn > 0:
                    for taken, warm in zip(figures[name], seconds):
                        taken.append(warm)
    return told(figures, answers, tables)


def texts() -> list[str]:
    """All 22 queries, in DuckDB's words."""
    extension = next(Path(duckdb_extension_tpch.__file__).parent.rglob("tpch.duckdb_extension"))
    with duckdb.connect(config={"allow_unsigned_extensions": True}) as duck:
        duck.execute(f"LOAD '{extension}'")
        return [sql for (sql,) in duck.execute("SELECT query FROM tpch_queries() ORDER BY query_nr").fetchall()]


def s3(env: dict[str, str]):
    return boto3.client("s3", endpoint_url=env["AWS_ENDPOINT_URL"], aws_access_key_id=env["AWS_ACCESS_KEY_ID"],
                        aws_secret_access_key=env["AWS_SECRET_ACCESS_KEY"], region_name=env["AWS_REGION"])


def fill(tables: Tables, generated: Path) -> None:
    """The generated files become tables."""
    client = s3(tables.env)
    client.create_bucket(Bucket="tpch")
    began = time.monotonic()
    with tables.connect() as connection:
        connection.execute("CREATE SCHEMA tpch")
        for table in TABLES:
            client.upload_file(str(generated / f"{table}.parquet"), "tpch", f"{table}.parquet")
            connection.execute(f"CREATE TABLE tpch.{table} AS SELECT * FROM read_parquet('s3://tpch/{table}.parquet')")
    print(f"loaded in {time.monotonic() - began:.0f} s", flush=True)


def copy_out(tables: Tables, files: Path) -> None:
    """The tables' own files, for the other two."""
    client, catalog = s3(tables.env), tables.catalog()
    for table in TABLES:
        (files / table).mkdir(parents=True)
        for number, task in enumerate(catalog.load_table(f"tpch.{table}").scan().plan_files()):
            bucket, key = task.file.file_path.removeprefix("s3://").split("/", 1)
            client.download_file(bucket, key, str(files / table / f"{number}.parquet"))


def need_datafusion() -> None:
    """DataFusion as it comes from PyPI, in a folder of its own."""
    folder = CACHE / "tools" / f"datafusion-{DATAFUSION}"
    if not folder.exists():
        pip = [sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-deps",
               f"datafusion=={DATAFUSION}", "--target"]
        subprocess.run([*pip, folder.with_suffix(".new")], check=True)
        folder.with_suffix(".new").rename(folder)


def rest() -> None:
    """Waits until the disks do: they still write what was stored, and discard what was deleted, seconds later."""
    os.sync()
    before, quiet = 0, 0
    for _ in range(60):
        time.sleep(1)
        # Source: Linux, Documentation/admin-guide/iostats.rst: sectors of 512 bytes written, and discarded.
        fields = [line.split() for line in Path("/proc/diskstats").read_text().splitlines()]
        done = sum(int(disk[9]) + int(disk[16]) for disk in fields if len(disk) > 16)
        quiet, before = quiet + 1 if done - before < 2048 else 0, done
        if quiet == 5:
            return
    print("the disks are still busy after a minute: cold figures may be too high", flush=True)


def forget_pages() -> None:
    """What the system has kept of files goes, if we may."""
    rest()
    if os.geteuid() == 0:
        Path("/proc/sys/vm/drop_caches").write_text("3")
    else:
        print("not root: the first pass may find pages in memory", flush=True)


class DuckDB:
    def __init__(self, files: Path) -> None:
        self.duck = duckdb.connect(config={"threads": CORES, "memory_limit": f"{MEMORY_MIB}MiB"})
        for table in TABLES:
            self.duck.execute(f"CREATE VIEW {table} AS SELECT * FROM '{files / table}/*.parquet'")

    def ask(self, sql: str) -> list[tuple]:
        return self.duck.execute(sql).fetchall()


class DataFusion:
    def __init__(self, files: Path) -> None:
        sys.path.append(str(CACHE / "tools" / f"datafusion-{DATAFUSION}"))
        from datafusion import RuntimeEnvBuilder, SessionConfig, SessionContext

        runtime = RuntimeEnvBuilder().with_disk_manager_os().with_fair_spill_pool(MEMORY_MIB << 20)
        self.context = SessionContext(SessionConfig().with_target_partitions(CORES), runtime)
        for table in TABLES:
            self.context.register_parquet(table, str(files / table))

    def ask(self, sql: str) -> list[tuple]:
        batches = self.context.sql(sql).collect()
        return [row for batch in batches for row in zip(*(column.to_pylist() for column in batch.columns))]


class Benteng:
    def __init__(self, env: dict[str, str]) -> None:
        # A node that no table was filled through.
        self.connection = Tables(env).connect(2)
        self.connection.execute("SET search_path = tpch")

    def ask(self, sql: str) -> list[tuple]:
        return self.connection.execute(sql).fetchall()


side = None


def begin(engine, where) -> None:
    """Makes this process one of the three."""
    global side
    side = engine(where)


def ask_all(queries: list[str]) -> tuple[list[float], list[list[tuple]]]:
    """Seconds of each query, and its answer."""
    took, answers = [], []
    for sql in queries:
        began = time.monotonic()
        rows = side.ask(sql)
        took.append(time.monotonic() - began)
        answers.append([tuple(map(plain, row)) for row in rows])
    return took, answers


def plain(value):
    """Values of all three in the same types."""
    if isinstance(value, decimal.Decimal):
        return float(value)
    return value.date() if isinstance(value, datetime.datetime) else value


def same(one: list[tuple], other: list[tuple]) -> bool:
    def close(a, b) -> bool:
        return math.isclose(a, b, rel_tol=1e-6, abs_tol=0.01) if isinstance(a, float) or isinstance(b, float) else a == b

    return len(one) == len(other) and all(len(a) == len(b) and all(map(close, a, b)) for a, b in zip(one, other))


def told(figures: dict, answers: dict, tables: Tables) -> list[str]:
    peers = [name for name in figures if name != "benteng"]
    print(f"{'':>4}" + "".join(f"{name:>18}" for name in figures) + "   where the time goes in Benteng", flush=True)
    ratios: dict[tuple[str, str], list[float]] = {}
    with tables.connect(2) as connection:
        connection.execute("SET search_path = tpch")
        for number, sql in enumerate(texts()):
            line = f"Q{number + 1:<3}"
            seconds = {}
            for name in figures:
                cold, *warm = figures[name][number]
                seconds[name] = {"cold": cold, "warm": statistics.median(warm)}
                line += f"{cold:>9.3f}{seconds[name]['warm']:>9.3f}"
            for peer in peers:
                for when in ("cold", "warm"):
                    ratios.setdefault((peer, when), []).append(seconds["benteng"][when] / seconds[peer][when])
            print(f"{line}   {spent(connection, sql)}", flush=True)
    for (peer, when), all_of_it in ratios.items():
        mean = math.exp(statistics.fmean(map(math.log, all_of_it)))
        print(f"{when}: Benteng takes {mean:.2f} times as long as {peer} (geometric mean)")
    return [f"Q{number + 1}: {name} answers otherwise than DuckDB" for name in answers for number in range(len(answers[name]))
            if not same(answers[name][number], answers["duckdb"][number])]


def spent(connection, sql: str) -> str:
    """The operators that compute the longest, and their share."""
    plan = "\n".join(str(cell) for row in connection.execute(f"EXPLAIN ANALYZE {sql}") for cell in row)
    parts: Counter[str] = Counter()
    for operator, said in re.findall(r"(\w+)Exec\b([^\n]*)", plan):
        # What a source calls its computing leaves out unpacking and decoding.
        metric = "time_elapsed_processing" if operator == "DataSource" else "elapsed_compute"
        if found := re.search(rf"{metric}=([\d.]+)(ns|µs|ms|s)\b", said):
            parts[operator] += float(found[1]) * UNITS[found[2]]
    whole = sum(parts.values()) or 1.0
    return ", ".join(f"{operator} {100 * one / whole:.0f} %" for operator, one in parts.most_common(3))
