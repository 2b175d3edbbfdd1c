# SPDX-License-Identifier: Apache-2.0
"""Data and backups on volumes of other users, and starts as root on the data of the service's user."""

import os
import subprocess

import pytest

from harness import paths
from harness.client import rpc
from harness.cluster import DropInNode, wait_until
from harness.versions import run_ctl

SERVICE, OTHER, GROUP = 65534, 50000, 50001
SMALL_LOG = ['segment_bytes = "64KiB"']

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")


def run_as(node, user):
    node.wrapper = ["setpriv", f"--reuid={user}", f"--regid={user}", f"--groups={GROUP}", "--pdeathsig=KILL"]


def change_tree(path, owner, mode=None):
    subprocess.run(["chown", "-R", owner, path], check=True)
    if mode:
        subprocess.run(["chmod", "-R", mode, path], check=True)


def list_owners(path):
    return {entry.lstat().st_uid for entry in path.rglob("*")}


def write_key(node, key):
    """Starts the node, writes a key and kills it. Returns all keys, and the user that the process ran as."""
    node.start()
    node.client.put(key, b"1")
    keys = [pair.key for pair in node.client.KV.Range(rpc.RangeRequest(key=b"a", range_end=b"z")).kvs]
    with open(f"/proc/{node.pid}/status") as status:
        user = next(int(line.split()[2]) for line in status if line.startswith("Uid:"))
    node.kill()
    return keys, user


@pytest.fixture(params=["keywayd", "etcd"])
def make_node(request, make_cluster):
    def make(tls="0"):
        cluster = make_cluster(1, of="keyway", start=False, tls=tls, log_options=SMALL_LOG, encryption="0")
        if request.param == "etcd":
            cluster.nodes = {}
            cluster.nodes["a"] = DropInNode(cluster, "a")
        cluster.one.data_dir.mkdir(parents=True)
        return cluster.one

    return make


@pytest.mark.parametrize("has_data", [False, True])
def test_root_becomes_the_owner_and_does_not_lock_it_out(make_node, has_data):
    node = make_node()
    earlier = write_key(node, b"a")[0] if has_data else []
    change_tree(node.data_dir, f"{SERVICE}:{SERVICE}")

    assert write_key(node, b"b") == ([*earlier, b"b"], SERVICE)

    assert list_owners(node.data_dir) == {SERVICE}
    run_as(node, SERVICE)
    assert write_key(node, b"c")[0] == [*earlier, b"b", b"c"]


def test_root_stays_root_for_its_own_keys_and_leaves_files_of_the_owner(make_node):
    node = make_node(tls="1")
    node.write_certificates()
    change_tree(node.tls_dir, "0:0", "go=")
    change_tree(node.data_dir, f"{SERVICE}:{SERVICE}")

    assert write_key(node, b"a") == ([b"a"], 0)
    assert write_key(node, b"b") == ([b"a", b"b"], 0)

    assert list_owners(node.data_dir) == {SERVICE}


def test_a_new_user_takes_over_data_that_its_group_can_write(make_node):
    node = make_node()
    write_key(node, b"a")
    change_tree(node.data_dir, f"{OTHER}:{GROUP}", "g+rwX")
    run_as(node, SERVICE)

    assert write_key(node, b"b")[0] == [b"a", b"b"]
    assert write_key(node, b"c")[0] == [b"a", b"b", b"c"]


def test_root_without_capabilities_uses_data_that_its_group_can_write(make_node):
    node = make_node()
    write_key(node, b"a")
    change_tree(node.data_dir, f"{OTHER}:0", "g+rwX")
    node.wrapper = ["setpriv", "--bounding-set=-all"]

    assert write_key(node, b"b") == ([b"a", b"b"], 0)


@pytest.mark.parametrize("storage", ["lmdb", "rocksdb"])
def test_root_does_not_close_its_volume_to_the_service(make_cluster, storage):
    node = make_cluster(1, of="keyway", start=False, tls="0", storage=storage, encryption="0").one
    for name in ("storage", "log"):
        (node.data_dir / name / "lost+found").mkdir(parents=True)
    change_tree(node.data_dir, f"0:{GROUP}", "g+rwX")
    run_as(node, SERVICE)
    write_key(node, b"a")
    assert "directory_shared" in node.log()

    node.wrapper = []
    write_key(node, b"b")

    run_as(node, SERVICE)
    assert write_key(node, b"c")[0] == [b"a", b"b", b"c"]


def test_a_link_to_a_directory_of_the_same_user_is_followed(make_node):
    node = make_node()
    write_key(node, b"a")
    store = next(path for path in node.data_dir.rglob("storage") if not path.is_symlink())
    moved = store.rename(node.directory / "disk")
    store.symlink_to(moved)
    for tree in (node.data_dir, moved):
        change_tree(tree, f"{SERVICE}:{SERVICE}")

    assert write_key(node, b"b")[0] == [b"a", b"b"]
    assert list_owners(moved) == {SERVICE}


def test_root_does_not_take_its_own_file_for_the_cluster_token(make_node, tmp_path):
    node = make_node()
    write_key(node, b"a")
    (tmp_path / "private").write_text("only for root")
    (node.data_dir / "cluster-token").unlink(missing_ok=True)
    (node.data_dir / "cluster-token").symlink_to(tmp_path / "private")
    change_tree(node.data_dir, f"{SERVICE}:{SERVICE}")

    assert node.launch().wait_exit() == 1
    assert f"cluster-token belongs to user {SERVICE}" in node.log()


def test_empty_member_folders_are_not_the_data_of_an_etcd(make_node):
    node = make_node()
    for name in ("snap", "wal"):
        (node.data_dir / "member" / name).mkdir(parents=True)

    write_key(node, b"a")
    assert write_key(node, b"b")[0] == [b"a", b"b"]

    (node.data_dir / "member/snap/db").touch()
    assert node.launch().wait_exit() != 0
    assert "holds the data of an etcd" in node.log()


def test_root_does_not_become_a_user_who_has_planted_a_lock_file(make_cluster):
    node = make_cluster(1, of="keyway", start=False, tls="0", encryption="0").one
    (node.data_dir / "storage").mkdir(parents=True)
    (node.data_dir / "storage/LOCK").touch()
    change_tree(node.data_dir, f"{OTHER}:{OTHER}")
    node.data_dir.parent.chmod(0o1777)

    assert node.launch().wait_exit() != 0
    assert "any user could have created it" in node.log()


def test_root_does_not_close_a_backup_directory_to_its_group(make_cluster):
    node = make_cluster(1, of="keyway", start=False, tls="0", encryption="0").one
    to = node.directory / "volume"
    to.mkdir(parents=True)
    change_tree(to, f"0:{GROUP}", "ug=rwX,o=")
    node.cluster.options["observers"] = ["[backup]", 'plugin = "backup"', f'to = "{to}"']

    node.launch()

    wait_until("a backup", lambda: list(to.glob("*.db")))
    assert to.stat().st_mode & 0o777 == 0o770


def test_backups_go_to_a_writable_directory_of_another_user(make_cluster):
    node = make_cluster(1, of="keyway", start=False, tls="0", encryption="0").one
    to = node.directory / "volume"
    to.mkdir(parents=True)
    (to / "latest").symlink_to("deleted.db")
    change_tree(to, f"{OTHER}:{OTHER}", "a+rwX")
    node.cluster.options["observers"] = ["[backup]", 'plugin = "backup"', f'to = "{to}"']
    node.data_dir.mkdir(parents=True)
    change_tree(node.data_dir, f"{SERVICE}:{SERVICE}")
    run_as(node, SERVICE)

    node.launch()

    (backup,) = wait_until("a backup", lambda: list(to.glob("*.db")))
    subprocess.run([paths.KEYWAYCTL, "snapshot", "status", backup], check=True, timeout=60)
    assert (to.stat().st_mode & 0o777, backup.stat().st_mode & 0o777) == (0o777, 0o600)


@pytest.mark.parametrize("setup", ["private configuration", "forced owner"])
def test_root_restores_for_the_owner_of_the_volume(make_cluster, tmp_path, setup):
    node = make_cluster(1, of="keyway", tls="0", log_options=SMALL_LOG, encryption="0").one
    node.client.put(b"a", b"1")
    run_ctl(node.endpoint, "snapshot", "save", tmp_path / "backup.db")
    node.kill()
    volume = node.directory / "volume"
    node.data_dir = volume / "data"
    node.data_dir.mkdir(parents=True)
    change_tree(volume, f"{SERVICE}:{SERVICE}", "a+rwX" if setup == "forced owner" else None)
    config = node.command()[-1]
    os.chmod(config, 0o600 if setup == "private configuration" else 0o644)

    run_ctl(node.endpoint, "snapshot", "restore", tmp_path / "backup.db", "--config", config)

    assert list_owners(volume) == {SERVICE}
    os.chmod(config, 0o644)
    run_as(node, SERVICE)
    assert write_key(node, b"b")[0] == [b"a", b"b"]
