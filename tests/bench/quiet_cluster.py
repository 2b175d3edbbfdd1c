# SPDX-License-Identifier: Apache-2.0
"""The group `quiet`: what a member of a small cluster costs its host."""

import contextlib
import os
import statistics
import time
from collections.abc import Iterator

import machine
from cluster_loads import forbid_elections
from results import Figures
from servers import make_cluster

from harness import loadgen, peers
from harness.cluster import Cluster, free_port, wait_until
from harness.control_plane import POLL_S, WAIT_S, ControlPlane

LOADS = {"idle": "Idle", "light": "5 puts/s", "kubernetes": "Idle kube-apiserver and scheduler"}
KEYS, VALUE_BYTES, PUTS_PER_SECOND = 3000, 4000, 5
PUTS = ("--mode", "put", "--value-size", VALUE_BYTES)


def sample_cost(cluster: Cluster, seconds: int) -> Figures:
    """Returns the mean of the members."""
    time.sleep(seconds / 3)  # The work that began the load must not count.
    os.sync()
    members, written, start = len(cluster.pids), machine.read_bytes_written(), time.monotonic()
    before = machine.read_thread_usage(cluster.pids)
    time.sleep(seconds)  # This is the measured period.
    used = machine.sum_usage_between(before, machine.read_thread_usage(cluster.pids))
    member_seconds = members * (time.monotonic() - start)
    if used.runs == 0:
        raise RuntimeError("/proc/PID/task/*/schedstat counted nothing. Use a kernel with CONFIG_SCHED_INFO.")
    return {
        "millicores": used.cpu_ns / 1e6 / member_seconds,
        "wakeups": used.runs / member_seconds,
        "written_kb": (machine.read_bytes_written() - written) / 1000 / member_seconds,
        "heap_mib": statistics.mean(map(machine.read_heap_mib, cluster.pids)),
        "disk_mib": statistics.mean(machine.measure_directory(node.data_dir) for node in cluster) / 2**20,
    }


@contextlib.contextmanager
def send_few_puts(cluster: Cluster) -> Iterator[None]:
    keys = ("--order", "random", "--key-space", KEYS)
    flags = ("--rate", PUTS_PER_SECOND, "--connections", 3, "--duration", 3600)
    load = loadgen.Load(cluster.endpoints, *PUTS, *keys, *flags)
    try:
        yield
    finally:
        report = load.stop()
    if report["exit_code"] != 0:
        raise RuntimeError(f"keyway-loadgen failed: {report}")


@contextlib.contextmanager
def run_control_plane(cluster: Cluster) -> Iterator[None]:
    folder = cluster.log_directory
    with ControlPlane(peers.control_plane(), cluster, folder, has_controllers=False) as plane:
        plane.start("kube-scheduler", f"--kubeconfig={folder}/kubeconfig", f"--secure-port={free_port()}")
        lease = ("get", "lease", "--namespace=kube-system", "kube-scheduler")
        wait_until("the scheduler leads", lambda: plane.ctl(*lease), WAIT_S, POLL_S)
        yield
        if any(process.poll() is not None for process in plane.processes):
            raise RuntimeError(f"the API server or the scheduler has exited. Their logs are in {folder}.")


def measure_quiet_cluster(server: str, seconds: int) -> list[Figures]:
    """Returns figures named LOAD.FIGURE."""
    # The packages turn the plugin checks on, so their cost counts.
    sections = {"[check]": {"level": "cheap"}}
    costs = {}
    with make_cluster(server, 3, sections=sections) as cluster:
        fill = ("--order", "sequential", "--count", KEYS, "--connections", 10)
        loadgen.run(cluster.start().endpoints, *PUTS, *fill)
        with forbid_elections(cluster):
            costs["idle"] = sample_cost(cluster, seconds)
            with send_few_puts(cluster):
                costs["light"] = sample_cost(cluster, seconds)
        with run_control_plane(cluster), forbid_elections(cluster):
            costs["kubernetes"] = sample_cost(cluster, seconds)
    return [{f"{load}.{name}": value for load, cost in costs.items() for name, value in cost.items()}]
