# SPDX-License-Identifier: Apache-2.0
"""The time in which the whole cluster is paused does not count for leases."""

import time

import pytest

from harness.client import rpc
from harness.cluster import wait_until

pytestmark = pytest.mark.slow


def pause(cluster, seconds):
    for node in cluster:
        node.pause()
    time.sleep(seconds)  # The duration of the pause is the subject.
    for node in cluster:
        node.resume()


def read_ttl(node, lease):
    return node.client.Lease.LeaseTimeToLive(rpc.LeaseTimeToLiveRequest(ID=lease)).TTL


@pytest.mark.parametrize("size", [1, 3])
def test_a_lease_outlasts_a_pause_that_is_longer_than_its_ttl(size, make_cluster):
    cluster = make_cluster(size)
    leader = cluster.leader()
    lease = leader.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=5)).ID

    pause(cluster, 6)

    leader.wait_for_log("leader_paused")
    renewals = leader.client.Lease.LeaseKeepAlive(iter([rpc.LeaseKeepAliveRequest(ID=lease)]))
    assert next(renewals).TTL == 5
    assert read_ttl(leader, lease) <= 5


def test_repeated_pauses_do_not_keep_a_lease_that_nobody_renews(make_cluster):
    cluster = make_cluster(1)
    lease = cluster.one.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=2)).ID

    def has_expired():
        pause(cluster, 1.2)
        return read_ttl(cluster.one, lease) == -1

    wait_until("the lease expires", has_expired, interval=0.7)
