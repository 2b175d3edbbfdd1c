# SPDX-License-Identifier: Apache-2.0
"""etcd's services Lock and Election on real nodes: who waits, and for whom."""

import pytest

from harness.client import grpc, prefix_end, rpc
from harness.cluster import wait_until

from etcd import election_pb2 as election  # isort: skip
from etcd import lock_pb2 as lock  # isort: skip


def method(node, path, response):
    return node.client.channel.unary_unary(
        path, request_serializer=lambda message: message.SerializeToString(), response_deserializer=response.FromString
    )


def lease(node, ttl=600):
    return node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=ttl)).ID


def keys(node, prefix):
    reply = node.client.KV.Range(rpc.RangeRequest(key=prefix, range_end=prefix_end(prefix)))
    return {pair.key for pair in reply.kvs}


def test_a_lock_goes_round_through_all_members(make_cluster):
    cluster = make_cluster(3)
    nodes = list(cluster)
    waiting = []
    for i in range(6):
        node = nodes[i % 3]
        request = lock.LockRequest(name=b"job", lease=lease(node))
        waiting.append(method(node, "/v3lockpb.Lock/Lock", lock.LockResponse).future(request, timeout=60))
        wait_until("it is in the queue", lambda count=i + 1: len(keys(nodes[0], b"job/")) == count)
    for i, call in enumerate(waiting):
        key = call.result().key
        assert not any(other.done() for other in waiting[i + 1 :])
        unlock = method(nodes[(i + 1) % 3], "/v3lockpb.Lock/Unlock", lock.UnlockResponse)
        unlock(lock.UnlockRequest(key=key), timeout=20)
    assert keys(nodes[0], b"job/") == set()


def test_a_lock_is_lost_and_won_with_the_lease(make_cluster):
    node = make_cluster(1).one
    ask = method(node, "/v3lockpb.Lock/Lock", lock.LockResponse)
    owner, second, third = (lease(node) for _ in range(3))
    ask(lock.LockRequest(name=b"job", lease=owner), timeout=20)
    calls = []
    for count, one in enumerate((second, third), 2):
        calls.append(ask.future(lock.LockRequest(name=b"job", lease=one), timeout=60))
        wait_until("it is in the queue", lambda count=count: len(keys(node, b"job/")) == count)

    node.client.Lease.LeaseRevoke(rpc.LeaseRevokeRequest(ID=second))
    node.client.Lease.LeaseRevoke(rpc.LeaseRevokeRequest(ID=owner))

    with pytest.raises(grpc.RpcError) as error:
        calls[0].result()
    assert (error.value.code(), error.value.details()) == (grpc.StatusCode.UNKNOWN, "mutex: session is expired")
    assert calls[1].result().key == b"job/%x" % third


def test_whoever_gives_up_leaves_no_key(make_cluster):
    node = make_cluster(1).one
    ask = method(node, "/v3lockpb.Lock/Lock", lock.LockResponse)
    held = ask(lock.LockRequest(name=b"job"), timeout=20).key
    with pytest.raises(grpc.RpcError) as error:
        ask(lock.LockRequest(name=b"job"), timeout=1)
    assert error.value.code() == grpc.StatusCode.DEADLINE_EXCEEDED
    wait_until("its key is gone", lambda: keys(node, b"job/") == {held})


def test_an_observer_sees_one_leader_after_the_other(make_cluster):
    cluster = make_cluster(3)
    first, second, third = cluster
    observe = third.client.channel.unary_stream(
        "/v3electionpb.Election/Observe",
        request_serializer=election.LeaderRequest.SerializeToString,
        response_deserializer=election.LeaderResponse.FromString,
    )(election.LeaderRequest(name=b"chief"), timeout=60)

    def campaign(node, value):
        request = election.CampaignRequest(name=b"chief", lease=lease(node), value=value)
        path = "/v3electionpb.Election/Campaign"
        return method(node, path, election.CampaignResponse).future(request, timeout=60)

    leader = campaign(first, b"a").result().leader
    assert next(observe).kv.value == b"a"
    heir = campaign(second, b"b")
    wait_until("it is in the queue", lambda: len(keys(first, b"chief/")) == 2)
    assert not heir.done()
    method(second, "/v3electionpb.Election/Resign", election.ResignResponse)(
        election.ResignRequest(leader=leader), timeout=20
    )
    assert heir.result().leader.key == next(observe).kv.key
    observe.cancel()
