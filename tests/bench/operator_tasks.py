# SPDX-License-Identifier: Apache-2.0
"""The groups `operator` and `large`: an operator's tasks, one after another, on one member that has clients.

To add a task, write a function that enters the meter for its timed part, and list it in STORE_TASKS.
"""

import dataclasses
import os
import time
from collections.abc import Callable, Iterator, Sequence

import adoption_task
import backup_tasks
import member_tasks
from first_read import wait_for_first_read
from kubernetes_traffic import KubernetesTraffic
from light_traffic import VALUE_BYTES, VALUES_PER_MEGABYTE, LightTraffic, write_values
from operated_store import OperatedStore, Traffic
from results import Figures, TaskResult
from servers import RUN_ERRORS, make_cluster
from task_meter import TaskMeter

from harness import paths
from harness.client import rpc
from harness.cluster import Cluster

REWOUND_PREFIX = b"rewound/"


def measure_api_servers(store: OperatedStore, meter: TaskMeter) -> None:
    traffic = store.traffic
    assert isinstance(traffic, KubernetesTraffic)
    with meter:
        traffic.restart_api_servers()


def measure_hash(store: OperatedStore, meter: TaskMeter) -> None:
    with meter:
        store.member.client.hash_kv(timeout=meter.limit_s)


def measure_compaction(store: OperatedStore, meter: TaskMeter) -> None:
    request = rpc.CompactionRequest(revision=store.traffic.make_history(), physical=True)
    with meter:
        store.member.client.KV.Compact(request, timeout=meter.limit_s)


def measure_defragmentation(store: OperatedStore, meter: TaskMeter) -> None:
    with meter:
        store.member.client.Maintenance.Defragment(rpc.DefragmentRequest(), timeout=meter.limit_s)


def measure_restart(store: OperatedStore, meter: TaskMeter) -> None:
    """The time runs from SIGTERM to the first linearizable read."""
    member = store.member
    member.close_client()
    with meter:
        member.stop(meter.limit_s)
        meter.figures["stop_s"] = meter.elapsed_s
        wait_for_first_read(member.launch(), meter.limit_s)


def measure_rewind(store: OperatedStore, meter: TaskMeter) -> None:
    """Every value of a prefix with a tenth of the store's size has changed."""
    client, count = store.member.client, store.megabytes * VALUES_PER_MEGABYTE // 10
    last_key = b"%s%010d" % (REWOUND_PREFIX, count - 1)
    revision = write_values(store.member, REWOUND_PREFIX, count)
    expected = client.get(last_key).kvs[0].value
    write_values(store.member, REWOUND_PREFIX, count)
    command = [paths.KEYWAYCTL, *store.client_flags, "rewind", REWOUND_PREFIX.decode()]
    with meter:
        meter.run_tool([*command, f"--revision={revision}", "--yes"])
    if client.get(last_key).kvs[0].value != expected:
        raise RuntimeError(f"the rewind did not restore {last_key.decode()}")


@dataclasses.dataclass(frozen=True)
class Task:
    title: str
    measure: Callable[[OperatedStore, TaskMeter], None]
    is_in_etcd: bool = True
    needs_kubernetes: bool = False
    reuses_learner: bool = False

    def applies_to(self, server: str, nodes: int) -> bool:
        return (self.is_in_etcd or server != "etcd") and (nodes > 0 or not self.needs_kubernetes)


@dataclasses.dataclass(frozen=True)
class ClusterTask:
    """It makes its own cluster of the given size in megabytes, and has no traffic. It adds its figures as it goes."""

    title: str
    measure: Callable[[int, Figures], None]

    def applies_to(self, server: str, nodes: int) -> bool:
        return server == "keyway" and nodes == 0


STORE_TASKS = {
    "api-servers": Task("Restart all API servers", measure_api_servers, needs_kubernetes=True),
    "backup": Task("Backup", backup_tasks.measure_backup),
    "copy": Task("Plain copy", backup_tasks.measure_copy),
    "restore": Task("Restore", backup_tasks.measure_restore),
    "encrypted-restore": Task("Encrypted restore", backup_tasks.measure_encrypted_restore, is_in_etcd=False),
    "hash": Task("Hash", measure_hash),
    "new-member": Task("New member", member_tasks.measure_new_member),
    "returning-member": Task("Returning member", member_tasks.measure_returning_member, reuses_learner=True),
    "engine-change": Task(
        "Change of engine", member_tasks.measure_engine_change, is_in_etcd=False, reuses_learner=True
    ),
    "compaction": Task("Compaction", measure_compaction),
    "defragmentation": Task("Defragmentation", measure_defragmentation),
    "restart": Task("Restart", measure_restart),
    "rewind": Task("Rewind of a prefix", measure_rewind, is_in_etcd=False),
}
CLUSTER_TASKS = {"adoption": ClusterTask("Adoption of three etcd members", adoption_task.measure_adoption)}
TASKS: dict[str, Task | ClusterTask] = {**STORE_TASKS, **CLUSTER_TASKS}


def prepare_task(store: OperatedStore, task: Task) -> None:
    """Also repairs the effects of an earlier task that failed."""
    if not store.member.alive():
        print("  the member had exited, and is started again", flush=True)
        store.member.start(store.make_meter().limit_s)
    if not task.reuses_learner:
        store.remove_learner()
    store.warm_page_cache(store.member.data_dir)


def run_task(store: OperatedStore, name: str) -> TaskResult:
    """A failure is a result, with the figures up to that point."""
    meter, errors = store.make_meter(), []
    try:
        prepare_task(store, STORE_TASKS[name])
        STORE_TASKS[name].measure(store, meter)
    except RUN_ERRORS as error:
        errors.append(error)
        if store.learner is not None:
            store.learner.kill()
    try:
        if meter.end and meter.has_traffic and store.member.alive():
            meter.figures |= store.traffic.summarize(meter.start, meter.end)
    except RUN_ERRORS as error:
        errors.append(error)
    return TaskResult(name, meter.figures, "; ".join(str(error) or repr(error) for error in errors))


def run_cluster_task(name: str, megabytes: int) -> TaskResult:
    figures: Figures = {}
    try:
        CLUSTER_TASKS[name].measure(megabytes, figures)
    except RUN_ERRORS as error:
        return TaskResult(name, figures, str(error) or repr(error))
    return TaskResult(name, figures)


def make_operated_cluster(server: str, megabytes: int, has_tls: bool) -> Cluster:
    quota_bytes = max(2 << 30, 4 * megabytes * 10**6)
    return make_cluster(server, 1, suffix="-operator", tls=str(int(has_tls)), quota_bytes=quota_bytes)


def run_store_tasks(
    server: str, tasks: Sequence[str], megabytes: int, nodes: int, value_bytes: int
) -> Iterator[TaskResult]:
    """Fills one store for all tasks. The traffic is light if `nodes` is 0, and otherwise Kubernetes' with TLS."""
    with make_operated_cluster(server, megabytes, has_tls=nodes > 0) as cluster:
        member = cluster.start().one
        traffic: Traffic = (
            KubernetesTraffic(member, megabytes, nodes)
            if nodes
            else LightTraffic(member, megabytes, value_bytes)
        )
        store = OperatedStore(server, cluster, traffic, megabytes)
        try:
            store.delete_backup()
            start = time.monotonic()
            traffic.fill()
            os.sync()
            print(f"  filled in {time.monotonic() - start:.1f} s", flush=True)
            traffic.start()
            for position, name in enumerate(tasks):
                store.remaining_tasks = list(tasks[position + 1 :])
                yield run_task(store, name)
            if member.alive():
                traffic.verify()
        finally:
            traffic.stop()
            store.delete_backup()


def measure_tasks(
    server: str, tasks: Sequence[str], megabytes: int, nodes: int, value_bytes: int = VALUE_BYTES
) -> Iterator[TaskResult]:
    """A task with its own cluster runs when the shared store is deleted, which saves disk space."""
    tasks = [name for name in tasks if TASKS[name].applies_to(server, nodes)]
    if store_tasks := [name for name in tasks if name in STORE_TASKS]:
        yield from run_store_tasks(server, store_tasks, megabytes, nodes, value_bytes)
    yield from (run_cluster_task(name, megabytes) for name in tasks if name in CLUSTER_TASKS)
