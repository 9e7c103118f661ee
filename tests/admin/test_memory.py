"""A node knows how much memory it has, and its cache gives way near the bound (I7, decision 0062)."""

import re

from processes import Site, page, until


def gauge(node, name):
    """MiB."""
    return float(re.search(rf"^benteng_{name}_bytes (\S+)$", page(node, "/metrics"), re.M)[1]) / (1 << 20)


def test_i7_the_cache_gives_way_near_the_bound_and_the_node_serves_on(binary, tmp_path):
    with Site(binary, tmp_path) as site:
        node = site.found(more="memory_mib = 4096\n")
        assert 10 < gauge(node, "memory_resident") < gauge(node, "memory_bound") == 4096
        assert gauge(node, "kv_cache_allowed") == 16
        node.s3().create_bucket(Bucket="arsip")
        node.s3().put_object(Bucket="arsip", Key="k", Body=b"isi")
        node.end()
        node.env = {"BENTENG_LIMITS__MEMORY_MIB": "100"}
        node.start()
        until("the node", node.is_ready)
        until("a smaller cache", lambda: gauge(node, "kv_cache_allowed") == 2)
        assert node.s3().get_object(Bucket="arsip", Key="k")["Body"].read() == b"isi"
