# SPDX-License-Identifier: Apache-2.0
"""No other limit overrides txn_ops_max or request_bytes_max, and a request above them gets its error."""

import base64
import http.client
import json
from typing import Any

import pytest

from harness.auth import enable_auth, log_in, refusal
from harness.client import rpc
from harness.ctl import run_ctl

pytestmark = pytest.mark.usefixtures("keyway_only")

TOO_MANY = "etcdserver: too many operations in txn request"


def make_limits(operations: int) -> list[str]:
    return ["[limits]", f"txn_ops_max = {operations}"]


def make_puts(keys: list[bytes], value: bytes) -> list[Any]:
    return [rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=value)) for key in keys]


@pytest.mark.slow
def test_a_user_compares_and_changes_as_many_keys_as_configured_through_a_follower(make_cluster: Any) -> None:
    count = 35_000
    cluster = make_cluster(3, check="cheap", limits=make_limits(count), election_ms=5000)
    leader, follower, _ = cluster.leader_first()
    keys = [b"a%d" % number for number in range(count)]
    leader.client.KV.Txn(rpc.TxnRequest(success=make_puts(keys, b"1")))
    enable_auth(leader.client)
    alice = [("token", log_in(follower, "alice", "of alice"))]
    compares = [rpc.Compare(key=key, target="VALUE", value=b"1") for key in keys]
    request = rpc.TxnRequest(compare=compares, success=make_puts(keys, b"2"))

    assert follower.client.KV.Txn(request, metadata=alice).succeeded

    for node in cluster:
        assert node.client.KV.Range(rpc.RangeRequest(key=keys[-1]), metadata=alice).kvs[0].value == b"2"
    request.success.extend(make_puts([b"a"], b"2"))
    assert refusal(lambda: follower.client.KV.Txn(request, metadata=alice)) == TOO_MANY


def post(node: Any, path: str, body: object, context: Any = None) -> tuple[int, Any]:
    """Sends the whole body before it reads, as most HTTP libraries do."""
    connection = (
        http.client.HTTPConnection(node.endpoint, timeout=120)
        if context is None
        else http.client.HTTPSConnection(node.endpoint, timeout=120, context=context)
    )
    connection.request("POST", path, json.dumps(body))
    response = connection.getresponse()
    result = response.status, json.load(response)
    connection.close()
    return result


def test_the_field_names_of_a_json_transaction_do_not_count_against_the_request_limit(
    make_cluster: Any,
) -> None:
    limits = [*make_limits(200_000), 'request_bytes_max = "256KiB"']
    node = make_cluster(1, tls="0", check="cheap", limits=limits).one
    compare = {"key": "YQ==", "target": "VERSION", "result": "EQUAL", "version": "0"}

    status, response = post(node, "/v3/kv/txn", {"compare": [compare] * 25_000})

    assert (status, response.get("succeeded")) == (200, True)


def test_an_oversized_request_over_tls_gets_its_error(make_cluster: Any) -> None:
    cluster = make_cluster(1, tls="1")
    body = {"key": "YQ==", "value": base64.b64encode(bytes(15_000_000)).decode()}

    status, error = post(cluster.one, "/v3/kv/put", body, cluster.client_files.context())

    assert status == 429 and "request_bytes_max" in error["message"]


def test_a_range_stream_is_sorted_by_its_target(make_cluster: Any) -> None:
    client = make_cluster(1, limits=make_limits(1000)).one.client
    keys = [b"k%03d" % number for number in range(1000)]
    puts = [
        operation
        for key, value in zip(keys, keys[::-1], strict=True)
        for operation in make_puts([key], value)
    ]
    client.KV.Txn(rpc.TxnRequest(success=puts))

    for limit in (0, 700):
        request = rpc.RangeRequest(key=b"k", range_end=b"l", sort_target="VALUE", limit=limit)
        parts = [message.range_response for message in client.KV.RangeStream(request)]
        found = [pair.key for part in parts for pair in part.kvs]
        assert found == sorted(found, reverse=True) and len(found) == (limit or 1000)
        assert found == [pair.key for pair in client.KV.Range(request).kvs]
        assert (parts[-1].count, parts[-1].more) == (1000, limit != 0)


def test_a_full_role_names_its_limit(make_cluster: Any) -> None:
    node = make_cluster(1).one
    run_ctl(node, "role", "add", "full")
    grant = ["role", "grant-permission", "full", "read"]
    for letter in "ab":
        run_ctl(node, *grant, letter * 100_000)

    assert "may have 256 KiB" in run_ctl(node, *grant, "c" * 100_000, code=1).stderr
