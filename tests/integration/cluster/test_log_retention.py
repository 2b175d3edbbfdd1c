# SPDX-License-Identifier: Apache-2.0
"""The log is retained on disk for an absent member: docs/operate/catch-up.md."""

import os
import re
import urllib.request

import pytest

from harness.client import rpc
from harness.cluster import wait_until
from harness.continuous_backup import make_section

MIB = 1 << 20
SEGMENTS = ['segment_bytes = "4MiB"']
NO_RETENTION = ["log_retention_bytes = 0"]


def write_mib(node, count):
    for i in range(count):
        node.client.put(b"large%d" % (i % 10), bytes([i % 256]) * MIB)


def count_sent_bytes(node):
    with urllib.request.urlopen(f"{node.client_url}/metrics", timeout=10) as reply:
        samples = re.findall(r"(?m)^etcd_network_peer_sent_bytes_total\S* (\S+)", reply.read().decode())
    return sum(map(float, samples))


def stop_a_follower(cluster):
    leader, absent, other = cluster.leader_first()
    leader.client.put(b"k", b"v")
    absent.wait_settled()
    assert absent.stop() == 0
    absent.close_client()
    return leader, absent, other


@pytest.mark.slow
def test_member_catches_up_from_the_log_after_restarts_and_a_leader_change(make_cluster):
    budget = ['log_retention_bytes = "4GiB"']
    cluster = make_cluster(
        3, of="keyway", log_options=SEGMENTS, raft_options=budget, snapshot_entries=1, check="cheap"
    )
    leader, absent, other = stop_a_follower(cluster)
    write_mib(leader, 25)
    cluster.move_leader(other)
    write_mib(other, 25)
    for node in (leader, other):
        wait_until("the retention", lambda node=node: node.metric("keyway_log_retained_bytes") > 45 * MIB)
    for node in (leader, other):
        node.close()

    cluster.start()

    assert absent.client.get(b"large9").kvs[0].value == bytes([19]) * MIB
    assert "snapshot_install_started" not in absent.log()

    def is_released():
        leader.client.put(b"k", b"v")
        return all(node.metric("keyway_log_retained_bytes") == 0 for node in cluster)

    wait_until("the end of the retention", is_released, interval=0.01)
    cluster.hashes_agree()


@pytest.mark.slow
def test_member_that_has_missed_more_than_the_budget_ends_the_retention(make_cluster):
    budget = ['log_retention_bytes = "12MiB"']
    cluster = make_cluster(3, of="keyway", log_options=SEGMENTS, raft_options=budget, snapshot_entries=1)
    leader, absent, _ = stop_a_follower(cluster)
    needed_index = leader.client.status().raftIndex + 1
    write_mib(leader, 5)
    wait_until("the retention", lambda: leader.metric("keyway_log_retained_bytes") > 0)
    assert "log_retention_exhausted" not in leader.log()

    write_mib(leader, 20)
    wait_until("the warning", lambda: "log_retention_exhausted" in leader.log())
    wait_until("the end of the retention", lambda: leader.metric("keyway_log_retained_bytes") == 0)
    wait_until("the truncation", lambda: leader.metric("keyway_log_first_index") > needed_index)

    absent.start()
    wait_until("the snapshot", lambda: "applied snapshot" in absent.log())
    cluster.hashes_agree()


@pytest.mark.slow
@pytest.mark.parametrize("storage", ["lmdb", "rocksdb"])
def test_member_that_has_missed_much_receives_only_what_it_lacks(make_cluster, storage):
    cluster = make_cluster(3, of="keyway", storage=storage, tls="0", log_options=SEGMENTS, check="cheap")
    for i in range(40):
        cluster.leader().client.put(b"old%d" % i, os.urandom(MIB))
    leader, absent, other = stop_a_follower(cluster)
    needed_index = leader.client.status().raftIndex + 1
    leader.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"old7"))
    write_mib(leader, 150)
    leader.client.KV.Compact(rpc.CompactionRequest(revision=leader.client.revision(), physical=True))
    wait_until("the truncation", lambda: leader.metric("keyway_log_first_index") > needed_index)
    sent = count_sent_bytes(leader)

    absent.start()

    assert absent.client.get(b"large9").kvs[0].value == bytes([149]) * MIB
    assert not absent.client.get(b"old7").kvs
    assert 10 * MIB < count_sent_bytes(leader) - sent < 15 * MIB
    assert "log_retention_exhausted" not in leader.log() + other.log()
    cluster.hashes_agree()


@pytest.mark.slow
def test_a_members_own_backup_does_not_hold_up_its_incremental_snapshot(make_cluster, tmp_path):
    backup = make_section(tmp_path)
    cluster = make_cluster(3, of="keyway", snapshot_entries=5, limits=backup, raft_options=NO_RETENTION)
    leader, absent, _ = cluster.leader_first()
    for i in range(20):
        leader.client.put(b"k", b"%d" % i)
    revision = leader.client.revision()
    leader.client.KV.Compact(rpc.CompactionRequest(revision=revision))
    absent.client.get(b"k")
    assert absent.stop() == 0
    absent.close_client()
    needed_index = leader.client.status().raftIndex + 1

    def is_truncated():
        for _ in range(100):
            leader.client.put(b"k", b"new")
        return leader.metric("keyway_log_first_index") > needed_index

    wait_until("the truncation", is_truncated)
    leader.client.KV.Compact(rpc.CompactionRequest(revision=revision + 1, physical=True))

    absent.start()

    assert absent.client.get(b"k").kvs[0].value == b"new"
    assert "applied snapshot" in absent.log()
    assert "snapshot_base_unusable" not in absent.log()
