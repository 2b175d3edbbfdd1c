# SPDX-License-Identifier: Apache-2.0
"""The harness returns only settled clusters, and a short stall does not change their leader."""

import time

import pytest

from harness.client import rpc
from harness.cluster import add_member, promote_member, wait_settled, wait_until
from harness.settled import UnsettledError, check_settled
from harness.versions import NEWEST_VERSION, read_versions

pytestmark = pytest.mark.usefixtures("keyway_only")


def read_members(node):
    members = node.client.Cluster.MemberList(rpc.MemberListRequest()).members
    return {member.name: (list(member.clientURLs), member.isLearner) for member in members}


def test_every_member_knows_a_start_a_join_and_a_promotion_at_once(make_cluster):
    a, b = cluster = make_cluster(2)
    assert {read_versions(node.endpoint)["cluster_version"] for node in cluster} == {NEWEST_VERSION}

    c = add_member(cluster, "c").start()
    assert (
        read_members(a) == read_members(b) == {node.name: ([node.client_url], node is c) for node in cluster}
    )

    promote_member(c, cluster.leader())
    for node in cluster:
        assert read_members(node) == {each.name: ([each.client_url], False) for each in cluster}


def test_a_member_that_does_not_respond_or_has_ended_is_named(make_cluster):
    cluster = make_cluster(3)
    leader, frozen, _ = cluster.leader_first()
    frozen.pause()
    leader.wait_settled()  # A paused member does not count, unless the test names it.
    with pytest.raises(UnsettledError, match=f"^{frozen.name} responds with DEADLINE_EXCEEDED"):
        check_settled([frozen, leader])

    frozen.kill()
    with pytest.raises(RuntimeError, match=f"^{frozen.name} ended with -9"):
        wait_settled(cluster)


def test_a_silent_leader_stays_until_the_election_timeout(make_cluster):
    cluster = make_cluster(3, election_ms=3000)
    leader, follower, _ = cluster.leader_first()
    term = leader.client.status().raftTerm

    leader.pause()
    time.sleep(0.7)  # This is the stall. By default, the followers would give up after 250 ms.
    leader.resume()
    wait_settled(cluster)
    assert follower.client.status().raftTerm == term

    leader.pause()
    wait_until("an election", lambda: follower.client.status().raftTerm > term)
