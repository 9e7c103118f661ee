"""A table lives through a random history: rows change, columns come, go and grow, partitions and order change, it is packed and
cloned. A table in DuckDB's memory, which has neither files nor partitions, says after each step what is right.

BENTENG_HISTORIES=A..B plays other seeds."""

import contextlib
import itertools
import os
import random
import urllib.request

import duckdb
import pytest
from psycopg.errors import InvalidParameterValue

SEEDS = range(*map(int, os.environ.get("BENTENG_HISTORIES", "0..2").split("..")))
STEPS = 30
WHOLE, CUT, DAYS = ["{}"], ["bucket(3, {})", "truncate(2, {})"], ["bucket(3, {})", "year({})", "month({})", "day({})"]
INTS, REALS, CENTS = [0, 1, -1, -3, 7, 2**31 - 1], [0, 1.5, -2.25, "NaN", "-Infinity"], [0, 0.01, -0.01, 1.28, -99.99]
# Values at the edges of partitions and of statistics, and the partitions that a type has.
TYPES = {
    "int": (INTS, WHOLE + CUT),
    "bigint": ([*INTS, 2**32 + 7, -(2**40)], WHOLE + CUT),
    # NaN is refused as the value of a partition (docs/sql.md).
    "real": (REALS, []),
    "double precision": ([*REALS, 0.1, 1e300], []),
    "numeric(6, 2)": (CENTS, WHOLE + CUT),
    "numeric(20, 2)": ([*CENTS, 10**17], WHOLE + CUT),
    "text": (["", "a", "ab", "abc", "null", "a/b=c", "é🎉z", "z" * 70 + "a", "z" * 70 + "b"], WHOLE + CUT),
    "boolean": (["true", "false"], WHOLE),
    "date": (["1969-12-31", "1970-01-01", "1945-08-17", "2026-02-28", "2026-03-01"], WHOLE + DAYS),
    "timestamp": (
        ["1969-12-31 23:59:59.999999", "1969-12-31", "1970-01-01", "2026-02-28 23:30:00", "2026-03-01"],
        [*WHOLE, *DAYS, "hour({})"],
    ),
}
WIDER = {"int": "bigint", "real": "double precision", "numeric(6, 2)": "numeric(20, 2)"}


class History:
    def __init__(self, connection, seed):
        self.ours, self.model, self.draw = connection, duckdb.connect(), random.Random(seed)
        self.ids, self.used = itertools.count(), {"partitioning": [], "sorted_by": []}
        self.columns = {name: self.draw.choice(list(TYPES)) for name in "abc"}
        self.both(f"CREATE TABLE t (id int, {', '.join(map(' '.join, self.columns.items()))})")
        self.only("ALTER TABLE t SET (\"benteng.upkeep.enabled\" = 'false')")

    def only(self, sql):
        print(f"{sql};")
        self.ours.execute(sql)

    def both(self, sql):
        self.only(sql)
        self.model.execute(sql)

    def column(self):
        return self.draw.choice(list(self.columns))

    def new_name(self):
        return self.draw.choice([name for name in "abcdef" if name not in self.columns])

    def value(self, column, nulls=0.15):
        kind = self.columns[column]
        text = "NULL" if self.draw.random() < nulls else f"'{self.draw.choice(TYPES[kind][0])}'"
        return f"CAST({text} AS {kind})"

    def condition(self):
        column = self.column()
        one, other = self.value(column, 0), self.value(column, 0)
        tests = [f"{sign} {one}" for sign in ("=", "<>", "<", "<=", ">", ">=", "IS DISTINCT FROM")]
        tests += ["IS NULL", "IS NOT NULL", f"IN ({one}, {other})", f"NOT IN ({one}, {other})"]
        tests += ["LIKE 'ab%'", "NOT LIKE 'abc%'"] if self.columns[column] == "text" else []
        more = f" {self.draw.choice(['AND', 'OR', 'AND NOT'])} {self.condition()}" if self.draw.random() < 0.25 else ""
        return f"({column} {self.draw.choice(tests)}{more})"

    def insert(self):
        rows = (f"({next(self.ids)}, {', '.join(map(self.value, self.columns))})" for _ in range(self.draw.randint(1, 5)))
        self.both(f"INSERT INTO t (id, {', '.join(self.columns)}) VALUES {', '.join(rows)}")

    def update(self):
        column = self.column()
        self.both(f"UPDATE t SET {column} = {self.value(column)} WHERE {self.condition()}")

    def delete(self):
        self.both(f"DELETE FROM t WHERE {self.condition()}")

    def merge(self):
        column = self.column()
        self.both(
            f"MERGE INTO t USING (SELECT {self.value(column)} AS v) s ON t.{column} = s.v WHEN MATCHED THEN DELETE "
            f"WHEN NOT MATCHED THEN INSERT (id, {column}) VALUES ({next(self.ids)}, s.v)"
        )

    def add(self):
        if len(self.columns) < 5:
            self.columns[name := self.new_name()] = self.draw.choice(list(TYPES))
            self.both(f"ALTER TABLE t ADD COLUMN {name} {self.columns[name]}")

    def drop(self):
        column = self.column()
        if len(self.columns) > 2 and not any(column in used for used in self.used.values()):
            self.both(f"ALTER TABLE t DROP COLUMN {column}")
            del self.columns[column]

    def rename(self):
        old, new = self.column(), self.new_name()
        self.both(f"ALTER TABLE t RENAME COLUMN {old} TO {new}")
        self.columns[new] = self.columns.pop(old)
        self.used = {option: [new if name == old else name for name in used] for option, used in self.used.items()}

    def widen(self):
        column = self.column()
        if wider := WIDER.get(self.columns[column]):
            self.both(f"ALTER TABLE t ALTER COLUMN {column} TYPE {wider}")
            self.columns[column] = wider

    def lay_out(self, option, forms):
        able = [name for name in self.columns if forms(name)]
        self.used[option] = self.draw.sample(able, min(len(able), self.draw.choice([0, 1, 1, 2])))
        terms = ", ".join(self.draw.choice(forms(name)).format(name) for name in self.used[option])
        self.only(f"ALTER TABLE t SET ({option} = '{terms}')")

    def partition(self):
        self.lay_out("partitioning", lambda name: TYPES[self.columns[name]][1])

    def sort(self):
        self.lay_out("sorted_by", lambda _: ["{}", "{} DESC"])

    def pack(self):
        self.only(self.draw.choice(["VACUUM t", "VACUUM FULL t", "CALL system.compact('t')"]))

    def clone(self):
        for sql in ("CREATE TABLE u CLONE t", "DROP TABLE t", "ALTER TABLE u RENAME TO t"):
            self.only(sql)

    def step(self):
        often = [self.insert] * 4 + [self.partition, self.widen] * 2
        rare = [self.update, self.delete, self.merge, self.add, self.drop, self.rename, self.sort, self.pack, self.clone]
        self.draw.choice(often + rare)()

    def check(self):
        """All rows, and what statistics, partitions and the order of files may answer."""
        column, way = self.column(), self.draw.choice(["ASC NULLS LAST", "DESC NULLS FIRST"])
        ends = "" if self.columns[column] == "boolean" else f", min({column}), max({column})"
        shortcuts = [
            f"SELECT count(*), count({column}){ends} FROM t",
            f"SELECT count(*) FROM t WHERE {self.condition()}",
            f"SELECT {column}, count(*) FROM t GROUP BY 1 ORDER BY 1 {way}",
            f"SELECT {column} FROM t ORDER BY 1 {way} LIMIT {self.draw.choice([2, 100])}",
        ]
        some = f"SELECT id FROM t WHERE {self.condition()} ORDER BY id"
        for sql in ("SELECT * FROM t ORDER BY id", some, self.draw.choice(shortcuts)):
            # As texts, since NaN does not equal itself.
            ours = str(self.ours.execute(sql, prepare=False).fetchall())
            assert ours == str(self.model.execute(sql).fetchall()), sql


class RolledUp(History):
    """The same with roll-ups, which are brought up to date now and then. The table's own rows say what is right."""

    TIMES = ["1969-12-31 23:30", "2026-02-28 15:59:59.999999", "2026-02-28 16:00", "2026-02-28 18:45", "2026-03-01 00:00", "2026-03-02 01:00"]

    def __init__(self, connection, seed):
        super().__init__(connection, seed)
        self.only("ALTER TABLE t ADD COLUMN time timestamptz")
        self.only("ALTER TABLE t SET (rollup = '1 hour, 1 day')")
        self.only(f"SET timezone = '{self.draw.choice(['UTC', 'Asia/Makassar', 'Asia/Kolkata'])}'")

    both = History.only

    def time(self):
        return f"CAST('{self.draw.choice(self.TIMES)}+00' AS timestamptz)"

    def insert(self):
        super().insert()
        self.only(f"UPDATE t SET time = {self.time()} WHERE time IS NULL AND id % 5 <> 4")

    def clone(self):
        """A clone has no roll-ups yet: back to an earlier state instead."""
        states = self.ours.execute('SELECT snapshot FROM "t$history" WHERE snapshot IS NOT NULL').fetchall()
        for (state,) in states[-2:-1]:
            with contextlib.suppress(InvalidParameterValue):  # It is forgotten.
                self.only(f"CALL system.rollback('t', {state})")

    def check(self):
        if self.draw.random() < 0.4:
            self.only("VACUUM t")
        tags = [name for name, kind in self.columns.items() if kind in ("text", "boolean")]
        exact = ["id", *(name for name, kind in self.columns.items() if kind.startswith(("int", "bigint", "numeric", "real")))]
        for _ in range(2):
            by = self.draw.choice([*tags, *(f"date_trunc('{unit}', time)" for unit in ("hour", "day", "month"))])
            what = f"{self.draw.choice(['count', 'sum', 'min', 'max', 'avg'])}({self.draw.choice(exact)})"
            since = f"time {self.draw.choice(['<', '<=', '>', '>='])} {self.time()}"
            where = self.draw.choice(["true", since, since, self.condition()])
            sql = f"SELECT {by}, count(*) AS n, {what} AS v FROM t WHERE {where} {{}} GROUP BY 1 ORDER BY 1"
            buckets, rows = (self.ours.execute(sql.format(more), prepare=False).fetchall() for more in ("", "AND id % 2 < 2"))
            assert str(buckets) == str(rows), sql


class Fed(History):
    """Rows arrive by line protocol, and are in no file yet when the table changes. Every other seed has `last_write_wins`."""

    FORMS = {"int": "{}i", "bigint": "{}i", "real": "{}", "double precision": "{}", "text": '"{}"', "boolean": "{}"}

    def __init__(self, connection, seed):
        super().__init__(connection, seed)
        self.both("ALTER TABLE t ADD COLUMN time timestamp")
        if seed % 2:
            self.only("ALTER TABLE t SET (last_write_wins = 'id, time')")

    def insert(self):
        sent = {name: self.draw.choice(TYPES[kind][0]) for name, kind in self.columns.items() if kind in self.FORMS}
        sent = {name: value for name, value in sent.items() if value not in ("NaN", "-Infinity")}
        row = next(self.ids)
        line = f"t id={row}i" + "".join(f",{name}={self.FORMS[self.columns[name]].format(value)}" for name, value in sent.items()) + " 0"
        print(f"-- {line}")
        [(schema,)] = self.ours.execute("SELECT current_schema()")
        key = {"Authorization": "Token {AWS_ACCESS_KEY_ID}:{AWS_SECRET_ACCESS_KEY}".format(**self.site)}
        urllib.request.urlopen(urllib.request.Request(f"{self.site['BENTENG_INGEST_URL']}/write?db={schema}", line.encode(), key)).close()
        self.model.execute(f"INSERT INTO t ({', '.join(['time', 'id', *sent])}) VALUES ('epoch', ?{', ?' * len(sent)})", [row, *sent.values()])
        self.draw.choice([self.add, self.drop, self.rename, self.swap, self.widen])()

    def swap(self):
        one, other = self.draw.sample(list(self.columns), 2)
        for old, new in ((one, "x"), (other, one), ("x", other)):
            self.both(f"ALTER TABLE t RENAME COLUMN {old} TO {new}")
        self.columns[one], self.columns[other] = self.columns[other], self.columns[one]
        self.used = {option: [{one: other, other: one}.get(name, name) for name in used] for option, used in self.used.items()}

    def clone(self):
        """A clone has only the rows of files: another name for a while instead."""
        self.both("ALTER TABLE t RENAME TO u")
        self.both(self.draw.choice(["TRUNCATE u", "DELETE FROM u WHERE id = 0", "SELECT * FROM u"]))
        self.both("ALTER TABLE u RENAME TO t")


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("kind", [History, RolledUp, Fed])
def test_a_table_answers_as_its_model_after_any_history(connection, schema, sql_site, kind, seed):
    history = kind(connection, seed)
    history.site = sql_site
    history.partition()
    for _ in range(STEPS):
        history.step()
        history.check()
