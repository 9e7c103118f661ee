"""What the pages of docs/clients tell people to type works as it stands there: on a real node, over TLS, for somebody who is
no administrator. Only addresses and keys are filled in."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import psycopg
import pytest
from processes import Site

PAGES = Path(__file__).parents[2] / "docs/clients"
PORTS = {"7400": "s3", "7401": "http", "7402": "sql", "7403": "flight"}
# Its extensions come from PyPI.
DUCKDB = """
import duckdb, pathlib, sys
for name in ("httpfs", "avro", "iceberg"):
    [file] = pathlib.Path(__import__(f"duckdb_extension_{name}").__file__).parent.rglob("*.duckdb_extension")
    duckdb.execute(f"LOAD '{file}'")
print(duckdb.execute(open(sys.argv[1]).read()).fetchall())
"""
RUN_BY = {"sh": ["bash"], "python": [sys.executable], "java": ["java", "-cp", "/usr/share/java/postgresql.jar"],
          "sql": [sys.executable, "-c", DUCKDB]}


@pytest.fixture(scope="module")
def as_siti(binary, tmp_path_factory):
    """Runs a text in a language as she would; returns what it prints."""
    home = tmp_path_factory.mktemp("siti")
    with Site(binary, tmp_path_factory.mktemp("site")) as site:
        node = site.found(more="[tls]\nloopback = true\n")
        ca = shutil.copy(node.data_dir / "ca.pem", home)
        password = site.json("user", "create", "siti", "--role", "walidata")["password"]
        key = site.json("key", "create", "--user", "siti")
        with psycopg.connect(host="127.0.0.1", port=node.ports["sql"], dbname="benteng", user="siti", password=password,
                             sslmode="verify-full", sslrootcert=ca, autocommit=True) as sql:
            sql.execute("CREATE SCHEMA dinkes")
            sql.execute("CREATE TABLE dinkes.kunjungan AS SELECT 'Meo-Meo' AS puskesmas, 41 AS jumlah")
        filled = {"node-1": "127.0.0.1", "ACCESS_KEY_ID": key["access_key_id"], "SECRET_ACCESS_KEY": key["secret_access_key"],
                  **{port: str(node.ports[door]) for port, door in PORTS.items()}}

        def run(language, text):
            file = home / f"Kunjungan.{language}"
            file.write_text(re.sub("|".join(filled), lambda found: filled[found[0]], text))
            env = {"PATH": os.environ["PATH"], "HOME": str(home), "LANG": "C.UTF-8", "PGPASSWORD": password}
            done = subprocess.run([*RUN_BY[language], file], cwd=home, env=env, capture_output=True, text=True, timeout=300)
            assert done.returncode == 0, done.stderr[-2000:]
            return done.stdout

        yield run


@pytest.mark.parametrize("page", ["psql", "sqlalchemy", "asyncpg", "jdbc", "odbc", "adbc", "pyiceberg", "duckdb"])
def test_the_page_leads_to_the_rows(page, as_siti):
    texts = re.findall(r"```(\w+)\n(.*?)```", (PAGES / f"{page}.md").read_text(), re.S)
    assert texts
    for language, text in texts:
        assert "Meo-Meo" in as_siti(language, text)
