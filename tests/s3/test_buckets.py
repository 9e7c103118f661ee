"""A bucket's name means the same through every node, also right after it was given up or has changed hands (I2)."""

import uuid

import pytest

from raw import Raw
from sdk import admin


def doors(site, **who):
    """One client for each node."""
    return [Raw.of(site, endpoint=url, **who) for name, url in sorted(site.items()) if name.endswith("_S3_URL")]


@pytest.mark.parametrize("method, query", [("HEAD", ""), ("GET", "location="), ("GET", "versioning="), ("GET", "max-keys=0")])
def test_a_deleted_bucket_is_gone_through_every_node(site, method, query):
    for door in doors(site) * 3:
        path = f"/t-{uuid.uuid4().hex[:20]}"
        assert door.request("PUT", path).status == 200
        assert door.request(method, path, query).status == 200
        assert door.request("DELETE", path).status == 204
        assert door.request(method, path, query).status == 404


@pytest.fixture
def systems(site):
    """Two applications, each with a client for each node."""
    names = [f"t-{uuid.uuid4().hex[:16]}" for _ in range(2)]
    for name in names:
        admin(site, "POST", "users", {"name": name, "roles": ["sistem"]})
    keys = [admin(site, "POST", "keys", {"user": name}) for name in names]
    yield [doors(site, key=key["access_key_id"], secret=key["secret_access_key"]) for key in keys]
    for name in names:
        admin(site, "DELETE", f"users/{name}")


def test_a_name_that_was_given_up_is_nobodys_and_then_its_new_owners(systems):
    for former, later in list(zip(*systems)) * 3:
        path = f"/t-{uuid.uuid4().hex[:20]}"
        assert former.request("PUT", path).status == 200
        assert later.request("GET", f"{path}/k").code == "AccessDenied"
        assert former.request("DELETE", path).status == 204
        assert later.request("GET", f"{path}/k").code == "NoSuchBucket"
        assert later.request("PUT", path).status == 200
        assert former.request("DELETE", path).code == "AccessDenied"
        assert later.request("DELETE", path).status == 204
