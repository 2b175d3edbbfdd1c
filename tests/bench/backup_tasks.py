# SPDX-License-Identifier: Apache-2.0
"""The operator's tasks that need a backup. Each function enters the meter for its timed part."""

import shutil

from first_read import wait_for_first_read
from operated_store import OperatedStore
from servers import make_cluster
from task_meter import TaskMeter, sum_file_bytes

from harness import paths, peers
from harness.cluster import Node


def save_backup(store: OperatedStore, meter: TaskMeter, is_encrypted: bool = False) -> None:
    store.delete_backup()
    store.backup.parent.mkdir()
    meter.folders.append(store.backup.parent)
    program = paths.KEYWAYCTL if is_encrypted else peers.etcdctl()
    command = [program, *store.client_flags, "snapshot", "save", store.backup]
    if is_encrypted:
        command.append(f"--encryption-key-file={store.cluster.master_key_file}")
    store.backup_revision = store.member.client.revision()

    def note_first_byte() -> None:
        if "first_byte_s" not in meter.figures and sum_file_bytes(store.backup.parent):
            meter.figures["first_byte_s"] = meter.elapsed_s

    with meter:
        meter.run_tool(command, note_first_byte)
    meter.figures["backup_mib"] = store.backup.stat().st_size / 2**20


def note_backup_hash(store: OperatedStore, meter: TaskMeter) -> None:
    store.backup_hash = store.member.client.hash_kv(store.backup_revision, timeout=meter.limit_s).hash


def provide_backup(store: OperatedStore, is_encrypted: bool = False) -> None:
    """The clear-text backup of an earlier task is used again."""
    if is_encrypted or not store.backup.exists():
        save_backup(store, store.make_meter(), is_encrypted)
        note_backup_hash(store, store.make_meter())


def measure_backup(store: OperatedStore, meter: TaskMeter) -> None:
    """Keeps the file for a later copy or restore, if the disk also has space for a copy of the store."""
    is_kept = False
    try:
        save_backup(store, meter)
        if {"copy", "restore"} & set(store.remaining_tasks) and store.has_space_for_copy():
            note_backup_hash(store, meter)
            is_kept = True
    finally:
        if not is_kept:
            store.delete_backup()


def measure_copy(store: OperatedStore, meter: TaskMeter) -> None:
    """Copies the backup and syncs the copy. This time is the limit for every task that writes a whole store."""
    copy = store.backup.with_name("copy.db")
    try:
        provide_backup(store)
        meter.folders.append(store.backup.parent)
        store.warm_page_cache(store.backup.parent)
        with meter:
            meter.run_tool(["dd", f"if={store.backup}", f"of={copy}", "bs=1M", "conv=fdatasync"])
    finally:
        copy.unlink(missing_ok=True)
        if "restore" not in store.remaining_tasks:
            store.delete_backup()


def prepare_restore_command(store: OperatedStore, node: Node) -> list[object]:
    node.directory.mkdir()
    node.write_certificates()
    if not store.is_etcd:
        node.config_path.write_text(node.config())
        flags = (f"--config={node.config_path}", "--keep-revisions")
        return [paths.KEYWAYCTL, "snapshot", "restore", store.backup, *flags]
    return [
        *(peers.etcdutl(), "snapshot", "restore", store.backup, f"--data-dir={node.data_dir}"),
        *(f"--name={node.name}", f"--initial-cluster={node.name}={node.peer_url}"),
        *(f"--initial-cluster-token={node.cluster.token}", f"--initial-advertise-peer-urls={node.peer_url}"),
    ]


def verify_restored(store: OperatedStore, node: Node, meter: TaskMeter) -> None:
    start_s = meter.elapsed_s
    wait_for_first_read(node.launch(), meter.limit_s)
    meter.figures["first_read_s"] = meter.elapsed_s - start_s
    meter.figures["with_start_s"] = meter.figures["seconds"] + meter.figures["first_read_s"]
    found = node.client.hash_kv(store.backup_revision, timeout=meter.limit_s).hash
    if found != store.backup_hash:
        raise RuntimeError(
            f"the restored store has the hash {found} at revision {store.backup_revision}, "
            f"but the original had {store.backup_hash}"
        )


def restore_backup(store: OperatedStore, meter: TaskMeter, is_encrypted: bool = False) -> None:
    meter.figures["backup_mib"] = store.backup.stat().st_size / 2**20
    with make_cluster(store.server, 1, suffix="-restored", **store.cluster.options) as restored:
        if is_encrypted:
            restored.one.sections = {"[encryption]": {"key_file": str(store.cluster.master_key_file)}}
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
        provide_backup(store)
        if not store.remaining_tasks and not store.has_space_for_copy():
            print("  the disk is too small for two stores, so the restore runs without traffic", flush=True)
            meter.has_traffic = False
            store.traffic.stop()
            store.member.close()
            shutil.rmtree(store.member.data_dir)
        restore_backup(store, meter)
    finally:
        store.delete_backup()


def measure_encrypted_restore(store: OperatedStore, meter: TaskMeter) -> None:
    """Restores an encrypted backup into an encrypted store."""
    try:
        provide_backup(store, is_encrypted=True)
        restore_backup(store, meter, is_encrypted=True)
    finally:
        store.delete_backup()
