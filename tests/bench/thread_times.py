# SPDX-License-Identifier: Apache-2.0
"""Measures each thread's CPU time per operation, and estimates the throughput limit of a larger machine."""

import collections
import contextlib
import pathlib
import re

from harness import loadgen
from harness.cluster import Node

CORES = 16
# The threads that Keyway multiplies on a machine of that size, with their number. All others are serial.
POOLS = {"api-etcd": 8}
SMALLEST_SHARE = 0.01
OTHERS = "other threads"
ThreadTimes = dict[tuple[str, str], int]  # Nanoseconds by thread ID and name.


def read_thread_times(pid: int) -> ThreadTimes:
    times = {}
    for task in pathlib.Path(f"/proc/{pid}/task").iterdir():
        with contextlib.suppress(OSError):  # The thread has exited.
            name = (task / "comm").read_text().strip()
            times[task.name, name] = int((task / "schedstat").read_text().split()[0])
    return times


def divide_times(before: ThreadTimes, after: ThreadTimes, operations: int) -> dict[str, float]:
    """Returns microseconds per operation by name, largest first. The numbered threads of a pool are summed."""
    by_name: collections.Counter[str] = collections.Counter()
    for thread, time_ns in after.items():
        by_name[re.sub(r"/\d+$", "", thread[1])] += time_ns - before.get(thread, 0)
    total = by_name.total()
    shown = {name: time_ns for name, time_ns in by_name.most_common() if time_ns >= SMALLEST_SHARE * total}
    shown[OTHERS] = total - sum(shown.values())
    return {name: time_ns / 1000 / max(1, operations) for name, time_ns in shown.items()}


def estimate_limit(times_us: dict[str, float]) -> float:
    """Returns the operations per second at which the busiest thread, or all CORES together, have no idle time."""
    busiest_us = max(time_us / POOLS.get(name, 1) for name, time_us in times_us.items() if name != OTHERS)
    return 1e6 / max(busiest_us, sum(times_us.values()) / CORES)


def make_rows(times_us: dict[str, float]) -> dict[str, float]:
    rows = {f"{name} cpu us": time_us for name, time_us in times_us.items()}
    return rows | {f"estimate for {CORES} cores, per second": estimate_limit(times_us)}


def measure_load(node: Node, mode: str, seconds: float) -> dict[str, float]:
    """Returns the rows for 100 connections with 10 requests each, on the keys of the main table."""
    common = ["--key-space", 10_000, "--value-size", 256]
    loadgen.run(node.endpoint, "--mode", "put", "-c", 10, "-m", 20, "--order", "sequential", "--count", 10_000, *common)  # fmt: skip
    before = read_thread_times(node.pid)
    shape = ["--mode", mode, "-c", 100, "-m", 10, "--order", "random", "--warmup", 0, "--duration", seconds]
    report = loadgen.run(node.endpoint, *shape, *common)
    return make_rows(divide_times(before, read_thread_times(node.pid), report["operations_total"]))
