# SPDX-License-Identifier: Apache-2.0
"""The operator's tasks `backup` and `restore`. Each function enters the meter for its timed part."""

import shutil

from first_read import wait_for_first_read
from operated_store import OperatedStore
from servers import make_cluster
from task_meter import TaskMeter, sum_file_bytes

from harness import paths, peers
from harness.cluster import Node


def save_backup(store: OperatedStore, meter: TaskMeter) -> None:
    store.delete_backup()
    store.backup.parent.mkdir()
    meter.folders.append(store.backup.parent)
    command = [peers.etcdctl(), *store.client_flags, "snapshot", "save", store.backup]
    store.backup_revision = store.member.client.revision()

    def note_first_byte() -> None:
        if "first_byte_s" not in meter.figures and sum_file_bytes(store.backup.parent):
            meter.figures["first_byte_s"] = meter.elapsed_s

    with meter:
        meter.run_tool(command, note_first_byte)
    meter.figures["backup_mib"] = store.backup.stat().st_size / 2**20


def note_backup_hash(store: OperatedStore, meter: TaskMeter) -> None:
    store.backup_hash = store.member.client.hash_kv(store.backup_revision, timeout=meter.limit_s).hash


def measure_backup(store: OperatedStore, meter: TaskMeter) -> None:
    """Keeps the file for a later restore, if the disk also has space for a copy of the store."""
    is_kept = False
    try:
        save_backup(store, meter)
        if "restore" in store.remaining_tasks and store.has_space_for_copy():
            note_backup_hash(store, meter)
            is_kept = True
    finally:
        if not is_kept:
            store.delete_backup()


def prepare_restore_command(store: OperatedStore, node: Node) -> list[object]:
    node.directory.mkdir()
    node.write_certificates()
    if not store.is_etcd:
        node.config_path.write_text(node.config())
        return [paths.KEYWAYCTL, "snapshot", "restore", store.backup, f"--config={node.config_path}"]
    return [
        *(peers.etcdutl(), "snapshot", "restore", store.backup, f"--data-dir={node.data_dir}"),
        *(f"--name={node.name}", f"--initial-cluster={node.name}={node.peer_url}"),
        *(f"--initial-cluster-token={node.cluster.token}", f"--initial-advertise-peer-urls={node.peer_url}"),
    ]


def verify_restored(store: OperatedStore, node: Node, meter: TaskMeter) -> None:
    start_s = meter.elapsed_s
    wait_for_first_read(node.launch(), meter.limit_s)
    meter.figures["first_read_s"] = meter.elapsed_s - start_s
    found = node.client.hash_kv(store.backup_revision, timeout=meter.limit_s).hash
    if found != store.backup_hash:
        raise RuntimeError(
            f"the restored store has the hash {found} at revision {store.backup_revision}, "
            f"but the original had {store.backup_hash}"
        )


def restore_backup(store: OperatedStore, meter: TaskMeter) -> None:
    meter.figures["backup_mib"] = store.backup.stat().st_size / 2**20
    with make_cluster(store.server, 1, suffix="-restored", **store.cluster.options) as restored:
        command = prepare_restore_command(store, restored.one)
        meter.folders += [store.backup.parent, restored.directory]
        store.warm_page_cache(store.backup.parent)
        with meter:
            meter.run_tool(command)
        store.delete_backup()
        verify_restored(store, restored.one, meter)


def measure_restore(store: OperatedStore, meter: TaskMeter) -> None:
    """Restores beside the member. If this is the last task and the disk is too small, the member is deleted first."""
    try:
        if not store.backup.exists():
            save_backup(store, store.make_meter())
            note_backup_hash(store, meter)
        if not store.remaining_tasks and not store.has_space_for_copy():
            print("  the disk is too small for two stores, so the restore runs without traffic", flush=True)
            meter.has_traffic = False
            store.traffic.stop()
            store.member.close()
            shutil.rmtree(store.member.data_dir)
        restore_backup(store, meter)
    finally:
        store.delete_backup()
