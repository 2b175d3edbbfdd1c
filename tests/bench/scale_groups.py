# SPDX-License-Identifier: Apache-2.0
"""The benchmark groups for very large clusters. They take minutes each, so they run only on request."""

import argparse
import dataclasses
import functools
from collections.abc import Callable
from typing import Any

import kubernetes_search as search
import kubernetes_workload as workloads
import large_store
import publish_kubernetes
import restore_time
import stalls
import thread_times

SCALE_GROUPS = ["kubernetes", "threads", "absent", "join", "large", "level", "stalls", "restore"]
ABSENCE_S = 60
ABSENCE_NODES = 20_000
JOIN_KEYS = 1_000_000


def parse_count(text: str) -> int:
    if not text.isdecimal() or int(text) < 100:
        raise argparse.ArgumentTypeError(f"expected a whole number of at least 100, got {text!r}")
    return int(text)


def parse_seconds(text: str) -> int:
    if not text.isdecimal() or int(text) < 10:
        raise argparse.ArgumentTypeError(f"expected a whole number of at least 10, got {text!r}")
    return int(text)


class ScaleGroups:
    """Each group is a method that measures one kind of server, and passes (column, row, value) to `record`."""

    def __init__(
        self,
        arguments: argparse.Namespace,
        record: Callable[[str, str, float], None],
        save: Callable[[], None],
    ) -> None:
        self.arguments = arguments
        self.record = record
        self.save = save
        self.compaction_interval_s = 15 if arguments.quick else 60
        self.trials: list[workloads.Trial] = []

    @staticmethod
    def add_arguments(parser: argparse.ArgumentParser) -> None:
        sizes = parser.add_mutually_exclusive_group()
        sizes.add_argument("--nodes", type=parse_count, nargs="+", metavar="N",
                           help="run one short Kubernetes trial at each of these sizes, instead of searching")  # fmt: skip
        sizes.add_argument("--start", type=search.Start.parse, nargs="+", metavar="SERVER:MEMBERS=N[,N...]",
                           help="run only the long Kubernetes runs of these servers, from these sizes downwards")  # fmt: skip
        parser.add_argument("--members", type=int, nargs="+", choices=[1, 3], default=[3],
                            help="members in the group kubernetes, without --start (default 3)")  # fmt: skip
        parser.add_argument("--long-seconds", type=parse_seconds, default=publish_kubernetes.SUSTAINED_S, metavar="S",
                            help="duration of a long run; a run under the default of 900 sustains no size")  # fmt: skip
        parser.add_argument("--lock", action="store_true",
                            help="in the group kubernetes, both servers lock their stores in memory")  # fmt: skip
        parser.add_argument(
            "--keys", type=parse_count, default=10_000_000, help="keys in the groups large, level and stalls"
        )

    def describe_trials(self) -> list[dict[str, Any]]:
        return [dataclasses.asdict(trial) for trial in self.trials]

    def kubernetes(self, kind: str) -> None:
        if kind == "before" or any(trial.server == kind for trial in self.trials):  # It needs only one round.
            return
        starts = {start.members: start.sizes for start in self.arguments.start or [] if start.server == kind}
        for members in starts if self.arguments.start else self.arguments.members:
            try_short = functools.partial(self.try_size, kind, members, False)
            if self.arguments.nodes:
                for nodes in self.arguments.nodes:
                    try_short(nodes)
                continue
            sizes = starts.get(members) or [search.search_largest(search.FIRST_GUESS[kind], try_short)]
            if sizes != [0]:
                search.step_down(sizes, functools.partial(self.try_size, kind, members, True))
            self.record_sustained(kind, members)
            self.save()

    def try_size(self, server: str, members: int, is_long: bool, nodes: int) -> workloads.Trial:
        seconds = self.arguments.long_seconds
        workload = search.plan_long_run(nodes, seconds) if is_long else search.plan_short_trial(nodes)
        workload = dataclasses.replace(workload, is_locked=self.arguments.lock)
        self.trials.append(search.run_trial(server, members, workload, not self.arguments.nodes, is_long))
        self.save()
        return self.trials[-1]

    def record_sustained(self, server: str, members: int) -> None:
        trials = publish_kubernetes.select_trials(self.describe_trials(), server, members)
        prefix = f"kubernetes: {publish_kubernetes.MEMBERS[members]}"
        sustained = publish_kubernetes.find_sustained(trials)
        if (
            sustained
            and server == "etcd"
            and not publish_kubernetes.has_failed_above(trials, sustained["nodes"])
        ):
            print("    no ratio to etcd: it may sustain more, so start it from a larger size", flush=True)
        elif sustained:
            self.record(server, f"{prefix}, sustained nodes", sustained["nodes"])
            figures = sustained["figures"]
            for period in ("scrub", "backup"):
                if {f"{period}_p99_ms", "quiet_p99_ms"} <= figures.keys():
                    ratio = figures[f"{period}_p99_ms"] / figures["quiet_p99_ms"]
                    self.record(server, f"{prefix}, write p99 during a {period} / without", ratio)
        elif server == "keyway":
            self.record(server, f"{prefix}, sustained nodes", 0)

    def threads(self, kind: str) -> None:
        for mode in ("put", "range") if kind == "keyway" else ():
            with workloads.make_cluster(kind, 1, "bench-threads").start() as cluster:
                for row, value in thread_times.measure_load(
                    cluster.one, mode, 3 if self.arguments.quick else 10
                ).items():
                    self.record(kind, f"threads: {mode} 100x10, {row}", value)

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
