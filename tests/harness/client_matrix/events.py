# SPDX-License-Identifier: Apache-2.0
"""The columns of the client matrix. The functions sleep because a fault is defined by its duration."""

import contextlib
import dataclasses
import os
import threading
import time
from collections.abc import Callable, Iterator

from harness.client import grpc
from harness.client_matrix.cluster import MatrixCluster
from harness.cluster import Node, wait_until

USUAL_ROUTES = ("all", "one", "balancer")
CATCH_UP_ROUND_TRIP_S = 0.08
CATCH_UP_BYTES_PER_S = 1_000_000
# The backlog also covers the time from the start of the catch-up to the crash.
CATCH_UP_RESERVE_S = 8
WRITER_COUNT = 8


@dataclasses.dataclass(frozen=True)
class Event:
    description: str
    inject: Callable[[MatrixCluster, float], None]
    duration_s: int
    # Libraries renew after a third of the TTL. The rest must outlast the fault, the margin and the recovery.
    lease_ttl_s: int = 15
    has_links: bool = False
    token_ttl_s: int | None = None
    routes: tuple[str, ...] = USUAL_ROUTES
    is_double_fault: bool = False
    # Patterns of "CLIENT ROUTE ACTIVITY" whose outcome depends on a race, so that their survival on etcd proves nothing.
    chance_cells: tuple[str, ...] = ()
    # The same for the check of a watch's events, which `chance_cells` do not affect.
    chance_events: tuple[str, ...] = ()


def stall_disk(cluster: MatrixCluster, duration_s: float) -> None:
    with cluster.disk.frozen():
        time.sleep(duration_s)


def stall_disk_repeatedly(cluster: MatrixCluster, duration_s: float) -> None:
    stall_disk(cluster, duration_s)
    for _ in range(3):
        time.sleep(3)
        stall_disk(cluster, duration_s)


def delay_packets(cluster: MatrixCluster, duration_s: float) -> None:
    with cluster.isolate_victim(keeps_connections=True):
        time.sleep(duration_s)


def cut_links(cluster: MatrixCluster, duration_s: float) -> None:
    with cluster.isolate_victim(keeps_connections=False):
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
    cluster.first_leader.launch()


def restart_members(cluster: MatrixCluster, duration_s: float, stalls_victim: bool = False) -> None:
    for node in cluster:
        node.stop()
        if stalls_victim and node is not cluster.victim:
            stall_disk(cluster, duration_s)
        else:
            time.sleep(duration_s)
        node.start()
        time.sleep(2)  # Clients and the balancer need time to notice the member.


@contextlib.contextmanager
def keep_writing(node: Node) -> Iterator[None]:
    """Staggers several writers, so that a write is between the leader and `node` at every moment."""
    done = threading.Event()

    def write() -> None:
        while not done.wait(0.01):
            with contextlib.suppress(grpc.RpcError):
                node.client.put(b"/busy", b"")

    writers = [threading.Thread(target=write) for _ in range(WRITER_COUNT)]
    for writer in writers:
        writer.start()
        time.sleep(CATCH_UP_ROUND_TRIP_S / WRITER_COUNT)
    try:
        yield
    finally:
        done.set()
        for writer in writers:
            writer.join()


def crash_during_catch_up(cluster: MatrixCluster, duration_s: float) -> None:
    """The leader keeps a quorum with the lagging member, which confirms reads but cannot yet store new writes."""
    leader, laggard = cluster.first_leader, cluster.bystander
    with cluster.cut(laggard, cluster):
        for number in range(4 * int(duration_s + CATCH_UP_RESERVE_S)):
            # Random values keep their size on a link with compression.
            leader.client.put(b"/backlog/%d" % number, os.urandom(CATCH_UP_BYTES_PER_S // 4))
        stale_index = laggard.client.status().raftIndex
        cluster.set_round_trip(CATCH_UP_ROUND_TRIP_S)
        for link in cluster.list_links(laggard):
            link.bytes_per_s = CATCH_UP_BYTES_PER_S
    wait_until("the catch-up begins", lambda: laggard.client.status().raftIndex > stale_index)
    with keep_writing(cluster.victim):
        time.sleep(1)
        cluster.victim.kill()
    time.sleep(duration_s)
    cluster.set_round_trip(0)
    for link in cluster.list_links(laggard):
        link.bytes_per_s = 0
    cluster.victim.launch()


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
LOGIN_RACES = ("go * watch", "go * quiet", "go-password * watch", "go-password * quiet")
RESTART_RACES = (*ELECTION_RACES, *LOGIN_RACES, "node *")
# After a broken connection, these libraries resume a watch that has had no event at the revision of its creation. They then
# deliver the put before the watch, unless they give the watch up, or another client's write came in between.
REPLAYED_PUTS = ("go* quiet", "jetcd * quiet")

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
        routes=(*USUAL_ROUTES, "isolated"),
        chance_cells=PENDING_READS,
    ),
    "long_cut": Event(
        "The follower is cut off from its peers for 12 s. The connections break.",
        cut_links,
        12,
        lease_ttl_s=30,
        has_links=True,
        routes=(*USUAL_ROUTES, "isolated"),
        chance_cells=TIMEOUT_RACES,
    ),
    "lost_quorum": Event(
        "The other two members pause for 3 s.", pause_majority, 3, chance_cells=ELECTION_RACES
    ),
    "killed_leader": Event(
        "The leader is killed, and starts again after 3 s.",
        kill_leader,
        3,
        chance_cells=ELECTION_RACES,
        chance_events=("jetcd all quiet",),
    ),
    "rolling_restart": Event(
        "Each member in turn stops for 1 s.",
        restart_members,
        1,
        lease_ttl_s=30,
        chance_cells=RESTART_RACES,
        chance_events=REPLAYED_PUTS,
    ),
    "token_expiry": Event(
        "The clients' tokens, which are JWTs here, expire.",
        lambda _, duration_s: time.sleep(duration_s),
        10,
        token_ttl_s=10,
    ),
    "large_event": Event("The watched key gets a value of 1.4 MB.", write_large_value, 0),
    "crash_during_catch_up": Event(
        "One follower catches up at 1 MB/s, and the peers' round trip is 80 ms. The other follower is killed while a"
        " client writes through it, and starts again after 8 s.",
        crash_during_catch_up,
        8,
        lease_ttl_s=6,  # The leases expire unless the leader renews them during the fault.
        has_links=True,
        routes=("leader",),
        is_double_fault=True,
    ),
    "stall_during_restart": Event(
        "Each member in turn stops for 2 s. While either of the others is down, the follower's disk stalls.",
        lambda cluster, duration_s: restart_members(cluster, duration_s, stalls_victim=True),
        2,
        lease_ttl_s=30,
        is_double_fault=True,
        chance_cells=RESTART_RACES,
        chance_events=REPLAYED_PUTS,
    ),
}
