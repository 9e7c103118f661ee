"""kill -9 of one node, and of all nodes, again and again."""

import signal, time

from .load import Load
from .replicas import alike
from .site import Site

# Kills between two looks at everything that was written.
VERIFY_EVERY = 10
RESUME_MAX = 30.0
# 100,000 for 250 kills. Where a machine is too slow for that, more kills follow.
WRITES_A_KILL = 400
MORE = ("one",) * 8 + ("all",) * 2


def run(binary, folder, options, draw):
    site = Site(binary, folder)
    try:
        load, breaches, done = Load(site, draw, light=not options.heavy), [], []
        plan = ["one"] * options.single + ["all"] * options.whole
        writes = 0 if options.heavy else WRITES_A_KILL * len(plan)
        while plan:
            load.start()
            for kind in plan[:VERIFY_EVERY]:
                kill(site, load, kind, len(done) % 2 == 0, draw)
                done.append(kind)
            load.stop()
            plan = plan[VERIFY_EVERY:]
            if not plan and load.acknowledged < writes:
                plan = list(MORE)
            breaches += load.verdict(again=not plan)
            print(f"{len(done)} of {len(done) + len(plan)} kills, {load.acknowledged} writes acknowledged, {load.read} reads, "
                  f"{len(breaches)} breaches", flush=True)
        return (f"{done.count('one')} kills of one node, {done.count('all')} of all, {load.acknowledged} writes acknowledged, "
                f"{load.read} reads"), breaches + alike(site)
    finally:
        site.stop()


def kill(site, load, kind, of_leader, draw):
    """One kill under load, until a write is acknowledged again."""
    time.sleep(draw.uniform(0.3, 1.5))
    nodes = site.nodes if kind == "all" else (site.leader() if of_leader else draw.choice(site.nodes),)
    site.signal(signal.SIGKILL, *nodes)
    load.move_on()
    if kind == "one":
        time.sleep(draw.uniform(0.0, 2.5))
    site.restart(*nodes)
    served = time.monotonic()
    site.wait("a write is acknowledged again", RESUME_MAX, lambda: load.acked_after(served))
