# SPDX-License-Identifier: Apache-2.0
"""A member stays within its memory limit: large deletes, large lists, and clients that leak."""

import base64
import contextlib
import http.client
import json
import pathlib
import queue
import re
import resource
import urllib.request
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from harness import paths, pki
from harness.client import grpc, rpc
from harness.cluster import wait_until
from harness.doctor import wait_for_doctor
from harness.leaks import FAULTY_ADDRESS, FaultyClient, PeakMemory, read_anonymous_mib

BLUE = {"key": b"/blue/", "range_end": b"/blue0"}
measures_memory = pytest.mark.skipif(bool(paths.SANITIZED), reason="a sanitizer takes memory of its own")


@pytest.fixture
def make_node(make_cluster: Any, kind: str) -> Callable[[int], Any]:
    if kind == "etcd" or pki.is_on():
        pytest.skip("about Keyway's bounds, in plain text")

    def make(limit_mib: int) -> Any:
        node = make_cluster(1, start=False, of="keyway", storage="lmdb", check="cheap").one
        node.wrapper = ["env", f"KEYWAY_MEMORY_LIMIT={limit_mib}MiB"]
        node.start()
        return node

    return make


def open_watch(node: Any, **fields: Any) -> Iterator[Any]:
    requests: queue.SimpleQueue[Any] = queue.SimpleQueue()
    requests.put(rpc.WatchRequest(create_request=rpc.WatchCreateRequest(**fields)))
    responses: Iterator[Any] = node.client.Watch.Watch(iter(requests.get, None), timeout=120)
    assert next(responses).created
    return responses


def leak_keys(node: Any, count: int, lease: int = 0) -> int:
    with contextlib.closing(FaultyClient(node)) as client:
        return client.leak_keys(count, lease)


@measures_memory
@pytest.mark.parametrize("is_revocation", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_a_large_delete_needs_little_memory_and_watches_lose_nothing(
    make_node: Any, is_revocation: bool
) -> None:
    node = make_node(64)
    lease = node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=3600)).ID
    assert leak_keys(node, 150_000, lease) == 150_000
    one_key = open_watch(node, key=b"/blue/000149999", prev_kv=True)
    few_keys = open_watch(node, key=b"/blue/0000001", range_end=b"/blue/0000002")
    all_keys = open_watch(node, **BLUE)
    other_key = open_watch(node, key=b"other")

    before_mib = read_anonymous_mib(node)
    with PeakMemory(node) as peak:
        if is_revocation:
            revision = node.client.Lease.LeaseRevoke(rpc.LeaseRevokeRequest(ID=lease)).header.revision
        else:
            revision = node.client.KV.DeleteRange(rpc.DeleteRangeRequest(**BLUE)).header.revision
        node.client.put(b"other", b"v")
        assert [(each.kv.mod_revision, each.prev_kv.value) for each in next(one_key).events] == [
            (revision, b"x")
        ]
        assert [each.kv.key for each in next(few_keys).events] == [
            b"/blue/%09d" % at for at in range(100, 200)
        ]
        assert next(other_key).events[0].kv.mod_revision == revision + 1
        assert next(all_keys).compact_revision == revision + 1
    assert peak.mib < before_mib + 24
    assert "watch_revision_too_large" in node.log()

    digest = node.client.hash_kv().hash
    node.kill()
    node.start()
    assert node.client.hash_kv().hash == digest
    assert (
        node.client.KV.Range(rpc.RangeRequest(**BLUE, count_only=True, revision=revision - 1)).count
        == 150_000
    )


@measures_memory
def test_a_list_above_the_budget_is_sent_in_chunks(make_node: Any) -> None:
    node = make_node(64)
    values = [bytes([number]) * 500_000 for number in range(40)]
    for number, value in enumerate(values):
        node.client.put(b"/blue/%02d" % number, value)

    response = node.client.KV.Range(rpc.RangeRequest(**BLUE, limit=38, min_mod_revision=3))
    assert [each.value for each in response.kvs] == values[1:39]
    assert (response.more, response.count, response.header.revision) == (True, 40, 41)
    body = json.dumps({name: base64.b64encode(key).decode() for name, key in BLUE.items()})
    with urllib.request.urlopen(f"{node.client_url}/v3/kv/range", body.encode(), timeout=60) as answer:
        assert [base64.b64decode(each["value"]) for each in json.load(answer)["kvs"]] == values


@measures_memory
@pytest.mark.slow
def test_a_client_that_leaks_keys_is_refused_until_they_are_gone(make_node: Any) -> None:
    node = make_node(64)
    with PeakMemory(node) as peak:
        leaked = leak_keys(node, 3_000_000)
        assert 100_000 < leaked < 3_000_000
        node.client.put(b"light", b"v")
        assert f"address={FAULTY_ADDRESS}:" in node.log()
        assert node.metric("keyway_memory_refused_total") > 0
        wait_for_doctor(node, "is near its memory limit")

        assert node.client.KV.DeleteRange(rpc.DeleteRangeRequest(**BLUE), timeout=120).deleted == leaked
        node.client.put(b"light", b"v")
        node.client.KV.Compact(
            rpc.CompactionRequest(revision=node.client.revision(), physical=True), timeout=120
        )
        wait_until("the memory is freed", lambda: node.metric("keyway_memory_pressure") == 0, interval=0.1)
    assert peak.mib < 64
    assert leak_keys(node, 1000) == 1000


@measures_memory
def test_freed_memory_is_returned_while_a_light_client_sends(make_node: Any) -> None:
    node = make_node(1024)
    watch = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"k")).SerializeToString()
    before_mib = read_anonymous_mib(node)
    with contextlib.closing(FaultyClient(node)) as client:
        assert sum(client.call(b"Watch/Watch", [watch] * 100, stays_open=True) for _ in range(60)) == 6000
        leaked_mib = read_anonymous_mib(node) - before_mib

    def is_returned() -> bool:
        node.client.get(b"k")
        return read_anonymous_mib(node) < before_mib + leaked_mib / 2

    wait_until("the memory is returned", is_returned, interval=0.04)


def test_a_sorted_list_above_the_budget_is_refused(make_node: Any) -> None:
    node = make_node(64)
    for number in range(30):
        node.client.put(b"/blue/%02d" % number, bytes(1_000_000))
    with pytest.raises(grpc.RpcError, match="max_response_bytes"):
        node.client.KV.Range(rpc.RangeRequest(**BLUE, sort_target="MOD", sort_order="DESCEND"))


def open_connections(node: Any, count: int, stack: contextlib.ExitStack) -> None:
    for _ in range(count):
        connection = http.client.HTTPConnection(node.endpoint, timeout=60)
        stack.callback(connection.close)
        connection.request("GET", "/livez")
        assert connection.getresponse().read().strip() == b"ok"


@measures_memory
def test_connections_are_not_limited_while_memory_is_free(make_node: Any) -> None:
    node = make_node(64)
    with contextlib.ExitStack() as held:
        open_connections(node, 700, held)
        assert node.metric("keyway_client_connections_refused_total") == 0


def test_a_memory_shortage_bounds_connections_but_admits_probes_and_doctor(make_node: Any) -> None:
    node = make_node(
        4
    )  # An idle member exceeds this limit. It has 128 permanent places, and 128 temporary ones.
    wait_until("memory is short", lambda: node.metric("keyway_memory_pressure") > 0, interval=0.1)
    with contextlib.ExitStack() as held:
        open_connections(node, 240, held)
        assert node.metric("keyway_client_connections_refused_total") == 0

        def is_one_displaced() -> bool:
            open_connections(node, 20, held)
            return bool(node.metric("keyway_client_connections_refused_total") > 0)

        wait_until("a connection is displaced", is_one_displaced, interval=0.05)
        wait_for_doctor(node, "is above its memory limit")


@measures_memory
@pytest.mark.slow
def test_the_guard_and_the_defaults_follow_a_changed_limit(make_cluster: Any) -> None:
    """An rlimit stands in for the container's limit, because changing it needs no privileges."""
    node = make_cluster(1, start=False, of="keyway", storage="lmdb", check="cheap", tls="0").one
    node.wrapper = ["env", "KEYWAY_MEMORY_LIMIT="]
    node.start()
    initial_bytes = node.metric("keyway_memory_limit_bytes")
    status = pathlib.Path(f"/proc/{node.pid}/status").read_text()
    limit_mib = (int(re.findall(r"VmData:\s+(\d+)", status)[0]) >> 10) + 100

    original = resource.getrlimit(resource.RLIMIT_DATA)
    resource.prlimit(node.pid, resource.RLIMIT_DATA, (limit_mib << 20, original[1]))
    lowered = rf"api-etcd.max_response_bytes old=\S+ new={limit_mib // 4}MiB"
    wait_until("the defaults are lowered", lambda: re.search(lowered, node.log()))
    assert node.metric("keyway_memory_limit_bytes") < 140 << 20  # Unused mappings take the rest.
    with pytest.raises(grpc.RpcError, match="MiB reserved for deletes"):
        for number in range(20_000):
            node.client.put(b"%05d" % number + bytes(8000), b"")

    resource.prlimit(node.pid, resource.RLIMIT_DATA, original)
    raised = f"api-etcd.stream_memory_bytes old={limit_mib // 4}MiB"
    wait_until("the defaults are raised", lambda: raised in node.log())
    wait_until("the pressure ends", lambda: node.metric("keyway_memory_pressure") == 0)
    assert node.metric("keyway_memory_limit_bytes") == initial_bytes
    node.client.put(b"more", b"v")


@measures_memory
@pytest.mark.slow
def test_a_member_survives_its_limit_on_addresses(make_cluster: Any) -> None:
    node = make_cluster(1, start=False, of="keyway", storage="lmdb", check="cheap", tls="0").one
    node.wrapper = ["env", "KEYWAY_MEMORY_LIMIT=", "prlimit", f"--as={1 << 30}"]
    node.start()
    with pytest.raises(grpc.RpcError, match="near its memory limit"):
        for number in range(20_000):
            node.client.put(b"%05d" % number + bytes(60_000), b"")
    assert node.client.KV.Range(rpc.RangeRequest(key=b"0", range_end=b":", count_only=True)).count > 0
