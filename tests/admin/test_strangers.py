"""Who has not logged in cannot flood the log."""

import json
import urllib.error
import urllib.request

import pytest
from botocore.exceptions import ClientError
from processes import Site, until

ROUNDS, STRANGERS = 300, 4


def test_i7_a_flood_of_strangers_is_counted_and_every_line_of_a_user_stays(binary, tmp_path):
    with Site(binary, tmp_path) as site:
        node = site.found()
        ani = node.s3()
        ani.create_bucket(Bucket="arsip")
        for _ in range(ROUNDS):
            for _ in range(STRANGERS):
                with pytest.raises(urllib.error.HTTPError, match="403") as refused:
                    urllib.request.urlopen(f"http://127.0.0.1:{node.ports['s3']}/arsip/none", timeout=30)
                refused.value.close()
            with pytest.raises(ClientError, match="NoSuchKey"):
                ani.get_object(Bucket="arsip", Key="none")

        def lines(**fields):
            # The last one may be half written.
            whole = [json.loads(line) for line in node.said().split("\n")[:-1] if line.startswith("{")]
            return [line for line in whole if fields.items() <= line.items()]

        def left_out():
            return sum(line["lines"] for line in lines(message="lines about strangers were left out", like="S3 request"))

        until("every line of the user", lambda: len(lines(principal="ani", status=404)) == ROUNDS)
        until("the count", lambda: len(lines(principal="anonymous", status=403)) + left_out() == ROUNDS * STRANGERS)
        assert left_out() > 0 and len(lines(stranger=True, status=403)) >= 100
