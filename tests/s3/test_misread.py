"""Requests that must not be taken for others, and small ones that must not become large."""

import base64
import hashlib
import urllib.parse
import urllib.request

import pytest

from raw import Raw
from test_bad_input import crc32, raw, says, untouched  # noqa: F401 (fixtures)

LONG_AGO = "Mon, 01 Jan 2001 00:00:00 GMT"


def md5(body):
    return {"content-md5": base64.b64encode(hashlib.md5(body).digest()).decode()}


def deletion(key):
    return f"<Delete><Object><Key>{key}</Key></Object></Delete>".encode()


def completion(parts):
    return f"<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>".encode()


def begin(client, bucket, **options):
    """Query and body that complete an upload of b"isi" to k."""
    upload = client.create_multipart_upload(Bucket=bucket, Key="k", **options)["UploadId"]
    tag = client.upload_part(Bucket=bucket, Key="k", UploadId=upload, PartNumber=1, Body=b"isi")["ETag"]
    return f"uploadId={upload}", completion(f"<Part><PartNumber>1</PartNumber><ETag>{tag}</ETag></Part>")


@pytest.mark.parametrize("names", ["a;A", ";".join(f"a{n}" for n in range(200))], ids=["twice", "many"])
def test_i7_signed_headers_are_bounded_before_the_key_is_looked_up(site, names):
    nobody = Raw.of(site, key="BTNOBODYATALL2345672")
    headers, _, _ = nobody.sign("GET", "/")
    headers["authorization"] = headers["authorization"].replace("SignedHeaders=", f"SignedHeaders={names};")
    says(nobody.send("GET", "/", headers), 400, "AuthorizationHeaderMalformed")


@pytest.mark.parametrize("kind, count", [("FULL_OBJECT", ""), ("COMPOSITE", "-1"), ("COMPOSITE", "")])
def test_the_sum_of_a_completion_is_that_of_the_object(raw, client, bucket, kind, count):
    query, body = begin(client, bucket, ChecksumAlgorithm="CRC32", ChecksumType=kind)
    right = crc32(b"isi") if kind == "FULL_OBJECT" else crc32(base64.b64decode(crc32(b"isi")))

    def complete(value, document):
        headers = {"x-amz-checksum-crc32": value + count, "x-amz-checksum-type": kind, **md5(document)}
        return raw.request("POST", f"/{bucket}/k", query, headers, body)

    says(complete(crc32(body), body), 400, "BadDigest")
    says(complete(right, b"another"), 400, "BadDigest")
    answer = complete(right, body)
    assert answer.status == 200 and right.encode() in answer.body, answer


def test_a_deletion_is_no_completion(raw, untouched):
    headers = {"x-amz-checksum-crc32": crc32(b"another")}
    says(raw.request("POST", f"/{untouched}", "delete&uploadId=1", headers, deletion("k")), 400, "BadDigest")


def test_i7_elements_are_counted_before_they_are_parsed(raw):
    fields = ["ETag"] + [f"Checksum{kind}" for kind in ("CRC32", "CRC32C", "CRC64NVME", "SHA1", "SHA256")]
    full = "<Part><PartNumber>1</PartNumber>" + "".join(f"<{name}>0</{name}>" for name in fields) + "</Part>"
    send = lambda parts: raw.request("POST", "/no-such-bucket/k", "uploadId=1", body=completion(parts))
    says(send(full * 10_000), 404, "NoSuchBucket")
    says(send("<Part/>" * 100_000), 400, "MalformedXML")


def test_i7_tags_are_counted_before_they_are_compared(raw, untouched):
    answer = raw.request("PUT", f"/{untouched}/k", headers={"x-amz-tagging": "&".join("abcdefghijka")})
    assert answer.code == "InvalidTag" and b"greater than 10" in answer.body, answer


def test_i7_stored_headers_are_bounded_together(raw, bucket):
    most = {"content-type": "t" * 4096, "cache-control": "c" * 4096}
    assert raw.request("PUT", f"/{bucket}/k", headers=most).status == 200
    # What a copy takes from its source is not counted.
    copy = {"x-amz-copy-source": f"{bucket}/k", "expires": "0"}
    assert raw.request("PUT", f"/{bucket}/copy", headers=copy).status == 200
    for method, query in [("PUT", ""), ("POST", "uploads")]:
        says(raw.request(method, f"/{bucket}/k", query, {**most, "expires": "0"}), 400, "RequestHeaderSectionTooLarge")


@pytest.mark.parametrize("write", ["put", "delete", "copy", "complete"])
def test_i8_no_condition_of_a_write_is_dropped(raw, client, untouched, write):
    method = {"delete": "DELETE", "complete": "POST"}.get(write, "PUT")
    query, body = begin(client, untouched) if write == "complete" else ("", b"")
    headers = {"x-amz-copy-source": f"{untouched}/k", "x-amz-metadata-directive": "REPLACE"} if write == "copy" else {}
    conditions = [
        ({"if-unmodified-since": LONG_AGO}, 501),
        ({"if-unmodified-since": LONG_AGO, "if-match": '"another"'}, 412),
        ({"if-match": '"\xe9"'}, 400),
        ({"if-match": ""}, 400),
        ({"if-none-match": "*"}, 501) if write == "delete" else ({"if-none-match": "*\xa0"}, 400),
    ]
    send = lambda condition: raw.request(method, f"/{untouched}/k", query, headers, body, unsigned=condition).status
    assert [send(condition) for condition, _ in conditions] == [status for _, status in conditions]


@pytest.mark.parametrize("name", ["match", "none-match", "unmodified-since"])
def test_i8_no_condition_on_a_source_is_dropped(raw, untouched, name):
    path, name = f"/{untouched}/copy", f"x-amz-copy-source-if-{name}"
    headers, _, _ = raw.sign("PUT", path, headers={"x-amz-copy-source": f"{untouched}/k", name: "é"})
    # It is signed as UTF-8.
    says(raw.send("PUT", path, {**headers, name: "é".encode().decode("latin-1")}), 400, "InvalidArgument")


def test_a_read_bears_odd_tags(raw, untouched):
    for tag, status in [("", 200), ('"\xe9"', 412)]:
        assert raw.request("GET", f"/{untouched}/k", unsigned={"if-match": tag}).status == status


@pytest.mark.parametrize("where", ["header", "query"])
@pytest.mark.parametrize("value", ["=?=", "=?UTF-8?B?YQ==?= =?=", "\u2003=?="])
def test_half_an_encoded_word_is_no_panic(raw, where, value):
    query = f"?Signature=s&x-amz-meta-a={urllib.parse.quote(value)}" if where == "query" else ""
    headers = {} if query else {"x-amz-meta-a": value.encode().decode("latin-1")}
    says(raw.send("PUT", f"/any-bucket/k{query}", {"host": raw.host, **headers}), 400, "InvalidArgument")


@pytest.mark.parametrize("key", ["k<![CDATA[&lama]]>", "k<!DOCTYPE lama>"])
def test_i8_no_piece_of_a_key_is_dropped(raw, untouched, key):
    says(raw.request("POST", f"/{untouched}", "delete", md5(deletion(key)), deletion(key)), 400, "MalformedXML")


@pytest.mark.parametrize("key", ["k<!-- c -->lama", "k<?p i?>lama"])
def test_i8_a_key_goes_on_behind_a_comment(raw, untouched, key):
    answer = raw.request("POST", f"/{untouched}", "delete", md5(deletion(key)), deletion(key))
    assert b"<Deleted><Key>klama</Key>" in answer.body, answer


def test_i8_the_name_that_a_client_gives_an_operation_decides_nothing(raw, client, untouched):
    query, _ = begin(client, untouched)
    assert raw.request("DELETE", f"/{untouched}/k", f"{query}&x-id=DeleteObject").status == 204
    assert raw.request("GET", f"/{untouched}/k", "x-id=MadeUp").body == b"before"


def test_control_characters_in_listings_are_no_internal_error(raw, client, bucket):
    client.put_object(Bucket=bucket, Key="a\x01/k", Body=b"")
    upload = client.create_multipart_upload(Bucket=bucket, Key="a\x01/k")["UploadId"]
    for path, query in [(bucket, "delimiter=%2F"), (bucket, "delimiter=%2F&list-type=2"), (bucket, "uploads"), ("", "prefix=a%01")]:
        answer = raw.request("GET", f"/{path}", query)
        assert answer.status == 200 and b">a&#x1;" in answer.body, answer
    says(raw.request("GET", f"/{bucket}", "max-keys=%01"), 400, "InvalidArgument")
    # botocore asks for uploads without an encoding, and calls what XML 1.0 does not allow a 500. Nor can DeleteObjects name the key.
    client.abort_multipart_upload(Bucket=bucket, Key="a\x01/k", UploadId=upload)
    client.delete_object(Bucket=bucket, Key="a\x01/k")


def test_stored_headers_come_back_though_they_are_not_ascii(raw, site, bucket):
    said = {"content-type": 'text/csv; name="ü"', "content-disposition": 'attachment; filename="ü.csv"'}
    signed, _, _ = raw.sign("PUT", f"/{bucket}/k", headers={**said, "content-length": 0})
    # Signed as UTF-8, and `Raw` sends and reads Latin-1.
    sent = {name: value.encode().decode("latin-1") for name, value in signed.items()}
    assert raw.send("PUT", f"/{bucket}/k", sent).status == 200
    for method in ("GET", "HEAD"):
        answer = raw.request(method, f"/{bucket}/k")
        assert [answer.headers[name] for name in said] == [sent[name] for name in said], answer
        wished = raw.request(method, f"/{bucket}/k", "response-content-disposition=%C3%A9")
        assert wished.headers["content-disposition"].encode("latin-1") == "é".encode(), wished
    says(raw.request("GET", f"/{bucket}/k", "response-content-disposition=a%0D%0Ab"), 400, "InvalidArgument")
    url = f"{site['BENTENG_ADMIN_URL']}/admin/v1/buckets/{bucket}/object?key=k"
    request = urllib.request.Request(url, headers={"authorization": f"Bearer {site['BENTENG_ADMIN_TOKEN']}"})
    with urllib.request.urlopen(request, timeout=60) as answer:
        assert answer.headers["content-type"] == sent["content-type"]
