# SPDX-License-Identifier: Apache-2.0
"""Recovers a cluster from one member, adds the other members again, and reads the resulting history."""

import json
import shutil
import subprocess
from typing import Any

from harness import paths
from harness.cluster import promote_member, wait_until
from harness.ctl import ctl, run_ctl

RULED_OUT = 5  # The exit code after which the service is not started again.


def recover(node, *more):
    return json.loads(ctl("member", "recover", "--data-dir", node.data_dir, "--yes", "-w", "json", *more))


def read_history(nodes: Any) -> list[dict[str, Any]]:
    """Waits until the members agree on a history with a final ID. Returns it first, and then its ancestors."""
    groups: list[Any] = []

    def is_final() -> bool:
        done = run_ctl(nodes, "cluster", "history", "-w", "json", code=None)
        groups[:] = json.loads(done.stdout)
        return done.returncode == 0 and len(groups) == 1 and not groups[0]["histories"][0]["provisional"]

    wait_until("the history has its final ID", is_final, 60, 0.05)
    return list(groups[0]["histories"])


def join(cluster, node, via):
    """An old member comes back as a new one."""
    node.kill()
    shutil.rmtree(node.data_dir)
    node.state = "existing"
    node.close_client()

    def add():
        done = subprocess.run(
            [paths.KEYWAYCTL, f"--endpoints={via.endpoint}", "member", "add", node.name, "--learner",
             f"--peer-urls={node.peer_url}"], capture_output=True, text=True, timeout=20,
        )  # fmt: skip
        return done.returncode == 0

    wait_until(f"{node.name} is added", add, 30, 0.2)
    promote_member(node.start(), via)
