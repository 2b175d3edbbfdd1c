# SPDX-License-Identifier: Apache-2.0
"""Restores into unusual directories, and corrected attempts after a failed start or restore."""

import contextlib
import json
import os
import pty
import shutil
import signal
import socket
import subprocess
import threading

import pytest

from harness import paths
from harness.auto import make_auto_cluster, wait_for_voters
from harness.backups import restore
from harness.cluster import wait_until
from harness.ctl import ctl, run_keywayctl
from harness.encryption import new_key, start_and_fail
from harness.file_kills import FileKiller
from harness.file_observer import FileObserver

pytestmark = pytest.mark.usefixtures("keyway_only")


@pytest.fixture
def backup(make_cluster, label, tmp_path):
    node = make_cluster(1, name=f"{label}-source", tls="0").one
    node.client.put(b"key", b"value")
    file = tmp_path / "snap/monday.db"  # etcd keeps its database in a directory of this name.
    file.parent.mkdir()
    ctl("snapshot", "save", file, "--allow-clear-text", node=node)
    node.stop()
    return file


def copy_over(source, target):
    (shutil.copytree if source.is_dir() else shutil.copy2)(source, target)


@contextlib.contextmanager
def hold_restore(node, backup):
    """Holds a restore once it has written files, and kills it afterwards."""
    is_held, is_released = threading.Event(), threading.Event()

    class Holder(FileObserver):
        def handle_operation(self):
            if list(node.data_dir.glob("log/*/new/*")):
                is_held.set()
                is_released.wait()

    killer = FileKiller(node.data_dir, node.directory / "operations")
    command = [paths.KEYWAYCTL, "snapshot", "restore", backup, "--config", node.config_path]
    with Holder(killer) as holder, subprocess.Popen([*holder.wrapper, *command]) as process:
        try:
            wait_until("the restore has written files", is_held.is_set)
            yield
        finally:
            os.killpg(process.pid, signal.SIGKILL)
            is_released.set()
    killer.wait_for_helpers()


def assert_restored(node):
    node.wait_settled()
    assert node.client.get(b"key").kvs[0].value == b"value"


def test_etcdutl_restores_tls_members_and_names_the_cluster(backup, tmp_path):
    (tmp_path / "etcdutl").symlink_to(paths.KEYWAYCTL)
    members = ["a=https://127.0.0.1:1", "b=https://127.0.0.1:2"]
    flags = ["snapshot", "restore", backup, f"--initial-cluster={','.join(members)}"]
    result = json.loads(ctl(*flags, "--name=a", "-w", "json", cwd=tmp_path, program=tmp_path / "etcdutl"))
    assert result["voters"] == members
    # keywayctl ends the sessions, so its members must not form a cluster with those of etcdutl.
    own = ctl(*flags, "--name=a", "--keep-revisions", "--data-dir=own", "-w", "json", cwd=tmp_path)
    assert json.loads(own)["cluster_id"] != result["cluster_id"]

    command = [tmp_path / "etcdutl", *flags, "--name=b"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=True, timeout=60)
    assert (done.stdout, done.stderr) == ("", "")

    terminal, device = pty.openpty()
    subprocess.run([*command, "--data-dir=again"], cwd=tmp_path, stderr=device, check=True, timeout=60)
    shown = os.read(terminal, 65536).decode()
    os.close(device)
    os.close(terminal)
    assert f"Cluster ID: {result['cluster_id']}\r\nVoters: {', '.join(members)}\r\n" in shown


@pytest.mark.slow
def test_a_refused_restore_does_not_block_the_next(make_cluster, backup):
    node = make_cluster(1, tls="0").one
    node.stop()
    node.close_client()
    shutil.rmtree(node.data_dir / "storage")
    assert "already holds data" in restore(node, backup, code=1)
    shutil.rmtree(node.data_dir / "log")
    (node.data_dir / "storage/lost+found").mkdir(parents=True)

    said = restore(node, backup)

    assert_restored(node.launch())
    assert int(said.split("Cluster ID: ")[1].split()[0], 16) == node.client.status().header.cluster_id


def test_a_restore_that_is_killed_during_its_download_keeps_the_member_from_starting_empty(
    make_cluster, backup
):
    node = make_cluster(1, start=False, tls="0").one
    restore(node, backup.with_name("missing.db"), code=3)
    assert not node.data_dir.exists()
    keys = {**os.environ, "AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret"}
    with socket.create_server(("127.0.0.1", 0)) as bucket:
        bucket.settimeout(30)
        command = [paths.BUILD / "bin/keywayctl", "snapshot", "restore", "s3://bucket/monday.db"]
        command += ["--config", node.config_path, f"--s3-endpoint=http://127.0.0.1:{bucket.getsockname()[1]}"]
        with subprocess.Popen(command, env=keys) as restoring, bucket.accept()[0]:
            restoring.kill()

    assert node.launch().wait_exit() == 1
    assert "Run the restore again" in node.log()
    restore(node, backup)
    assert_restored(node.launch())


def test_a_running_restore_excludes_others_and_its_interruption_keeps_the_mark(make_cluster, backup):
    node = make_cluster(1, start=False, tls="0").one
    node.directory.mkdir(parents=True, exist_ok=True)
    node.config_path.write_text(node.config())
    with hold_restore(node, backup):
        assert "is running" in restore(node, backup, code=1)
        assert "is running" in start_and_fail(node, 1)
    assert node.launch().wait_exit() == 1
    assert "Run the restore again" in node.log()

    restore(node, backup)

    assert_restored(node.launch())
    node.stop()
    assert "is not empty" in restore(node, backup, code=1)


def test_a_restore_that_release_0_7_left_half_done_is_recognized(make_cluster, backup):
    node = make_cluster(1, tls="0").one
    node.stop()
    mark = ""
    for name in ("storage", "log"):
        lock = (node.data_dir / name / "LOCK").stat()
        mark += f"{node.data_dir.resolve() / name} {lock.st_ino} {lock.st_ctime_ns // 10**9} {lock.st_ctime_ns % 10**9}\n"
    (node.data_dir / "restoring").write_text(mark)
    assert "Run the restore again" in start_and_fail(node, 1)

    restore(node, backup)

    assert_restored(node.launch())


def test_replace_keeps_the_earlier_data_and_needs_a_stopped_member_and_a_good_backup(make_cluster, backup):
    node = make_cluster(1, tls="0").one
    node.client.put(b"newer", b"1")
    assert "is running" in restore(node, backup, "--replace", code=1)
    node.stop()
    damaged = backup.with_name("damaged.db")
    damaged.write_bytes(backup.read_bytes()[:-32] + bytes(32))
    assert "checksum" in restore(node, damaged, "--replace", code=3)
    restore(node, backup, "--replace", "--dry-run")
    assert not list(node.data_dir.glob("*/removed-*"))

    for _ in range(2):
        restore(node, backup, "--replace")

    assert_restored(node.launch())
    node.stop()
    earlier = node.data_dir.rename(node.directory / "earlier")
    node.data_dir.mkdir()
    for name in ("storage", "log"):
        assert (earlier / name / "removed-2").is_dir()
        (earlier / name / "removed-1").rename(node.data_dir / name)
    node.start()
    assert node.client.get(b"newer").kvs


def read_files(folder):
    return {path: path.is_file() and path.read_bytes() for path in folder.rglob("*")}


def test_replace_checks_the_configuration_before_it_moves_anything(make_cluster, backup):
    node = make_cluster(1, tls="0", encryption="1").one
    node.stop()
    node.cluster.master_key_file.unlink()
    before = read_files(node.data_dir)

    said = restore(node, backup, "--replace", code=1)

    assert "master key" in said and "Nothing was changed" in said and "removed-1" not in said
    assert read_files(node.data_dir) == before


def test_replace_changes_nothing_if_a_write_fails(make_cluster, backup):
    node = make_cluster(1, tls="0", encryption="1").one
    node.client.put(b"newer", b"1")
    node.stop()
    token = node.data_dir / "cluster-token"
    token.write_text("the earlier token")
    before = {name: read_files(node.data_dir / name) for name in ("storage", "log")}

    # Under this limit, the host copies each plugin's segments whole, including AddressSanitizer's red zones.
    allow_copies = f"ASAN_OPTIONS={os.environ.get('ASAN_OPTIONS', '')} replace_intrin=0"
    with_small_files = ["--ignore-signal=XFSZ", allow_copies, "prlimit", "--fsize=4096", paths.KEYWAYCTL]
    words = ["snapshot", "restore", backup, "--replace", "--config", node.config_path]
    said = run_keywayctl(*with_small_files, *words, code=1, program="env").stderr

    assert "The earlier data is unchanged" in said
    assert {name: read_files(node.data_dir / name) for name in before} == before
    assert token.read_text() == "the earlier token"
    token.unlink()
    node.start()
    assert node.client.get(b"newer").kvs


def test_clear_text_that_replace_set_aside_is_not_offered_for_deletion(make_cluster, backup, tmp_path):
    node = make_cluster(1, tls="0", encryption="0").one
    node.stop()
    (tmp_path / "master.key").write_text(new_key())
    (tmp_path / "master.key").chmod(0o640)
    node.encryption = [f'key_file = "{tmp_path / "master.key"}"']
    restore(node, backup, "--replace")

    said = start_and_fail(node, 1).rpartition("hold old data in clear text")[2]

    assert "storage/removed-1" in said and "the only copy" in said and "delete" not in said


@pytest.mark.parametrize("put_back", [shutil.move, copy_over], ids=["moved", "copied"])
def test_data_that_is_put_back_after_a_killed_restore_is_kept(make_cluster, backup, tmp_path, put_back):
    node = make_cluster(1, tls="0").one
    node.client.put(b"newer", b"1")
    node.stop()
    for name in ("storage", "log"):
        shutil.move(node.data_dir / name, tmp_path / name)
    with hold_restore(node, backup):
        assert (node.data_dir / "restoring").exists()
    for name in ("storage", "log"):
        for entry in (node.data_dir / name).iterdir():
            if entry.name != "LOCK" or put_back is shutil.move:
                shutil.rmtree(entry) if entry.is_dir() else entry.unlink()
        for entry in (tmp_path / name).iterdir():
            put_back(entry, node.data_dir / name / entry.name)

    assert "is not empty" in restore(node, backup, code=1)

    node.start()
    assert node.client.get(b"newer").kvs


@pytest.mark.parametrize("by_hand", [False, True])
def test_a_restore_keeps_other_files_in_the_directory_of_the_log(make_cluster, backup, by_hand):
    options = [] if by_hand else [f'restore_from = ["{backup}"]']
    node = make_auto_cluster(make_cluster, 2 if by_hand else 1, tls="0", cluster_options=options).nodes["a"]
    kept = node.data_dir / "log/old/notes.txt"
    kept.parent.mkdir(parents=True)
    kept.write_text("mine")
    node.launch()
    if by_hand:
        wait_until("the node knows that it is empty", (node.data_dir / "empty-node").exists)
        node.stop()
        restore(node, backup)
    else:
        assert_restored(node)

    assert kept.read_text() == "mine"


def test_restore_from_succeeds_once_all_members_have_the_right_key(make_cluster, backup, label, tmp_path):
    right_key = tmp_path / "right.key"
    right_key.write_text(new_key())
    source = make_cluster(1, start=False, name=f"{label}-encrypted", tls="0").one
    restore(source, backup)
    source.start()
    ctl("snapshot", "save", tmp_path / "encrypted.db", f"--encryption-key-file={right_key}", node=source)
    source.stop()
    options = [f'restore_from = ["{tmp_path / "encrypted.db"}"]']
    cluster = make_auto_cluster(make_cluster, 3, tls="0", encryption="1", cluster_options=options)
    a, b, c = cluster
    b.launch()
    c.launch()
    assert "wrong master key" in start_and_fail(a, 1)
    assert b.stop() == 0
    wait_until("c knows that it is empty", (c.data_dir / "empty-node").exists)
    c.kill()

    cluster.master_key_file.write_text(right_key.read_text())
    cluster.start()

    wait_for_voters(*cluster)
    for node in cluster:
        assert_restored(node)
    c.kill()
    cluster.master_key_file.write_text(new_key())
    assert "wrong master key" in start_and_fail(c, 1)


def test_a_manual_restore_follows_a_node_that_never_joined(make_cluster, backup):
    node, _ = make_auto_cluster(make_cluster, 2, tls="0")
    node.launch()
    wait_until("the node knows that it is empty", (node.data_dir / "empty-node").exists)
    assert "is running" in restore(node, backup, code=1)
    assert node.stop() == 0

    assert "Restored up to revision 2" in restore(node, backup)


def test_a_wrong_key_creates_no_missing_store(make_cluster):
    node = make_cluster(1, tls="0", encryption="1").one
    node.stop()
    shutil.rmtree(node.data_dir / "storage")
    node.cluster.master_key_file.write_text(new_key())

    assert "wrong master key" in start_and_fail(node, 1)

    assert not (node.data_dir / "storage").exists()


@pytest.mark.parametrize("place", ["link", "mount point"])
@pytest.mark.slow
def test_restore_from_fills_directories_on_other_disks(make_cluster, backup, tmp_path, place):
    node = make_auto_cluster(make_cluster, 1, tls="0", cluster_options=[f'restore_from = ["{backup}"]']).one
    node.data_dir.mkdir(parents=True)
    mounts = []
    for name in ("storage", "log"):
        (tmp_path / name / "lost+found").mkdir(parents=True)
        if place == "link":
            (node.data_dir / name).symlink_to(tmp_path / name)
        else:
            (node.data_dir / name).mkdir()
            mounts.append(f"mount --bind {tmp_path / name} {node.data_dir / name}")
    if mounts:
        inside = [
            "unshare",
            "--map-root-user",
            "--mount",
            "sh",
            "-c",
            " && ".join([*mounts, 'exec "$@"']),
            "sh",
        ]
        if subprocess.run([*inside, "true"], capture_output=True, check=False).returncode != 0:
            pytest.skip("this user cannot mount")
        command = node.command
        node.command = lambda: [*inside, *command()]

    assert_restored(node.launch())

    for name in ("storage", "log"):
        assert {"lost+found", "LOCK"} < {path.name for path in (tmp_path / name).iterdir()}
