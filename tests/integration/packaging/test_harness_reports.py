# SPDX-License-Identifier: Apache-2.0
"""The harness explains its failures, and recovers from a killed run."""

import pathlib
import subprocess
import sys

import pytest

from harness import disk, memory_files, paths, peers
from harness.cluster import Cluster

FAILING_TEST = """
def test_fails(make_cluster, tmp_path):
    (tmp_path / "tool.log").write_text("last words")
    print("TMP_PATH", tmp_path)
    a, b = make_cluster(2)
    assert b.stop() == 0
    raise AssertionError("on purpose")
"""


def test_a_failed_test_shows_the_status_and_the_log_of_each_node(tmp_path):
    (tmp_path / "test_failing_on_purpose.py").write_text(FAILING_TEST)
    command = [sys.executable, "-m", "pytest", "-p", "conftest", "--rootdir", tmp_path, tmp_path]
    done = subprocess.run(command, cwd=paths.ROOT / "tests", capture_output=True, text=True, check=False)

    assert done.returncode == 1, done.stdout + done.stderr
    assert "node a was still running" in done.stdout
    assert "node b exited with status 0" in done.stdout
    assert "failing_on_purpose.fails/b.log:\n" in done.stdout
    folder = pathlib.Path(done.stdout.split("\nTMP_PATH ")[1].splitlines()[0])
    if folder.is_relative_to(memory_files.PARENT):
        assert not folder.parent.exists()
        folder = paths.LOGS / "failing_on_purpose.fails-tmp"
    assert (folder / "tool.log").read_text() == "last words"


def test_a_failed_download_is_retried_and_its_error_is_shown(tmp_path, monkeypatch):
    monkeypatch.setattr(peers, "RETRY_PAUSES_S", (0, 0))
    fails_once = "if [ -e tried ]; then echo done; else touch tried; echo reset by peer >&2; exit 7; fi"

    with pytest.warns(UserWarning, match="status 7: reset by peer"):
        assert peers._download("tool", ["sh", "-c", fails_once], cwd=tmp_path) == "done\n"
    with pytest.warns(UserWarning), pytest.raises(peers.Unavailable, match=r"no route \(after 3 attempts\)"):
        peers._download("tool", ["sh", "-c", "echo no route; exit 1"])


@pytest.mark.skipif(not disk.is_possible(), reason="needs root and mkfs.ext4")
def test_a_cluster_removes_the_disk_that_a_killed_run_left_mounted(label):
    left = disk.Disk(Cluster("keyway", 1, label).one, mib=8)
    with Cluster("keyway", 1, label):
        assert not left.folder.exists()
