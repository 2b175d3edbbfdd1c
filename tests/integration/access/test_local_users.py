# SPDX-License-Identifier: Apache-2.0
"""Another user of the machine has prepared a folder, a link or a library, and root comes by."""

import os
import shutil
import struct
import subprocess

import pytest

from harness import paths
from harness.ctl import ctl

NOBODY = 65534
LMDB = paths.BUILD / "lib" / "keyway" / "plugins" / "storage-lmdb.so"


@pytest.fixture
def node(kind, make_cluster):
    if kind == "etcd" or os.geteuid() != 0:
        pytest.skip("about Keyway's files; only root can give one away")
    return make_cluster(1, start=False, storage="lmdb", tls="0").one


def refusal(*command):
    done = subprocess.run(list(map(str, command)), capture_output=True, text=True, timeout=30 * paths.SLOWNESS)
    assert done.returncode != 0, done
    return done.stdout + done.stderr


def give_away(path):
    os.chown(path, NOBODY, NOBODY, follow_symlinks=False)
    return path


def stopped_store(node):
    node.start()
    assert node.stop() == 0
    return node.data_dir / "storage"


def rewrite(store, to, engine="storage-lmdb"):
    sides = ["--from-plugin", engine, "--from", f"dir={store}", "--to-plugin", "storage-lmdb", "--to", f"dir={to}"]
    return [paths.KEYWAYCTL, "store", "rewrite", *sides]


def test_a_backup_is_not_given_to_who_has_made_the_folder_first(node, tmp_path):
    node.start()
    ctl("snapshot", "save", tmp_path / "s.db", node=node)
    theirs = tmp_path / "open" / "restore"
    theirs.mkdir(parents=True)
    give_away(theirs).parent.chmod(0o1777)

    said = refusal(paths.KEYWAYCTL, "snapshot", "restore", tmp_path / "s.db", "--data-dir", theirs / "data")

    assert f"{theirs} belongs to user {NOBODY}, who would get the data" in said
    assert not list(theirs.iterdir())


def test_a_restore_creates_a_separate_log_for_the_owner_only_if_root_has_chosen_the_path(node, tmp_path):
    node.start()
    ctl("snapshot", "save", tmp_path / "s.db", "--allow-clear-text", node=node)
    assert node.stop() == 0
    shutil.rmtree(node.data_dir)
    node.data_dir.mkdir()
    give_away(node.data_dir)
    log = tmp_path / "disk" / "log"
    log.parent.mkdir(0o755)
    node.config_path.write_text(node.config().replace("[log]\n", f'[log]\ndir = "{log}"\n'))
    restore = ("snapshot", "restore", tmp_path / "s.db", "--config", node.config_path)

    node.config_path.chmod(0o666)
    assert f"install -d -m 700 -o {NOBODY} {log}" in ctl(*restore, code=1)
    assert not log.exists()

    node.config_path.chmod(0o600)
    ctl(*restore)
    assert {path.stat().st_uid for path in (log, *log.iterdir())} == {NOBODY}


def test_a_link_of_theirs_does_not_get_a_tree_of_roots_closed(node, tmp_path):
    tree = tmp_path / "usr"
    tree.mkdir()
    tree.chmod(0o755)
    node.data_dir.mkdir(parents=True)
    give_away(node.data_dir)
    (node.data_dir / "storage").symlink_to(tree)
    give_away(node.data_dir / "storage")

    said = refusal(*node.command())

    assert "data_dir_unprotected" in said and f"the link {node.data_dir}/storage belongs to user {NOBODY}" in said
    assert tree.stat().st_mode & 0o777 == 0o755 and not list(tree.iterdir())


@pytest.mark.parametrize("plant", [lambda path: path.symlink_to("../theirs"), os.mkfifo], ids=["link", "pipe"])
def test_the_store_is_not_written_to_what_they_have_left_in_its_folder(node, plant):
    planted = node.data_dir / "storage" / "data.mdb"
    planted.parent.mkdir(parents=True)
    plant(planted)
    give_away(planted)

    assert f"data.mdb: belongs to user {NOBODY}" in refusal(*node.command())
    assert not (node.data_dir / "theirs").exists()


def test_a_link_of_theirs_gets_no_folder_made(node, tmp_path):
    (tmp_path / "etc").mkdir()
    (tmp_path / "link").symlink_to(tmp_path / "etc")

    said = refusal(*rewrite(stopped_store(node), give_away(tmp_path / "link") / "nologin"))

    assert f"belongs to user {NOBODY}" in said and not list((tmp_path / "etc").iterdir())


def test_etcd_writes_its_configuration_through_no_link(node, tmp_path):
    other = tmp_path / "other"
    other.write_text("of root")
    (tmp_path / "data").mkdir()
    (tmp_path / "data" / "keyway.toml.new").symlink_to(other)
    (tmp_path / "data" / "storage").touch()  # So that the node ends at once.

    said = refusal(paths.BUILD / "bin" / "etcd", f"--data-dir={tmp_path / 'data'}")

    # The node has read the configuration, which the failed start has then removed.
    assert other.read_text() == "of root" and "data/member/storage" in said
    assert list((tmp_path / "data").glob("keyway.toml*")) == []


def test_a_library_that_an_acl_lets_them_write_is_not_loaded(node, tmp_path):
    node.storage = shutil.copy(LMDB, tmp_path)
    # Owner, a named user, group, mask, others: (tag, permissions, id).
    entries = [(1, 6, -1), (2, 6, NOBODY), (4, 4, -1), (16, 6, -1), (32, 4, -1)]
    try:
        acl = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)
        os.setxattr(node.storage, "system.posix_acl_access", acl)
    except OSError as error:
        pytest.skip(f"no ACLs here: {error}")
    node.directory.mkdir(parents=True, exist_ok=True)

    assert f"{node.storage} is writable by other users" in refusal(*node.command())


def test_keywayctl_loads_no_engine_of_theirs(node, tmp_path):
    engine = give_away(shutil.copy(LMDB, tmp_path))

    assert f"{engine} belongs to user {NOBODY}" in refusal(*rewrite(stopped_store(node), tmp_path / "to", engine))


def test_a_rewrite_does_not_work_where_they_have_pointed(node, tmp_path):
    (tmp_path / "roots" / "store").mkdir(parents=True)
    (tmp_path / "to.rewrite").symlink_to(tmp_path / "roots")
    (tmp_path / "to").mkdir()
    (tmp_path / "to" / "removed-00").symlink_to(tmp_path / "roots")

    assert "removed-00" in refusal(*rewrite(stopped_store(node), tmp_path / "to"))
    assert (tmp_path / "roots" / "store").exists()


def test_a_password_in_the_endpoint_of_a_bucket_is_refused_and_not_shown(node):
    lines = ["[backup]", 'plugin = "backup"', 'to = "s3://b"', 's3_endpoint = "http://bob:HUNTER2@127.0.0.1:1"']
    node.cluster.options["observers"] = [*lines, 's3_access_key = "a"', 's3_secret_key = "b"']
    node.directory.mkdir(parents=True, exist_ok=True)

    said = refusal(*node.command())

    assert "must not contain a user name or password" in said and "HUNTER2" not in said
