# SPDX-License-Identifier: Apache-2.0
"""keywayctl in the place of etcdutl."""

import shutil
import subprocess

import pytest

from harness import paths, peers
from harness.backups import everything, put_all
from harness.client import rpc
from harness.ctl import ctl

pytestmark = pytest.mark.usefixtures("keyway_only")


def test_a_backup_is_told_of_as_etcdutl_does(make_cluster, need, tmp_path):
    etcdutl = need(peers.etcdutl)
    client = make_cluster(1, tls="0").one.client
    put_all(client)
    file = tmp_path / "saved.db"

    def compare(*arguments):
        both = []
        for tool in (etcdutl, paths.KEYWAYCTL):
            shutil.copy(file, tmp_path / "copy")  # etcdutl writes into what it hashes.
            done = subprocess.run([tool, *arguments], capture_output=True, text=True, timeout=60)
            both.append((done.returncode, done.stdout))
        assert both[0] == both[1], arguments

    for has_keys in (True, False):
        if not has_keys:  # But a compaction: etcd counts in another way then.
            client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"\0", range_end=b"\0"))
            client.KV.Compact(rpc.CompactionRequest(revision=client.revision(), physical=True))
        ctl(f"--endpoints={client.endpoint}", "snapshot", "save", file, "--replace")
        revision = client.revision()
        for form in ("simple", "table", "json", "fields", "protobuf"):
            compare("snapshot", "status", tmp_path / "copy", "-w", form, "--timeout=1s")
            compare("hashkv", tmp_path / "copy", "-w", form)
        for at in (revision - 1, 1):  # The second is compacted.
            compare("hashkv", tmp_path / "copy", "--rev", str(at))
        assert str(client.hash_kv(revision).hash) in ctl("hashkv", file)


@pytest.mark.parametrize("storage", ["lmdb", "rocksdb"])
@pytest.mark.disk
def test_the_store_of_a_stopped_member_gives_back_its_room(make_cluster, tmp_path, storage):
    node = make_cluster(1, storage=storage, tls="0").one
    for number in range(30):
        node.client.put(b"k/%d" % number, b"x" * 1_000_000)
    node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"k/", range_end=b"k/9"))
    node.client.KV.Compact(rpc.CompactionRequest(revision=node.client.revision(), physical=True))
    expected = everything(node.client)
    assert node.data_dir.exists()
    assert "another process uses this directory" in ctl("defrag", "--data-dir", node.data_dir, code=1)
    node.stop()

    def room():
        return sum(path.stat().st_blocks * 512 for path in (node.data_dir / "storage").rglob("*"))

    before = room()
    assert "the store takes" in ctl("defrag", "--data-dir", node.data_dir)

    assert room() < before / 2 or storage == "rocksdb"  # That one has compacted by itself.
    assert {path.name for path in node.data_dir.iterdir()} == {"storage", "log", "proxy", "has-data", "revision-times", "flight-record"}
    node.start()
    assert everything(node.client) == expected


def test_migrate_of_etcdutl_is_told_what_to_use():
    said = ctl("migrate", "--data-dir=/var/lib/etcd", "--target-version=3.6", code=128)
    assert "converts etcd's own files" in said and "keywayctl export" in said
