# SPDX-License-Identifier: Apache-2.0
"""Finds the largest Kubernetes cluster that a server sustains: short trials first, and then long runs."""

import argparse
import dataclasses
import os
import re
import shutil
from collections.abc import Callable, Sequence

from disk_probe import wait_for_calm_disk
from kubernetes_workload import NOT_COUNTED, Trial, Workload, drive, make_cluster
from long_run import LongRun
from windows import has_disk_stalled

from harness import paths

# The search tries these sizes, each about 1.4 times the previous one.
SIZES = [n * scale // 100 for scale in (1, 16, 256) for n in (31_250, 43_750, 62_500, 87_500, 125_000, 175_000, 250_000, 350_000)]  # fmt: skip
FIRST_GUESS = {"etcd": 1_250, "keyway": 10_000}
# A compaction can overtake only a list that is longer than this interval, and that list fails anyway.
SHORT_COMPACTION_INTERVAL_S = 30
LONG_COMPACTION_INTERVAL_S = 60
UNCOUNTED_RUNS_MAX = 2
LOCKED_SHARE = 0.75  # Of the memory, for all members together.


@dataclasses.dataclass(frozen=True)
class Start:
    """The sizes, in descending order, with which the long runs of one server begin."""

    server: str
    members: int
    sizes: list[int]

    @classmethod
    def parse(cls, text: str) -> "Start":
        match = re.fullmatch(r"(keyway|etcd):([13])=([1-9]\d{2,}(?:,[1-9]\d{2,})*)", text)
        if not match:
            raise argparse.ArgumentTypeError(
                f"expected SERVER:MEMBERS=NODES, such as keyway:1=50000,45000 or etcd:3=1750, got {text!r}"
            )
        return cls(match[1], int(match[2]), sorted(set(map(int, match[3].split(","))), reverse=True))


def plan_short_trial(nodes: int) -> Workload:
    return Workload.for_nodes(nodes, SHORT_COMPACTION_INTERVAL_S)


def plan_long_run(nodes: int, duration_s: float) -> Workload:
    workload = Workload.for_nodes(nodes, min(LONG_COMPACTION_INTERVAL_S, duration_s / 6))
    return dataclasses.replace(workload, duration_s=duration_s)


def make_lock_options(members: int) -> dict[str, list[str]]:
    locked_bytes = int(LOCKED_SHARE * os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / members)
    return {"storage_options": [f"locked_bytes = {locked_bytes}"], "etcd_flags": ["--memory-mlock"]}


def measure(server: str, members: int, workload: Workload, stops_early: bool, is_long: bool) -> Trial:
    options = make_lock_options(members) if workload.is_locked else {}
    with make_cluster(server, members, f"bench-kubernetes-{server}", tls=True, **options) as cluster:
        long_run = LongRun(cluster, workload.duration_s, workload.compaction_interval_s) if is_long else None
        cluster.start()
        nodes = [cluster.leader(), *cluster.followers()]
        trial = drive(nodes, workload, stops_early, settle=wait_for_calm_disk, long_run=long_run)
        if any("memory_lock_failed" in node.log() for node in nodes):
            raise RuntimeError("a member could not lock its store; raise ulimit -l, or run without --lock")
    if not trial.failure and trial.figures["seconds"] < int(workload.duration_s):
        raise RuntimeError("keyway-kubeload did not report every second; build it again")
    if not trial.failure and (trial.figures["lists"] < 3 or trial.figures["compactions"] < 2):
        trial.failure = f"{NOT_COUNTED}it lacks a list of each kind or two compactions"
    return trial


def run_trial(
    server: str, members: int, workload: Workload, stops_early: bool, is_long: bool = False
) -> Trial:
    title = f"{server}, {members} member{'s' * (members > 1)}, {workload.nodes:,} nodes"
    needed = members * workload.estimate_disk_bytes()
    if is_long and server != "etcd":
        needed += workload.estimate_background_bytes(members)
    paths.WORK.mkdir(parents=True, exist_ok=True)
    free = shutil.disk_usage(paths.WORK).free
    print(f"    {title}: {workload.duration_s:.0f} s, about {needed / 1e9:.0f} GB of disk space", flush=True)
    if needed > 0.95 * free:
        failure = f"not run: it needs {needed / 1e9:.0f} GB of disk space, and {free / 1e9:.0f} GB are free"
        trial = Trial(server, members, workload.nodes, failure)
    else:
        trial = measure(server, members, workload, stops_early, is_long)
    trial.long_run_s = workload.duration_s if is_long else 0
    trial.is_locked = workload.is_locked
    figures = " ".join(f"{name}={value:.4g}" for name, value in trial.figures.items())
    print(f"    {title}: {trial.failure or 'passed'}\n      {figures}", flush=True)
    return trial


def search_largest(first_guess: int, try_size: Callable[[int], Trial]) -> int:
    """Doubles or halves the size until the outcome changes, and then tries the size in between. Returns 0 if all fail."""
    passed, failed = -1, len(SIZES)
    index = SIZES.index(first_guess)
    while failed - passed > 1:
        if try_size(SIZES[index]).failure:
            failed, index = index, max(index - 2, passed + 1)
        else:
            passed, index = index, min(index + 2, failed - 1)
    return SIZES[passed] if passed >= 0 else 0


def step_down(first_sizes: Sequence[int], try_size: Callable[[int], Trial]) -> None:
    """Tries these sizes and then all smaller SIZES, until one passes.

    A size gets a second run if the disk stalled in the first, since the disk of a virtual machine does that by itself.
    The search gives up if runs repeatedly lack background work, which a smaller size is unlikely to change.
    """
    uncounted = 0
    for nodes in [*first_sizes, *(size for size in reversed(SIZES) if size < min(first_sizes))]:
        trial = try_size(nodes)
        failure = (try_size(nodes) if has_disk_stalled(trial.figures) else trial).failure
        uncounted += failure.startswith(NOT_COUNTED)
        if not failure or uncounted == UNCOUNTED_RUNS_MAX:
            return
