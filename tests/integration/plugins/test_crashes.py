# SPDX-License-Identifier: Apache-2.0
"""kill -9, power cuts and full disks in clusters of 2, 3 and 5, under writes and with watches open.

What was acknowledged stays, each member is back after a start, and whoever watches sees every change once.
"""

import contextlib

import pytest

from harness import disk
from harness.client import Client, grpc
from harness.cluster import wait_settled, wait_until
from harness.loadgen import Writers, verify
from harness.watcher import Watcher

PREFIX = b"crash/"


def kill_all(cluster, disks):
    for node in cluster:
        node.kill()


def cut_power_of_all(cluster, disks):
    for node in cluster:
        node.pause()
    for each in disks.values():
        each.lose_power()


def cut_power_of_leader(cluster, disks):
    disks[cluster.leader().name].lose_power()


def fill_disk_of_one(cluster, disks):
    """The node ends by itself, soon, with watches open; afterwards there is room again."""
    node = cluster.followers()[0]
    disks[node.name].fill()

    def ends():
        with contextlib.suppress(grpc.RpcError):  # Two members cannot go on without it.
            cluster.one.client.put(b"large", bytes(100_000), timeout=1)
        return not node.alive()

    wait_until(f"{node.name} ends", ends)
    assert "No space left on device" in node.log()
    disks[node.name].make_room()


CRASHES = [kill_all, cut_power_of_leader, cut_power_of_all, fill_disk_of_one]


@pytest.mark.parametrize("size", [2, 3, 5])
def test_nothing_is_lost_and_all_are_back(make_cluster, kind, size):
    if not disk.is_possible():
        pytest.skip("needs root and mkfs.ext4, to give each member a disk of its own")
    cluster = make_cluster(size, start=False, log_options=['segment_bytes = "4MiB"'])
    disks = {}
    watchers = []
    acknowledged = {}
    try:
        for node in cluster:
            disks[node.name] = disk.Disk(node)
        cluster.start()
        watchers = [Watcher(node, PREFIX) for node in cluster for _ in range(3)]
        for crash in CRASHES:
            before = wait_until("a leader", cluster.one.client.revision)
            writers = Writers(cluster, f"crash/{crash.__name__}", rate=200)
            wait_until("writes are under way", lambda: cluster.one.client.revision() > before + 100)

            crash(cluster, disks)
            for node in cluster:
                if not node.alive():
                    node.launch()
            wait_settled(cluster)

            acknowledged.update(writers.stop())
            verify(cluster.leader().client.prefix(PREFIX), acknowledged)
        cluster.hashes_agree()

        with Client(cluster.one.endpoint, cluster.client_files) as client:
            stored = sorted((pair.mod_revision, pair.key) for pair in client.prefix(PREFIX))
        for watcher in watchers:
            wait_until("a watch has seen all", lambda w=watcher: len(w.seen) >= len(stored))
            assert watcher.seen == stored, f"a watch on {watcher.node.name} saw something else"
    finally:
        for watcher in watchers:
            watcher.stop()
        for node in cluster:
            node.close()
        for each in disks.values():
            each.close()
