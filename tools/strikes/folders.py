"""After an upgrade from a release without the index of folders it is built under load, and that release runs no more
(decision 0072)."""

import re, signal, time, urllib.parse

from .bench import bench
from .listing import delete
from .s3 import S3

BUCKET, OBJECTS = "lemari", 20_000
INDEXED_MAX, REFUSED_MAX = 180, 60
# Lines of a node's log.
AWAITED, BEGUN, WHOLE = "all members know the index of folders", "index of folders is being built", "index of folders is whole"


def logged(cluster, text):
    return any(text in (cluster.dir / f"node-{node}.log").read_text(errors="replace") for node in cluster.processes)


def index(cluster, load):
    """All nodes of `cluster` run this release, and `load` runs. Breaches; none if the previous one has the index, too."""
    if not logged(cluster, AWAITED):
        print("the previous release has formed the site with an index of folders", flush=True)
        return []
    if logged(cluster, BEGUN):
        return ["the index of folders was begun while there was to be a way back"]
    bench(cluster, "put", "--bucket", BUCKET, "--size", "64", "--concurrency", "32", "--requests", str(OBJECTS),
          "--seconds", "600", "--keep", "--prefix", "")
    s3, nodes = S3(cluster, BUCKET), cluster.nodes
    for node in nodes:
        with open(cluster.dir / f"node-{node}.toml", "a") as config:
            config.write("index_after_hours = 0\n")
    # Its workers need a node to ask.
    load.stop()
    cluster.signal(signal.SIGTERM, *nodes)
    cluster.start(*nodes)
    load.start()
    cluster.wait("the index of folders is begun", INDEXED_MAX, lambda: logged(cluster, BEGUN))
    began, turns = time.monotonic(), 0
    # Folders go and come, all over the bucket.
    while not logged(cluster, WHOLE):
        if time.monotonic() > began + INDEXED_MAX:
            return [f"the index of folders is not whole after {INDEXED_MAX} s"]
        folder = f"{turns * 37 % 256:02x}"
        delete(s3, nodes[0], [b"<Key>%s</Key>" % key.encode() for key in lines(s3, nodes[0], {"prefix": f"{folder}/"})])
        s3.request(nodes[1], "PUT", f"{folder}-baru/akta", b"akta")
        turns += 1
    print(f"{OBJECTS} objects were indexed in {time.monotonic() - began:.1f} s, beside {turns} folders that went and came", flush=True)
    breaches = refused(cluster, nodes[1])
    # The connection to that node is gone.
    s3 = S3(cluster, BUCKET)
    expected = sorted({key[:key.index("/") + 1] for key in lines(s3, nodes[0], {})})
    for node in nodes:
        listed = lines(s3, node, {"delimiter": "/", "max-keys": "50"})
        if listed != expected:
            breaches.append(f"node {node} lists {len(listed)} folders of {len(expected)}: {set(listed) ^ set(expected)}")
    return breaches


def refused(cluster, node):
    """The previous release would write objects and leave the index as it is: it ends, and this one goes on. Breaches."""
    cluster.signal(signal.SIGTERM, node)
    cluster.binary = cluster.binaries["previous"]
    config = cluster.dir / f"node-{node}.toml"
    config.write_text(config.read_text().replace("index_after_hours = 0\n", ""))
    cluster.launch(node)
    cluster.binary = cluster.binaries["this"]
    cluster.wait("the previous release ends", REFUSED_MAX, lambda: node not in cluster.nodes)
    said = (cluster.dir / f"node-{node}.log").read_text(errors="replace")[-2000:]
    print(f"the previous release has ended: {said.splitlines()[-1]}", flush=True)
    cluster.start(node)
    return [] if re.search(r"clock.*version 3 is unknown", said) else [f"the previous release has ended for another cause: {said}"]


def lines(s3, node, query):
    """All keys and common prefixes of a listing."""
    found, more = [], {}
    while True:
        text = urllib.parse.urlencode(sorted({"list-type": "2", **query, **more}.items()), quote_via=urllib.parse.quote)
        status, _, body = s3.request(node, "GET", "", query=text)
        if status != 200:
            raise SystemExit(f"a page is refused: {status} {body[:300]!r}")
        found += re.findall(r"(?:<Key>|<CommonPrefixes><Prefix>)([^<]+)", body.decode())
        token = re.search(r"<NextContinuationToken>([^<]+)", body.decode())
        if not token:
            return found
        more = {"continuation-token": token[1]}
