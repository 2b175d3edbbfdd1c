# SPDX-License-Identifier: Apache-2.0
"""Measures how long small writes wait beside a huge response, beside cold ranges, and beside many other writes."""

import concurrent.futures
import contextlib
import dataclasses
import math
import os
import pathlib
import re
import time
import urllib.request
from collections.abc import Callable, Iterator, Sequence

from disk_probe import wait_for_calm_disk
from kubernetes_workload import read_process_figure
from large_store import EVENTS, fill_store, wait_until_idle

from harness import loadgen
from harness.client import prefix_end, rpc
from harness.cluster import Cluster, Node, wait_until

RESPONSE_KEYS = 2_000_000
VALUE_BYTES = 500
KEYS_PER_NAMESPACE = 30_000  # fill_store() writes 3,000 pods and 27,000 events into a namespace.
COLD_READERS = 8
LOAD_S = 4
CONNECTIONS = 10
IN_FLIGHT = (100, 300)
HISTOGRAMS = {
    "log fsync": "etcd_disk_wal_fsync_duration_seconds",
    "store commit": "etcd_disk_backend_commit_duration_seconds",
}


@dataclasses.dataclass(frozen=True)
class Waits:
    """A member's counters that tell a slow disk from a busy processor."""

    buckets: dict[str, dict[float, int]]  # The cumulative buckets of each entry of HISTOGRAMS.
    run_queue_ns: dict[str, int]  # The time that each thread has waited for a processor.
    read_bytes: int


def read_waits(node: Node) -> Waits:
    with urllib.request.urlopen(f"{node.client_url}/metrics") as reply:
        text = reply.read().decode()
    buckets = {
        title: {float(le): int(count) for le, count in re.findall(rf'{name}_bucket{{le="(.+)"}} (\d+)', text)}
        for title, name in HISTOGRAMS.items()
    }
    run_queue_ns = {}
    for task in pathlib.Path(f"/proc/{node.pid}/task").iterdir():
        with contextlib.suppress(FileNotFoundError):
            thread = f"{(task / 'comm').read_text().strip()} ({task.name})"
            run_queue_ns[thread] = int((task / "schedstat").read_text().split()[1])
    return Waits(buckets, run_queue_ns, read_process_figure(node.pid, "io", "read_bytes"))


def describe_waits(before: Waits, after: Waits) -> str:
    parts = []
    for title, buckets in after.buckets.items():
        counts = {le: count - before.buckets[title][le] for le, count in buckets.items()}
        slowest_s = min(le for le, count in counts.items() if count == counts[math.inf])
        parts.append(f"slowest of {counts[math.inf]} x {title} under {slowest_s * 1000:g} ms")
    waited = {thread: ns - before.run_queue_ns.get(thread, 0) for thread, ns in after.run_queue_ns.items()}
    if waited:
        thread = max(waited, key=waited.__getitem__)
        parts.append(f"{thread} waited {waited[thread] / 1e6:.0f} ms in all for a processor")
    parts.append(f"{(after.read_bytes - before.read_bytes) >> 20} MiB read from disk")
    return "; ".join(parts)


@contextlib.contextmanager
def print_waits(title: str, nodes: Sequence[Node]) -> Iterator[None]:
    before, start = [read_waits(node) for node in nodes], time.monotonic()
    yield
    print(f"      {title}, {time.monotonic() - start:.1f} s", flush=True)
    for node, waits in zip(nodes, before, strict=True):
        print(f"        {node.name}: {describe_waits(waits, read_waits(node))}", flush=True)


def measure_puts(node: Node, title: str, action: Callable[[], object]) -> dict[str, float]:
    """Returns the latency of 1,000 puts per second on a connection of their own while `action` runs."""
    revision = node.client.revision()
    shape = ["--mode", "put", "--order", "random", "--prefix", "beside/", "--rate", 1000, "--duration", 3600]
    puts = loadgen.Load(node.endpoint, *shape, "--value-size", VALUE_BYTES)
    try:
        wait_until("the puts", lambda: node.client.revision() > revision + 20)
        with print_waits(f"put {title}", [node]):
            action()
    finally:
        report = puts.stop()
    if report["exit_code"] != 0 or report["dropped"] != 0:
        raise RuntimeError(f"the puts {title} failed: {report}")
    # A put that is still open at the end has no latency, but its wait is listed as a gap.
    worst_ms = max([report["latency_us"]["max"] / 1000, *(gap["length"] for gap in report["gaps_ms"])])
    return {f"put {title}, p99 ms": report["latency_us"]["p99"] / 1000, f"put {title}, worst ms": worst_ms}


def use_store_file(node: Node, action: Callable[[int], object]) -> None:
    for path in node.data_dir.rglob("data.mdb"):
        with path.open("rb", buffering=0) as file:
            action(file.fileno())


def read_to_end(descriptor: int) -> None:
    while os.read(descriptor, 1 << 20):
        pass


def list_namespaces(node: Node, keys: int) -> None:
    """Lists the events of each namespace once, for at most LOAD_S. Their records lie all over the store."""
    deadline = time.monotonic() + LOAD_S
    # Without a deserializer, the client costs little processor time.
    call = node.client.channel.unary_unary("/etcdserverpb.KV/Range")

    def list_namespace(number: int) -> None:
        if time.monotonic() > deadline:
            return
        prefix = EVENTS + b"ns-%05d/" % number
        request = rpc.RangeRequest(key=prefix, range_end=prefix_end(prefix))
        if len(call(request.SerializeToString(), timeout=120)) < VALUE_BYTES:
            raise RuntimeError(f"the range {prefix!r} is empty")

    with concurrent.futures.ThreadPoolExecutor(COLD_READERS) as pool:
        list(pool.map(list_namespace, range(math.ceil(keys / KEYS_PER_NAMESPACE))))


def read_all_keys(node: Node, keys: int) -> None:
    shape = ["--mode", "list", "--prefix", "/registry/", "--list-limit", keys, "--count", 1]
    loadgen.run(node.endpoint, *shape, "--value-size", VALUE_BYTES)
    time.sleep(1)  # The server frees the response after it has sent it.


def measure_large_reads(node: Node, keys: int) -> dict[str, float]:
    """Fills an empty node, and measures puts alone, beside cold ranges, and beside one response with all keys."""
    fill_store(node, keys)
    wait_until_idle(node)
    # The cold ranges come first, because Linux does not drop the pages that the node has mapped.
    use_store_file(node, lambda file: os.posix_fadvise(file, 0, 0, os.POSIX_FADV_DONTNEED))
    rows = measure_puts(node, "alone", lambda: time.sleep(LOAD_S / 2))
    rows |= measure_puts(node, "beside cold ranges", lambda: list_namespaces(node, keys))
    use_store_file(node, read_to_end)
    return rows | measure_puts(node, f"beside a response of {keys:,} keys", lambda: read_all_keys(node, keys))


def measure_swaps(cluster: Cluster) -> dict[str, float]:
    """Measures transactions with one comparison and one put, sent to the leader in a closed loop."""
    wait_for_calm_disk()
    rows, leader = {}, cluster.leader()
    for count in IN_FLIGHT:
        title = f"compare-and-swap, {count} in flight"
        shape = ["--mode", "txn", "--order", "random", "-c", CONNECTIONS, "-m", count // CONNECTIONS]
        length = ["--duration", LOAD_S, "--warmup", 0.3]
        with print_waits(title, [leader, *cluster.followers()]):
            report = loadgen.run(leader.endpoint, *shape, *length, "--value-size", VALUE_BYTES)
        for name, field in {"median": "p50", "p99": "p99", "worst": "max"}.items():
            rows[f"{title}, {name} ms"] = report["latency_us"][field] / 1000
        rows[f"{title}, requests per second"] = report["operations_per_second"]
    return rows
