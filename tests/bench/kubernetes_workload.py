# SPDX-License-Identifier: Apache-2.0
"""Runs the Kubernetes workload of keyway-kubeload, and searches for the largest cluster that a server sustains."""

import concurrent.futures
import dataclasses
import json
import os
import pathlib
import re
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable, Sequence
from typing import Any

from harness import paths
from harness.cluster import DIE_WITH_PARENT, Cluster, Node, wait_until

KUBELOAD = paths.BUILD / "bin" / "keyway-kubeload"
WRITE_P99_MS_MAX = 100
WATCH_LAG_P99_MS_MAX = 1000
EXIT_NOT_SUSTAINED = 3
QUOTA_BYTES = 256 << 30
# Nodes, pods, pod lives per second, API servers, and the bytes of a pod. Sizes between two rows are interpolated.
ANCHORS = [
    (0, 0, 0, 3, 10_000),
    (5_000, 150_000, 50, 3, 10_000),
    (100_000, 900_000, 500, 5, 10_000),
    (1_000_000, 1_000_000, 1_000, 5, 4_000),
]
# The search tries these sizes, each about 1.4 times the previous one.
SIZES = [n * scale // 100 for scale in (1, 16, 256) for n in (31_250, 43_750, 62_500, 87_500, 125_000, 175_000, 250_000, 350_000)]  # fmt: skip
FIRST_GUESS = {"etcd": 1_250, "keyway": 10_000}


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
    def for_nodes(cls, nodes: int, compaction_interval_s: float) -> "Workload":
        upper = next((i for i, row in enumerate(ANCHORS) if row[0] >= nodes), len(ANCHORS) - 1)
        low, high = ANCHORS[upper - 1], ANCHORS[upper]
        share = min(1.0, (nodes - low[0]) / (high[0] - low[0]))
        _, pods, rate, servers, size = (a + (b - a) * share for a, b in zip(low, high, strict=True))
        duration_s = 3.5 * compaction_interval_s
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

    def estimate_disk_bytes(self) -> float:
        """Returns the space for one member: the live objects, two compaction intervals of history, and the log."""
        live = (self.pods + self.nodes) * self.object_bytes + self.nodes * 600 + self.events * 800
        large_writes = self.nodes / 300 + 6 * self.pod_rate
        bytes_per_second = large_writes * self.object_bytes + self.writes_per_second * 600
        return 1.3 * (live + 2 * self.compaction_interval_s * bytes_per_second) + (1 << 30)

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


@dataclasses.dataclass
class Trial:
    """One run. `failure` is empty if the server sustained the load. The figures are missing if the fill failed."""

    server: str
    members: int
    nodes: int
    failure: str
    figures: dict[str, float] = dataclasses.field(default_factory=dict)


def make_cluster(server: str, members: int, label: str, **options: Any) -> Cluster:
    limits = ["[limits]", f"quota_bytes = {QUOTA_BYTES}"]
    return Cluster(server, members, label, limits=limits, quota_bytes=QUOTA_BYTES, check="cheap", **options)


def make_command(nodes: Sequence[Node], arguments: Sequence[str]) -> list[str]:
    files = nodes[0].cluster.client_files
    tls = map(str, files.loadgen_arguments() if files else [])
    endpoints = ",".join(node.endpoint for node in nodes)
    return [*DIE_WITH_PARENT, str(KUBELOAD), f"--endpoints={endpoints}", *tls, *arguments]


def read_process_figure(pid: int, file: str, name: str) -> int:
    match = re.search(rf"^{name}:\s*(\d+)", pathlib.Path(f"/proc/{pid}/{file}").read_text(), re.MULTILINE)
    return int(match[1]) if match else 0


def read_bytes_written() -> int:
    """Returns the machine's total. A process's own figure counts a whole large folio for one changed page."""
    counters = dict(line.split() for line in pathlib.Path("/proc/vmstat").read_text().splitlines())
    return int(counters["pgpgout"]) * 1024


def read_cpu_seconds(pid: int) -> float:
    fields = pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def measure_directory(folder: pathlib.Path) -> int:
    # A file can disappear during the walk, which du reports while it still prints the sum.
    done = subprocess.run(["du", "-sB1", folder], capture_output=True, text=True, check=False)
    return int(done.stdout.split()[0])


def wait_for_calm_disk() -> None:
    """Waits up to 20 s for 3 s without a slow fsync. Writeback and freed memory of the fill can stall a disk."""
    os.sync()
    start = calm_since = time.monotonic()
    with tempfile.TemporaryFile(dir=paths.WORK) as probe:
        while (now := time.monotonic()) < min(start + 20, calm_since + 3):
            os.pwrite(probe.fileno(), bytes(4096), 0)
            os.fdatasync(probe.fileno())
            if time.monotonic() - now > 0.03:
                calm_since = time.monotonic()
            time.sleep(0.01)


def drive(
    nodes: Sequence[Node],
    workload: Workload,
    stops_early: bool,
    beside: Callable[[], None] = lambda: None,
    settle: Callable[[], None] = lambda: None,
) -> Trial:
    """Fills the store through `nodes`, and sends the traffic while `beside` runs. A wrong result raises an error."""
    cluster = nodes[0].cluster
    trial = Trial(cluster.kind, len(cluster.nodes), workload.nodes, "")
    command = make_command(nodes, [*workload.arguments(), *(["--stop-early"] if stops_early else [])])
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True) as load:
        assert load.stdout is not None
        if load.stdout.readline():
            settle()
            pids = [node.pid for node in nodes]
            cpu_s = sum(map(read_cpu_seconds, pids))
            written = read_bytes_written()
            start = time.monotonic()
            with concurrent.futures.ThreadPoolExecutor() as pool:
                side_work = pool.submit(beside)
                output, errors = load.communicate("\n")
                elapsed_s = time.monotonic() - start
                side_work.result()
            if not all(node.alive() for node in nodes):
                raise RuntimeError(f"a member exited under the load; see {cluster.log_directory}")
            written = read_bytes_written() - written
            trial.figures = summarize_report(json.loads(output), elapsed_s) | {
                "cores": (sum(map(read_cpu_seconds, pids)) - cpu_s) / elapsed_s / len(pids),
                "heap_mib": max(read_process_figure(pid, "status", "RssAnon") for pid in pids) / 1024,
                "disk_gb": max(measure_directory(node.data_dir) for node in nodes) / 1e9,
                "disk_mb_per_second": written / 1e6 / elapsed_s / len(pids),
            }
        else:
            _, errors = load.communicate()
    if load.returncode not in (0, EXIT_NOT_SUSTAINED):
        raise RuntimeError(
            f"keyway-kubeload failed against {cluster.kind} with status {load.returncode}: {errors}"
        )
    trial.failure = errors.strip() or find_missed_limit(trial.figures)
    return trial


def summarize_report(report: dict[str, Any], elapsed_s: float) -> dict[str, float]:
    return {
        "writes_per_second": report["write"]["count"] / elapsed_s,
        "write_p50_ms": report["write"]["p50_us"] / 1000,
        "write_p99_ms": report["write"]["p99_us"] / 1000,
        "write_p999_ms": report["write"]["p999_us"] / 1000,
        "longest_gap_ms": report["longest_gap_us"] / 1000,
        "watch_events": report["watch_lag"]["count"],
        "watch_lag_p99_ms": report["watch_lag"]["p99_us"] / 1000,
        "watch_lag_max_ms": report["watch_lag"]["max_us"] / 1000,
        "consistent_read_p99_ms": report["consistent_read"]["p99_us"] / 1000,
        "lists": report["list"]["count"],
        "list_max_s": report["list"]["max_us"] / 1e6,
        "count_max_ms": report["count"]["max_us"] / 1000,
        "compactions": report["compactions"],
    }


def find_missed_limit(figures: dict[str, float]) -> str:
    if figures["write_p99_ms"] >= WRITE_P99_MS_MAX:
        return f"the write p99 is not under {WRITE_P99_MS_MAX} ms"
    if figures["watch_lag_p99_ms"] >= WATCH_LAG_P99_MS_MAX:
        return f"the watch lag p99 is not under {WATCH_LAG_P99_MS_MAX} ms"
    return ""


def run_trial(server: str, members: int, workload: Workload, stops_early: bool) -> Trial:
    paths.WORK.mkdir(parents=True, exist_ok=True)
    needed, free = members * workload.estimate_disk_bytes(), shutil.disk_usage(paths.WORK).free
    if needed > 0.95 * free:
        failure = f"not run: it needs {needed / 1e9:.0f} GB of disk space, and {free / 1e9:.0f} GB are free"
        trial = Trial(server, members, workload.nodes, failure)
    else:
        with make_cluster(server, members, f"bench-kubernetes-{server}", tls=True).start() as cluster:
            trial = drive(
                [cluster.leader(), *cluster.followers()], workload, stops_early, settle=wait_for_calm_disk
            )
    figures = " ".join(f"{name}={value:.4g}" for name, value in trial.figures.items())
    print(
        f"    {server:7} {workload.nodes:,} nodes: {trial.failure or 'sustained'}\n      {figures}",
        flush=True,
    )
    return trial


def search_largest(first_guess: int, try_size: Callable[[int], Trial]) -> list[Trial]:
    """Doubles or halves the size until the outcome changes, and then tries the size in between."""
    passed, failed, trials = -1, len(SIZES), []
    index = SIZES.index(first_guess)
    while failed - passed > 1:
        trials.append(try_size(SIZES[index]))
        if trials[-1].failure:
            failed, index = index, max(index - 2, passed + 1)
        else:
            passed, index = index, min(index + 2, failed - 1)
    return trials


def measure_absence(workload: Workload, absence_s: float) -> dict[str, float]:
    """Stops a follower of Keyway under the load, starts it again, and waits until it has caught up."""
    rows: dict[str, float] = {}
    with make_cluster("keyway", 3, "bench-absent", tls=True).start() as cluster:
        leader, (absent, other) = cluster.leader(), cluster.followers()

        def stop_and_restart() -> None:
            filled = leader.client.status().raftAppliedIndex
            wait_until("the follower has the fill", lambda: absent.client.status().raftAppliedIndex >= filled)
            absent.stop()
            time.sleep(absence_s)
            absent.close_client()
            start = time.monotonic()
            absent.start().wait_ready(timeout=300)
            rows["seconds until a linearizable read"] = time.monotonic() - start
            rows["snapshots received"] = absent.log().count("snapshot_install_started")

        longer = dataclasses.replace(workload, duration_s=1.5 * absence_s)
        trial = drive([leader, other], longer, False, beside=stop_and_restart, settle=wait_for_calm_disk)
        if not trial.figures or trial.failure != find_missed_limit(trial.figures):
            raise RuntimeError(f"the load ended early: {trial.failure}")
    return rows | {"writes per second": trial.figures["writes_per_second"]}
