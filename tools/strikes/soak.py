"""A site at 70 % of what it bears, for long, with scrub, flushes and snapshots going on: memory, files and answers stay
as they were. The first fifth of the time warms up; then the first third is held against the last.

The peak is that of a site which has worked for a while: it is measured the same way before and after, behind minutes at 70 %.

The load is fixed: 70 % of the peak before it. A virtual machine's host may give the processors to others, or let them run slower,
so a fixed piece of work is timed all along and told with each round. It explains a run and excuses none: the site shares
the processors' caches with it, and a load that followed it could fall when the site does more.

The nodes share the machine and have one worker each, as `benteng dev` starts them (decision 0007).

Times of answers are judged as they are. What the site itself does more of with time stays in sight: the processor time of one
operation, in pieces of that work, may grow no more than the times of answers.
"""

import math, pathlib, statistics, subprocess, threading, time, zlib

from .bench import bench, begin, end
from .cluster import Cluster
from .process import descriptors, memory, taken_by

SHARE = 0.7
# What was answered, as a share of either peak, is too little below these: the site did not keep up with its load; the first
# peak was measured at a bad time.
LEAST = {"before": 0.68, "in the end": 0.6}
# Seconds of each operation in a round: what is written in one half is deleted in the other.
HALF = 10
# Rounds at full load in which the peak is measured, after as many in which what came before is merged.
PEAK = 4
# How far memory and files may be off, and by how much the 99th percentile may grow.
FLAT, DRIFT = 0.05, 0.20
# Beside each other: operations, then what the bench is told. Enough clients that the site is what limits them: with 16 for
# small ones the peak was as high, but at 70 % of it answers of 25 ms left requests waiting for a free client, for seconds.
LOADS = {
    "small writes": ("put,delete", "--size", "4KiB", "--concurrency", "64", "--prefix", "churn/"),
    "large writes": ("put,delete", "--size", "256KiB", "--concurrency", "16", "--prefix", "large/"),
    "reads": ("get,list", "--size", "4KiB", "--concurrency", "64", "--prefix", "kept/", "--verify"),
}
KEPT = 20_000


def run(binary, folder, options, draw):
    cluster = Cluster(binary, folder, limits="[limits]\nworkers = 1\n")
    over = threading.Event()
    try:
        cluster.form()
        cluster.add()
        cluster.add()
        cluster.wait("the site is whole", 120, cluster.whole)
        bench(cluster, "put", "--size", "4KiB", "--concurrency", "16", "--prefix", "kept/", "--requests", str(KEPT),
              "--seconds", "300", "--keep")
        speed = Speed()
        run_in(cluster, speed, options.minutes * 60 / 5)
        peaks = {"before": peak(cluster, speed)}
        samples, passes = Samples(cluster, over), [0]
        scrubs = threading.Thread(target=scrub, args=(cluster, over, passes), daemon=True)
        scrubs.start()
        began, rounds, costs, breaches = time.monotonic(), [], [], []
        while time.monotonic() - began < options.minutes * 60:
            used = taken_by(cluster)
            lines = all_of(cluster, peaks["before"], breaches)
            used = taken_by(cluster) - used
            speed.take()
            at = time.monotonic() - began
            rounds.append((at, lines))
            costs.append((at, used * 1000 / speed.last / operations(lines)))
            print(f"{at / 60:.1f} min: {told(lines)}; {samples.told()}; {speed.told()}, "
                  f"an operation {costs[-1][1]:.2f} pieces", flush=True)
        span = time.monotonic() - began
        over.set()
        scrubs.join(120)
        peaks["in the end"] = peak(cluster, speed)
        answered = rates_of([lines for _, lines in rounds])
        loads = {when: statistics.mean(answered[name] / rates[name] for name in LOADS) for when, rates in peaks.items()}
        drifts, flat = drift(rounds, span), samples.flat(span)
        drifts.append(("pieces of work an operation", *halves(costs, span)))
        purges = sum((pathlib.Path(folder) / f"node-{n}.log").read_text().count("raft log purged") for n in cluster.nodes)
        breaches += [f"{what}: {before:.4g} became {after:.4g}" for what, before, after in drifts if after > before * (1 + DRIFT)]
        breaches += [f"{what}: {before:.4g} became {after:.4g}" for what, before, after in flat
                     if abs(after - before) > FLAT * before]
        breaches += [f"the load was {load:.0%} of the peak {when}" for when, load in loads.items() if load < LEAST[when]]
        if not passes[0]:
            breaches.append("no scrub ended")
        if not purges:
            breaches.append("no snapshot was made")
        changes = ", ".join(f"{what} {before:.4g} → {after:.4g}" for what, before, after in drifts + flat)
        shares = " and ".join(f"{load:.0%} of the peak {when}" for when, load in loads.items())
        return (f"{span / 60:.1f} min, {passes[0]} scrubs, {purges} purges behind snapshots, "
                f"the load {shares}; {changes}"), breaches
    finally:
        over.set()
        cluster.stop()


def run_in(cluster, speed, seconds):
    """Makes a new site a used one: its memory has been touched, its segments come back, and it forgets old answers."""
    rates, began = peak(cluster, speed), time.monotonic()
    while time.monotonic() - began < seconds:
        lines = all_of(cluster, rates)
        speed.take()
        print(f"running in: {told(lines)}; {speed.told()}", flush=True)


def peak(cluster, speed):
    """Operations a second of each load that the site bears: not what it takes in before it must merge that."""
    rounds = []
    for _ in range(2 * PEAK):
        rounds.append(all_of(cluster, None))
        speed.take()
        print(f"full load: {told(rounds[-1])}; {speed.told()}", flush=True)
    return rates_of(rounds[PEAK:])


def rates_of(rounds):
    """One rate for both halves of each load: the slower one's."""
    return {name: statistics.mean(min(line["ops_per_second"] for line in lines[name].values()) for lines in rounds)
            for name in LOADS}


def all_of(cluster, peaks, breaches=None):
    """One round of all loads beside each other, at [`SHARE`] of `peaks` or else at full load; lines of the reports, by load
    and operation."""
    running = {}
    for name, (ops, *words) in LOADS.items():
        pace = [] if peaks is None else ["--rate", str(math.ceil(SHARE * peaks[name]))]
        running[name] = begin(cluster, ops, "--seconds", str(HALF), "--bucket", "benteng-bench", *words, *pace)
    found = {}
    for name, process in running.items():
        found[name], errors = end(process)
        if breaches is not None:
            breaches += [f"{name}: {error}" for error in errors]
    return found


def operations(lines):
    return sum(line["ops_per_second"] * HALF for ops in lines.values() for line in ops.values())


class Speed:
    """How fast this machine is, by the time that a fixed piece of work takes five times a second. The speed changes within
    seconds: what is timed between two rounds says little of either."""

    TEXT = b"".join(b"%d %d;" % (n, n * n % 9973) for n in range(3_000))
    # Seconds between two pieces.
    APART = 0.2

    def __init__(self):
        self.pieces, self.ticks = [], processors()
        threading.Thread(target=self.watch, daemon=True).start()

    def watch(self):
        """Notes milliseconds of processor time."""
        while True:
            began = time.thread_time()
            zlib.compress(self.TEXT)
            self.pieces.append((time.thread_time() - began) * 1000)
            time.sleep(self.APART)

    def take(self):
        """Ends a round."""
        pieces, self.pieces = self.pieces, []
        before, self.ticks = self.ticks, processors()
        # Processor time leaves out what the host gave to others.
        wanted, stolen, idle = (now - then for now, then in zip(self.ticks, before))
        self.taken, self.busy = stolen / max(1, wanted), wanted / max(1, wanted + idle)
        self.last = statistics.mean(pieces) / (1 - self.taken)

    def told(self):
        return f"the processors were {self.busy:.0%} busy, the host took {self.taken:.0%}, a piece of work {self.last:.2f} ms"


def processors():
    """Ticks since boot in which work ran or wanted to, those of them that the host gave to others, and the idle ones (proc(5))."""
    user, nice, system, idle, iowait, irq, softirq, steal = map(int, pathlib.Path("/proc/stat").read_text().split()[1:9])
    return user + nice + system + irq + softirq + steal, steal, idle + iowait


def told(lines):
    return ", ".join(f"{op} of {name} {line['ops_per_second']:.0f}/s p99 {line['p99_ms']:.1f} ms"
                     for name, ops in lines.items() for op, line in ops.items())


def drift(rounds, span):
    """The 99th percentile of each operation, early and late."""
    out = []
    for name, (ops, *_) in LOADS.items():
        for op in ops.split(","):
            early, late = halves([(at, lines[name][op]["p99_ms"]) for at, lines in rounds], span)
            out.append((f"p99 of {op} of {name}, ms", early, late))
    return out


def halves(values, span):
    """Medians of the first and the last third of what came after the first fifth."""
    warm = span / 5
    third = (span - warm) / 3
    early = [value for at, value in values if warm <= at <= warm + third]
    late = [value for at, value in values if at >= span - third]
    return statistics.median(early or [values[0][1]]), statistics.median(late or [values[-1][1]])


def scrub(cluster, over, passes):
    """Full scrubs of all nodes, one after another."""
    while not over.wait(1):
        try:
            cluster.cli(cluster.nodes[0], "scrub", "run", "--wait", timeout=600)
            passes[0] += 1
        except subprocess.TimeoutExpired:
            pass


class Samples:
    """Memory and open files of every node, every second."""

    def __init__(self, cluster, over):
        self.cluster, self.over, self.began = cluster, over, time.monotonic()
        self.seen = {node: [] for node in cluster.nodes}
        threading.Thread(target=self.watch, daemon=True).start()

    def watch(self):
        while not self.over.wait(1):
            for node, seen in self.seen.items():
                pid = self.cluster.processes[node].pid
                seen.append((time.monotonic() - self.began, memory(pid)["VmRSS"] / (1 << 20), descriptors(pid)))

    def told(self):
        return ", ".join(f"node {node} {seen[-1][1]:.0f} MiB {seen[-1][2]} files" for node, seen in self.seen.items() if seen)

    def flat(self, span):
        """What was early and late of every node."""
        out = []
        for node, seen in self.seen.items():
            for what, at in (("MiB", 1), ("files", 2)):
                early, late = halves([(s[0], s[at]) for s in seen], span)
                out.append((f"{what} of node {node}", early, late))
        return out
