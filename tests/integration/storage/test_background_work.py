# SPDX-License-Identifier: Apache-2.0
"""Background work yields only to delayed requests, and still finishes on every member."""

import hashlib
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from harness.client import Client, rpc
from harness.cluster import wait_until
from harness.store_damage import SCRUB_WAIT_S

SHARE = "keyway_background_share_percent"
SCRUBS = "keyway_scrubs_completed_total"
VALUE_BYTES = 100_000
VALUE_COUNT = 40
SLOW_FLUSH_MS = "150"


@contextmanager
def keep_writing(node):
    stop = threading.Event()

    def write():
        with Client(node.endpoint, node.cluster.client_files) as client:
            while not stop.wait(0.01):
                client.put(b"busy", b"value")

    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(write)
        try:
            yield
        finally:
            stop.set()
        writer.result()


def test_background_work_yields_to_writes_and_finishes(make_cluster):
    cluster = make_cluster(3, start=False, check="cheap", check_options=['digest_interval = "200ms"'])
    switches = [node.flush_switches()[0] for node in cluster]
    cluster.start()
    leader = cluster.leader()
    for number in range(VALUE_COUNT):
        revision = leader.client.put(b"key %d" % number, bytes(VALUE_BYTES)).header.revision

    with keep_writing(leader):
        for switch in switches:
            switch.write_text(SLOW_FLUSH_MS)
        wait_until("a reduced share", lambda: all(node.metric(SHARE) == 25 for node in cluster))
        scrubs = [node.metric(SCRUBS) for node in cluster]
        leader.client.KV.Compact(rpc.CompactionRequest(revision=revision))
        backup = b"".join(part.blob for part in leader.client.Maintenance.Snapshot(rpc.SnapshotRequest()))
        wait_until(
            "the compaction", lambda: all("finished scheduled compaction" in node.log() for node in cluster)
        )
        wait_until(
            "the scrubs",
            lambda: all(node.metric(SCRUBS) > count for node, count in zip(cluster, scrubs, strict=True)),
            timeout=SCRUB_WAIT_S,
            interval=0.3,
        )

    assert hashlib.sha256(backup[:-32]).digest() == backup[-32:]
    assert leader.metric('keyway_background_bytes_total{kind="backup"}') >= VALUE_COUNT * VALUE_BYTES
    assert all("state_damaged" not in node.log() for node in cluster)


def test_the_full_share_returns_while_the_writes_continue(make_cluster):
    cluster = make_cluster(1, start=False)
    node = cluster.one
    switch = node.flush_switches()[0]
    cluster.start()
    with keep_writing(node):
        switch.write_text(SLOW_FLUSH_MS)
        wait_until("a reduced share", lambda: node.metric(SHARE) == 25)
        switch.unlink()

        wait_until("the full share", lambda: node.metric(SHARE) == 100)
