# SPDX-License-Identifier: Apache-2.0
"""The benchmark's groups, with their servers and sizes."""

import dataclasses
from collections.abc import Callable, Iterable, Sequence

import basic_loads
from api_server import measure_api_server
from cluster_loads import measure_latency, measure_slow_follower, measure_write_cost
from consistent_reads import measure_consistent_reads
from gray_failures import measure_faults
from interfaces import measure_interfaces
from kubernetes_workload import Workload, measure_workload
from light_traffic import VALUE_BYTES
from operator_tasks import TASKS, measure_tasks
from quiet_cluster import measure_quiet_cluster
from recovery import measure_recovery
from results import Figures, TaskResult
from returning_member import measure_return
from split import measure_closed_put, measure_split
from sustained import measure_sustained


@dataclasses.dataclass(frozen=True)
class Group:
    """`measure` receives a server and the parameters as keywords, and returns the figures of one or more samples.

    In a group with `tasks`, it also receives the selected tasks, and yields the result of each.
    """

    measure: Callable[..., Iterable[Figures] | Iterable[TaskResult]]
    parameters: dict[str, int]
    quick_parameters: dict[str, int]  # They replace some of the others under --quick.
    rounds: int = 1
    compared: tuple[str, ...] = ("keyway", "etcd")  # The group is published only with all of these servers.
    optional: tuple[str, ...] = ()  # They run on request. If none is compared, the first runs by default.
    is_default: bool = True
    keeps_all_runs: bool = False  # A new run joins the earlier ones.
    tasks: tuple[str, ...] = ()  # They run in this order.
    traffic: tuple[str, ...] = ()  # The kinds of traffic beside the tasks.

    @property
    def servers(self) -> tuple[str, ...]:
        return self.compared + self.optional

    def choose_parameters(self, is_quick: bool, nodes: int | None) -> dict[str, int]:
        chosen = self.parameters | (self.quick_parameters if is_quick else {})
        if "nodes" in chosen:
            chosen["nodes"] = nodes or chosen["nodes"]
        if "nodes" in chosen and not self.tasks:
            chosen["quota_gib"] = Workload.for_nodes(chosen["nodes"], chosen["seconds"]).choose_quota_gib()
        return chosen

    def list_runs(
        self,
        is_quick: bool,
        nodes: int | None,
        megabytes: int | None,
        traffic: Sequence[str],
        value_bytes: int | None = None,
    ) -> list[dict[str, int]]:
        """Returns the parameters for each selected kind of traffic. Light traffic has no nodes."""
        chosen = self.choose_parameters(is_quick, nodes)
        if "megabytes" in chosen:
            chosen["megabytes"] = megabytes or chosen["megabytes"]
        if not self.tasks:
            return [chosen]
        light = {"nodes": 0} | ({} if value_bytes in (None, VALUE_BYTES) else {"value_bytes": value_bytes})
        return [chosen | (light if kind == "light" else {}) for kind in self.traffic if kind in traffic]


QUICK_WORKLOAD = {"nodes": 100, "seconds": 2}
TRAFFIC = ("light", "kubernetes")
QUICK_TASKS = {"megabytes": 10, "nodes": 10}
SPREAD_LOAD = {"rate": 600, "requests": 900, "samples": 3}
QUICK_SPREAD_LOAD = {"requests": 200, "samples": 1}
GROUPS = {
    "kubernetes": Group(
        measure_workload, {"nodes": 1000, "seconds": 150, "members": 3, "tls": 1}, QUICK_WORKLOAD, rounds=3
    ),
    "rtt-0": Group(measure_latency, SPREAD_LOAD | {"round_trip_ms": 0}, QUICK_SPREAD_LOAD),
    "rtt-3": Group(measure_latency, SPREAD_LOAD | {"round_trip_ms": 3}, QUICK_SPREAD_LOAD),
    "rtt-30": Group(measure_latency, SPREAD_LOAD | {"round_trip_ms": 30}, QUICK_SPREAD_LOAD),
    "slow-follower": Group(measure_slow_follower, SPREAD_LOAD | {"stall_ms": 50}, QUICK_SPREAD_LOAD),
    "apiserver": Group(measure_api_server, {"objects": 20, "samples": 3}, {"objects": 4, "samples": 1}),
    "consistent-reads": Group(
        measure_consistent_reads, {"rate": 300, "seconds": 4, "samples": 3}, {"seconds": 1, "samples": 1}
    ),
    "write-cost": Group(measure_write_cost, {"rate": 300, "requests": 600, "samples": 3}, QUICK_SPREAD_LOAD),
    "quiet": Group(measure_quiet_cluster, {"seconds": 40}, {"seconds": 1}, is_default=False),
    "put": Group(basic_loads.measure_put, {"keys": 100_000, "seconds": 4}, {"seconds": 1}, rounds=3),
    "range": Group(
        basic_loads.measure_range, {"keys": 100_000, "seconds": 3}, {"keys": 2000, "seconds": 1}, rounds=3
    ),
    "cold": Group(
        basic_loads.measure_cold,
        {"keys": 1_000_000, "seconds": 5, "restarts": 3},
        {"keys": 10_000, "seconds": 1, "restarts": 1},
    ),
    "watch": Group(
        basic_loads.measure_watch, {"watchers": 1000, "seconds": 3}, {"watchers": 100, "seconds": 1}, rounds=3
    ),
    "failover": Group(basic_loads.measure_failover, {"kills": 7}, {"kills": 2}),
    "faults": Group(measure_faults, {"percent": 100}, {"percent": 5}),
    "interfaces": Group(measure_interfaces, {"keys": 1000}, {"keys": 20}, rounds=3, is_default=False),
    "memory": Group(
        measure_workload,
        {"nodes": 2000, "seconds": 300, "members": 3, "tls": 1},
        QUICK_WORKLOAD,
        is_default=False,
    ),
    "engines": Group(
        measure_workload,
        {"nodes": 20_000, "seconds": 240, "members": 1, "tls": 0},
        QUICK_WORKLOAD,
        compared=("keyway", "rocksdb"),
        is_default=False,
    ),
    "compression": Group(
        measure_workload,
        {"nodes": 2000, "seconds": 60, "members": 3, "tls": 1},
        QUICK_WORKLOAD,
        compared=("keyway", "zstd"),
        is_default=False,
    ),
    "sustained": Group(
        measure_sustained,
        {"nodes": 5000, "seconds": 900, "members": 1, "tls": 1},
        {"nodes": 20, "seconds": 8},
        compared=(),
        optional=("keyway", "rocksdb"),
        is_default=False,
        keeps_all_runs=True,
    ),
    "split": Group(
        measure_split,
        {"pods": 150_000, "megabytes": 2000},
        {"pods": 750, "megabytes": 10},
        rounds=3,
        compared=("keyway",),
        is_default=False,
    ),
    "recovery": Group(
        measure_recovery, {"megabytes": 2000}, {"megabytes": 10}, compared=("keyway",), is_default=False
    ),
    "return-large": Group(
        measure_return, {"megabytes": 2000, "changed_percent": 1}, {"megabytes": 10}, is_default=False
    ),
    "return-small": Group(measure_return, {"overwritten_mb": 1000}, {"overwritten_mb": 10}, is_default=False),
    "closed-put": Group(
        measure_closed_put,
        {"keys": 100_000, "seconds": 4, "prefixes": 100},
        {"seconds": 1},
        rounds=3,
        compared=("keyway",),
        is_default=False,
    ),
    "operator": Group(
        measure_tasks,
        {"megabytes": 1000, "nodes": 1000},
        QUICK_TASKS,
        optional=("rocksdb",),
        is_default=False,
        tasks=tuple(TASKS),
        traffic=TRAFFIC,
    ),
    "large": Group(
        measure_tasks,
        {"megabytes": 30_000, "nodes": 1000},
        QUICK_TASKS,
        compared=(),
        optional=("rocksdb", "keyway"),
        is_default=False,
        tasks=("api-servers", "backup", "new-member", "compaction", "restart", "restore"),
        traffic=("kubernetes",),
    ),
}
