# SPDX-License-Identifier: Apache-2.0
"""The groups that spread a moderate load over three members: latency by round trip, and the CPU cost of a write."""

import contextlib
import statistics
from collections.abc import Iterator
from typing import Any

import machine
from basic_loads import VALUE_BYTES, fill_in_transactions
from results import Figures
from servers import make_cluster

from harness import disk, loadgen
from harness.cluster import Cluster
from harness.defaults import DefaultFaultyCluster
from harness.faults import repeat
from harness.relay import time_round_trips

KEYS = 1000
WARMUP_S = 0.2
THAWED_S = 0.005


def list_arguments(mode: str, rate: int) -> list[object]:
    """The requests take turns on three connections, one to each member."""
    keys = ["--order", "random", "--key-space", KEYS, "--value-size", VALUE_BYTES]
    return ["--mode", mode, "--rate", rate, "--connections", 3, *keys]


def send_requests(cluster: Cluster, mode: str, rate: int, requests: int) -> dict[str, Any]:
    """Waits for every response, so that the slowest requests count too. A failed request raises RuntimeError."""
    report: dict[str, Any] = loadgen.run(
        cluster.endpoints, *list_arguments(mode, rate), "--count", requests, "--warmup", WARMUP_S
    )
    return report


@contextlib.contextmanager
def send_puts_meanwhile(cluster: Cluster, rate: int) -> Iterator[None]:
    load = loadgen.Load(cluster.endpoints, *list_arguments("put", rate), "--duration", 3600)
    try:
        yield
    finally:
        report = load.stop()
    if report["exit_code"] != 0:
        raise RuntimeError(f"keyway-loadgen failed: {report}")


@contextlib.contextmanager
def forbid_elections(cluster: Cluster) -> Iterator[None]:
    """Voids a run during which the members may have changed their roles."""
    term = cluster.leader().client.status().raftTerm
    yield
    if cluster.leader().client.status().raftTerm != term:
        raise RuntimeError("an election took place during the run. Measure again on an idle machine.")


def sample_latencies(cluster: DefaultFaultyCluster, rate: int, requests: int) -> Figures:
    with time_round_trips(cluster.links.values()) as round_trips_s:
        reports = {"put_ms": send_requests(cluster, "put", rate, requests)}
        reports["read_ms"] = send_requests(cluster, "range", rate, requests)
        with send_puts_meanwhile(cluster, rate):
            reports["mixed_read_ms"] = send_requests(cluster, "range", rate, requests)
    figures = {name: report["latency_us"]["mean"] / 1000 for name, report in reports.items()}
    if round_trips_s:
        figures["round_trip_ms"] = 1000 * statistics.mean(round_trips_s)
    return figures


def measure_latency(server: str, rate: int, requests: int, samples: int, round_trip_ms: int) -> list[Figures]:
    """Without a delay, the members use TCP and no relay."""
    with DefaultFaultyCluster(server, f"bench-{server}", has_links=round_trip_ms > 0) as cluster:
        cluster.set_round_trip(round_trip_ms / 1000)
        fill_in_transactions(cluster.start().one, KEYS)
        with forbid_elections(cluster):
            return [sample_latencies(cluster, rate, requests) for _ in range(samples)]


def measure_slow_follower(
    server: str, rate: int, requests: int, samples: int, stall_ms: int
) -> list[Figures]:
    """Freezes a file system, because a preloaded library cannot delay the system calls of etcd."""
    if not disk.can_freeze():
        print("  skipped, because it needs root, mkfs.ext4 and fsfreeze", flush=True)
        return []
    with DefaultFaultyCluster(server, f"bench-{server}") as cluster, contextlib.ExitStack() as stack:
        leader, _, follower = cluster
        slow_disk = stack.enter_context(contextlib.closing(disk.Disk(follower, mib=512)))
        stack.callback(follower.kill)
        cluster.start().move_leader(leader)
        fill_in_transactions(leader, KEYS)
        with forbid_elections(cluster), repeat(slow_disk.frozen, stall_ms / 1000, THAWED_S):
            return [sample_latencies(cluster, rate, requests) for _ in range(samples)]


def sample_write_cost(cluster: Cluster, rate: int, requests: int) -> Figures:
    before = machine.read_thread_usage(cluster.pids)
    writes = send_requests(cluster, "put", rate, requests)["operations_total"]
    used = machine.sum_usage_between(before, machine.read_thread_usage(cluster.pids))
    if used.runs == 0:
        raise RuntimeError("/proc/PID/task/*/schedstat counted nothing. Use a kernel with CONFIG_SCHED_INFO.")
    return {"cpu_us": used.cpu_ns / 1000 / writes, "thread_runs": used.runs / writes}


def measure_write_cost(server: str, rate: int, requests: int, samples: int) -> list[Figures]:
    with make_cluster(server, 3) as cluster:
        fill_in_transactions(cluster.start().one, KEYS)
        send_requests(cluster, "put", rate, requests // 3)  # The work of the start must not count.
        with forbid_elections(cluster):
            return [sample_write_cost(cluster, rate, requests) for _ in range(samples)]
