# SPDX-License-Identifier: Apache-2.0
"""The benchmark groups for very large clusters. They take minutes each, so they run only on request."""

import argparse
import dataclasses
from collections.abc import Callable
from typing import Any

import kubernetes_workload as workloads
import large_store
import restore_time
import stalls

SCALE_GROUPS = ["kubernetes", "absent", "join", "large", "level", "stalls", "restore"]
ABSENCE_S = 60
ABSENCE_NODES = 20_000
JOIN_KEYS = 1_000_000


def parse_count(text: str) -> int:
    if not text.isdecimal() or int(text) < 100:
        raise argparse.ArgumentTypeError(f"expected a whole number of at least 100, got {text!r}")
    return int(text)


class ScaleGroups:
    """Each group is a method that measures one kind of server, and passes (column, row, value) to `record`."""

    def __init__(self, arguments: argparse.Namespace, record: Callable[[str, str, float], None]) -> None:
        self.arguments = arguments
        self.record = record
        self.compaction_interval_s = 15 if arguments.quick else 60
        self.trials: list[workloads.Trial] = []

    @staticmethod
    def add_arguments(parser: argparse.ArgumentParser) -> None:
        parser.add_argument("--nodes", type=parse_count, nargs="+", metavar="N",
                            help="Kubernetes cluster sizes to run, instead of searching for the largest")  # fmt: skip
        parser.add_argument(
            "--members", type=int, choices=[1, 3], default=3, help="members in the group kubernetes"
        )
        parser.add_argument(
            "--keys", type=parse_count, default=10_000_000, help="keys in the groups large, level and stalls"
        )

    def describe_trials(self) -> list[dict[str, Any]]:
        return [dataclasses.asdict(trial) for trial in self.trials]

    def kubernetes(self, kind: str) -> None:
        if kind == "before":
            return
        sizes = self.arguments.nodes

        def try_size(nodes: int) -> workloads.Trial:
            workload = workloads.Workload.for_nodes(nodes, self.compaction_interval_s)
            return workloads.run_trial(kind, self.arguments.members, workload, stops_early=not sizes)

        if sizes:
            self.trials += map(try_size, sizes)
            return
        trials = workloads.search_largest(workloads.FIRST_GUESS[kind], try_size)
        self.trials += trials
        if sustained := [trial.nodes for trial in trials if not trial.failure]:
            self.record(kind, "kubernetes: largest sustained cluster, nodes", max(sustained))

    def absent(self, kind: str) -> None:
        if kind == "keyway":
            nodes = max(self.arguments.nodes or [ABSENCE_NODES])
            workload = workloads.Workload.for_nodes(nodes, self.compaction_interval_s)
            for row, value in {"nodes": nodes, **workloads.measure_absence(workload, ABSENCE_S)}.items():
                self.record(kind, f"absent: {row}", value)

    def join(self, kind: str) -> None:
        if kind != "before":
            took_ms = large_store.measure_new_member_ms(kind, JOIN_KEYS)
            self.record(kind, f"join: new member with {JOIN_KEYS:,} keys ms", took_ms)

    def large(self, kind: str) -> None:
        programs = {"now": None, "before": self.arguments.before} if kind == "before" else {kind: None}
        for column, program in programs.items():
            server = "etcd" if kind == "etcd" else "keyway"
            with workloads.make_cluster(server, 1, "bench-large", program=program).start() as cluster:
                large_store.fill_store(cluster.one, self.arguments.keys)
                for row, value in large_store.measure_large_store(cluster.one).items():
                    self.record(column, f"large: {self.arguments.keys:,} keys, {row}", value)

    def level(self, kind: str) -> None:
        if kind == "keyway":
            for row, (large, small) in large_store.measure_levels(self.arguments.keys).items():
                self.record("with", f"level: {row}", large)
                self.record("without", f"level: {row}", small)

    def restore(self, kind: str) -> None:
        if kind == "keyway":
            changes = 20_000 if self.arguments.quick else 1_000_000
            for row, (large, small) in restore_time.measure(changes).items():
                self.record("with", f"restore: {row}", large)
                self.record("without", f"restore: {row}", small)

    def stalls(self, kind: str) -> None:
        if kind == "etcd":
            return
        programs = {"now": None, "before": self.arguments.before} if kind == "before" else {kind: None}
        for column, program in programs.items():
            with workloads.make_cluster("keyway", 3, "bench-swaps", program=program).start() as cluster:
                rows = stalls.measure_swaps(cluster)
            with workloads.make_cluster("keyway", 1, "bench-stalls", program=program).start() as cluster:
                keys = min(self.arguments.keys, stalls.RESPONSE_KEYS)
                rows |= stalls.measure_large_reads(cluster.one, keys)
            for row, value in rows.items():
                self.record(column, f"stalls: {row}", value)
