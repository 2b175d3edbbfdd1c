# SPDX-License-Identifier: Apache-2.0
"""What clients and probes get from a new member while it receives the cluster's data."""

import contextlib
import http.client
from typing import Any

import pytest

from harness import pki
from harness.client import grpc, rpc
from harness.cluster import add_member, free_port, outrun, wait_until
from harness.proxy import CuttingProxy

GO_CLIENT = [("client-api-version", "3.7")]


def read_http_status(node: Any, path: str) -> int:
    with contextlib.closing(http.client.HTTPConnection(node.endpoint, timeout=60)) as connection:
        connection.request("GET", path)
        return connection.getresponse().status


@pytest.mark.parametrize(
    ("is_learner", "needs_snapshot"),
    [
        (False, True),
        pytest.param(False, False, marks=pytest.mark.slow),
        pytest.param(True, True, marks=pytest.mark.slow),
    ],
)
@pytest.mark.usefixtures("keyway_only")
def test_a_new_member_keeps_its_role_and_is_alive_but_not_ready(
    make_cluster: Any, is_learner: bool, needs_snapshot: bool
) -> None:
    if pki.is_on():
        pytest.skip("the probes are sent in plain text")
    cluster = make_cluster(1, transport="tcp", snapshot_entries=10 if needs_snapshot else 5000)
    for number in range(6):
        cluster.one.client.put(b"%d" % number, bytes(500_000))
    if needs_snapshot:
        outrun(cluster.one)
    revision = cluster.one.client.revision()
    node = add_member(cluster, "b", learner=is_learner)
    node.peer_listen_port = free_port()
    with contextlib.closing(CuttingProxy(node, cut_after=0, cuts=0)) as proxy:
        proxy.hold_after = 2_000_000 if needs_snapshot else 300_000  # A new connection gets no further.
        node.launch().wait_for_log("snapshot_install_started" if needs_snapshot else "following")
        if needs_snapshot:
            node.wait_for_log("member_catching_up")
        wait_until("the member knows its role", lambda: node.client.status().isLearner == is_learner)

        for request in (lambda: node.client.get(b"0"), lambda: node.client.put(b"k", b"v")):
            with pytest.raises(grpc.RpcError) as refused:
                request()
            expected = grpc.StatusCode.FAILED_PRECONDITION if is_learner else grpc.StatusCode.UNAVAILABLE
            assert refused.value.code() == expected
        with pytest.raises(grpc.RpcError, match="there is no connection available"):
            node.client.Maintenance.Status(rpc.StatusRequest(), metadata=GO_CLIENT)
        assert read_http_status(node, "/livez") == 200
        assert read_http_status(node, "/health?exclude=NOSPACE&serializable=true") == 200
        assert read_http_status(node, "/readyz") == 503

        proxy.released.set()
        status = wait_until(
            "a Go client gets the status",
            lambda: node.client.Maintenance.Status(rpc.StatusRequest(), metadata=GO_CLIENT),
        )
        assert (status.header.revision, status.isLearner) == (revision, is_learner)
