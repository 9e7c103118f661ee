"""All that changes a table, at once and through all nodes, beside three who pack it and forget its states; nodes are killed
meanwhile. Each race has a sum that must hold at every reading, and once more after the sweep and a restart of all nodes:
no cache stands in for a file then."""

import collections, concurrent.futures, http.client, itertools, signal, time, urllib.error, urllib.request

from .site import Site
from .statements import Statements

# Rows of a batch: they come all, or none does.
ROWS = 10
# Seconds of 2026-03-01, where the first batch lies; each further one lies a day later.
FIRST = 1_772_323_200
# Seconds within which the leader removes what nothing names.
SWEPT = 45
UPKEEP = (*["VACUUM {}"] * 5, "VACUUM FULL {}", "CALL system.compact('{}')", "CALL system.expire('{}')")
FORGETFUL = "ALTER TABLE {} SET (\"history.expire.max-snapshot-age-ms\" = '2000')"
NO_TABLE = "SQLSTATE 42P01"
FORGOTTEN = f"{NO_TABLE}|has no snapshot"


class Race(Statements):
    """A subclass has `tables`, `begin()`, `changes()` and `read(node)`. A work says whether it was done."""

    expected = None

    def __init__(self, site, draw):
        super().__init__(site, draw)
        self.done, self.numbers = collections.Counter(), itertools.count()

    def works(self):
        works = (*self.changes(), self.keep, self.read)
        return [lambda work=work: self.count(work) for work in works]

    def count(self, work):
        is_done = bool(work())
        self.done[work.__name__] += is_done
        time.sleep(self.draw.uniform(0, 0.2))

    def did(self, sql, expected=None):
        return self.run(sql, expected=expected) is not None

    def keep(self):
        """All nodes at one moment, so that they find the same work."""
        table = self.draw.choice(list(self.tables))
        with concurrent.futures.ThreadPoolExecutor() as pool:
            asked = [pool.submit(self.run, self.draw.choice(UPKEEP).format(table), node, self.expected) for node in self.site.nodes]
        return any([answer.result() is not None for answer in asked])

    def hold(self, condition, what):
        if not condition:
            self.breaches.append(what)


class Rollups(Race):
    """Batches come and go; buckets count each row once."""

    tables = ("jumlah",)

    def begin(self):
        (self.table,), self.there, self.gone = self.tables, set(), set()
        self.create()
        self.must(f"ALTER TABLE {self.table} SET (rollup = '1 hour, 1 day', rollup_by = 'batch')")
        self.must(FORGETFUL.format(self.table))

    def create(self):
        self.must(f"CREATE TABLE {self.table} (time timestamptz, batch text, n bigint) WITH (partitioning = 'day(time)')")

    def changes(self):
        return self.write, self.write, self.delete, self.widen

    def send(self, batch):
        return self.did(f"INSERT INTO {self.table} (time, batch, n) SELECT to_timestamp({FIRST + batch * 86_400} + i), "
                        f"'{batch}', 1 FROM generate_series(1, {ROWS}) AS t(i)")

    def write(self):
        if is_done := self.send(batch := next(self.numbers)):
            self.there.add(batch)
        return is_done

    def delete(self):
        time.sleep(self.draw.uniform(0, 5))
        if not self.there:
            return False
        self.there.remove(batch := self.draw.choice(list(self.there)))
        if is_done := self.did(f"DELETE FROM {self.table} WHERE batch = '{batch}'"):
            self.gone.add(batch)
        return is_done

    def widen(self):
        time.sleep(3)
        return self.did(f"ALTER TABLE {self.table} ADD COLUMN c{next(self.numbers)} int")

    def read(self, node=None):
        there, gone = set(self.there), set(self.gone)
        # From buckets, and from rows.
        for where in ("", "WHERE n = 1"):
            rows = self.run(f"SELECT batch, sum(n) FROM {self.table} {where} GROUP BY batch", node)
            if rows is None:
                return False
            found = {int(batch): int(n) for batch, n in rows}
            wrong = {batch: n for batch, n in found.items() if n != ROWS}
            for what, which in (("lost", (there & self.there) - found.keys()), ("back", gone & found.keys()), ("sums", wrong)):
                self.hold(not which, f"{where or 'buckets'}: {what} {which}")
        return True


class Fed(Rollups):
    """The same with rows that arrive, each request twice, and go to files meanwhile."""

    tables = ("network.aliran",)

    def create(self):
        self.site.wait("the table is there", 60, self.write)

    def send(self, batch):
        env = self.site.env
        lines = "\n".join(f"aliran,batch={batch} n=1i {(FIRST + batch * 86_400 + i) * 10**9}" for i in range(ROWS))
        token = {"Authorization": f"Token {env['AWS_ACCESS_KEY_ID']}:{env['AWS_SECRET_ACCESS_KEY']}"}
        door = env["BENTENG_INGEST_URL"].removeprefix(env["BENTENG_NODE_1_HTTP_URL"])
        try:
            for node in self.draw.sample(self.site.nodes, 2):
                url = f"{env[f'BENTENG_NODE_{node}_HTTP_URL']}{door}/write"
                urllib.request.urlopen(urllib.request.Request(url, lines.encode(), token), timeout=120).close()
            return True
        except urllib.error.HTTPError as error:
            self.hold(error.code in (429, 503), f"a write: {error.code} {error.read()}")
        except (OSError, http.client.HTTPException):
            pass
        return False


class Accounts(Race):
    """What a transaction takes from one table it gives to another; none is lost, and none that was refused is done."""

    tables = ("kas", "bank")

    def begin(self):
        self.begun, self.acknowledged, self.refused = [], [], []
        for table in self.tables:
            self.must(f"CREATE TABLE {table} (id int, n bigint) WITH (partitioning = 'id')")
            self.must(f"INSERT INTO {table} SELECT i, 0 FROM generate_series(1, {ROWS}) AS t(i)")
            self.must(FORGETFUL.format(table))

    def changes(self):
        return [self.transfer] * 4

    def transfer(self):
        payer, payee = self.draw.randint(1, ROWS), self.draw.randint(1, ROWS)
        self.begun.append(payer)
        rows, said = self.attempt(
            f"BEGIN; UPDATE kas SET n = n - 1 WHERE id = {payer}; MERGE INTO bank USING (VALUES ({payee})) AS p (id) "
            "ON bank.id = p.id WHEN MATCHED THEN UPDATE SET n = bank.n + 1; COMMIT")
        if rows is not None:
            self.acknowledged.append(payer)
        elif "SQLSTATE 40001" in said or "cannot log in" in said:
            self.refused.append(payer)
        return rows is not None

    def read(self, node=None):
        least = len(self.acknowledged)
        rows = self.run("SELECT count(*), sum(n), sum(greatest(n, 0)) FROM (SELECT n FROM kas UNION ALL SELECT n FROM bank) t", node)
        refused = len(self.refused)
        most = len(self.begun) - refused
        for count, total, given in rows or ():
            self.hold((int(count), total) == (2 * ROWS, "0") and least <= int(given) <= most,
                      f"{count} accounts have {total}, after {given} transfers of {least} to {most}")
        return rows


class Clones(Race):
    """Clones of clones are changed, renamed, rolled back and dropped; each has all rows in every state."""

    expected = NO_TABLE

    def begin(self):
        self.tables = {"asal"}
        self.must("CREATE TABLE asal (id int, n bigint) WITH (partitioning = 'id')")
        self.must(f"INSERT INTO asal SELECT i, 0 FROM generate_series(1, {ROWS}) AS t(i)")
        self.must(FORGETFUL.format("asal"))

    def changes(self):
        return self.clone, self.update, self.roll_back

    def any(self):
        return self.draw.choice(list(self.tables))

    def states(self, table):
        return (self.run(f'SELECT snapshot FROM "{table}$history" WHERE snapshot IS NOT NULL', expected=NO_TABLE) or [])[-4:]

    def clone(self):
        name, source = f"salinan{next(self.numbers)}", self.any()
        source += self.draw.choice(["", *(f" FOR VERSION AS OF {state}" for state, in self.states(source))])
        is_done = self.did(f"CREATE TABLE {name}_baru CLONE {source}", FORGOTTEN) and self.did(f"ALTER TABLE {name}_baru RENAME TO {name}")
        if is_done:
            self.tables.add(name)
        # Some stay aside, over files that all others give up.
        if len(self.tables) > 3:
            self.tables.remove(old := self.any())
            if self.draw.random() < 0.7:
                self.did(f"DROP TABLE {old}")
        time.sleep(0.5)
        return is_done

    def update(self):
        return self.did(f"UPDATE {self.any()} SET n = n + 1 WHERE id = {self.draw.randint(1, ROWS)}", NO_TABLE)

    def roll_back(self):
        table = self.any()
        states = self.states(table)
        return states and self.did(f"CALL system.rollback('{table}', {self.draw.choice(states)[0]})", FORGOTTEN)

    def read(self, node=None):
        every = "SELECT name FROM system.tables WHERE name LIKE 'salinan%' OR name = 'asal'"
        for table, in self.must(every) if node else [[self.any()]]:
            rows = self.run(f"SELECT id FROM {table} WHERE n % 2 < 2 ORDER BY id", node, NO_TABLE)
            if rows is None:
                return False
            self.hold(rows == [[str(n + 1)] for n in range(ROWS)], f"{table} has {rows}")
        return True


def run(binary, folder, options, draw):
    site, kills = Site(binary, folder), options.count or 5
    try:
        races = {kind.__name__.lower(): kind(site, draw) for kind in (Rollups, Fed, Accounts, Clones)}
        for name, race in races.items():
            race.begin()
            race.start()
            for number in range(kills):
                time.sleep(draw.uniform(5, 10))
                node = draw.choice(site.nodes) if number % 2 else site.leader()
                site.signal(signal.SIGKILL, node)
                site.restart(node)
            race.stop()
            race.breaches += [f"never done: {work}" for work, times in race.done.items() if not times]
            print(f"{name}: {dict(race.done)}, {len(race.breaches)} breaches", flush=True)
        time.sleep(SWEPT)
        site.signal(signal.SIGKILL, *site.nodes)
        site.restart(*site.nodes)
        for race, node in itertools.product(races.values(), site.nodes):
            site.wait("all is read", 60, lambda: race.read(node) or race.breaches)
        done = sum(race.done.total() for race in races.values())
        breaches = [f"{name}: {what}" for name, race in races.items() for what in list(dict.fromkeys(race.breaches))[:12]]
        return f"{len(races)} races, {len(races) * kills} kills, {done} changes and readings", breaches
    finally:
        site.ending.set()
        site.stop()
