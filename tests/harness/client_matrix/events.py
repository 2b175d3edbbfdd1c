# SPDX-License-Identifier: Apache-2.0
"""The columns of the client matrix. The functions sleep because a fault is defined by its duration."""

import dataclasses
import time
from collections.abc import Callable

from harness.client_matrix.cluster import MatrixCluster


@dataclasses.dataclass(frozen=True)
class Event:
    description: str
    inject: Callable[[MatrixCluster, float], None]
    duration_s: int
    # Libraries renew after a third of the TTL. The rest must outlast the fault, the margin and the recovery.
    lease_ttl_s: int = 15
    has_links: bool = False
    token_ttl_s: int | None = None
    # Patterns of "CLIENT ROUTE ACTIVITY" whose outcome depends on a race, so that their survival on etcd proves nothing.
    chance_cells: tuple[str, ...] = ()


def stall_disk(cluster: MatrixCluster, duration_s: float) -> None:
    with cluster.disk.frozen():
        time.sleep(duration_s)


def stall_disk_repeatedly(cluster: MatrixCluster, duration_s: float) -> None:
    stall_disk(cluster, duration_s)
    for _ in range(3):
        time.sleep(3)
        stall_disk(cluster, duration_s)


def delay_packets(cluster: MatrixCluster, duration_s: float) -> None:
    with cluster.cut(cluster.victim, cluster, keeps_connections=True):
        time.sleep(duration_s)


def cut_links(cluster: MatrixCluster, duration_s: float) -> None:
    with cluster.cut(cluster.victim, cluster):
        time.sleep(duration_s)


def pause_majority(cluster: MatrixCluster, duration_s: float) -> None:
    majority = (cluster.first_leader, cluster.bystander)
    for node in majority:
        node.pause()
    time.sleep(duration_s)
    for node in majority:
        node.resume()


def kill_leader(cluster: MatrixCluster, duration_s: float) -> None:
    cluster.first_leader.kill()
    time.sleep(duration_s)
    cluster.first_leader.start()


def restart_members(cluster: MatrixCluster, duration_s: float) -> None:
    for node in cluster:
        node.stop()
        time.sleep(duration_s)
        node.start().wait_ready()
        time.sleep(2)  # Clients and the balancer need time to notice the member.


def write_large_value(cluster: MatrixCluster, _: float) -> None:
    cluster.first_leader.client.put(b"/tick", bytes(1_400_000))


# etcd fails the reads that are pending when a member learns of a leader. These libraries do not repeat them.
PENDING_READS = ("python* read", "rust * read")
# Rust's client picks a random member for each stream, and never reopens a stream.
RANDOM_MEMBER = "rust all *"
# An election can lose a pending write. Three errors in a row open the circuit breaker of Node's client.
ELECTION_RACES = (*PENDING_READS, RANDOM_MEMBER, "* write", "node * read")
# The order of the timeouts decides whether that circuit breaker opens.
TIMEOUT_RACES = (
    "node one write",
    "node one read",
    "node balancer write",
    "node balancer read",
    RANDOM_MEMBER,
)
# Go's client gives up a watch if its new login meets an election. Node's needs another request to replace its token first.
RESTART_RACES = (*ELECTION_RACES, "go * watch", "node *")

EVENTS = {
    "short_stall": Event("The follower's disk stalls for 2 s.", stall_disk, 2),
    "repeated_stalls": Event(
        "The follower's disk stalls four times for 2 s, with pauses of 3 s.", stall_disk_repeatedly, 2
    ),
    "hung_disk": Event(
        "The follower's disk hangs for 12 s.", stall_disk, 12, lease_ttl_s=30, chance_cells=TIMEOUT_RACES
    ),
    "short_cut": Event(
        "The follower is cut off from its peers for 2 s. The connections survive.",
        delay_packets,
        2,
        has_links=True,
        chance_cells=PENDING_READS,
    ),
    "long_cut": Event(
        "The follower is cut off from its peers for 12 s. The connections break.",
        cut_links,
        12,
        lease_ttl_s=30,
        has_links=True,
        chance_cells=TIMEOUT_RACES,
    ),
    "lost_quorum": Event(
        "The other two members pause for 3 s.", pause_majority, 3, chance_cells=ELECTION_RACES
    ),
    "killed_leader": Event(
        "The leader is killed, and starts again after 3 s.", kill_leader, 3, chance_cells=ELECTION_RACES
    ),
    "rolling_restart": Event(
        "Each member in turn stops for 1 s.", restart_members, 1, lease_ttl_s=30, chance_cells=RESTART_RACES
    ),
    "token_expiry": Event(
        "The clients' tokens, which are JWTs here, expire.",
        lambda _, duration_s: time.sleep(duration_s),
        10,
        token_ttl_s=10,
    ),
    "large_event": Event("The watched key gets a value of 1.4 MB.", write_large_value, 0),
}
