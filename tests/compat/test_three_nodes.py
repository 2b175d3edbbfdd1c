# SPDX-License-Identifier: Apache-2.0
"""What needs three nodes, compared with etcd: answers without a quorum, and changes of the cluster."""

import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from tour_common import mask

from harness import peers
from harness.client import grpc, rpc
from harness.cluster import add_member, wait_until
from harness.peers import environment_of_clients


@pytest.fixture
def on_both(make_cluster, kind, label, need):
    """on_both(what) does it with three nodes of etcd and of ours at once, and expects the same of it."""
    need(peers.etcd)

    def compare(do):
        clusters = [make_cluster(3, name=f"{label}-{name}", of=of, start=False)
                    for name, of in (("etcd", "etcd"), ("ours", kind))]  # fmt: skip
        with ThreadPoolExecutor() as pool:
            etcd, ours = pool.map(lambda cluster: do(cluster.start()), clusters)
        assert ours == etcd
        return ours

    return compare


def answer(call, request):
    try:
        reply = call(request)
        if not isinstance(request, rpc.LeaseKeepAliveRequest):
            return "OK"
        next(reply)
    except grpc.RpcError as error:
        return f"{error.code().name}: {error.details()}"
    return "OK"


def answers_of_the_last_member(cluster, is_timed):
    last = cluster.leader()
    kv, lease, auth, members = (getattr(last.client, name) for name in ("KV", "Lease", "Auth", "Cluster"))
    lease.LeaseGrant(rpc.LeaseGrantRequest(ID=7, TTL=600))
    for node in set(cluster) - {last}:
        node.kill()
    with ThreadPoolExecutor(32) as pool:
        answers = {}
        if is_timed:  # This put must arrive in the second before the leader steps down.
            answers["put as the quorum is lost"] = pool.submit(answer, kv.Put, rpc.PutRequest(key=b"k"))
        wait_until("the loss is noticed", lambda: last.client.status().leader == 0)
        calls = [
            (kv.Range, rpc.RangeRequest(key=b"k")),  # In etcd a second such one waits longer.
            (kv.Range, rpc.RangeRequest(key=b"k", serializable=True)),
            (kv.Put, rpc.PutRequest(key=b"k")),
            (kv.Txn, rpc.TxnRequest(success=[rpc.RequestOp(request_put=rpc.PutRequest(key=b"k"))])),
            (kv.DeleteRange, rpc.DeleteRangeRequest(key=b"k")),
            (kv.Compact, rpc.CompactionRequest(revision=1)),
            (lease.LeaseGrant, rpc.LeaseGrantRequest(TTL=60)),
            (lease.LeaseRevoke, rpc.LeaseRevokeRequest(ID=7)),
            (lease.LeaseTimeToLive, rpc.LeaseTimeToLiveRequest(ID=7)),
            (lambda request: lease.LeaseKeepAlive(iter([request])), rpc.LeaseKeepAliveRequest(ID=7)),
            (lease.LeaseLeases, rpc.LeaseLeasesRequest()),
            (auth.AuthStatus, rpc.AuthStatusRequest()),
            (auth.UserAdd, rpc.AuthUserAddRequest(name="u", password="p")),
            (auth.UserList, rpc.AuthUserListRequest()),
            (last.client.Maintenance.Alarm, rpc.AlarmRequest()),
            (members.MemberList, rpc.MemberListRequest()),
            (members.MemberPromote, rpc.MemberPromoteRequest(ID=1234)),
        ]
        answers |= {str(request) + type(request).__name__: pool.submit(answer, *(call, request))
                    for call, request in calls}  # fmt: skip
        answers = {name: future.result() for name, future in answers.items()}
    # Not at once in etcd, whose connections end a little later than its leader is gone.
    adding = rpc.MemberAddRequest(peerURLs=["http://127.0.0.1:1"])
    return answers | {"member add": answer(members.MemberAdd, adding)}


# Puts said UNAVAILABLE, which clients try again, where etcd says DEADLINE_EXCEEDED.
def test_without_a_quorum_answers_are_those_of_etcd(on_both, stopwatch):
    answers = on_both(lambda cluster: answers_of_the_last_member(cluster, stopwatch.is_timed))
    assert len(set(answers.values())) == 5, answers


def test_etcdctl_moves_the_leader_promotes_a_learner_and_enables_a_downgrade(on_both, need, stopwatch):
    etcdctl = need(peers.etcdctl)

    def do(cluster):
        term, follower = cluster.leader().client.status().raftTerm, cluster.followers()[0]

        def run(*arguments):
            command = [etcdctl, f"--endpoints={cluster.endpoints}", "--dial-timeout=60s", "--command-timeout=60s", *arguments]
            environment = environment_of_clients(cluster)
            done = subprocess.run(command, capture_output=True, text=True, env=environment)
            return mask(done.stdout) if done.returncode == 0 else ""

        said = [run("move-leader", f"{cluster.member_id(follower):x}")]
        assert cluster.leader().client.status().raftTerm > term
        assert cluster.leader() is follower, "another election followed the transfer"
        learner = add_member(cluster, "d")
        learner.start()
        promote = ["member", "promote", f"{learner.member_id:x}"]
        said.append(wait_until("the learner has caught up", lambda: run(*promote), interval=0.1))
        learner.wait_settled()
        return [*said, run("downgrade", "validate", "3.6"), run("downgrade", "enable", "3.6")]

    assert all(on_both(do))
