# SPDX-License-Identifier: Apache-2.0
"""Learners that serve clients: docs/operate/members.md."""

import pytest

from harness.auto import probe
from harness.client import grpc, rpc
from harness.cluster import add_member, wait_until
from harness.watcher import Watcher


def list_learners(via):
    return {m.name for m in via.client.Cluster.MemberList(rpc.MemberListRequest()).members if m.isLearner}


def start_replica(cluster, name):
    replica = add_member(cluster, name)
    replica.cluster_options.append("read_replica = true")
    replica.start()
    return replica


def request_learner(via):
    request = rpc.MemberAddRequest(peerURLs=["http://127.0.0.1:1"], isLearner=True)
    return via.client.Cluster.MemberAdd(request)


def test_replica_serves_watches_reads_writes_leases_and_logins(make_cluster):
    cluster = make_cluster(1, of="keyway")
    voter = cluster.one
    replica = start_replica(cluster, "r")
    client = replica.client
    watcher = Watcher(replica, b"k")
    try:
        for i in range(20):
            writer, reader = (voter, replica) if i % 2 else (replica, voter)
            writer.client.put(b"k", b"%d" % i)
            assert reader.client.get(b"k").kvs[0].value == b"%d" % i
        wait_until("all events", lambda: len(watcher.seen) == 20)
    finally:
        watcher.stop()

    lease = client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=600)).ID
    client.KV.Put(rpc.PutRequest(key=b"leased", lease=lease))
    assert next(client.Lease.LeaseKeepAlive(iter([rpc.LeaseKeepAliveRequest(ID=lease)]))).TTL == 600
    assert client.Lease.LeaseTimeToLive(rpc.LeaseTimeToLiveRequest(ID=lease, keys=True)).keys == [b"leased"]
    client.Lease.LeaseRevoke(rpc.LeaseRevokeRequest(ID=lease))
    assert not voter.client.get(b"leased").kvs

    wait_until("readiness", lambda: probe(replica, "/readyz") == 200)
    assert client.status().isLearner
    wait_until("the metric", lambda: [node.metric("keyway_is_read_replica") for node in cluster] == [0, 1])
    with pytest.raises(grpc.RpcError, match="too many learner members"):
        request_learner(voter)

    client.Auth.UserAdd(rpc.AuthUserAddRequest(name="root", password="secret"))
    client.Auth.UserGrantRole(rpc.AuthUserGrantRoleRequest(user="root", role="root"))
    client.Auth.AuthEnable(rpc.AuthEnableRequest())
    token = client.Auth.Authenticate(rpc.AuthenticateRequest(name="root", password="secret")).token
    client.KV.Put(rpc.PutRequest(key=b"k", value=b"root"), metadata=[("token", token)])
    with pytest.raises(grpc.RpcError):
        client.put(b"k", b"anonymous")


def test_autopilot_promotes_an_ordinary_learner_and_no_replica(make_cluster):
    autopilot = ["[autopilot]", 'promote_after = "200ms"', ""]
    cluster = make_cluster(1, of="keyway", cluster_options=["learners_max = 3"], limits=autopilot)
    voter = cluster.one
    replicas = [start_replica(cluster, name) for name in ("r", "s")]
    learner = add_member(cluster, "l")
    with pytest.raises(grpc.RpcError, match="too many learner members"):
        request_learner(voter)

    # The replicas have kept up for longer than this learner, so they would have been promoted first.
    learner.start()
    wait_until("the promotion", lambda: "l" not in list_learners(voter))
    learner.wait_settled()
    assert list_learners(replicas[0]) == {"r", "s"}

    for replica in replicas:
        replica.kill()
    voter.client.put(b"k", b"the replicas are no part of the quorum")


def test_learner_without_the_option_refuses_as_in_etcd_and_a_voter_warns(make_cluster):
    cluster = make_cluster(1, of="keyway", cluster_options=["read_replica = true"])
    wait_until("the warning", lambda: "read_replica_inactive" in cluster.one.log())
    learner = add_member(cluster, "l")
    learner.cluster_options = []
    learner.start()

    for request in (lambda: learner.client.get(b"k"), lambda: learner.client.put(b"k", b"v")):
        with pytest.raises(grpc.RpcError, match="not supported for learner"):
            request()
