# SPDX-License-Identifier: Apache-2.0
"""Writes above 3 MiB on every path that a value takes, their gate, and transactions with many nested operations."""

import base64
import json
import os
import subprocess
import urllib.request

import pytest

from harness import paths, peers
from harness.backups import restore
from harness.client import grpc, rpc
from harness.cluster import EtcdNode, outrun, wait_settled, wait_until
from harness.continuous_backup import make_section, wait_until_saved
from harness.ctl import ctl
from harness.migration import start_migration
from harness.rewind import run_ctl as run_node_ctl
from harness.versions import run_ctl

pytestmark = pytest.mark.usefixtures("keyway_only")

MIB = 1 << 20
TOO_LARGE = "etcdserver: request is too large"


def make_limit(mebibytes):
    return ["[limits]", f'request_bytes_max = "{mebibytes}MiB"']


def make_value(mebibytes):
    """Returns a value that just fits into a request of this size."""
    return os.urandom(mebibytes * MIB - 100)


def read_refusal(call, *arguments):
    with pytest.raises(grpc.RpcError) as refused:
        call(*arguments)
    return refused.value.details()


def read_value(node, key):
    return node.client.get(key).kvs[0].value


@pytest.mark.slow
@pytest.mark.parametrize(("transport", "encryption"), [("tcp", "1"), ("grpc", "0")])
def test_the_largest_value_reaches_members_by_log_and_by_snapshot(
    make_cluster, stopwatch, transport, encryption
):
    # The request timeout follows the election timeout. A busy machine needs seconds for each hop.
    timers = {} if stopwatch.is_timed else {"election_ms": 10_000}
    cluster = make_cluster(
        3,
        storage="mixed",
        transport=transport,
        encryption=encryption,
        snapshot_entries=10,
        limits=make_limit(32),
        **timers,
    )
    leader = cluster.leader()
    follower, absent = (node for node in cluster if node is not leader)
    value = make_value(32)
    absent.kill()
    follower.client.put(b"forwarded", value, timeout=60)
    assert read_refusal(follower.client.put, b"k", value + bytes(200)) == TOO_LARGE
    absent.start()
    assert read_value(absent, b"forwarded") == value

    absent.kill()
    outrun(leader, follower)
    absent.start()
    wait_until("a snapshot was sent", lambda: any("sent database snapshot" in each.log() for each in cluster))
    assert read_value(absent, b"forwarded") == value
    cluster.hashes_agree()


@pytest.mark.slow
def test_a_small_member_takes_ten_megabytes_in_every_encoding(make_cluster):
    node = make_cluster(1, start=False, tls="0", limits=make_limit(10)).one
    # The memory of a sanitizer counts toward the limit.
    node.wrapper = ["env", f"KEYWAY_MEMORY_LIMIT={128 * paths.SLOWNESS}MiB"]
    node.start()
    value = make_value(10)
    node.client.put(b"k", value)
    node.client.KV.Put(rpc.PutRequest(key=b"k", value=bytes(len(value))), compression=grpc.Compression.Gzip)
    body = json.dumps({"key": "aw==", "value": base64.b64encode(value).decode(), "prev_kv": True})
    with urllib.request.urlopen(f"{node.client_url}/v3/kv/put", body.encode(), timeout=60) as response:
        assert base64.b64decode(json.load(response)["prev_kv"]["value"]) == bytes(len(value))

    node.kill()
    node.start()
    create = rpc.WatchCreateRequest(key=b"k", start_revision=2, prev_kv=True)
    responses = node.client.Watch.Watch(iter([rpc.WatchRequest(create_request=create)]), timeout=60)
    events = (event for response in responses for event in response.events)
    assert [next(events).kv.value == value for _ in range(3)] == [True, False, True]
    responses.cancel()


@pytest.mark.slow
def test_large_values_survive_backups_and_a_rewind(make_cluster, tmp_path, label):
    continuous, full, increment = tmp_path / "continuous", tmp_path / "full.db", tmp_path / "next.inc"
    node = make_cluster(1, tls="0", encryption="0", observers=make_section(continuous)).one
    run_ctl(node.endpoint, "settings", "set", "limits.request_bytes_max", "10MiB")
    first, second = make_value(10)[:-1000], make_value(10)[:-1000]
    wait_until("the API follows the setting", lambda: node.client.put(b"k", first))
    revision = node.client.revision()
    ctl("snapshot", "save", full, node=node)
    wait_until_saved(node)
    node.client.put(b"k", second)
    ctl("snapshot", "save", increment, "--base", full, node=node)
    wait_until_saved(node)

    for name, sources in {"files": [full, increment], "continuous": [continuous]}.items():
        copy = make_cluster(1, start=False, name=f"{label}-{name}", tls="0", encryption="0").one
        restore(copy, *sources, "--keep-revisions")
        copy.start()
        assert read_value(copy, b"k") == second
        assert copy.client.KV.Range(rpc.RangeRequest(key=b"k", revision=revision)).kvs[0].value == first

    run_node_ctl(node, "rewind", "k", "--revision", revision, "--yes")
    assert read_value(node, b"k") == first


@pytest.mark.slow
def test_a_migration_copies_and_follows_large_values(make_cluster, need, label, monkeypatch):
    need(peers.etcd)
    command = EtcdNode.command
    monkeypatch.setattr(EtcdNode, "command", lambda node: [*command(node), f"--max-request-bytes={10 * MIB}"])
    old = make_cluster(1, of="etcd", name=f"{label}-etcd", tls="0").one
    copied, followed = make_value(9), make_value(9)
    old.client.put(b"copied", copied)
    cluster = make_cluster(3, start=False, storage="mixed", tls="0", limits=make_limit(10))
    with start_migration(old, cluster) as process:
        try:
            old.client.put(b"followed", followed)
            wait_until("the write has arrived", lambda: cluster.one.client.get(b"followed").kvs)
        finally:
            process.kill()
    for node in cluster:
        assert read_value(node, b"copied") == copied
        assert read_value(node, b"followed") == followed


def test_large_writes_need_no_absent_initial_member(make_cluster):
    a, b, _ = make_cluster(3, start=False, limits=make_limit(10))
    wait_settled([a.launch(), b.launch()])
    for node in (a, b):
        value = make_value(4)
        node.client.put(b"k", value)
        assert read_value(node, b"k") == value


def test_the_smallest_engine_of_a_cluster_limits_its_requests(make_cluster, tmp_path):
    source = (paths.ROOT / "sdk/examples/storage-memory/memory.c").read_text()
    small = source.replace("VALUE_BYTES_MAX = 1 << 30", "VALUE_BYTES_MAX = 4 << 20")
    assert small != source
    library = tmp_path / "storage-memory.so"
    command = ["cc", "-shared", "-fPIC", f"-I{paths.ROOT}/sdk/include", "-o", library, "-xc", "-"]
    subprocess.run(command, input=small, text=True, check=True)
    cluster = make_cluster(2, start=False, encryption="0", limits=make_limit(10))
    cluster.one.storage = str(library)
    cluster.start()
    for node in cluster:
        wait_until("the finalization", lambda node=node: "upgrade_finalized" in node.log())
        assert read_refusal(node.client.put, b"k", make_value(5)) == TOO_LARGE
        assert "request_exceeds_plugin_limit" in node.log()
        node.client.put(b"k", make_value(3))
    cluster.hashes_agree()


def test_nested_transactions_have_etcds_allowance_and_a_bounded_response(make_cluster):
    client = make_cluster(1, check="cheap").one.client  # Full checks would copy the whole reply.

    def nest(operations, **fields):
        return rpc.RequestOp(request_txn=rpc.TxnRequest(success=operations, **fields))

    batch = [
        nest(
            [rpc.RequestOp(request_put=rpc.PutRequest(key=key))],
            compare=[rpc.Compare(key=key, target="VERSION", version=0)],
        )
        for key in (b"k%d" % number for number in range(128))
    ]
    assert "too many operations" in read_refusal(client.KV.Txn, rpc.TxnRequest(success=batch))
    responses = client.KV.Txn(rpc.TxnRequest(success=batch[:127])).responses
    assert [each.response_txn.succeeded for each in responses] == [True] * 127

    client.put(b"large", bytes(MIB))
    reads = [nest([rpc.RequestOp(request_range=rpc.RangeRequest(key=b"large"))] * 60)] * 60
    with pytest.raises(grpc.RpcError) as refused:
        client.KV.Txn(rpc.TxnRequest(success=reads))
    assert refused.value.code() == grpc.StatusCode.RESOURCE_EXHAUSTED
    client.put(b"after", b"")
