# SPDX-License-Identifier: Apache-2.0
"""A real Patroni keeps or regains its PostgreSQL primary while its etcd goes to Keyway and back in place.

Patroni rejects a member whose Raft term is lower than one that it has seen under the same cluster ID.
"""

import contextlib
import subprocess
from collections.abc import Callable
from typing import Any

import pytest

from harness import peers, pki
from harness.adoption import LOGS_INFO, return_to_etcd, start_keyway, stop_together
from harness.auth import enable_auth
from harness.client_matrix.rows import Patroni
from harness.cluster import Cluster, wait_settled, wait_until
from harness.control_plane import on_keyway_by_itself  # noqa: F401

ELECTIONS = 6


class PatroniCluster(Cluster):
    """Three members of etcd with TLS, and the attributes that Patroni's row of the client matrix reads."""

    def __init__(self, label: str) -> None:
        super().__init__("etcd", 3, label, tls="1", etcd_flags=LOGS_INFO)
        self.anonymous_files = pki.session().client_files("")

    def list_endpoints(self, _route: str) -> list[str]:
        return [node.endpoint for node in self]


def check_primary(patroni: Patroni, table: str) -> None:
    """Only a primary can create a table."""
    wait_until("Patroni renews its leader lock", patroni.track_progress("primary"))
    port = (patroni.cluster.directory / patroni.name / "data/postmaster.pid").read_text().splitlines()[3]
    psql = [peers.postgres().with_name("psql"), f"postgresql://postgres@127.0.0.1:{port}/postgres"]
    subprocess.run([*psql, f"--command=create table {table} ()"], check=True)
    print(f"{table}: demotions so far: {patroni.list_failures('primary')}")


@pytest.mark.release
def test_patroni_has_a_primary_after_the_adoption_and_after_the_return(
    need: Callable[..., Any], label: str
) -> None:
    for program in (peers.etcd, peers.etcdutl, peers.postgres, lambda: peers.patroni("4.1.6")):
        need(program)
    with PatroniCluster(label) as cluster, contextlib.ExitStack() as stack:
        cluster.start()
        for _ in range(ELECTIONS):
            cluster.move_leader(cluster.followers()[0])
        enable_auth(cluster.leader().client)
        patroni = Patroni(cluster, "patroni-4.1.6", "all")
        patroni.start(stack, lease_ttl_s=30)
        wait_until("Patroni has a primary", patroni.is_ready)
        check_primary(patroni, "on_etcd")
        assert cluster.one.client.status().raftTerm > ELECTIONS

        # Only a second return would repeat a cluster ID if the token stayed the same.
        for number in (1, 2):
            stop_together(cluster.followers())
            stop_together(cluster)
            for node in cluster:
                start_keyway(node)
            wait_settled(cluster)
            check_primary(patroni, f"on_keyway_{number}")

            return_to_etcd(cluster)
            check_primary(patroni, f"back_on_etcd_{number}")
