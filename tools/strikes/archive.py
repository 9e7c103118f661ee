"""Objects that are written once, before a strike, and each read back after it."""

import random
from concurrent.futures import ThreadPoolExecutor

from .s3 import S3

# More than a log keeps: only the states have them.
ARCHIVED = 32_000
CLIENTS = 16


def archive(site, node, method):
    """Writes them through a node, or reads them back; breaches."""
    def share(first):
        s3 = S3(site)
        for n in range(first, ARCHIVED, CLIENTS):
            body = random.Random(n).randbytes(1000)
            status, _, found = s3.request(node, method, f"archive/{n}", body if method == "PUT" else b"")
            if status != 200 or (method == "GET" and found != body):
                yield f"{method} archive/{n} through node {node}: status {status}, {len(found)} bytes"

    with ThreadPoolExecutor(CLIENTS) as pool:
        return sum(pool.map(list, map(share, range(CLIENTS))), [])
