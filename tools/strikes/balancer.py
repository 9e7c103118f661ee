"""Three nodes stand behind HAProxy, as `ops/haproxy.cfg` sets it up, and mobs come through it like the agency (decision 0068).

All that `mobs` asks for beside a mob from elsewhere holds there, too, and the balancer takes no node for dead. When a node is
killed, each in turn, it leaves that one out, and new clients are served.
"""

import contextlib, os, re, resource, shutil, signal, subprocess
from pathlib import Path

from .cluster import Cluster
from .mobs import BALANCER, beside, by_other_doors
from .ports import free_ports
from .strangers import guesses, handshakes, requests

CONFIG = Path(__file__).parents[2] / "ops" / "haproxy.cfg"
USUAL = {7400: "s3", 7401: "http", 7402: "sql", 7403: "flight"}
# Its own address, so that others can go to the nodes directly.
PROXY = "127.0.0.9"
# What they do, with how many connections, from how many machines, at which doors.
MOBS = ((handshakes, 900, 30, *USUAL.values()), (requests, 900, 1, "s3", "http"), (guesses, 900, 10, "http", "flight"),
        (guesses, 900, 900, "http"), (handshakes, 2000, 2000, "http"))


@contextlib.contextmanager
def haproxy(folder, nodes, ca, header="send-proxy-v2"):
    """Before three `nodes`, each given by its ports. Yields its own, and a function that gives all that it has said."""
    ports = dict(zip(USUAL.values(), free_ports(len(USUAL))))
    text = re.sub(r"bind :(\d+)", lambda bind: f"bind 127.0.0.1:{ports[USUAL[int(bind[1])]]}", CONFIG.read_text())
    text = re.sub(r"node-(\d):(\d+)", lambda to: f"127.0.0.1:{nodes[int(to[1]) - 1][USUAL[int(to[2])]]}", text)
    for usual, here in ("# source 192.0.2.9", f"source {PROXY}"), ("/etc/haproxy/benteng-ca.pem", str(ca)), ("send-proxy-v2", header):
        text = text.replace(usual, here)
    file, log = folder / "haproxy.cfg", folder / "haproxy.log"
    file.write_text(text)
    with open(log, "w") as out:
        process = subprocess.Popen([shutil.which("haproxy") or "/usr/sbin/haproxy", "-db", "-f", file], stdout=out, stderr=out)

    def said():
        assert process.poll() is None, log.read_text()
        return log.read_text()

    try:
        yield ports, said
    finally:
        process.kill()
        process.wait()


def run(binary, folder, options, draw):
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    os.environ["BENTENG_LISTEN__PROXIES"] = PROXY
    cluster = Cluster(binary, folder, limits="[limits]\nworkers = 1\n", tls=True)
    try:
        cluster.form()
        cluster.add()
        cluster.add()
        cluster.settle(300)
        with haproxy(folder, [cluster.ports[node][1] for node in cluster.nodes], cluster.data_dir(1) / "ca.pem") as (ports, said):
            # To clients it is one more node.
            cluster.ports[BALANCER] = ("127.0.0.1", ports)
            cluster.env |= {f"BENTENG_NODE_{BALANCER}_{door.upper()}_URL": f"https://127.0.0.1:{ports[door]}" for door in ("s3", "http")}
            cluster.data_dir(BALANCER).symlink_to(cluster.data_dir(1))
            breaches = []
            for mob, count, machines, *doors in MOBS:
                breaches += beside(cluster, mob, count, doors, [BALANCER], machines)[0]
                cluster.settle(300)
            breaches += [line for line in said().splitlines() if "is DOWN" in line]
            for node in cluster.nodes:
                breaches += without(cluster, node, said)
        return f"{len(MOBS)} mobs through the balancer, {len(cluster.nodes)} nodes killed behind it", breaches
    finally:
        cluster.stop()


def without(cluster, node, said):
    """Kills a node and starts it again; what new clients were refused meanwhile."""
    before, refusals = len(said()), []
    cluster.signal(signal.SIGKILL, node)
    cluster.wait(f"node {node} is left out", 60, lambda: f"benteng-flight/node-{node} is DOWN" in said()[before:])
    cluster.wait("the site has a leader", 60, cluster.leader)
    for way, newcomer in ({"SQL": lambda: cluster.sql(BALANCER, "SELECT 1")} | by_other_doors(cluster, BALANCER, "s3")).items():
        try:
            newcomer()
        except SystemExit as failed:
            refusals.append(f"without node {node}, by {way}: {failed}")
    cluster.start(node)
    cluster.wait(f"node {node} is taken again", 60, lambda: f"benteng-flight/node-{node} is UP" in said()[before:])
    cluster.settle(300)
    return refusals
