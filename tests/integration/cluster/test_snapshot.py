# SPDX-License-Identifier: Apache-2.0
"""Snapshots for clients: etcd's own tools save and read them, and a real etcd serves what is in them."""

import hashlib
import json
import os
import subprocess
import time

import pytest

from harness import peers
from harness.backups import everything
from harness.client import grpc, rpc
from harness.cluster import add_member, wait_until

pytestmark = pytest.mark.usefixtures("keyway_only")

MEGABYTE = 1 << 20


def run(*command):
    """Runs a tool of etcd; returns what it printed."""
    done = subprocess.run(list(map(str, command)), capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def fill(client):
    """All that a store can hold: versions, deletions, revisions of many keys, leases, a compaction, values of
    several pages, and more records than one branch of the file's tree has."""
    lease = client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=0x7000000000000001, TTL=3600)).ID
    client.KV.Put(rpc.PutRequest(key=b"leased", value=b"v", lease=lease))
    for first in range(0, 20000, 100):
        puts = [
            rpc.RequestOp(request_put=rpc.PutRequest(key=b"k/%06d" % key, value=b"v" * 40))
            for key in range(first, first + 100)
        ]
        client.KV.Txn(rpc.TxnRequest(success=puts))
    for number in range(5):
        client.put(b"large", bytes([number]) * MEGABYTE)
    client.put(b"empty", b"")
    client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"k/000", range_end=b"k/0001"))
    compacted = client.revision()
    client.KV.Compact(rpc.CompactionRequest(revision=compacted))
    client.KV.Put(rpc.PutRequest(key=b"leased", value=b"w", lease=lease))
    client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"empty"))
    return lease, compacted


def add_users(auth):
    auth.RoleAdd(rpc.AuthRoleAddRequest(name="ops"))
    grant = rpc.AuthRoleGrantPermissionRequest(name="ops")
    grant.perm.permType, grant.perm.key, grant.perm.range_end = 2, b"k", b"l"
    auth.RoleGrantPermission(grant)
    for name in ("root", "alice"):
        auth.UserAdd(rpc.AuthUserAddRequest(name=name, password=f"{name}'s"))
    auth.UserGrantRole(rpc.AuthUserGrantRoleRequest(user="alice", role="ops"))
    auth.UserGrantRole(rpc.AuthUserGrantRoleRequest(user="root", role="root"))


@pytest.mark.parametrize("storage", ["lmdb", "rocksdb"])
def test_a_real_etcd_serves_what_was_saved(make_cluster, need, label, storage):
    tools = need(peers.etcdutl), need(peers.etcdctl), need(peers.etcd)
    cluster = make_cluster(1, storage=storage, tls="0")
    lease, compacted = fill(cluster.one.client)
    add_users(cluster.one.client.Auth)
    file = cluster.directory / "saved.db"

    run(tools[1], "--endpoints", cluster.one.endpoint, "snapshot", "save", file)
    status = json.loads(run(tools[0], "snapshot", "status", file, "-w", "json"))
    revision, pairs = everything(cluster.one.client)
    assert (status["revision"], status["totalKey"]) == (revision, len(pairs))
    assert status["version"] == "3.7.0"
    restored = make_cluster(1, of="etcd", start=False, name=f"{label}-restored", tls="0")
    node = restored.one
    run(
        tools[0], "snapshot", "restore", file, "--data-dir", node.data_dir, "--name", node.name,
        "--initial-cluster", f"{node.name}={node.peer_url}", "--initial-cluster-token", restored.token,
        "--initial-advertise-peer-urls", node.peer_url,
    )  # fmt: skip
    restored.start()

    for at in (0, revision - 1, compacted):
        assert everything(node.client, at) == everything(cluster.one.client, at)
    with pytest.raises(grpc.RpcError, match="required revision has been compacted"):
        everything(node.client, compacted - 1)
    left = node.client.Lease.LeaseTimeToLive(rpc.LeaseTimeToLiveRequest(ID=lease, keys=True))
    assert (left.grantedTTL, list(left.keys)) == (3600, [b"leased"])
    ops = [one.client.Auth.RoleGet(rpc.AuthRoleGetRequest(role="ops")).perm for one in (node, cluster.one)]
    assert ops[0] == ops[1]
    assert node.client.Auth.UserGet(rpc.AuthUserGetRequest(name="alice")).roles == ["ops"]
    # It changes all parts of the file that it was given.
    node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"\0", range_end=b"\0"))
    node.client.KV.Compact(rpc.CompactionRequest(revision=revision + 1, physical=True))
    node.client.Lease.LeaseRevoke(rpc.LeaseRevokeRequest(ID=lease))
    assert everything(node.client) == (revision + 1, [])
    node.client.Auth.AuthEnable(rpc.AuthEnableRequest())
    assert node.client.Auth.Authenticate(rpc.AuthenticateRequest(name="alice", password="alice's")).token


def test_the_stream_is_etcds(make_cluster):
    """Blobs, what remains, version and checksum; and a learner serves it, too."""
    cluster = make_cluster(1)
    cluster.one.client.put(b"k", os.urandom(100_000))
    learner = add_member(cluster, "b").start()
    wait_until("the learner has the key", lambda: learner.client.get(b"k", serializable=True).kvs)

    for node in cluster:
        replies = list(node.client.Maintenance.Snapshot(rpc.SnapshotRequest(), timeout=30))

        file = b"".join(reply.blob for reply in replies[:-1])
        assert {len(reply.blob) for reply in replies[:-2]} == {32768}
        assert len(file) % 4096 == 0 and file[16:20] == bytes.fromhex("edda0ced")
        assert replies[-1].blob == hashlib.sha256(file).digest()
        sent = 0
        for reply in replies[:-1]:
            sent += len(reply.blob)
            assert reply.remaining_bytes == len(file) - sent
        assert {reply.version for reply in replies} == {"3.7.0"}


def test_who_leaves_holds_nothing_and_who_reads_gets_one_moment(make_cluster):
    client = make_cluster(1).one.client
    for number in range(24):
        client.put(b"k/%d" % number, os.urandom(MEGABYTE))

    def ask():
        return client.Maintenance.Snapshot(rpc.SnapshotRequest(), timeout=180)

    def begin():
        stream = ask()
        return stream, next(stream)

    started = time.monotonic()
    streams = [(stream, next(stream)) for stream in [ask() for _ in range(4)]]
    try:
        streams.append(begin())
        assert time.monotonic() - started >= 5, "only a stream that was idle for 5 s may be displaced"
    except grpc.RpcError as error:
        assert "too many snapshots" in error.details()
    for stream, _ in streams:
        stream.cancel()

    stream, first = wait_until("there is room again", begin)
    client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"\0", range_end=b"\0"))
    client.KV.Compact(rpc.CompactionRequest(revision=client.revision(), physical=True))
    for _ in range(4):  # If these kept their slots, the last one would displace the open stream.
        wait_until("there is room for others", begin)[0].cancel()

    blobs = [first.blob, *(reply.blob for reply in stream)]
    assert b"".join(blobs[:-1]).count(b"k/") >= 24
    assert blobs[-1] == hashlib.sha256(b"".join(blobs[:-1])).digest()
