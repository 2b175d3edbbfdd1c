# SPDX-License-Identifier: Apache-2.0
"""What a member may serve before it has the cluster's data, and when the leader accepts a new member."""

import contextlib
import socket
import threading

import pytest

from harness.client import grpc, rpc
from harness.cluster import add_member, free_port, wait_settled, wait_until

READY = "ready to serve client requests"


@pytest.mark.parametrize("is_learner", [False, True])
def test_new_member_serves_no_read_before_it_has_the_data(make_cluster, is_learner):
    cluster = make_cluster(1, of="keyway")
    first = cluster.one
    for _ in range(8):
        first.client.put(b"filler", bytes(1_000_000))
    first.client.put(b"key", b"value")
    node = add_member(cluster, "b", learner=is_learner).launch()

    def is_ready_without_a_wrong_answer():
        with contextlib.suppress(grpc.RpcError):
            assert node.client.get(b"key", serializable=True, timeout=1).count == 1
        return READY in node.log()

    wait_until("readiness", is_ready_without_a_wrong_answer, interval=0.002)
    assert node.client.get(b"key", serializable=True).count == 1
    if is_learner:
        first.client.Cluster.MemberPromote(rpc.MemberPromoteRequest(ID=node.member_id))


def test_founder_without_a_quorum_serves_no_empty_read_and_no_watch(make_cluster):
    """The others may have been serving for a long time."""
    node = make_cluster(3, of="keyway", start=False).one.launch()
    wait_until("an answer", node.client.status)

    with pytest.raises(grpc.RpcError) as read:
        node.client.get(b"key", serializable=True, timeout=0.3)
    assert read.value.code() == grpc.StatusCode.DEADLINE_EXCEEDED

    ended = threading.Event()

    def requests():
        yield rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"key"))
        ended.wait()

    with pytest.raises(grpc.RpcError) as watch:
        next(node.client.Watch.Watch(requests(), timeout=90))
    ended.set()
    assert watch.value.code() == grpc.StatusCode.UNAVAILABLE


@pytest.mark.parametrize("is_strict", [True, False])
def test_strict_reconfig_check_decides_on_a_second_member_that_has_not_started(make_cluster, is_strict):
    option = f"strict_reconfig_check = {str(is_strict).lower()}"
    cluster = make_cluster(3, of="keyway", start=False, cluster_options=[option])
    a, b, _ = cluster
    wait_settled([a.launch(), b.launch()])
    request = rpc.MemberAddRequest(peerURLs=[f"{a.scheme}://127.0.0.1:{free_port()}"])
    if is_strict:
        with pytest.raises(grpc.RpcError, match="unhealthy cluster"):
            a.client.Cluster.MemberAdd(request)
    else:
        assert len(a.client.Cluster.MemberAdd(request).members) == 4


def test_member_name_adds_no_line_for_the_service_manager(make_cluster, tmp_path):
    cluster = make_cluster(1, of="keyway", start=False)
    node = cluster.one
    node.initial_members = {"a": node, r'"b\nMAINPID=1"': cluster.new_node("b")}
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        name = f"keyway-test-{node.client_port}-{tmp_path.name}"[:100]
        manager.bind("\0" + name)
        manager.settimeout(60)
        node.wrapper = ["env", f"NOTIFY_SOCKET=@{name}"]
        node.launch()
        while b"MAINPID" not in (message := manager.recv(4096)):
            pass
    assert b"\nMAINPID" not in message
    assert b"b?MAINPID=1" in message
