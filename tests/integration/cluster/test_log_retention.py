# SPDX-License-Identifier: Apache-2.0
"""The log is retained on disk for an absent member: docs/operate/catch-up.md."""

import pytest

from harness.cluster import wait_until

MIB = 1 << 20
SEGMENTS = ['segment_bytes = "4MiB"']


def write_mib(node, count):
    for i in range(count):
        node.client.put(b"large%d" % (i % 10), bytes([i % 256]) * MIB)


def stop_a_follower(cluster):
    leader, absent, other = cluster.leader_first()
    leader.client.put(b"k", b"v")
    absent.wait_settled()
    assert absent.stop() == 0
    absent.close_client()
    return leader, absent, other


@pytest.mark.slow
def test_member_catches_up_from_a_long_log_after_restarts_and_a_leader_change(make_cluster):
    cluster = make_cluster(3, of="keyway", log_options=SEGMENTS, check="cheap")
    leader, absent, other = stop_a_follower(cluster)
    write_mib(leader, 150)
    cluster.move_leader(other)
    write_mib(other, 150)
    for node in (leader, other):
        wait_until("the retention", lambda node=node: node.metric("keyway_log_retained_bytes") > 280 * MIB)
        wait_until("the log's checkpoint", (node.data_dir / "log" / "CHECKPOINT").exists)
    for node in (leader, other):
        node.close()

    cluster.start()

    assert absent.client.get(b"large9").kvs[0].value == bytes([149]) * MIB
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
