"""A bit flips in a table of the ordered store, on one, two or all running nodes at once, under load. They mend
themselves (decision 0029): nothing is done here but to ask for a scrub, and to start again whoever has ended.
"""

import os, subprocess, time

from .archive import ARCHIVED, archive
from .load import Load
from .site import Site

HEAL_MAX = 300.0


def run(binary, folder, options, draw):
    site, rounds = Site(binary, folder), options.count or 30
    try:
        load, flips, starts = Load(site, draw, light=True), 0, 0
        breaches = archive(site, 1, "PUT")
        for number in range(rounds):
            load.start()
            began = time.monotonic()
            tables = {node: flip(site, node, draw) for node in draw.sample(site.nodes, 1 + number % len(site.nodes))}
            flips += len(tables)
            starts += supervise(site, tables)
            took = time.monotonic() - began
            load.stop()
            site.wait("the site is whole", HEAL_MAX, site.whole)
            breaches += load.verdict()
            print(f"{number + 1} of {rounds}: {len(tables)} damaged, mended in {took:.0f} s; {len(breaches)} breaches", flush=True)
        breaches += [breach for node in site.nodes for breach in archive(site, node, "GET")]
        reads = load.read + ARCHIVED * len(site.nodes)
        return f"{flips} bits, {starts} starts, {load.acknowledged} writes acknowledged meanwhile, {reads} reads", breaches
    finally:
        site.stop()


def flip(site, node, draw):
    """Flips a bit among the rows of a node's largest table, which it returns open; its index stands in the last tenth."""
    while True:
        try:
            tables = (site.dir / f"node-{node}" / "kv").glob("*.sst")
            table = open(max(tables, key=lambda path: path.stat().st_size), "r+b", buffering=0)
        except FileNotFoundError:
            continue  # Merged just now.
        at = draw.randrange(table.seek(0, os.SEEK_END) * 9 // 10)
        os.pwrite(table.fileno(), bytes([os.pread(table.fileno(), 1, at)[0] ^ 1 << draw.randrange(8)]), at)
        return table


def supervise(site, tables):
    """Until the damaged tables are gone and all nodes run. Returns how often one was started."""
    scrubbed, starts = set(), []

    def mended():
        pids = {node: site.env.get(f"BENTENG_NODE_{node}_PID") for node in site.nodes}
        ended = [node for node, pid in pids.items() if not os.path.exists(f"/proc/{pid}")]
        starts.extend(ended)
        # A start may end at once, and leave a mended state to the next.
        for start in [command(site, n, "dev", "--data", str(site.dir), "--restart-node", str(n)) for n in ended]:
            start.wait()
        site.read_env()
        damaged = [node for node, table in tables.items() if os.fstat(table.fileno()).st_nlink]
        for node in damaged:
            if pids[node] not in scrubbed and command(site, node, "scrub", "run", "--node", str(node)).wait() == 0:
                scrubbed.add(pids[node])
        return not (damaged or ended)

    site.wait("the damaged tables are gone", HEAL_MAX, mended)
    for table in tables.values():
        table.close()
    return len(starts)


def command(site, node, *words):
    env = {**os.environ, "BENTENG_ADMIN_URL": site.env[f"BENTENG_NODE_{node}_HTTP_URL"],
           "BENTENG_ADMIN_TOKEN": site.env["BENTENG_ADMIN_TOKEN"]}
    return subprocess.Popen([site.binary, *words], env=env, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
