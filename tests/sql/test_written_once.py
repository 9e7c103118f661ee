"""The bytes of a table's file never change, whatever the checksums of other bytes say (L4)."""

import base64
import random
import zlib

import pytest
from botocore.exceptions import ClientError

PART = 5 << 20


def twins(size):
    """Two bodies of one length and one CRC32: what ends with its own CRC has always the same."""
    heads = (random.Random(seed).randbytes(size - 4) for seed in (1, 2))
    honest, forged = (head + zlib.crc32(head).to_bytes(4, "little") for head in heads)
    assert honest != forged and crc(honest) == crc(forged)
    return honest, forged


def crc(body):
    return base64.b64encode(zlib.crc32(body).to_bytes(4, "big")).decode()


@pytest.fixture
def file(catalog, space, connection):
    connection.execute(f"CREATE TABLE {space}.t AS SELECT 1 AS a")
    bucket, folder = catalog.load_table((space, "t")).location().removeprefix("s3://").split("/", 1)
    return {"Bucket": bucket, "Key": f"{folder}/data/tetap.parquet"}


def put(s3, file, body, **more):
    return s3.put_object(**file, Body=body, ChecksumCRC32=crc(body), **more)["ETag"]


def uploaded(s3, file, body):
    """The arguments of a completion."""
    id = s3.create_multipart_upload(**file, ChecksumAlgorithm="CRC32", ChecksumType="FULL_OBJECT")["UploadId"]
    parts = []
    for number, piece in enumerate((body[:PART], body[PART:]), 1):
        part = {"PartNumber": number, "ChecksumCRC32": crc(piece)}
        parts.append({**part, "ETag": s3.upload_part(**file, **part, UploadId=id, Body=piece)["ETag"]})
    return {**file, "UploadId": id, "MultipartUpload": {"Parts": parts}}


def stands(s3, file, body, etag):
    got = s3.get_object(**file)
    return got["Body"].read() == body and got["ETag"] == etag


@pytest.mark.parametrize("size", [100, 100_000], ids=["inline", "chunks"])
def test_l4_a_forged_put_or_copy_replaces_no_file(sql_s3, file, bucket, size):
    honest, forged = twins(size)
    etag = put(sql_s3, file, honest)
    with pytest.raises(ClientError, match="AccessDenied"):
        put(sql_s3, file, forged)
    with pytest.raises(ClientError, match="AccessDenied"):
        put(sql_s3, file, forged, IfMatch=etag)
    ordinary = {"Bucket": bucket, "Key": "kembar"}
    put(sql_s3, ordinary, honest)
    assert sql_s3.copy_object(**file, CopySource=ordinary)["CopyObjectResult"]["ETag"] == etag
    assert stands(sql_s3, ordinary, forged, put(sql_s3, ordinary, forged))
    with pytest.raises(ClientError, match="AccessDenied"):
        sql_s3.copy_object(**file, CopySource=ordinary)
    sql_s3.delete_object(**ordinary)
    assert stands(sql_s3, file, honest, etag)

    assert put(sql_s3, file, honest) == put(sql_s3, file, honest, IfMatch=etag) == etag
    for condition in ({"IfNoneMatch": "*"}, {"IfMatch": f'"{"0" * 32}"'}):
        with pytest.raises(ClientError, match="PreconditionFailed"):
            put(sql_s3, file, honest, **condition)


def test_l4_a_forged_upload_replaces_no_file(sql_s3, file):
    honest, forged = twins(PART + 100)
    etag = sql_s3.complete_multipart_upload(**uploaded(sql_s3, file, honest))["ETag"]
    other = uploaded(sql_s3, file, forged)
    with pytest.raises(ClientError, match="AccessDenied"):
        sql_s3.complete_multipart_upload(**other)
    sql_s3.abort_multipart_upload(**file, UploadId=other["UploadId"])

    again = uploaded(sql_s3, file, honest)
    for _ in range(2):
        assert sql_s3.complete_multipart_upload(**again)["ETag"] == etag
    assert not sql_s3.list_multipart_uploads(Bucket=file["Bucket"], Prefix=file["Key"]).get("Uploads")
    # Cut otherwise, the two cannot be told apart: both are told what stands.
    assert put(sql_s3, file, honest) == put(sql_s3, file, forged) == etag
    assert stands(sql_s3, file, honest, etag)
