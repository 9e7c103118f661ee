"""Whether all replicas have come to the same rows (I6)."""

import json, os, subprocess, time

SCRUB_MAX = 1800


def alike(site):
    """Scrubs a whole site. Breaches."""
    began = time.monotonic()
    env = {**os.environ, "BENTENG_ADMIN_URL": site.env[f"BENTENG_NODE_{site.nodes[0]}_HTTP_URL"],
           "BENTENG_ADMIN_TOKEN": site.env["BENTENG_ADMIN_TOKEN"]}
    done = subprocess.run([site.binary, "scrub", "run", "--wait", "--output", "json"], env=env, stdout=subprocess.PIPE,
                          timeout=SCRUB_MAX, check=True)
    took, breaches = time.monotonic() - began, []
    lines = json.loads(done.stdout)["nodes"]
    for line in lines:
        differing, ago = line["scrub"]["rows_differing"], line["scrub"]["rows_compared_seconds"]
        if differing or ago is None or ago > took + 1:
            breaches.append(f"node {line['node']}: {differing} rows differ; all were compared {ago} s ago")
    print(f"{len(lines)} replicas scrubbed and compared in {took:.0f} s, {len(breaches)} breaches", flush=True)
    return breaches
