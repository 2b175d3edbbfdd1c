# SPDX-License-Identifier: Apache-2.0
"""An operator's slips during a recovery must not silently give, or destroy, the wrong data."""

import json
import re
import shutil

import pytest

from harness.client import rpc
from harness.continuous_backup import make_section, wait_until_saved
from harness.ctl import run_ctl
from harness.online_restore import start_empty
from harness.rewind import compact_after_backup, read_clock


@pytest.fixture
def folder(tmp_path):
    return tmp_path / "backups"


@pytest.fixture
def node(make_cluster, folder):
    node = make_cluster(1, of="keyway", encryption="1", observers=make_section(folder)).one
    wait_until_saved(node)
    return node


def test_mistyped_times_and_paths_are_explained(node, folder, tmp_path):
    for command in (["get", "k"], ["rewind", "k"], ["snapshot", "restore", folder, "--dry-run"]):
        for time in (["2026-01-30", "14:05"], ["10m", "ago"], ["2026-01-30T14:05", "+01:00"]):
            errors = run_ctl(node, *command, "--time", *time, code=128).stderr
            assert f'--time "{" ".join(time)}"' in errors
    assert "saved" in run_ctl(node, "get", "a", "z", "--time", "0s").stdout

    wait_until_saved(node)
    restore = ("snapshot", "restore", "--dry-run", "--config", node.config_path)
    assert "lacks all later changes" in run_ctl(node, *restore, *folder.glob("*.db")).stderr
    assert "Specify its folder" in run_ctl(node, *restore, *folder.glob("*.seg"), code=3).stderr
    assert "No such file" in run_ctl(node, *restore, tmp_path / "typo", "--time=1s", code=3).stderr
    assert "has no backup" in run_ctl(node, "snapshot", "list", tmp_path, "--ranges").stderr
    copy = run_ctl(node, "rewind", "/a/", "--time=0s", "--to-prefix=/copy", code=128)
    assert "--to-prefix does not" in copy.stderr

    members = "--initial-cluster=default=http://127.0.0.1:1,b=http://127.0.0.1:2"
    key = f"--encryption-key-file={node.cluster.master_key_file}"
    restore = ("snapshot", "restore", folder, members, key, "-w", "json")
    restore += ("--allow-clear-text",)
    refused = run_ctl(node, *restore, "--time=0s", "--data-dir", tmp_path / "first", code=128)
    time = re.search(r"separate clusters\. Give every member --time (\S+Z)", refused.stderr)[1]
    first = run_ctl(node, *restore, "--time", time, "--data-dir", tmp_path / "first")
    second = run_ctl(node, *restore, "--time", time, "--data-dir", tmp_path / "second")
    assert "separate clusters" not in second.stderr
    assert json.loads(first.stdout)["revision"] == json.loads(second.stdout)["revision"]


def test_a_rewind_from_old_backups_keeps_writes_from_before_the_chosen_time(node, tmp_path):
    for key in (b"/a/deleted", b"/a/updated", b"/a/broken"):
        node.client.put(key, b"in the backup")
    (old := tmp_path / "old").mkdir()
    run_ctl(node, "snapshot", "save", old / "full.db", "--encryption-key-file", node.cluster.master_key_file)
    for key in (b"/a/updated", b"/a/added", b"/a/added and changed"):
        node.client.put(key, b"wanted")
    time = read_clock()
    node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"/a/deleted"))
    for key in (b"/a/broken", b"/a/unwanted", b"/a/added and changed"):
        node.client.put(key, b"later")
    compact_after_backup(node)

    done = run_ctl(
        node, "rewind", "/a/", "--time", time, "--from", old, "--config", node.config_path, input="Yes\n"
    )
    assert "the backups lack the changes" in done.stderr
    assert "3 keys will be left alone" in done.stdout
    assert {pair.key: pair.value for pair in node.client.prefix(b"/a/")} == {
        b"/a/added": b"wanted",
        b"/a/added and changed": b"later",
        b"/a/broken": b"in the backup",
        b"/a/deleted": b"in the backup",
        b"/a/updated": b"wanted",
    }


def test_a_restore_names_the_data_from_before_an_empty_start(node, folder):
    for _ in range(3):
        revision = wait_until_saved(node)
    node.stop()
    shutil.rmtree(node.data_dir)
    start_empty(node)
    wait_until_saved(node)

    restore = ("snapshot", "restore", folder, "--dry-run", "--config", node.config_path, "-w", "json")
    refusal = run_ctl(node, *restore, code=3).stderr
    earlier, empty = re.findall(r"history (\w+) of cluster", refusal)
    assert json.loads(run_ctl(node, *restore, "--history", earlier).stdout)["revision"] == revision
    mistake = run_ctl(node, *restore, "--history", empty)
    assert json.loads(mistake.stdout)["revision"] < revision
    assert f"Warning: history {empty} began empty" in mistake.stderr
    listing = ("snapshot", "list", folder)
    assert "likely" not in run_ctl(node, *listing).stderr  # Without the key, the origins are unknown.
    key_flag = f"--encryption-key-file={node.cluster.master_key_file}"
    for text in (refusal, run_ctl(node, *listing, key_flag).stderr):
        lines = text.splitlines()
        assert re.match(
            rf"  history {earlier} of cluster \w+, \d+ keys?, started by bootstrap, from 20", lines[1]
        )
        assert re.match(rf"  history {empty} of cluster \w+, 1 key, began empty", lines[2])
        assert f"--history={earlier}," in lines[3]
