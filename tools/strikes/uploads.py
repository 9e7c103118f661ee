"""A node is replaced at a site where clients have begun many uploads and never ended them. Their parts were acknowledged:
the new node must hold them all, and serve while it fetches them.

One more copy of each part may not cost the site more processor time than it took to begin the uploads and store all three.
Work that grows with uploads times parts breaks that on a fast machine as on a slow one."""

import concurrent.futures, random, re, signal, time, urllib.parse

from .cluster import Cluster
from .process import taken_by
from .s3 import S3

CLIENTS = 16
COMPLETED = 200
HEAL_MAX = 900.0


def run(binary, folder, options, draw):
    # Three nodes share this machine, as those of `benteng dev` do.
    cluster = Cluster(binary, folder, limits="[limits]\nworkers = 1\n")
    try:
        cluster.form()
        cluster.add()
        cluster.add()
        cluster.wait("three nodes vote", HEAL_MAX, cluster.healed)
        return strike(cluster, options.count or 20_000, draw)
    finally:
        cluster.stop()


def strike(cluster, count, draw):
    s3 = S3(cluster)
    must(s3.request(cluster.nodes[0], "PUT", ""))
    before = taken_by(cluster)
    with concurrent.futures.ThreadPoolExecutor(CLIENTS) as pool:
        shares = pool.map(lambda first: abandon(cluster, range(first, count, CLIENTS)), range(CLIENTS))
        uploads = [upload for share in shares for upload in share]
    budget = taken_by(cluster) - before
    print(f"{count} uploads have a part each, for {budget:.0f} s of processor time", flush=True)

    leader = cluster.leader()
    lost = draw.choice([node for node in cluster.nodes if node != leader])
    cluster.signal(signal.SIGKILL, lost)
    fresh = cluster.join(replaces=lost)
    cluster.forget(lost)
    began, slowest, breaches = time.monotonic(), 0.0, []
    cluster.start(fresh)
    before = taken_by(cluster)
    while not cluster.healed():
        asked = time.monotonic()
        if asked - began > HEAL_MAX:
            return f"{count} uploads", [*breaches, f"the new node is not filled within {HEAL_MAX:.0f} s"]
        if taken_by(cluster) - before > budget:
            return f"{count} uploads", [*breaches, f"filling takes more than the {budget:.0f} s of processor time that storing took"]
        if (status := s3.request(fresh, "PUT", "meanwhile")[0]) != 200:
            breaches.append(f"the new node answers {status} after {asked - began:.0f} s")
        slowest = max(slowest, time.monotonic() - asked)
        time.sleep(0.2)
    took, cost = time.monotonic() - began, (taken_by(cluster) - before) / budget

    held = next(node["disk"]["chunks"] for node in cluster.ask("status")["nodes"] if node["id"] == cluster.ids[fresh])
    if held != count:
        breaches.append(f"the new node holds {held} chunks of {count}")
    for key, upload, etag in draw.sample(uploads, min(count, COMPLETED)):
        part = f"<Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>"
        must(s3.request(fresh, "POST", key, f"<CompleteMultipartUpload>{part}</CompleteMultipartUpload>".encode(), upload))
        if must(s3.request(fresh, "GET", key))[1] != body(key):
            breaches.append(f"{key} has other bytes than its part had")
    return (f"{count} uploads; whole after {took:.0f} s and {cost:.0%} of the processor time of storing them, "
            f"the slowest write through the new node {slowest:.1f} s"), breaches


def abandon(cluster, numbers):
    """Begins uploads and sends one part of each: their keys, the queries that name them, and the parts' ETags."""
    s3, nodes, uploads = S3(cluster), cluster.nodes, []
    for number in numbers:
        node, key = nodes[number % len(nodes)], f"abandoned/{number}"
        _, found = must(s3.request(node, "POST", key, query="uploads="))
        upload = "uploadId=" + urllib.parse.quote(re.search(rb"<UploadId>(.+?)</UploadId>", found)[1], safe="")
        headers, _ = must(s3.request(node, "PUT", key, body(key), f"partNumber=1&{upload}"))
        uploads.append((key, upload, headers["ETag"]))
    return uploads


def body(key):
    return random.Random(key).randbytes(1000)


def must(answer):
    """Headers and body of a good answer."""
    status, headers, found = answer
    if status != 200:
        raise SystemExit(f"a site that is whole answers {status}: {found[:300]!r}")
    return headers, found
