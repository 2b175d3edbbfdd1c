# SPDX-License-Identifier: Apache-2.0
"""A backup announces its size before it reads the records, and reads them once."""

import json
import os
import subprocess

import pytest

from harness import peers
from harness.backups import everything, restore, start_etcd
from harness.client import rpc
from harness.ctl import ctl
from harness.index_checkpoint import restart, start_filled, wait_for_checkpoint

pytestmark = pytest.mark.usefixtures("keyway_only")
READ_BYTES = 'keyway_background_bytes_total{kind="backup"}'
VALUE_BYTES = 20_000


def write_history(client, count):
    """Returns the revisions of the writes."""
    return [client.put(b"k/%d" % (n % 10), os.urandom(VALUE_BYTES)).header.revision for n in range(count)]


def save(node):
    """Returns the backup, and the bytes that the member has read for it."""
    before = node.metric(READ_BYTES)
    backup = b"".join(part.blob for part in node.client.Maintenance.Snapshot(rpc.SnapshotRequest()))
    return backup, node.metric(READ_BYTES) - before


@pytest.mark.parametrize("storage", ["lmdb", "rocksdb"])
def test_a_backup_reads_once_after_a_compaction_and_a_start_from_a_checkpoint(make_cluster, storage):
    node = start_filled(make_cluster, storage=storage).one
    _, other_bytes = save(node)
    revisions = write_history(node.client, 400)
    node.client.KV.Compact(rpc.CompactionRequest(revision=revisions[200], physical=True))
    wait_for_checkpoint(node, revisions[0])
    node.kill()
    assert "index_checkpoint_loaded" in restart(node)

    backup, read_bytes = save(node)

    stored_bytes = other_bytes + 209 * VALUE_BYTES
    assert stored_bytes < read_bytes < 1.01 * stored_bytes
    assert stored_bytes < len(backup) < 1.2 * stored_bytes


def test_etcd_uses_the_free_pages_of_a_backup(make_cluster, need, label, tmp_path):
    node = make_cluster(1, tls="0").one
    revisions = write_history(node.client, 600)
    node.client.KV.Compact(rpc.CompactionRequest(revision=revisions[30], physical=True))
    backup, _ = save(node)
    assert bytes(8 * 4096) in backup
    file = tmp_path / "saved.db"
    file.write_bytes(backup)

    # The command checks that every page is either reachable or free.
    command = [need(peers.etcdutl), "snapshot", "status", file, "-w", "json"]
    status = json.loads(subprocess.run(command, capture_output=True, check=True, timeout=60).stdout)
    etcd = start_etcd(make_cluster(1, of="etcd", start=False, name=f"{label}-etcd", tls="0"), file, need)
    for client in (node.client, etcd.client):
        for number in range(50):
            client.put(b"later/%d" % number, bytes([number]) * VALUE_BYTES)
        client.KV.Compact(rpc.CompactionRequest(revision=revisions[300], physical=True))
    etcd.stop()
    etcd.start()

    assert status["revision"] == revisions[-1]
    for revision in (0, revisions[300]):
        assert everything(etcd.client, revision) == everything(node.client, revision)


def test_a_large_damaged_backup_leaves_no_directory(make_cluster, label, tmp_path):
    """Its checksum is verified while the records are written."""
    node = make_cluster(1).one
    for number in range(34):
        node.client.put(b"k/%d" % number, bytes(1_000_000))
    backup = bytearray(save(node)[0])
    backup[backup.rindex(b"k/33") + 1000] ^= 1
    file = tmp_path / "damaged.db"
    file.write_bytes(backup)
    target = make_cluster(1, start=False, name=f"{label}-target").one

    assert "checksum does not match" in restore(target, file, code=3)
    assert "checksum does not match" in ctl(
        "snapshot", "restore", file, "--data-dir", tmp_path / "new", code=3
    )

    assert not target.data_dir.exists() and not (tmp_path / "new").exists()
