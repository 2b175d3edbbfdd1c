# SPDX-License-Identifier: Apache-2.0
"""A member checks that it could start again, however it was started. The fault matrix covers the findings."""

import contextlib
import os
import pathlib
import shutil
import subprocess
from collections.abc import Iterator
from typing import Any

import pytest

from harness import paths
from harness.cluster import DIE_WITH_PARENT, free_port, wait_until
from harness.ctl import run_keywayctl
from harness.encryption import SMALL_SEGMENTS, new_key
from harness.launcher import Launched

pytestmark = pytest.mark.usefixtures("keyway_only")

NOBODY = 65534


@contextlib.contextmanager
def launch(folder: pathlib.Path, *flags: str) -> Iterator[Launched]:
    peer, client = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
    urls = [
        f"--initial-cluster=default={peer}",
        f"--listen-peer-urls={peer}",
        f"--listen-client-urls={client}",
    ]
    launched = Launched(folder / "node.log", [*urls, *flags])
    try:
        yield launched.wait_ready()
    finally:
        launched.kill()


def list_files(folder: pathlib.Path) -> set[pathlib.Path]:
    """Returns the launcher's own files. The plugins' directories change while the member runs."""
    return {*folder.glob("*"), *folder.glob("member/*"), *folder.glob("fixtures/*/*")}


@pytest.mark.slow
def test_the_launcher_checks_its_own_inputs_and_not_the_files_that_it_generates(
    tmp_path: pathlib.Path,
) -> None:
    base, data = tmp_path / "base.toml", tmp_path / "default.etcd"
    base.write_text('[cache]\nbytes = "64MiB"\n')
    listener = f"--listen-client-urls=https://127.0.0.1:{free_port()}"
    with launch(tmp_path, "--base-config=base.toml", "--auto-tls", listener) as member:
        base.write_text('[cache]\nbytes = "lots"\n')
        member.wait_for("restart_check_failed")
        assert "base.toml:2" in member.output().partition("restart_check_failed")[2]

        (data / "keyway.toml").unlink()
        (data / "fixtures/client/cert.pem").unlink()
        files = list_files(data)
        base.write_text('[cache]\nbytes = "32MiB"\n')
        member.wait_for("restart_check_passed")
        assert list_files(data) == files


@pytest.mark.release
def test_the_launcher_would_refuse_a_removed_member_directory(tmp_path: pathlib.Path) -> None:
    with launch(tmp_path) as member:
        shutil.rmtree(tmp_path / "default.etcd/member")
        member.wait_for("/member was removed")


@pytest.mark.slow
@pytest.mark.skipif(os.geteuid() != 0, reason="only root can change its user")
def test_files_that_only_root_can_read_are_no_fault_of_a_member_that_root_starts(make_cluster: Any) -> None:
    cluster = make_cluster(1, start=False, tls="0", encryption="1", log_options=SMALL_SEGMENTS)
    node, key = cluster.one, cluster.master_key_file
    node.data_dir.mkdir(parents=True)
    node.config_path.touch(0o600)
    for path in (node.data_dir, key):
        os.chown(path, NOBODY, NOBODY)
    node.start().wait_ready()
    assert (node.data_dir / "storage").stat().st_uid == NOBODY
    original = key.read_text()

    key.write_text(new_key())
    wait_until("the wrong key is reported", lambda: "no longer contains the key" in node.log())

    key.write_text(original)
    os.chown(key, 0, 0)
    key.chmod(0o600)
    wait_until("the check passes", lambda: "restart_check_passed" in node.log())
    assert node.stop() == 0
    node.start().wait_ready()


@pytest.mark.release
def test_a_key_command_is_not_run_again(make_cluster: Any) -> None:
    cluster = make_cluster(1, start=False, tls="0", encryption="1", log_options=SMALL_SEGMENTS)
    node, program, runs = cluster.one, cluster.directory / "get-key", cluster.directory / "runs"
    program.write_text(f"#!/bin/sh\necho run >> {runs}\ncat {cluster.master_key_file}\n")
    program.chmod(0o755)
    node.encryption = [f'key_command = ["{program}"]']
    node.start().wait_ready()

    moved = program.rename(cluster.directory / "moved")
    wait_until("the missing program is reported", lambda: f"{program} does not exist" in node.log())
    moved.rename(program)
    wait_until("the check passes", lambda: "restart_check_passed" in node.log())

    assert runs.read_text() == "run\n"


def test_a_test_server_in_memory_raises_nothing() -> None:
    environment = {"TMPDIR": "/dev/shm"}
    command = [*DIE_WITH_PARENT, str(paths.KEYWAYCTL), "test-server"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=environment) as server:
        assert server.stdout is not None
        url = server.stdout.readline().strip()
        report = run_keywayctl(f"--endpoints={url}", "doctor", "--verbose", code=None).stdout
    assert "redundancy" in report and "data_not_durable" not in report
