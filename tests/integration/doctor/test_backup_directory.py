# SPDX-License-Identifier: Apache-2.0
"""`keywayd --check-config` and `doctor` name a backup directory that the service cannot write."""

import os
import subprocess
from typing import Any

import pytest

from harness import paths
from harness.cluster import wait_until
from harness.continuous_backup import make_section
from harness.ctl import run_ctl
from harness.doctor import wait_for_doctor

OTHER_UID = 65534

pytestmark = [
    pytest.mark.slow,
    pytest.mark.usefixtures("keyway_only"),
    pytest.mark.skipif(os.geteuid() != 0, reason="only root can change its user"),
]


@pytest.mark.parametrize("is_continuous", [True, False], ids=["continuous", "scheduled"])
def test_an_unwritable_directory_is_named(make_cluster: Any, is_continuous: bool) -> None:
    cluster = make_cluster(1, start=False, tls="0", encryption="0")
    node, folder = cluster.one, cluster.directory / "backups"
    cluster.options["limits"] = (
        make_section(folder) if is_continuous else ["[backup]", f'to = "{folder}"', 'every = "1s"']
    )
    folder.mkdir(parents=True)
    folder.chmod(0o755)
    node.data_dir.mkdir(parents=True)
    os.chown(node.data_dir, OTHER_UID, OTHER_UID)
    node.wrapper = [
        "setpriv",
        f"--reuid={OTHER_UID}",
        f"--regid={OTHER_UID}",
        "--clear-groups",
        "--pdeathsig=keep",
    ]
    node.start()

    def check_config() -> str:
        """Runs as root, like the install script."""
        command = [paths.KEYWAYD, "--config", node.config_path, "--check-config"]
        return subprocess.run(command, capture_output=True, text=True, check=True, timeout=60).stderr

    assert (
        f"warning: backup.to: user {OTHER_UID} cannot create files in {folder}: Permission" in check_config()
    )
    report = wait_for_doctor(node, f"It cannot write to {folder}: Permission denied")
    assert "make the service's user its owner" in report and "cannot_restart" not in report

    os.chown(folder, OTHER_UID, OTHER_UID)
    assert "backup.to" not in check_config()
    wait_until("a backup", lambda: list(folder.glob("*.db")))
    wait_until("the finding ends", lambda: "backup_failing" not in run_ctl(node, "doctor", code=None).stdout)
