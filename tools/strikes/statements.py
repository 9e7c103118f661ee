"""Clients that send SQL to the nodes of a site which is struck."""

import csv, os, re, subprocess, threading, time

RESUME_MAX = 60.0
# What a client meets whose node dies, or is not heard: it may ask again. Anything else is a breach.
RETRYABLE = re.compile(r"SQLSTATE (08|40001|53|57)|cannot log in|connection closed|error communicating")


class Statements:
    """Threads that repeat the `works()` of a subclass, and the breaches that they meet."""

    def __init__(self, site, draw):
        self.site, self.draw, self.breaches, self.threads = site, draw, [], []

    def attempt(self, sql, node=None, expected=None):
        """Rows of a statement as texts or None, and what was said. `expected`: a pattern of errors that are no breach."""
        port = self.site.env[f"BENTENG_NODE_{node or self.draw.choice(self.site.nodes)}_SQL_PORT"]
        login = {name: value for name, value in self.site.env.items() if name.startswith("PG")}
        done = subprocess.run([self.site.binary, "sql", "--output", "csv", "-c", sql], capture_output=True, text=True,
                              stdin=subprocess.DEVNULL, timeout=180, env={**os.environ, **login, "PGPORT": port})
        if done.returncode == 0:
            return list(csv.reader(done.stdout.splitlines()))[1:], done.stderr
        if not RETRYABLE.search(done.stderr) and not (expected and re.search(expected, done.stderr)):
            self.breaches.append(f"{sql[:60]}…: {done.stderr.strip()}")
        return None, done.stderr

    def run(self, sql, node=None, expected=None):
        """Rows of a statement as texts; None if it may be run again."""
        return self.attempt(sql, node, expected)[0]

    def must(self, sql, node=None):
        """As `run`, again and again until it is answered."""
        until = time.monotonic() + RESUME_MAX
        while (answer := self.attempt(sql, node))[0] is None:
            if time.monotonic() > until:
                raise SystemExit(f"not answered within {RESUME_MAX:.0f} s: {sql}: {answer[1]}")
            time.sleep(0.2)
        return answer[0]

    def start(self):
        self.site.ending.clear()
        self.threads = [threading.Thread(target=self.repeat, args=[work]) for work in self.works()]
        for thread in self.threads:
            thread.start()

    def repeat(self, work):
        try:
            while not self.site.ending.is_set():
                work()
        except (Exception, SystemExit) as error:
            self.breaches.append(f"a client has ended: {error!r}")

    def stop(self):
        self.site.ending.set()
        for thread in self.threads:
            thread.join()
