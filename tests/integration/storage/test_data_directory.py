# SPDX-License-Identifier: Apache-2.0
"""What a start does to the data directory: force_new_cluster, refused starts, root, and the guard against etcd."""

import os
import shutil
import socket
import subprocess

import pytest

from harness import paths, peers
from harness.client import rpc
from harness.cluster import add_member, free_port, promote_member, wait_until

NOBODY = 65534
SMALL_LOG = ['segment_bytes = "64KiB"']


def set_force_new_cluster(node):
    plain = node.config
    node.config = lambda: plain().replace("[cluster]\n", "[cluster]\nforce_new_cluster = true\n")


def list_member_ids(node):
    return {member.ID for member in node.client.Cluster.MemberList(rpc.MemberListRequest()).members}


def test_force_new_cluster_keeps_ids_and_history_and_acts_once(make_cluster):
    cluster = make_cluster(2, log_options=SMALL_LOG)
    survivor, lost = cluster.nodes["a"], cluster.nodes.pop("b")
    first = survivor.client.put(b"k", b"1").header
    survivor.client.put(b"k", b"2")
    survivor.kill()
    lost.close()
    set_force_new_cluster(survivor)

    survivor.start()

    header = survivor.client.put(b"k", b"3").header
    assert (header.cluster_id, header.member_id) == (first.cluster_id, first.member_id)
    assert header.revision == first.revision + 2
    assert survivor.client.KV.Range(rpc.RangeRequest(key=b"k", revision=first.revision)).kvs[0].value == b"1"
    assert list_member_ids(survivor) == {first.member_id}

    # The option is left in the configuration by mistake, and even copied to the new member.
    added = add_member(cluster, "c")
    set_force_new_cluster(added)
    added.launch()
    wait_until("c has the data", lambda: added.client.get(b"k", serializable=True).kvs)
    for node in (survivor, added):
        node.kill()
        node.launch()
    survivor.wait_settled()
    survivor.client.put(b"after", b"1")
    wait_until("c follows", lambda: added.client.get(b"after", serializable=True).kvs)
    assert list_member_ids(survivor) == {first.member_id, added.member_id}
    assert survivor.log().count("new_cluster_forced") == 1 and "force_new_cluster_ignored" in survivor.log()
    assert "new_cluster_forced" not in added.log()


def test_forced_member_does_not_follow_a_member_that_the_old_cluster_added(make_cluster):
    """The forced member cannot have removed a member that it never knew."""
    cluster = make_cluster(3, log_options=SMALL_LOG)
    leader, forced, _ = cluster.leader_first()
    forced_id = cluster.member_id(forced)
    assert forced.stop() == 0
    added = promote_member(add_member(cluster, "d", via=leader).start(), leader)
    cluster.move_leader(added)
    added.client.put(b"old", b"1")
    for node in cluster:
        if node is not forced:
            node.pause()
    set_force_new_cluster(forced)
    forced.start()
    forced.client.put(b"forced", b"acknowledged")

    added.resume()
    wait_until("a frame from the old leader", lambda: f"{added.member_id:x}" in forced.log())

    assert f"peer_connected peer={added.member_id:x}" not in forced.log()
    forced.client.put(b"after", b"1")
    assert forced.client.get(b"forced").kvs[0].value == b"acknowledged"
    assert list_member_ids(forced) == {forced_id}


def test_a_member_that_was_refused_joins_without_another_wipe(make_cluster):
    cluster = make_cluster(3, log_options=SMALL_LOG)
    leader, wiped, _ = cluster.leader_first()
    leader.client.put(b"k", b"1")
    removal = rpc.MemberRemoveRequest(ID=cluster.member_id(wiped))
    wiped.kill()
    shutil.rmtree(wiped.data_dir)
    assert wiped.launch().wait_exit() == 5
    wait_until("it is removed", lambda: leader.client.Cluster.MemberRemove(removal))
    addition = rpc.MemberAddRequest(peerURLs=[wiped.peer_url], isLearner=True)
    wait_until("it is added", lambda: leader.client.Cluster.MemberAdd(addition))
    wiped.state = "existing"

    wiped.launch()

    assert (
        wait_until("it has the data", lambda: wiped.client.get(b"k", serializable=True).kvs)[0].value == b"1"
    )


@pytest.mark.parametrize("port", ["client_port", "peer_port"])
def test_a_first_start_that_cannot_listen_leaves_nothing_behind(make_cluster, port):
    node = make_cluster(1, start=False, log_options=SMALL_LOG).one
    address = ("127.0.0.1", getattr(node, port))
    with socket.create_server(address):
        assert node.launch().wait_exit() == 1
    assert not node.data_dir.exists()

    node.start()
    node.client.put(b"k", b"1")
    node.kill()
    with socket.create_server(address):
        assert node.launch().wait_exit() == 1

    node.start()
    assert node.client.get(b"k").kvs[0].value == b"1"


@pytest.mark.parametrize("is_inside", [False, True], ids=["beside_data_dir", "inside_data_dir"])
@pytest.mark.parametrize("evidence", ["has-data", "revision-times"])  # Release 0.8 wrote only the second.
def test_a_member_whose_disk_is_not_mounted_does_not_start_empty(make_cluster, is_inside, evidence):
    node = make_cluster(1, start=False).one
    mount, disk = (node.data_dir if is_inside else node.directory) / "mount", node.directory / "disk"
    mount.mkdir(parents=True)
    node.storage_options = [f'dir = "{mount}/storage"']
    node.cluster.options["log_options"] = [*SMALL_LOG, f'dir = "{mount}/log"']
    node.start()
    node.client.put(b"k", b"1")
    node.stop()
    mount.rename(disk)
    mount.mkdir()
    (node.data_dir / ("revision-times" if evidence == "has-data" else "has-data")).unlink()

    for _ in range(2):
        assert node.launch().wait_exit() == 1
    assert "that its disk is mounted" in node.log()

    shutil.rmtree(mount)
    disk.rename(mount)
    node.start()
    assert node.client.get(b"k").kvs[0].value == b"1"
    node.stop()

    shutil.rmtree(mount)
    for name in ("has-data", "revision-times"):  # The message offers this.
        (node.data_dir / name).unlink(missing_ok=True)
    node.start()
    assert not node.client.get(b"k").kvs


def test_a_failed_first_start_keeps_a_users_file_named_proxy(make_cluster):
    node = make_cluster(1, start=False, log_options=SMALL_LOG).one
    node.data_dir.mkdir(parents=True)
    (node.data_dir / "proxy").write_text("the user's file")

    with socket.create_server(("127.0.0.1", node.client_port)):
        assert node.launch().wait_exit() == 1

    assert {path.name: path.read_text() for path in node.data_dir.iterdir()} == {"proxy": "the user's file"}


def test_a_failed_start_keeps_data_that_it_reached_through_a_missing_directory(make_cluster):
    node = make_cluster(1, log_options=SMALL_LOG).one
    node.client.put(b"k", b"1")
    node.kill()
    node.data_dir = node.directory / "missing" / ".." / node.data_dir.name

    with socket.create_server(("127.0.0.1", node.client_port)):
        assert node.launch().wait_exit() == 1

    node.start()
    assert [pair.value for pair in node.client.get(b"k").kvs] == [b"1"]


def test_root_leaves_only_files_of_the_directorys_owner(make_cluster):
    if os.geteuid() != 0:
        pytest.skip("only root can give a directory away")
    node = make_cluster(1, start=False, tls="0", log_options=SMALL_LOG).one
    node.data_dir.mkdir(parents=True)
    os.chown(node.data_dir, NOBODY, NOBODY)

    node.start()
    node.stop()

    assert {path.stat().st_uid for path in node.data_dir.rglob("*")} == {NOBODY}
    os.chown(node.data_dir / "storage", 0, 0)
    node.wrapper = ["setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups"]
    assert node.launch().wait_exit() == 1
    assert f"chown -R {NOBODY} {node.data_dir}/storage" in node.log().splitlines()[-1]


@pytest.mark.parametrize(("flags", "directory"), [([], "default.etcd"), (["--name=m1"], "m1.etcd")])
def test_restore_defaults_to_the_directory_of_etcdutl(make_cluster, tmp_path, flags, directory):
    node = make_cluster(1, tls="0", log_options=SMALL_LOG).one
    members = f"--initial-cluster={directory.partition('.')[0]}=http://localhost:2380"
    for words in (["save", f"--endpoints={node.endpoint}"], ["restore", members, *flags]):
        subprocess.run([paths.KEYWAYCTL, "snapshot", *words, "full.db"], cwd=tmp_path, check=True, timeout=60)

    assert {path.name for path in (tmp_path / directory).iterdir()} == {"member", "storage", "log", "proxy"}
    assert (tmp_path / directory / "member/storage/data.mdb").exists()


def test_force_new_cluster_does_not_split_a_restored_cluster(make_cluster, label, tmp_path):
    source = make_cluster(1, tls="0", log_options=SMALL_LOG).one
    save = [paths.KEYWAYCTL, "snapshot", "save", tmp_path / "full.db", f"--endpoints={source.endpoint}"]
    subprocess.run(save, check=True, timeout=60)
    cluster = make_cluster(2, start=False, name=f"{label}-restored", log_options=SMALL_LOG)
    for node in cluster:
        node.state = "existing"
        node.directory.mkdir()
        restore = [
            paths.KEYWAYCTL,
            "snapshot",
            "restore",
            tmp_path / "full.db",
            "--config",
            node.command()[-1],
        ]
        subprocess.run(restore, check=True, timeout=60)
    set_force_new_cluster(cluster.one)

    cluster.start()

    assert len(list_member_ids(cluster.one)) == 2


@pytest.mark.slow
def test_etcd_refuses_a_keyway_directory(make_cluster, need):
    node = make_cluster(1, log_options=SMALL_LOG).one
    node.stop()
    url = f"http://127.0.0.1:{free_port()}"
    command = [
        need(peers.etcd),
        f"--data-dir={node.data_dir}",
        f"--listen-peer-urls=http://127.0.0.1:{free_port()}",
    ]
    command += [f"--listen-client-urls={url}", f"--advertise-client-urls={url}"]

    done = subprocess.run(command, capture_output=True, timeout=90)

    assert done.returncode != 0 and not (node.data_dir / "member" / "wal").exists()
    node.start()
