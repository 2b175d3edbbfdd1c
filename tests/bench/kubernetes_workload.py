# SPDX-License-Identifier: Apache-2.0
"""Runs the Kubernetes workload of keyway-kubeload against a cluster, and measures the members' resource use."""

import concurrent.futures
import contextlib
import dataclasses
import json
import math
import statistics
import subprocess
import threading
import time
from typing import Any, Self

import machine
from results import Figures
from servers import make_cluster, read_metrics

from harness import paths
from harness.cluster import DIE_WITH_PARENT, Cluster

EXIT_NOT_SUSTAINED = 3
HEAP_SAMPLES_PER_SECOND = 5
END_HEAP_S = 10  # A single sample would depend on the phase of etcd's garbage collector.
PEER_BYTES = "etcd_network_peer_sent_bytes_total"
# Nodes, pods, pod lives per second, API servers, and the bytes of a pod. Sizes between two rows are interpolated.
ANCHORS = [
    (0, 0, 0, 3, 10_000),
    (5_000, 150_000, 50, 3, 10_000),
    (100_000, 900_000, 500, 5, 10_000),
    (1_000_000, 1_000_000, 1_000, 5, 4_000),
]


class OverloadError(Exception):
    """The server did not carry the load. That is a result of the benchmark, unlike a wrong response."""

    def __init__(self, reason: str, figures: Figures) -> None:
        super().__init__(reason)
        self.figures = figures


@dataclasses.dataclass(frozen=True)
class Workload:
    nodes: int
    pods: int
    pod_rate: float
    api_servers: int
    object_bytes: int
    compaction_interval_s: float
    duration_s: float

    @classmethod
    def for_nodes(cls, nodes: int, duration_s: float) -> Self:
        """The store is compacted every minute, or twice in a shorter run."""
        upper = next((i for i, row in enumerate(ANCHORS) if row[0] >= nodes), len(ANCHORS) - 1)
        low, high = ANCHORS[upper - 1], ANCHORS[upper]
        share = min(1.0, (nodes - low[0]) / (high[0] - low[0]))
        _, pods, rate, servers, size = (a + (b - a) * share for a, b in zip(low, high, strict=True))
        compaction_interval_s = 60 if duration_s >= 60 else duration_s / 2.5
        return cls(nodes, round(pods), rate, round(servers), round(size), compaction_interval_s, duration_s)

    @property
    def event_ttl_s(self) -> int:
        return max(10, round(6.1 * self.compaction_interval_s))

    @property
    def events(self) -> int:
        return round(5 * self.pod_rate * self.event_ttl_s)

    @property
    def writes_per_second(self) -> float:
        return self.nodes * (1 / 10 + 1 / 300) + 12 * self.pod_rate

    @property
    def live_bytes(self) -> int:
        return (self.pods + self.nodes) * self.object_bytes + self.nodes * 600 + self.events * 800

    @property
    def bytes_per_second(self) -> float:
        return (self.nodes / 300 + 6 * self.pod_rate) * self.object_bytes + self.writes_per_second * 600

    def choose_quota_gib(self) -> int:
        """Returns 0 if the live objects and two intervals of history fit the default quota of 2 GiB with a margin."""
        stored_gib = (self.live_bytes + 2 * self.compaction_interval_s * self.bytes_per_second) / 2**30
        return 0 if stored_gib < 1 else 2 ** math.ceil(math.log2(4 * stored_gib))

    def arguments(self) -> list[str]:
        values = {
            "nodes": self.nodes,
            "pods": self.pods,
            "events": self.events,
            "api-servers": self.api_servers,
            "pod-rate": self.pod_rate,
            "object-bytes": self.object_bytes,
            "event-ttl": self.event_ttl_s,
            "compaction-interval": self.compaction_interval_s,
            "duration": self.duration_s,
        }
        return [f"--{name}={value}" for name, value in values.items()]


class Observer:
    """Takes part in a run. This base class does nothing."""

    def prepare(self) -> None:
        """Runs between the fill and the traffic."""

    def run_beside(self, is_over: threading.Event) -> None:
        """Runs on another thread during the traffic, and must return soon after `is_over` is set."""

    def note_second(self, line: dict[str, Any], load: subprocess.Popen[str]) -> None:
        """Receives each line that keyway-kubeload prints for a second, and may send it a signal."""


class CalmStart(Observer):
    """Starts the traffic when the disk has recovered from the fill."""

    def __init__(self, workload: Workload) -> None:
        self.workload = workload

    def prepare(self) -> None:
        # The API servers already hold the leases for their first events, which must not expire meanwhile.
        machine.wait_for_calm_disk(limit_s=self.workload.event_ttl_s / 15)


def sample_heap_mib(pids: list[int], is_over: threading.Event) -> list[float]:
    """Each sample is the largest heap of any member."""
    samples = [max(map(machine.read_heap_mib, pids))]
    while not is_over.wait(1 / HEAP_SAMPLES_PER_SECOND):
        samples.append(max(map(machine.read_heap_mib, pids)))
    return samples


def summarize_heap(samples_mib: list[float]) -> Figures:
    last_mib = samples_mib[-END_HEAP_S * HEAP_SAMPLES_PER_SECOND :]
    return {"heap_mib": max(samples_mib), "end_heap_mib": statistics.median(last_mib)}


def read_peer_bytes(cluster: Cluster) -> float:
    return sum(read_metrics(node)[PEER_BYTES] for node in cluster) if len(cluster.nodes) > 1 else 0


def follow_traffic(load: subprocess.Popen[str], observer: Observer) -> dict[str, Any]:
    """Starts the traffic, and returns its totals."""
    assert load.stdin is not None and load.stdout is not None
    load.stdin.close()
    for text in load.stdout:
        line: dict[str, Any] = json.loads(text)
        if "second" not in line:
            return line
        observer.note_second(line, load)
    raise RuntimeError(f"keyway-kubeload exited with status {load.wait()} and without a report")


def measure_traffic(load: subprocess.Popen[str], cluster: Cluster, observer: Observer) -> Figures:
    """CPU time and written bytes are the members' mean. Heap and disk space are their maximum."""
    pids, is_over = cluster.pids, threading.Event()
    peer_bytes, cpu_s = read_peer_bytes(cluster), sum(map(machine.read_cpu_seconds, pids))
    written, start = machine.read_bytes_written(), time.monotonic()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        heap_mib = pool.submit(sample_heap_mib, pids, is_over)
        side_work = pool.submit(observer.run_beside, is_over)
        try:
            report = follow_traffic(load, observer)
        finally:
            is_over.set()
        elapsed_s = time.monotonic() - start
        cpu_s = sum(map(machine.read_cpu_seconds, pids)) - cpu_s
        written = machine.read_bytes_written() - written
    side_work.result()
    if not all(node.alive() for node in cluster):
        raise OverloadError("a member exited", {})
    figures = {
        "seconds": elapsed_s,
        "writes_per_second": report["write"]["count"] / elapsed_s,
        "write_p99_ms": report["write"]["p99_us"] / 1000,
        "list_max_s": report["list"]["max_us"] / 1e6,
        "lists": report["list"]["count"],
        "watch_events": report["watch_lag"]["count"],
        "cores": cpu_s / elapsed_s / len(pids),
        **summarize_heap(heap_mib.result()),
        "disk_mib": max(machine.measure_directory(node.data_dir) for node in cluster) / 2**20,
        "written_mb_per_second": written / 1e6 / elapsed_s / len(pids),
    }
    # A member that has fallen behind may not serve its metrics.
    with contextlib.suppress(OSError):
        figures["peer_mb_per_second"] = (read_peer_bytes(cluster) - peer_bytes) / 1e6 / elapsed_s
    return figures


def drive(cluster: Cluster, workload: Workload, observer: Observer) -> Figures:
    """Fills the store and sends the traffic. Raises OverloadError, or RuntimeError after a wrong response."""
    tls = map(str, cluster.client_files.loadgen_arguments() if cluster.client_files else [])
    command = [*DIE_WITH_PARENT, str(paths.KUBELOAD), f"--endpoints={cluster.endpoints}", *tls]
    pipe, figures = subprocess.PIPE, {}
    with subprocess.Popen(
        [*command, *workload.arguments()], stdin=pipe, stdout=pipe, stderr=pipe, text=True
    ) as load:
        assert load.stdout is not None and load.stderr is not None
        try:
            if load.stdout.readline():
                observer.prepare()
                figures = measure_traffic(load, cluster, observer)
        except BaseException:
            load.kill()
            raise
        errors = load.stderr.read().strip()
    if load.returncode == EXIT_NOT_SUSTAINED:
        raise OverloadError(errors, figures)
    if load.returncode != 0:
        raise RuntimeError(f"keyway-kubeload failed with status {load.returncode}: {errors}")
    return figures


def make_workload_cluster(server: str, members: int, tls: int, quota_gib: int) -> Cluster:
    quota = {"quota_bytes": quota_gib << 30} if quota_gib else {}
    return make_cluster(server, members, tls=str(tls), **quota)


def measure_workload(
    server: str, nodes: int, seconds: int, members: int, tls: int, quota_gib: int
) -> list[Figures]:
    workload = Workload.for_nodes(nodes, seconds)
    with make_workload_cluster(server, members, tls, quota_gib) as cluster:
        return [drive(cluster.start(), workload, CalmStart(workload))]
