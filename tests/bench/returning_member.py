# SPDX-License-Identifier: Apache-2.0
"""The groups `return-large` and `return-small`: the time from a stopped member's start to its first linearizable read."""

import os
import random
import time

import machine
import tables
from first_read import wait_for_first_read
from light_traffic import write_values
from member_tasks import LOG_ENTRIES_KEPT, SNAPSHOT_APPLIED, count_retained_mb, pad_log
from results import Figures, Results
from servers import make_cluster, read_metrics
from task_meter import choose_limit_s

from harness import loadgen
from harness.client import rpc
from harness.cluster import Node, wait_until

PREFIX = b"/registry/pods/"
VALUE_BYTES = 4000
HOT_VALUE_BYTES = 250_000
HOT_KEYS = 20  # They have 5 MB.
ROUNDS_PER_COMPACTION = 2
SENT_BYTES = "etcd_network_peer_sent_bytes_total"
ROWS = [
    tables.Row(
        "return-large",
        "seconds",
        "A member returns to {megabytes:,} MB, of which {changed_percent}% changed: s",
    ),
    tables.Row("return-large", "received_mib", "The same: received, MiB"),
    tables.Row(
        "return-small", "seconds", "A member returns to 5 MB after {overwritten_mb:,} MB of overwrites: s"
    ),
    tables.Row("return-small", "received_mib", "The same: received, MiB"),
]


def change_keys(leader: Node, keys: int, count: int) -> None:
    """Deletes every tenth of `count` random keys, and overwrites the others."""
    for position, number in enumerate(random.Random(1).sample(range(keys), count)):
        key = b"%s%010d" % (PREFIX, number)
        if position % 10 == 0:
            leader.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=key))
        else:
            leader.client.put(key, os.urandom(VALUE_BYTES))


def compact(leader: Node, limit_s: float) -> None:
    request = rpc.CompactionRequest(revision=leader.client.revision(), physical=True)
    leader.client.KV.Compact(request, timeout=limit_s)


def write_small_entries(leader: Node) -> None:
    """Writes more entries than a log always keeps. They come one by one, because Keyway merges concurrent ones."""
    options = ("--prefix", "small/", "--value-size", 1, "--connections", 1, "--streams", 1)
    loadgen.run(leader.endpoint, *options, "--count", 2 * LOG_ENTRIES_KEPT + 500)


def count_keys(node: Node) -> int:
    return int(node.client.KV.Range(rpc.RangeRequest(key=b"\0", range_end=b"\0", count_only=True)).count)


def measure_return(
    server: str, megabytes: int = 0, changed_percent: int = 0, overwritten_mb: int = 0
) -> list[Figures]:
    """While the member is stopped, a share of the store changes, a few keys are overwritten, and all is compacted."""
    keys, limit_s = megabytes * 10**6 // VALUE_BYTES, choose_limit_s(megabytes + overwritten_mb)
    with make_cluster(
        server, 3, quota_bytes=max(2 << 30, 2 * (megabytes + overwritten_mb) * 10**6)
    ) as cluster:
        leader, absent, _ = cluster.start().leader_first()
        write_values(leader, PREFIX, keys, VALUE_BYTES)
        write_values(leader, b"hot/", HOT_KEYS, HOT_VALUE_BYTES)
        wait_for_first_read(absent, limit_s)
        absent.stop(limit_s)
        absent.close_client()
        leader = cluster.leader()
        other = next(node for node in cluster if node not in (leader, absent))
        snapshots = absent.log().count(SNAPSHOT_APPLIED)
        change_keys(leader, keys, keys * changed_percent // 100)
        for number in range(overwritten_mb * 10**6 // (HOT_KEYS * HOT_VALUE_BYTES)):
            write_values(leader, b"hot/", HOT_KEYS, HOT_VALUE_BYTES)
            # Otherwise etcd's file would grow by all overwrites, and its snapshot is that file.
            if number % ROUNDS_PER_COMPACTION == 0:
                compact(leader, limit_s)
        pad_log(leader, max(0, count_retained_mb(megabytes) - overwritten_mb))
        compact(leader, limit_s)
        write_small_entries(leader)
        os.sync()
        for node in cluster:
            machine.read_into_page_cache(node.data_dir, skipped_folders=())
        sent_before = sum(read_metrics(node)[SENT_BYTES] for node in (leader, other))
        start = time.monotonic()
        absent.launch()
        # A gRPC client that is refused waits before it connects again, which would count as the server's time.
        wait_until("the client port", lambda: absent.connect().close() is None, timeout=limit_s)
        wait_for_first_read(absent, limit_s)
        seconds = time.monotonic() - start
        sent = sum(read_metrics(node)[SENT_BYTES] for node in (leader, other)) - sent_before
        if absent.log().count(SNAPSHOT_APPLIED) == snapshots:
            raise RuntimeError("the member caught up from the log, which should have been gone")
        if count_keys(absent) != count_keys(leader):
            raise RuntimeError("the member has other keys than the leader")
    return [{"seconds": seconds, "received_mib": sent / 2**20}]


def format_returns(results: Results) -> list[str]:
    return tables.format_rows(results, ROWS)
