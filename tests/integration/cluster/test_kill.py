# SPDX-License-Identifier: Apache-2.0
"""kill -9 under load: what was acknowledged stays, and the members agree."""

import os
import random
import time

import pytest

from harness import paths
from harness.client import grpc
from harness.cluster import wait_settled, wait_until
from harness.faults import FaultyCluster
from harness.loadgen import Writers, kill_under_load, under_way, verify
from harness.stale_reads import forbid_stale_reads

pytestmark = [pytest.mark.disk, pytest.mark.elections]  # The kills interrupt direct writes and real fsyncs.

ROUNDS = int(os.environ.get("KEYWAY_KILL_ROUNDS", "50"))
SEED = int(os.environ.get("KEYWAY_SEED", "20260801"))
WRITES_BEFORE_KILL = 60


def choose_victims(cluster, round_number, dice):
    """leader, any member, all at once, a follower, and again."""
    nodes = list(cluster)
    match round_number % 4:
        case 0:
            return [cluster.leader()]
        case 1:
            return [dice.choice(nodes)]
        case 2:
            return nodes
        case _:
            return [dice.choice(cluster.followers())]


def answer_time(nodes):
    """Milliseconds until one of the nodes acknowledges a new write."""
    start = time.monotonic()

    def answers():
        for node in nodes:
            try:
                return node.client.put(b"kill/probe", b"x", timeout=10)
            except grpc.RpcError:
                continue
        return None

    wait_until("a new leader acknowledges a write", answers, interval=0.002)
    return (time.monotonic() - start) * 1000


def kill_in_rounds(cluster, dice, prepare_round=lambda: None):
    all_acknowledged = {}
    answer_ms = []

    for round_number in range(ROUNDS):
        prepare_round()
        before = cluster.one.client.revision()
        writers = Writers(cluster, f"kill/{round_number:03}", timeout_ms=10_000)
        wait_until(
            "the load is under way",
            lambda: cluster.one.client.revision() > before + WRITES_BEFORE_KILL,
        )
        victims = choose_victims(cluster, round_number, dice)
        survivors = [node for node in cluster if node not in victims]

        for node in victims:
            node.signal(9)
        for node in victims:
            node.kill()
        if survivors:
            answer_ms.append(answer_time(survivors))
        for node in victims:
            node.launch()
        wait_settled(cluster)
        under_way(cluster.one, WRITES_BEFORE_KILL)  # The kill may have lost the responses to all earlier writes.
        acknowledged = writers.stop()

        assert len(acknowledged) > WRITES_BEFORE_KILL // 2
        all_acknowledged.update(acknowledged)
        newest = max(acknowledged.values())
        for node in cluster:
            assert node.client.revision() >= newest, f"{node.name} went back before {newest}"
        prefix = f"kill/{round_number:03}/".encode()
        verify(dice.choice(list(cluster)).client.prefix(prefix), acknowledged)
        cluster.hashes_agree()

    verify(cluster.leader().client.prefix(b"kill/"), all_acknowledged)
    answer_ms.sort()
    print(
        f"{ROUNDS} rounds, {len(all_acknowledged)} acknowledged writes; first answer after a kill: "
        f"median {answer_ms[len(answer_ms) // 2]:.0f} ms, longest {answer_ms[-1]:.0f} ms"
    )


@pytest.mark.parametrize("seed", [SEED])
def test_acknowledged_writes_survive_kill_under_load(make_cluster, seed):
    kill_in_rounds(make_cluster(3), random.Random(seed))


@pytest.mark.slow
@pytest.mark.release
@pytest.mark.usefixtures("keyway_only")
@pytest.mark.parametrize("seed", [SEED])
def test_kills_behind_delayed_links_lose_no_write_and_allow_no_stale_read(label, seed, monkeypatch):
    """Links and disks differ, so that a near follower can confirm a read while only the far one has the write."""
    monkeypatch.delenv("KEYWAY_TLS", raising=False)  # A FaultyCluster has no TLS, so its clients must not use it.
    dice = random.Random(seed)
    with FaultyCluster("keyway", label, has_links=True) as cluster:
        fsync_delays = [node.flush_switches()[0] for node in cluster]

        def choose_delays():
            for relay in cluster.links.values():
                relay.round_trip_s = dice.choice([0.003, 0.03])
            slow = dice.choice([None, *fsync_delays])
            for file in fsync_delays:
                file.write_text("40" if file is slow else "0")

        with forbid_stale_reads(cluster.start()):
            kill_in_rounds(cluster, dice, choose_delays)


def test_one_node_keeps_acknowledged_writes_over_kills(make_cluster):
    kill_under_load(make_cluster(1, log_options=paths.REAL_SEGMENTS).one)
