# SPDX-License-Identifier: Apache-2.0
"""A few bytes ask for much of a store of large values, and the client does not read the answer."""

import base64
import json
import os
import pathlib
import re
import urllib.error
import urllib.request

import grpc
import pytest

from harness import loadgen, paths, pki
from harness.client import rpc

VALUES = 40
ALL = {"key": b"v", "range_end": b"w"}
FIRST_BY_VALUE = rpc.RangeRequest(**ALL, limit=1, keys_only=True, sort_target="VALUE", sort_order="ASCEND")
PUT = rpc.RequestOp(request_put=rpc.PutRequest(key=b"other"))


@pytest.fixture
def empty_node(kind, make_cluster):
    if kind == "etcd" or pki.is_on():
        pytest.skip("about Keyway's budgets, asked in plain text")
    # The node's time limit for a request grows with the election timeout.
    return make_cluster(1, check="cheap", election_ms=30_000, limits=["[cache]", 'bytes = "1MiB"']).one


@pytest.fixture
def node(empty_node):
    for i in range(VALUES):
        empty_node.client.put(b"v%02d" % i, os.urandom(1 << 20))
    return empty_node


def assert_peak_below(node, mib):
    peak = re.search(r"VmHWM:\s+(\d+)", pathlib.Path(f"/proc/{node.pid}/status").read_text())
    assert paths.SANITIZED or int(peak[1]) >> 10 < mib  # A sanitizer takes memory of its own.


def refusal(call, request):
    with pytest.raises(grpc.RpcError) as refused:
        call(request, timeout=60 * paths.SLOWNESS)
    return refused.value.details()


def refusal_by_json(node, body):
    with pytest.raises(urllib.error.HTTPError) as refused:
        urllib.request.urlopen(f"http://{node.endpoint}/v3/kv/txn", body.encode(), timeout=60 * paths.SLOWNESS)
    return json.load(refused.value)["message"]


def test_ranges_for_the_first_by_value_do_not_fill_the_memory(node):
    """Each counted as one small key, and held thirty values."""
    for _ in range(8):
        node.client.get(b"other")

    call, request = node.client.channel.unary_unary("/etcdserverpb.KV/Range"), FIRST_BY_VALUE.SerializeToString()
    for one in [call.future(request, timeout=120) for _ in range(100 // paths.SLOWNESS)]:
        assert len(rpc.RangeResponse.FromString(one.result()).kvs) == 1

    assert_peak_below(node, 600)


def differs(**keys):
    return rpc.Compare(**keys, result="NOT_EQUAL", target="VALUE", value=b"x")


COMPARED = VALUES // paths.SLOWNESS
ALL_DIFFER = [differs(key=b"v", range_end=b"v%02d" % COMPARED)]
EACH_DIFFERS = [differs(key=b"v%02d" % i) for i in range(COMPARED)]
OF_ALL_VALUES = {"range": rpc.TxnRequest(compare=ALL_DIFFER), "compares": rpc.TxnRequest(compare=EACH_DIFFERS)}


@pytest.mark.parametrize("shape", OF_ALL_VALUES)
def test_values_that_are_read_ahead_do_not_fill_the_memory(node, shape):
    """Each transaction gathered all before it looked at one, and no budget knew of them."""
    call = node.client.channel.unary_unary("/etcdserverpb.KV/Txn")
    request = OF_ALL_VALUES[shape].SerializeToString()

    for one in [call.future(request, timeout=120) for _ in range(48 // paths.SLOWNESS)]:
        assert rpc.TxnResponse.FromString(one.result()).succeeded

    assert_peak_below(node, 600)


NEWEST = rpc.RangeRequest(key=b"k", range_end=b"l", limit=1, sort_target="MOD", sort_order="DESCEND")
OF_FEW_PLACES = {
    "long command": rpc.TxnRequest(compare=ALL_DIFFER, success=[PUT]),
    "large records": rpc.TxnRequest(compare=EACH_DIFFERS, success=[PUT]),
    "late range": rpc.TxnRequest(success=[PUT, rpc.RequestOp(request_range=NEWEST)]),
    "reads of the engine": OF_ALL_VALUES["compares"],
}


@pytest.mark.parametrize("shape", OF_FEW_PLACES)
def test_a_request_does_not_wait_for_all_that_another_client_has_sent(node, shape):
    """A lock took 35 s."""
    keys, count = 200_000 // paths.SLOWNESS, 1000
    if shape == "late range":
        loadgen.run(node.endpoint, "--mode", "put", "-c", 4, "-m", 50, "--order", "sequential", "--prefix", "k", "--count", keys)
    with grpc.insecure_channel(node.endpoint, [("grpc.use_local_subchannel_pool", 1)]) as greedy:
        call, request = greedy.unary_unary("/etcdserverpb.KV/Txn"), OF_FEW_PLACES[shape]
        flood = [call.future(request.SerializeToString()) for _ in range(count)]
        call(rpc.TxnRequest(success=[PUT]).SerializeToString(), timeout=60)  # So all have arrived.
        waiting = [one for one in flood if not one.done()]

        assert node.client.KV.Txn(request, timeout=60).succeeded

        assert sum(one.done() for one in waiting) < len(waiting) / 2


def test_a_transaction_does_not_get_the_store_a_hundred_times(node):
    ranges = [rpc.RequestOp(request_range=rpc.RangeRequest(**ALL))] * 100

    assert "exceeds 256 MiB" in refusal(node.client.KV.Txn, rpc.TxnRequest(success=ranges))
    assert "was applied" in refusal(node.client.KV.Txn, rpc.TxnRequest(success=[PUT, *ranges]))

    assert node.client.get(b"other").count == 1
    assert_peak_below(node, 900)


def test_a_transaction_does_not_get_what_is_in_memory_a_hundred_times(empty_node, make_cluster, label):
    """It ended within one slice, and only between slices was its reply looked at."""
    client = make_cluster(1, name=f"{label}-cached", check="cheap").one.client
    for i in range(3):
        client.put(b"v%d" % i, os.urandom(1 << 20))
    ranges = [rpc.RequestOp(request_range=rpc.RangeRequest(**ALL))] * 100

    assert "exceeds 256 MiB" in refusal(client.KV.Txn, rpc.TxnRequest(success=ranges))


def test_a_write_cannot_have_all_values_sorted_a_hundred_times(node):
    request = rpc.TxnRequest(success=[PUT] + [rpc.RequestOp(request_range=FIRST_BY_VALUE)] * 100)

    assert refusal(node.client.KV.Txn, request) == "etcdserver: too many operations in txn request"


def test_a_stranger_does_not_learn_by_that_refusal_where_keys_are(node):
    node.client.Auth.UserAdd(rpc.AuthUserAddRequest(name="root", password="of root"))
    node.client.Auth.UserGrantRole(rpc.AuthUserGrantRoleRequest(user="root", role="root"))
    node.client.Auth.AuthEnable(rpc.AuthEnableRequest())

    for keys in (ALL, {"key": b"x", "range_end": b"y"}):
        request = rpc.TxnRequest(compare=[rpc.Compare(**keys, target="VALUE")] * 100, success=[PUT])
        assert refusal(node.client.KV.Txn, request) == "etcdserver: user name is empty"


def test_a_long_answer_is_not_copied_into_json(node):
    everything = {"request_range": {name: base64.b64encode(key).decode() for name, key in ALL.items()}}
    body = json.dumps({"success": [everything] * 2}).encode()

    with urllib.request.urlopen(f"http://{node.endpoint}/v3/kv/txn", body, timeout=60 * paths.SLOWNESS) as reply:
        responses = json.load(reply)["responses"]

    assert_peak_below(node, 200)  # The response has 80 MiB, and its JSON 107 MiB.
    stored = [pair.value for pair in node.client.KV.Range(rpc.RangeRequest(**ALL)).kvs]
    returned = [[base64.b64decode(pair["value"]) for pair in one["response_range"]["kvs"]] for one in responses]
    assert len(stored) == VALUES and returned == [stored] * 2


def test_deeply_nested_json_is_refused(empty_node):
    node = empty_node
    assert "repeated message field success" in refusal_by_json(node, '{"success":' + "[" * 100 + "]" * 100 + "}")
    assert "invalid JSON at byte 2" in refusal_by_json(node, """{'"':1,"x":""" + "[" * 100 + "]" * 100 + "}")
    assert "more than 10000 levels" in refusal_by_json(node, '{"x":' + "[" * 10000 + "]" * 10000 + "}")


def test_listings_of_leases_that_are_given_up_do_not_end_the_node(empty_node):
    """They were taken out of the lease table on another thread, which ThreadSanitizer sees."""
    node = empty_node
    loadgen.run(node.endpoint, "--mode", "grant", "-c", 4, "-m", 20, "--count", 100_000 // paths.SLOWNESS)
    leases, call = node.client.Lease, node.client.channel.unary_unary("/etcdserverpb.Lease/LeaseLeases")

    for _ in range(20):
        lists = [call.future(b"") for _ in range(8)]
        leases.LeaseGrant(rpc.LeaseGrantRequest(TTL=3600))
        for one in lists:
            one.cancel()

    assert len(leases.LeaseLeases(rpc.LeaseLeasesRequest(), timeout=60).leases) == 100_000 // paths.SLOWNESS + 20
