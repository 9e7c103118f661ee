"""Tokens of the Iceberg catalogue end with what they were given for."""

import contextlib
import http.client
import json
import urllib.parse
import urllib.request
import uuid

import pytest


@pytest.fixture
def ask(sql_site):
    """Asks the catalogue: returns the status and the document."""
    catalogue = urllib.parse.urlsplit(sql_site["BENTENG_ICEBERG_URL"])

    def ask(method, path, body=None, credential=None):
        with contextlib.closing(http.client.HTTPConnection(catalogue.netloc, timeout=60)) as link:
            link.request(method, f"/iceberg/v1/{path}", body, {"authorization": f"Bearer {credential}"} if credential else {})
            answer = link.getresponse()
            return answer.status, json.load(answer)

    return ask


def exchanged(ask, token, **more):
    form = {"grant_type": "urn:ietf:params:oauth:grant-type:token-exchange", "subject_token": token, **more}
    return ask("POST", "oauth/tokens", urllib.parse.urlencode(form).encode())


def test_a_token_ends_with_the_key_it_was_exchanged_for(sql_site, ask):
    catalogue = urllib.parse.urlsplit(sql_site["BENTENG_ICEBERG_URL"])

    def admin(method, path, body=None):
        headers = {"authorization": f"Bearer {sql_site['BENTENG_ADMIN_TOKEN']}"}
        request = urllib.request.Request(f"http://{catalogue.netloc}{path}", body, headers, method=method)
        with urllib.request.urlopen(request, timeout=60) as answer:
            return answer.read().decode()

    def refusals():
        lines = admin("GET", "/metrics").splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.startswith("benteng_http_logins_refused_total"))

    key = json.loads(admin("POST", "/admin/v1/keys", b"{}"))
    token = exchanged(ask, f"{key['access_key_id']}:{key['secret_access_key']}")[1]["access_token"]
    token = exchanged(ask, token)[1]["access_token"]
    assert ask("GET", "namespaces", credential=token)[0] == 200
    body = json.dumps({"namespace": [f"late_{uuid.uuid4().hex[:8]}"]}).encode()
    held = http.client.HTTPConnection(catalogue.netloc, timeout=60)
    head = {"authorization": f"Bearer {token}", "content-length": str(len(body)), "expect": "100-continue"}
    held.request("POST", "/iceberg/v1/namespaces", headers=head)
    assert held.sock.recv(100).startswith(b"HTTP/1.1 100"), "the caller is admitted"
    admin("DELETE", f"/admin/v1/keys/{key['access_key_id']}")
    held.send(body)
    assert held.getresponse().status == 401
    held.close()
    before = refusals()
    assert ask("GET", "namespaces", credential=token)[0] == 401
    assert exchanged(ask, token)[0] == 401
    assert refusals() >= before + 2


def test_no_token_for_a_long_form_or_for_what_is_no_user(sql_site, ask):
    key = f"{sql_site['AWS_ACCESS_KEY_ID']}:{sql_site['AWS_SECRET_ACCESS_KEY']}"
    assert exchanged(ask, key, scope="x" * (8 << 10))[1]["error"] == "invalid_request"
    assert exchanged(ask, sql_site["BENTENG_ADMIN_TOKEN"])[1]["error"] == "invalid_request"
