# SPDX-License-Identifier: Apache-2.0
"""Who may speak on the members' port, and at which URLs members can be."""

import contextlib
import itertools
import re
import socket

import pytest

from harness import paths, pki
from harness.client import grpc, rpc
from harness.cluster import free_port, wait_until

pytestmark = pytest.mark.usefixtures("keyway_only")


def test_member_at_a_url_that_the_transport_refuses_is_not_added(make_cluster):
    """After the next start such a member cost all others their connections."""
    cluster = make_cluster(3)
    for node in cluster:  # Two of them forward it to the leader.
        for url in ("unix://" + "x" * 200, "http://:7"):
            request = rpc.MemberAddRequest(peerURLs=[url], isLearner=True)
            with pytest.raises(grpc.RpcError) as refused:
                node.client.Cluster.MemberAdd(request)
            assert refused.value.code() == grpc.StatusCode.INVALID_ARGUMENT
            assert refused.value.details() == "etcdserver: given member URLs are invalid"
    assert any("member_url_refused" in node.log() for node in cluster)


@pytest.mark.parametrize("transport", ["tcp", pytest.param("grpc", marks=pytest.mark.slow)])
def test_https_url_is_accepted_beside_a_usable_url_before_there_are_certificates(make_cluster, transport):
    """Kubermatic adds the https:// URL first, and the certificates afterwards."""
    cluster = make_cluster(2, transport=transport, tls="0")
    leader, follower = cluster.leader_first()
    member_id, tls_url = cluster.member_id(follower), f"https://127.0.0.1:{free_port()}"
    # Only transport-tcp reaches a member with TLS from one without.
    for urls in ([follower.peer_url, "https://:7"], *([[tls_url]] if transport == "grpc" else [])):
        with pytest.raises(grpc.RpcError, match="given member URLs are invalid"):
            leader.client.Cluster.MemberUpdate(rpc.MemberUpdateRequest(ID=member_id, peerURLs=urls))

    request = rpc.MemberUpdateRequest(ID=member_id, peerURLs=[follower.peer_url, tls_url])
    assert tls_url in str(leader.client.Cluster.MemberUpdate(request))
    leader.kill()
    leader.launch()
    wait_until("both members commit", lambda: leader.client.put(b"k", b"v"))


@pytest.mark.parametrize("transport", ["tcp", "grpc"])
def test_cluster_of_two_survives_a_wrong_peer_url_and_takes_the_correction(make_cluster, transport, stopwatch):
    """Each member ended the connection that worked, and without a majority nobody could correct the URL."""
    cluster = make_cluster(2, transport=transport)
    leader = cluster.leader()
    term = leader.client.status().raftTerm
    lost = [node.log().count("peer_lost") for node in cluster]
    for node, other in itertools.permutations(cluster):
        member = cluster.member_id(node)

        def update(url, member=member):
            leader.client.Cluster.MemberUpdate(rpc.MemberUpdateRequest(ID=member, peerURLs=[url]))

        wrong = f"{node.peer_url.rpartition(':')[0]}:{free_port()}"
        update(wrong)
        tried = re.compile(f"peer_unreachable.*{re.escape(wrong)}")
        wait_until("the wrong URL is tried", lambda: tried.search(other.log()))  # noqa: B023
        for each in cluster:
            each.client.put(b"k", b"while it is wrong")
        update(node.peer_url)
        for each in cluster:
            each.client.put(b"k", b"corrected")
    assert leader.client.status().raftTerm == term, "an update caused an election"
    assert [node.log().count("peer_lost") for node in cluster] == lost


def read_from_members_port(node, files, timeout):
    with socket.create_connection((node.peer_host, node.peer_port), 60) as raw:
        with files.context().wrap_socket(raw, server_hostname=node.peer_host) as connection:
            connection.settimeout(timeout)
            return connection.recv(1)


def test_certificate_of_a_client_does_not_open_the_members_port(make_cluster, label):
    made = pki.Pki(paths.WORK / f"{label}-pki")
    node = make_cluster(1, pki=made).one
    client = pki.ClientFiles(made.members.cert, made.issue("alice"))

    with contextlib.suppress(TimeoutError):  # The node waits for the member's first message.
        assert read_from_members_port(node, made.member_files(node.peer_host), timeout=1)
    with pytest.raises(OSError, match="unknown ca|reset by peer|Broken pipe"):
        read_from_members_port(node, client, timeout=60)


def test_a_member_behind_a_firewall_says_that_the_others_do_not_reach_it(make_cluster, stopwatch):
    """It reaches them, and was silent for ever."""
    cluster = make_cluster(3, start=False)
    hidden = cluster.nodes["c"]
    hidden.peer_listen_port = free_port()
    for node in cluster:
        node.launch()

    words = ["not_reached_by=", "firewall", *(cluster.nodes[name].peer_url for name in "ab")]
    wait_until("it says so", lambda: any(all(word in line for word in words) for line in hidden.log().splitlines()))
    stopwatch.check("no_answer_from" not in hidden.log(), "a running peer was reported as unreachable")
