# SPDX-License-Identifier: Apache-2.0
"""No request on 600 MB of values ends a member that has a hard memory limit of 512 MiB."""

import base64
import concurrent.futures
import contextlib
import json
import queue
import urllib.request
from collections.abc import Iterator
from typing import Any

import pytest

from harness import paths, pki
from harness.client import grpc, rpc
from harness.cluster import wait_until

pytestmark = [
    pytest.mark.release,
    # Each test writes 2.4 GB. Together they would delay each other beyond TIMEOUT_S.
    pytest.mark.xdist_group("previous_values_memory"),
    pytest.mark.usefixtures("keyway_only"),
    pytest.mark.skipif(bool(paths.SANITIZED), reason="a sanitizer takes memory of its own"),
]

VALUE = b"v" * 1_000_000
KEYS = [b"/big/%03d" % number for number in range(600)]
ALL = {"key": b"/big/", "range_end": b"/big0"}
PART = {"key": KEYS[100], "range_end": KEYS[170]}  # These 70 MB fit into the bounds.
TIMEOUT_S = 60


@pytest.fixture
def cluster(make_cluster: Any) -> Iterator[Any]:
    """Yields two members with the values. At the end, both must still run and agree."""
    if pki.is_on():
        pytest.skip("about Keyway's bounds, in plain text")
    cluster = make_cluster(2, start=False, storage="lmdb", check="cheap", election_ms=5000)
    for node in cluster:
        node.wrapper = ["env", "KEYWAY_MEMORY_LIMIT=", "prlimit", f"--data={512 << 20}"]
    cluster.start()
    leader = cluster.leader()
    cluster.lease = leader.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=3600)).ID
    for key in KEYS:
        leader.client.KV.Put(rpc.PutRequest(key=key, value=VALUE, lease=cluster.lease), timeout=TIMEOUT_S)
    yield cluster
    assert all(node.alive() for node in cluster)
    cluster.hashes_agree(TIMEOUT_S)


def open_watch(node: Any, **fields: Any) -> Iterator[Any]:
    requests: queue.SimpleQueue[Any] = queue.SimpleQueue()
    requests.put(rpc.WatchRequest(create_request=rpc.WatchCreateRequest(**fields)))
    responses: Iterator[Any] = node.client.Watch.Watch(iter(requests.get, None), timeout=TIMEOUT_S)
    assert next(responses).created
    return responses


def open_json_watch(node: Any, keys: dict[str, bytes], revision: int) -> Any:
    fields = {name: base64.b64encode(key).decode() for name, key in keys.items()}
    body = json.dumps({"create_request": {**fields, "prev_kv": True, "start_revision": revision}}).encode()
    lines = urllib.request.urlopen(f"{node.client_url}/v3/watch", body, timeout=TIMEOUT_S)
    assert json.loads(lines.readline())["result"]["created"]
    return lines


def count_json_events(lines: Any) -> int:
    """Returns 0 if the watch was canceled as compacted."""
    result = json.loads(lines.readline())["result"]
    return 0 if "compact_revision" in result else len(result["events"])


def nest(operations: list[Any]) -> Any:
    """Returns a transaction with more operations than one list may have."""
    parts = [rpc.TxnRequest(success=operations[at : at + 100]) for at in range(0, len(operations), 100)]
    return rpc.TxnRequest(success=[rpc.RequestOp(request_txn=part) for part in parts])


def expect_exhaustion(call: Any, request: Any, text: str) -> None:
    with pytest.raises(grpc.RpcError, match=text) as refused:
        call(request, timeout=TIMEOUT_S)
    assert refused.value.code() == grpc.StatusCode.RESOURCE_EXHAUSTED


def count_values(response: Any) -> int:
    return sum(event.prev_kv.value == VALUE for event in response.events)


class Watches:
    """Watches of all keys, of a part and of one key. Only the first kind with prev_kv cannot fit."""

    def __init__(self, node: Any, start_revision: int = 0) -> None:
        self.plain = open_watch(node, **ALL, start_revision=start_revision)
        self.all, self.one, *self.parts = (
            open_watch(node, **keys, prev_kv=True, start_revision=start_revision)
            for keys in (ALL, {"key": KEYS[-1]}, PART, PART, PART)
        )

    def check(self, revision: int) -> None:
        assert [count_values(next(part)) for part in self.parts] == [70] * 3
        assert count_values(next(self.one)) == 1
        assert len(next(self.plain).events) == len(KEYS)
        assert next(self.all).compact_revision == revision + 1


def test_reads(cluster: Any) -> None:
    kv = cluster.one.client.KV
    assert len(kv.Range(rpc.RangeRequest(**ALL), timeout=TIMEOUT_S).kvs) == len(KEYS)
    expect_exhaustion(kv.Range, rpc.RangeRequest(**ALL, sort_target="VALUE"), "max_response_bytes")
    read_all = rpc.RequestOp(request_range=rpc.RangeRequest(**ALL))
    expect_exhaustion(kv.Txn, rpc.TxnRequest(success=[read_all]), "max_response_bytes")
    expect_exhaustion(kv.Txn, nest([read_all]), "was applied")
    expect_exhaustion(
        kv.Txn, nest([rpc.RequestOp(request_range=rpc.RangeRequest(key=key)) for key in KEYS]), "was applied"
    )
    compare = rpc.Compare(**ALL, target="VALUE", result="EQUAL", value=VALUE)
    assert kv.Txn(rpc.TxnRequest(compare=[compare]), timeout=TIMEOUT_S).succeeded


def test_deletes(cluster: Any) -> None:
    kv = cluster.one.client.KV
    delete_all = rpc.DeleteRangeRequest(**ALL, prev_kv=True)
    expect_exhaustion(kv.DeleteRange, delete_all, "nothing was deleted")
    assert len(kv.DeleteRange(rpc.DeleteRangeRequest(**PART, prev_kv=True), timeout=TIMEOUT_S).prev_kvs) == 70
    expect_exhaustion(kv.Txn, nest([rpc.RequestOp(request_delete_range=delete_all)]), "was applied")
    assert kv.Range(rpc.RangeRequest(**ALL, count_only=True)).count == 0


def test_puts(cluster: Any) -> None:
    leader, follower = cluster.leader_first()
    start = leader.client.revision() + 1
    live = open_watch(follower, **ALL)
    singles = [open_watch(follower, key=key) for key in KEYS]
    keep = [rpc.RequestOp(request_put=rpc.PutRequest(key=key, ignore_value=True)) for key in KEYS]
    assert leader.client.KV.Txn(nest(keep), timeout=TIMEOUT_S).header.revision == start
    # The crash makes this member apply the entry again, unless its store has it already.
    leader.kill()
    leader.launch()
    wait_until("the cluster serves", leader.client.revision, TIMEOUT_S)
    assert all(next(single).events[0].kv.value == VALUE for single in singles)
    assert next(live).compact_revision == start + 1

    replace = [rpc.RequestOp(request_put=rpc.PutRequest(key=key, prev_kv=True)) for key in KEYS]
    expect_exhaustion(leader.client.KV.Txn, nest(replace), "was applied")
    assert leader.client.get(KEYS[-1]).kvs[0].value == b""


@pytest.mark.parametrize("cause", ["delete", "revocation", "expiry"])
def test_watches_of_one_revision(cluster: Any, cause: str) -> None:
    leader, follower = cluster.leader_first()
    client = leader.client
    if cause == "expiry":
        lease = client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=30)).ID
        for key in KEYS:
            client.KV.Put(rpc.PutRequest(key=key, lease=lease, ignore_value=True), timeout=TIMEOUT_S)
            next(client.Lease.LeaseKeepAlive(iter([rpc.LeaseKeepAliveRequest(ID=lease)])))
    revision = follower.client.revision() + 1
    live = Watches(follower)
    if cause == "delete":
        client.KV.DeleteRange(rpc.DeleteRangeRequest(**ALL), timeout=TIMEOUT_S)
    if cause == "revocation":
        client.Lease.LeaseRevoke(rpc.LeaseRevokeRequest(ID=cluster.lease), timeout=TIMEOUT_S)
    live.check(revision)
    assert "watch_revision_too_large" in follower.log()
    if cause != "delete":
        return

    follower.stop()
    follower.start()
    Watches(follower, revision).check(revision)
    with open_json_watch(follower, PART, revision) as lines:
        assert count_json_events(lines) == 70


def test_slow_watchers_on_several_connections(cluster: Any) -> None:
    """Each watch needs other values, and no client reads until all watches are open."""
    node = cluster.one
    revision = node.client.KV.DeleteRange(rpc.DeleteRangeRequest(**ALL)).header.revision
    with contextlib.ExitStack() as stack:
        responses = []
        for first in range(0, 540, 90):
            keys = {"key": KEYS[first], "range_end": KEYS[first + 90]}
            responses.append(stack.enter_context(open_json_watch(node, keys, revision)))
        with concurrent.futures.ThreadPoolExecutor(len(responses)) as pool:
            counts = set(pool.map(count_json_events, responses))
    # Together they may bring the member near its limit, where it allows a watch fewer values.
    assert counts == {90} or (counts == {0, 90} and "memory_short" in node.log())


def test_a_watch_of_many_revisions(cluster: Any) -> None:
    node = cluster.one
    start = node.client.revision() + 1
    for key in KEYS:
        node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=key))
    responses = open_watch(node, **ALL, prev_kv=True, start_revision=start)
    received = 0
    while received < len(KEYS):
        response = next(responses)
        assert not response.canceled
        received += count_values(response)
