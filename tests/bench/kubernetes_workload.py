# SPDX-License-Identifier: Apache-2.0
"""Runs the Kubernetes workload of keyway-kubeload against a cluster, and measures the members' resource use."""

import concurrent.futures
import contextlib
import dataclasses
import json
import math
import os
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
from harness.pki import ClientFiles

EXIT_NOT_SUSTAINED = 3
HEAP_SAMPLES_PER_SECOND = 5
END_HEAP_S = 10  # A single sample would depend on the phase of etcd's garbage collector.
PEER_BYTES = "etcd_network_peer_sent_bytes_total"
KUBERNETES_COMPACTION_INTERVAL_S = 300
OPEN_ENDED_S = 6 * 3600  # The generator reserves memory for every pod that the duration can create.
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
    history_bytes: int = (
        0  # Older pod versions in the fill. They last until the driver compacts or allows it.
    )
    old_api_servers: int = 0  # So many of the API servers act like Kubernetes 1.36, and the others like 1.38.

    @classmethod
    def for_nodes(cls, nodes: int, duration_s: float) -> Self:
        """The store is compacted every minute, or twice in a shorter run."""
        upper = next((i for i, row in enumerate(ANCHORS) if row[0] >= nodes), len(ANCHORS) - 1)
        low, high = ANCHORS[upper - 1], ANCHORS[upper]
        share = min(1.0, (nodes - low[0]) / (high[0] - low[0]))
        _, pods, rate, servers, size = (a + (b - a) * share for a, b in zip(low, high, strict=True))
        compaction_interval_s = 60 if duration_s >= 60 else duration_s / 2.5
        return cls(nodes, round(pods), rate, round(servers), round(size), compaction_interval_s, duration_s)

    @classmethod
    def for_store(cls, store_bytes: int, nodes: int | None = None) -> Self:
        """Half of the store is history, and the traffic runs until the driver stops it.

        The nodes set the rate of the traffic, and pods take the live bytes that remain. By default, the cluster is the
        one that fits, with at most 5,000 nodes. Compactions have Kubernetes' own interval, because they would otherwise
        overtake every list of a large store.
        """
        half, most_nodes = store_bytes // 2, ANCHORS[1][0]
        fitting_nodes = most_nodes * half // cls._for_open_ended_run(most_nodes).live_bytes
        workload = cls._for_open_ended_run(nodes or max(1, min(most_nodes, fitting_nodes)))
        pods = workload.pods + (half - workload.live_bytes) // workload.object_bytes
        if pods < 2 * workload.pod_rate:
            raise ValueError(f"a store of {store_bytes:,} bytes is too small for {workload.nodes:,} nodes")
        return dataclasses.replace(workload, pods=pods, history_bytes=half)

    @classmethod
    def _for_open_ended_run(cls, nodes: int) -> Self:
        workload = cls.for_nodes(nodes, OPEN_ENDED_S)
        return dataclasses.replace(workload, compaction_interval_s=KUBERNETES_COMPACTION_INTERVAL_S)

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
        """Returns 0 if the fill and two intervals of traffic fit the default quota of 2 GiB with a margin."""
        traffic_bytes = 2 * self.compaction_interval_s * self.bytes_per_second
        stored_gib = (self.live_bytes + self.history_bytes + traffic_bytes) / 2**30
        return 0 if stored_gib < 1 else 2 ** math.ceil(math.log2(4 * stored_gib))

    def arguments(self) -> list[str]:
        values = {
            "nodes": self.nodes,
            "pods": self.pods,
            "events": self.events,
            "history-bytes": self.history_bytes,
            "api-servers": self.api_servers,
            "old-api-servers": self.old_api_servers,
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
        """Runs between the fill and the start of the API servers."""

    def run_beside(self, is_over: threading.Event) -> None:
        """Runs on another thread during the traffic, and must return soon after `is_over` is set."""

    def note_second(self, line: dict[str, Any], load: subprocess.Popen[str]) -> None:
        """Receives each line that keyway-kubeload prints for a second, and may send it a signal or a command."""


class CalmStart(Observer):
    """Starts the traffic when the disk has recovered from the fill."""

    def __init__(self, workload: Workload) -> None:
        self.workload = workload

    def prepare(self) -> None:
        # The events of the fill expire meanwhile, so the wait is a small part of their lifetime.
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


def start_generator(
    workload: Workload, endpoints: str, client_files: ClientFiles | None
) -> subprocess.Popen[str]:
    tls = map(str, client_files.loadgen_arguments() if client_files else [])
    command = [*DIE_WITH_PARENT, str(paths.KUBELOAD), f"--endpoints={endpoints}", *tls, *workload.arguments()]
    pipe = subprocess.PIPE
    return subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True)


def send_command(load: subprocess.Popen[str], command: str) -> None:
    """kubeload/commands.h lists the commands. If the generator has exited, its status gives the reason."""
    assert load.stdin is not None
    with contextlib.suppress(BrokenPipeError):
        os.write(load.stdin.fileno(), f"{command}\n".encode())


def check_exit_status(status: int, errors: str, figures: Figures) -> None:
    if status == EXIT_NOT_SUSTAINED:
        raise OverloadError(errors, figures)
    if status != 0:
        raise RuntimeError(f"keyway-kubeload failed with status {status}: {errors}")


def summarize_report(report: dict[str, Any]) -> Figures:
    """`lists` and `list_max_s` cover the periodic cache checks. The other counts of lists include the starts."""
    figures = {
        "write_p99_ms": report["write"]["p99_us"] / 1000,
        "list_max_s": report["list"]["max_us"] / 1e6,
        "lists": report["list"]["count"],
        "watch_events": report["watch_lag"]["count"],
        "consistent_reads": report["consistent_read"]["count"],
        "start_s": report["start_us"] / 1e6,
        **{name: report[name] for name in ("failed_requests", "range_lists", "stream_lists", "compactions")},
    }
    if report["longest_restart_us"]:
        figures["restart_s"] = report["longest_restart_us"] / 1e6
    return figures


def follow_traffic(load: subprocess.Popen[str], observer: Observer) -> dict[str, Any]:
    """Starts the API servers and the traffic, and returns the totals. A failed request ends the traffic."""
    assert load.stdout is not None
    send_command(load, "start")
    for text in load.stdout:
        line: dict[str, Any] = json.loads(text)
        if "write" in line:
            return line
        if "second" in line:
            observer.note_second(line, load)
            if line["failed"]:
                load.terminate()
    raise RuntimeError(f"keyway-kubeload exited with status {load.wait()} and without a report")


def measure_traffic(load: subprocess.Popen[str], cluster: Cluster, observer: Observer) -> Figures:
    """CPU time and written bytes are the members' mean. Heap and disk space are their maximum.

    They include the start of the API servers, which precedes the traffic.
    """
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
        "writes_per_second": report["write"]["count"] / (elapsed_s - report["start_us"] / 1e6),
        **summarize_report(report),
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
    figures: Figures = {}
    with start_generator(workload, cluster.endpoints, cluster.client_files) as load:
        assert load.stdout is not None and load.stderr is not None
        try:
            if load.stdout.readline():
                observer.prepare()
                figures = measure_traffic(load, cluster, observer)
        except BaseException:
            load.kill()
            raise
        errors = load.stderr.read().strip()
    check_exit_status(load.returncode, errors, figures)
    if figures["failed_requests"]:
        raise OverloadError(errors, figures)
    return figures


def make_workload_cluster(server: str, members: int, tls: int, quota_gib: int) -> Cluster:
    quota: dict[str, Any] = {"quota_bytes": quota_gib << 30} if quota_gib else {}
    return make_cluster(server, members, tls=str(tls), **quota)


def measure_workload(
    server: str, nodes: int, seconds: int, members: int, tls: int, quota_gib: int
) -> list[Figures]:
    workload = Workload.for_nodes(nodes, seconds)
    with make_workload_cluster(server, members, tls, quota_gib) as cluster:
        return [drive(cluster.start(), workload, CalmStart(workload))]
