# SPDX-License-Identifier: Apache-2.0
"""Encryption at rest beside the other files of a member: old data, set-aside data and key files."""

import base64
import functools
import json
import os
import pathlib
import shutil
import signal
import subprocess
import tempfile

import pytest

from harness import paths
from harness.ctl import run_ctl
from harness.encryption import (
    find_secrets,
    fingerprint,
    make_stopped_node,
    read_files,
    restart,
    set_mode,
    start_and_fail,
)

pytestmark = pytest.mark.usefixtures("keyway_only")


@pytest.fixture
def make_node(make_cluster):
    return functools.partial(make_stopped_node, make_cluster)


def test_old_data_in_clear_text_stops_the_start(make_node):
    node, contents = make_node("off", check="off")
    data = node.data_dir
    places = ["removed-1/storage", "removed-2/log", "log/removed-3", "auto-restoring/storage", "observer"]
    places += ["old-engine", "new-engine.rewrite/store", "before-cluster-20260101-120000"]
    places += ["old/copy/storage", "member/snap/removed-0", "member/wal/removed-0", "removed-1/log/removed-0"]
    for place in places:
        (data / place).mkdir(parents=True)
        (data / place / "data.mdb").write_bytes(b"secret-value")
    before = fingerprint(data)
    set_mode(node, "encrypt")
    log = start_and_fail(node, 1)
    assert [place for place in places if str(data / place) not in log] == []
    assert fingerprint(data) == before
    shutil.rmtree(data / places.pop())
    for place in places:  # The lock alone is what a crash leaves of a new encrypted directory.
        (data / place / "data.mdb").rename(data / place / "LOCK")
        (data / place / "LOCK").write_bytes(b"")
    (data / "log/CHECKPOINT").write_bytes(b"A log keeps this file once it has been long.")
    assert restart(node) == contents
    assert node.stop() == 0
    assert find_secrets(read_files(data)) == set()


def test_a_clear_backup_in_the_data_directory_fails_the_check_and_the_start(make_node):
    node, contents = make_node("off", check="off")
    restart(node)
    run_ctl(node, "snapshot", "save", node.data_dir / "snapshot")
    node.stop()
    (node.data_dir / "member.bak/snap").mkdir(parents=True)
    shutil.copy(node.data_dir / "snapshot", node.data_dir / "member.bak/snap/db")
    (node.data_dir / "backups/daily").mkdir(parents=True)
    for nested in ("backups/daily/full.db", "storage/clear.db"):
        shutil.copy(node.data_dir / "snapshot", node.data_dir / nested)
    set_mode(node, "encrypt")

    log = start_and_fail(node, 1)
    command = [paths.KEYWAYD, "--config", node.config_path, "--check-config"]
    checked = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)

    for name in ("snapshot", "member.bak", "backups/daily", "storage/clear.db"):
        assert str(node.data_dir / name) in log and str(node.data_dir / name) in checked.stderr
        shutil.move(node.data_dir / name, node.directory)
    assert checked.returncode == 2 and restart(node) == contents

    # A job that runs etcdctl must not keep the member from returning after a power failure.
    run_ctl(node, "snapshot", "save", node.data_dir / "nightly.db", "--allow-clear-text")
    node.kill()
    assert restart(node) == contents


@pytest.mark.parametrize("mode", ["off", "encrypt"])
def test_the_plugins_leave_data_alone_that_was_set_aside_on_another_disk(make_node, mode):
    node, _ = make_node(mode, check="off")
    for name in ("storage", "log"):
        shutil.move(node.data_dir / name, node.directory / name)
        (node.data_dir / name).symlink_to(node.directory / name)
    (node.data_dir / "set-aside").write_text("removed-1")
    assert "does not bootstrap another cluster" in start_and_fail(node, 1)
    before = fingerprint(node.directory / "storage/removed-1")
    assert before
    # A member that joins would get a new store beside that data. This one is alone, and needs a bootstrap without it.
    moves = [
        (node.directory / name / "removed-1", node.directory / f"kept-{name}") for name in ("storage", "log")
    ]
    for inside, outside in moves:
        inside.rename(outside)
    (node.data_dir / "removed-1").rmdir()
    assert restart(node) == []
    assert node.stop() == 0
    for inside, outside in moves:
        outside.rename(inside)
    assert restart(node) == []
    assert node.stop() == 0
    if mode == "encrypt":
        for next_mode in ("decrypt", "encrypt"):
            set_mode(node, next_mode)
            assert restart(node) == []
            assert node.stop() == 0
        assert fingerprint(node.directory / "storage/removed-1") == before


def test_key_files_from_other_editors_and_commands_that_start_an_agent(make_node, tmp_path):
    node, contents = make_node(check="off")
    key_file = node.cluster.master_key_file
    text = base64.b64encode(bytes.fromhex(key_file.read_text())).decode() + " \r\n"
    for content, advice in [
        (text.encode("utf-16"), "Save it as UTF-8"),
        (bytes(range(128, 160)), "Convert a binary key"),
        (b"", "Restore the key of the existing data"),
    ]:
        key_file.write_bytes(content)
        assert advice in start_and_fail(node, 1)
    key_file.write_bytes("# Keys\r\n".encode("utf-8-sig") + text.encode("utf-8-sig"))
    assert restart(node) == contents
    assert node.stop() == 0
    agent = tmp_path / "agent.pid"
    script = f"sleep 600 & echo $! > {agent}; cat {key_file}"
    node.encryption = [f"key_command = {json.dumps(['sh', '-c', script])}"]
    try:
        assert restart(node) == contents
    finally:
        os.kill(int(agent.read_text()), signal.SIGKILL)


def test_a_key_file_that_every_user_can_read_stops_the_start(make_node):
    node, contents = make_node(check="off")
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        key_file = pathlib.Path(shutil.copy(node.cluster.master_key_file, folder))
        node.encryption = [f'key_file = "{key_file}"']
        key_file.chmod(0o644)
        assert restart(node) == contents, "the directory keeps other users out"
        assert node.stop() == 0
        key_file.parent.chmod(0o755)
        assert "Run chmod o-rw on it" in start_and_fail(node, 1)
        key_file.chmod(0o640)
        assert restart(node) == contents


def test_a_key_command_finds_no_credentials_in_the_data_directory(make_node, monkeypatch):
    node, contents = make_node(check="off")
    for home in (node.data_dir, node.directory):
        shutil.copy(node.cluster.master_key_file, home / ".token")
    node.encryption = [f"key_command = {json.dumps(['sh', '-c', 'cat ~/.token'])}"]

    monkeypatch.setenv("HOME", str(node.data_dir))
    assert "Its HOME is /run/keyway-credentials" in start_and_fail(node, 1)
    monkeypatch.setenv("HOME", str(node.directory))
    assert restart(node) == contents


def test_migrate_encrypts_its_snapshot_in_the_data_directory(make_node, make_cluster):
    source, _ = make_node("off", check="off")
    restart(source)
    target = make_cluster(1, start=False, tls="0", encryption="1").one
    assert target.directory != source.directory
    # A store that cannot be created makes the restore fail, which leaves the snapshot.
    target.data_dir.mkdir(parents=True)
    (target.data_dir / "storage").symlink_to(target.directory / "absent/storage")
    command = [paths.KEYWAYCTL, "migrate", f"--from={source.endpoint}", "--config", target.command()[-1]]
    done = subprocess.run([*command, "--finish"], capture_output=True, text=True, check=False, timeout=60)
    assert (target.data_dir / "migration.db").exists(), done.stderr
    assert find_secrets(read_files(target.data_dir)) == set()
