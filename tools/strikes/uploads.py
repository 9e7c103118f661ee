"""A node is replaced at a site where clients have begun many uploads and never ended them. Their parts were acknowledged:
the new node must hold them all, and serve while it fetches them."""

import concurrent.futures, random, re, signal, time, urllib.parse

from .cluster import Cluster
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
    with concurrent.futures.ThreadPoolExecutor(CLIENTS) as pool:
        shares = pool.map(lambda first: abandon(cluster, range(first, count, CLIENTS)), range(CLIENTS))
        uploads = [upload for share in shares for upload in share]
    print(f"{count} uploads have a part each", flush=True)

    leader = cluster.leader()
    lost = draw.choice([node for node in cluster.nodes if node != leader])
    cluster.signal(signal.SIGKILL, lost)
    fresh = cluster.join(replaces=lost)
    cluster.forget(lost)
    began, slowest, breaches = time.monotonic(), 0.0, []
    cluster.start(fresh)
    while not cluster.healed():
        asked = time.monotonic()
        if asked - began > HEAL_MAX:
            return f"{count} uploads", [*breaches, f"the new node is not filled within {HEAL_MAX:.0f} s"]
        if (status := s3.request(fresh, "PUT", "meanwhile")[0]) != 200:
            breaches.append(f"the new node answers {status} after {asked - began:.0f} s")
        slowest = max(slowest, time.monotonic() - asked)
        time.sleep(0.2)
    took = time.monotonic() - began

    held = next(node["disk"]["chunks"] for node in cluster.ask("status")["nodes"] if node["id"] == cluster.ids[fresh])
    if held != count:
        breaches.append(f"the new node holds {held} chunks of {count}")
    for key, upload, etag in draw.sample(uploads, min(count, COMPLETED)):
        part = f"<Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>"
        must(s3.request(fresh, "POST", key, f"<CompleteMultipartUpload>{part}</CompleteMultipartUpload>".encode(), upload))
        if must(s3.request(fresh, "GET", key))[1] != body(key):
            breaches.append(f"{key} has other bytes than its part had")
    return f"{count} uploads; whole after {took:.0f} s, the slowest write through the new node {slowest:.1f} s", breaches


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
