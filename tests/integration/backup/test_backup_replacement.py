# SPDX-License-Identifier: Apache-2.0
"""A command replaces a backup only with a later state of the same cluster, unless it has --replace."""

import json
import shutil

import pytest

from harness import paths
from harness.backups import restore
from harness.continuous_backup import IntermittentStore
from harness.ctl import ctl
from harness.encryption import new_key

pytestmark = pytest.mark.usefixtures("keyway_only")


@pytest.fixture
def node(make_cluster):
    node = make_cluster(1, tls="0", encryption="0").one
    node.client.put(b"key", b"first")
    return node


@pytest.fixture
def file(tmp_path):
    (tmp_path / "backups").mkdir()
    return tmp_path / "backups/latest.db"


def check_kept(file, reason, *words, **options):
    before = {path: path.read_bytes() for path in file.parent.iterdir()}
    refusal = ctl(*words, file, code=1, **options)
    assert reason in refusal and "--replace" in refusal
    assert {path: path.read_bytes() for path in file.parent.iterdir()} == before


def read_revision(file):
    return json.loads(ctl("snapshot", "status", file, "-w", "json"))["revision"]


def test_a_nightly_save_continues_after_writes_a_compaction_and_a_restore(node, file):
    for _ in range(2):
        ctl("snapshot", "save", file, node=node)
    revision = node.client.put(b"key", b"x" * 100_000).header.revision
    ctl("compaction", revision, node=node)
    ctl("snapshot", "save", file, node=node)
    node.stop()
    restore(node, file, "--replace")

    ctl("snapshot", "save", file, node=node.start())

    assert read_revision(file) == node.client.revision()


def test_an_older_state_of_the_same_cluster_needs_the_flag(node, file, tmp_path):
    node.stop()
    old = shutil.copytree(node.data_dir, tmp_path / "old")
    ctl("export", tmp_path / "old.db", "--data-dir", old)
    node.start().client.put(b"key", b"second")
    ctl("snapshot", "save", file, node=node)

    check_kept(file, "ends at revision 3, and the new backup only at revision 2", "export", "--data-dir", old)
    node.stop()
    restore(node, tmp_path / "old.db", "--replace")
    check_kept(file, "dropped the writes after revision 2", "snapshot", "save", node=node.start())

    ctl("export", file, "--data-dir", old, "--replace")
    assert read_revision(file) == 2


def test_a_cluster_that_lost_its_data_keeps_the_backup_of_that_data(node, file, tmp_path):
    ctl("snapshot", "save", file, node=node)
    ctl("del", "key", node=node)
    check_kept(file, "the new backup has none", "snapshot", "save", node=node)
    ctl("compaction", "--physical", 3, node=node)
    check_kept(file, "the new backup has none", "snapshot", "save", node=node)

    node.stop()
    shutil.rmtree(node.data_dir)
    node.start()
    for _ in range(5):
        node.client.put(b"key", b"unrelated")
    for command in (["snapshot", "save"], ["export"]):
        check_kept(file, "another cluster or history", *command, node=node)

    (tmp_path / "etcdctl").symlink_to(paths.KEYWAYCTL)
    ctl("snapshot", "save", file, node=node, program=tmp_path / "etcdctl")
    assert read_revision(file) == 6


def test_an_incremental_backup_does_not_replace_that_of_another_cluster(node, make_cluster, label, file):
    other = make_cluster(1, name=f"{label}-other", tls="0", encryption="0").one
    own_base, other_base = file.with_name("own.db"), file.with_name("other.db")
    ctl("snapshot", "save", own_base, node=node)
    ctl("snapshot", "save", other_base, node=other)
    for _ in range(2):
        ctl("snapshot", "save", file, "--base", own_base, node=node)

    check_kept(file, "another cluster", "snapshot", "save", "--base", other_base, node=other)


def test_a_file_that_cannot_be_compared_is_kept(node, file, tmp_path):
    (tmp_path / "key").write_text(new_key())
    (tmp_path / "key").chmod(0o600)
    key = f"--encryption-key-file={tmp_path}/key"
    ctl("snapshot", "save", tmp_path / "early.db", key, node=node)
    node.client.put(b"key", b"second")
    for _ in range(2):
        ctl("snapshot", "save", file, key, node=node)
    check_kept(file, "cannot be compared", "snapshot", "save", node=node)
    check_kept(
        file, "only at revision 2", "snapshot", "decrypt", "--allow-clear-text", key, tmp_path / "early.db"
    )

    ctl("snapshot", "save", file, "--replace", node=node)
    whole = file.read_bytes()
    for content, reason in ((whole[:-32], "not a backup"), (whole[:9000], "truncated")):
        file.write_bytes(content)
        check_kept(file, reason, "snapshot", "save", node=node)
    file.write_text("notes")
    assert "is not a backup" in ctl("snapshot", "save", file, "--replace", node=node, code=1)


def test_an_object_in_a_bucket_is_compared_too(node, make_cluster, label):
    other = make_cluster(1, name=f"{label}-other", tls="0", encryption="0").one
    with IntermittentStore() as store:
        save = ("snapshot", "save", f"{store.url}/latest.db")
        for _ in range(2):
            ctl(*save, node=node, env=store.environment)
        before = dict(store.objects)

        assert "another cluster" in ctl(*save, node=other, env=store.environment, code=1)
        assert store.objects == before
        ctl(*save, "--replace", node=other, env=store.environment)
        assert store.objects != before
