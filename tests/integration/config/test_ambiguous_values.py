# SPDX-License-Identifier: Apache-2.0
"""Durations and sizes that were probably meant in another unit are refused wherever they are set."""

import subprocess

import pytest

from harness import paths
from harness.ctl import run_ctl
from harness.settings import read_values

pytestmark = pytest.mark.usefixtures("keyway_only")


@pytest.mark.parametrize(
    ("section", "spelling"),
    [
        ('[backup]\nto = "backups"\nretention = "1M"', "30d"),
        ('[compaction]\nhistory_kept = "6 M"', "30d"),
        ("[limits]\nquota_bytes = 8", "8GiB"),
    ],
)
def test_the_file_is_refused_by_a_reload_and_by_a_start(make_cluster, section, spelling):
    node = make_cluster(1, tls="0").one
    node.config_path.write_text(f"{node.config_path.read_text()}\n{section}\n")

    assert "is ambiguous" in run_ctl(node, "reload", code=1).stderr
    node.stop()
    command = [paths.KEYWAYD, "--config", node.config_path]
    done = subprocess.run(command, cwd=node.directory, capture_output=True, text=True, timeout=120)

    assert done.returncode == 2 and "is ambiguous" in done.stderr and spelling in done.stderr


def test_settings_and_flags_are_refused(make_cluster, tmp_path):
    node = make_cluster(1, tls="0", observers=["[backup]", f'to = "{tmp_path}/backups"']).one

    for command in [
        "settings set backup.retention 1M",
        "settings set compaction.history_kept 1M --yes",
        "settings set limits.quota_bytes 8",
        "quota set /a/ --bytes=100",
        "limit set --prefix=/a/ --bytes=2",
        "limit set --prefix=/a/ --requests=2 --expires=1M",
        "lease grant 1M",
        "lock a --ttl=1M",
        "get k --command-timeout=1M",
        "get k --time=1M",
        "events --since=1M",
    ]:
        done = run_ctl(node, *command.split(), code=None)
        assert done.returncode != 0 and "is ambiguous" in done.stderr, command
    assert read_values(node, "backup.retention") == {node.name: ("0s", "default")}

    for command in ["compaction.history_kept 12Min", "backup.retention 1m", "limits.quota_bytes 900M"]:
        run_ctl(node, "settings", "set", *command.split())
    run_ctl(node, "quota", "set", "/a/", "--bytes=100B")
    assert read_values(node, "compaction.history_kept") == {node.name: ("12m", "cluster")}
    assert "setting_not_applied" not in node.log()
