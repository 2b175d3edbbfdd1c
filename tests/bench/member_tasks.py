# SPDX-License-Identifier: Apache-2.0
"""The operator's tasks that involve a second member. Each function enters the meter for its timed part."""

import contextlib
import time

from operated_store import OperatedStore
from task_meter import TaskMeter

from harness import loadgen, paths
from harness.client import grpc, rpc
from harness.cluster import Node

LOG_ENTRIES_KEPT = 5000  # The default of both servers.
LOG_SEGMENT_MB = 64
LOG_RETAINED_SHARE = 32  # For an absent member, Keyway retains this part of the store's size, or one segment.
ETCD_LOG_HOLD_S = 30  # etcd does not cut its log for this long after it has sent a snapshot.
SNAPSHOT_APPLIED = "applied snapshot"  # Both servers log these words.


def count_retained_mb(megabytes: int) -> int:
    """Returns the most log that Keyway keeps for an absent member, with the segment that it cannot cut."""
    return LOG_SEGMENT_MB + max(LOG_SEGMENT_MB, megabytes // LOG_RETAINED_SHARE)


def write_small_entries(store: OperatedStore) -> None:
    """Writes more entries than a log keeps."""
    loadgen.run(
        store.member.endpoint,
        *("--prefix", "small/", "--value-size", 1, "--streams", 100, "--tolerate-errors"),
        *("--count", LOG_ENTRIES_KEPT + 500),
        tls=store.cluster.client_files,
    )


def pad_log(member: Node, megabytes: int) -> None:
    """The branch that is not taken enlarges the log, but not the store."""
    request = rpc.TxnRequest()
    put = request.failure.add().request_put
    put.key, put.value = b"unused", bytes(2**20)
    for _ in range(megabytes):
        member.client.KV.Txn(request)


def cut_log(store: OperatedStore, index: int) -> None:
    """Writes until the member's log has lost the entry after `index`. Keyway deletes only whole segments."""
    if store.is_etcd:
        write_small_entries(store)
        return

    def is_cut() -> bool:
        return bool(store.member.metric("keyway_log_first_index") > index + 1)

    def write_and_check() -> bool:
        write_small_entries(store)
        return is_cut()

    if not is_cut():
        pad_log(store.member, count_retained_mb(store.megabytes))
    store.make_meter().wait_for("cutting the log", write_and_check)


def check_alive(learner: Node) -> None:
    if not learner.alive():
        raise RuntimeError(f"the learner exited with status {learner.process.returncode}")


def wait_for_catch_up(store: OperatedStore, learner: Node, meter: TaskMeter) -> None:
    """Waits until the learner serves the revision that the leader had at the previous poll."""
    target = store.member.client.revision()

    def has_caught_up() -> bool:
        nonlocal target
        check_alive(learner)
        with contextlib.suppress(grpc.RpcError):
            if learner.client.get(b"\0", serializable=True, timeout=1).header.revision >= target:
                return True
        with contextlib.suppress(grpc.RpcError):
            target = store.member.client.get(b"\0", serializable=True, timeout=1).header.revision
        return False

    learner.close_client()
    meter.wait_for("the learner's catch-up", has_caught_up)


def count_snapshots(learner: Node) -> int:
    return int(learner.log().count(SNAPSHOT_APPLIED)) if learner.log_path.exists() else 0


def measure_snapshot_transfer(store: OperatedStore, learner: Node, meter: TaskMeter) -> None:
    """Also notes when the snapshot is installed. etcd may serve only seconds later, when it repeats a proposal."""
    earlier = count_snapshots(learner)

    def has_installed() -> bool:
        check_alive(learner)
        return count_snapshots(learner) > earlier

    meter.others.append(learner)
    with meter:
        learner.launch()
        meter.wait_for("the snapshot", has_installed)
        meter.figures["installed_s"] = meter.elapsed_s
        wait_for_catch_up(store, learner, meter)
    meter.figures["snapshots"] = count_snapshots(learner) - earlier


def measure_new_member(store: OperatedStore, meter: TaskMeter) -> None:
    store.remove_learner()
    cut_log(store, index=1)
    measure_snapshot_transfer(store, store.add_learner(), meter)


def provide_learner(store: OperatedStore) -> Node:
    """Returns a learner that has caught up. That of an earlier task is used again."""
    if store.learner is not None and store.learner.alive():
        return store.learner
    store.remove_learner()
    learner = store.add_learner()
    wait_for_catch_up(store, learner.launch(), store.make_meter())
    return learner


def measure_returning_member(store: OperatedStore, meter: TaskMeter) -> None:
    learner = provide_learner(store)
    learner.stop(meter.limit_s)
    if store.is_etcd:
        time.sleep(ETCD_LOG_HOLD_S)
    cut_log(store, store.member.client.status().raftIndex)
    measure_snapshot_transfer(store, learner, meter)


def measure_engine_change(store: OperatedStore, meter: TaskMeter) -> None:
    """Converts the learner as docs/operate/storage-engines.md describes, while the first member serves."""
    learner = provide_learner(store)
    engine = "rocksdb" if store.engine == "lmdb" else "lmdb"
    old, new = learner.data_dir / "storage", learner.data_dir / f"storage-{engine}"
    command = [paths.KEYWAYCTL, "store", "rewrite", f"--from-plugin=storage-{store.engine}"]
    command += [f"--from=dir={old}", f"--to-plugin=storage-{engine}", f"--to=dir={new}"]
    store.warm_page_cache(learner.data_dir)
    meter.others.append(learner)
    with meter:
        learner.stop(meter.limit_s)
        meter.run_tool(command)
        learner.sections = {"[storage]": {"plugin": f"storage-{engine}", "dir": str(new)}}
        wait_for_catch_up(store, learner.launch(), meter)
