# SPDX-License-Identifier: Apache-2.0
"""Switches the members of an etcd cluster to Keyway and back in place, as docs/start/migrate-from-etcd.md describes."""

import os
import pathlib
import re
import subprocess
from collections.abc import Iterable
from typing import Any

from harness import peers
from harness.cluster import wait_settled
from harness.ctl import ctl
from harness.launcher import KEYWAY_ETCD

LOGS_INFO = ["--log-level=info"]


def start_program(node: Any, program: pathlib.Path) -> Any:
    """Starts the member with its usual flags. The option is always set, because etcd only warns about it."""
    node.program = lambda: program
    node.wrapper = ["env", "ETCD_ADOPT_ETCD_DATA=true"]
    node.close_client()
    return node.launch()


def start_keyway(node: Any) -> Any:
    return start_program(node, KEYWAY_ETCD)


def read_current_log(node: Any) -> str:
    return str(node.log().rpartition("--- env ")[2])


def stop_together(nodes: Iterable[Any]) -> None:
    running = [node for node in nodes if node.alive()]
    for node in running:
        node.process.terminate()
    for node in running:
        node.wait_exit()


def export_member(node: Any) -> tuple[int, int, pathlib.Path]:
    """Returns the term and index of the stopped member's last entry, and the file."""
    file = node.directory / "return.db"
    file.unlink(missing_ok=True)
    output = ctl("export", file, "--config", node.data_dir / "keyway.toml")
    term, index = re.findall(r"last entry: term (\d+), index (\d+)", output)[-1]
    return int(term), int(index), file


def return_to_etcd(cluster: Any) -> None:
    stop_together(cluster)
    _, _, newest = max(map(export_member, cluster))
    cluster.token = f"{cluster.token}-return"  # The term starts again, so the cluster needs a new ID.
    members = ",".join(f"{node.name}={node.peer_url}" for node in cluster)
    for node in cluster:
        node.data_dir.rename(node.directory / f"keyway-{os.urandom(4).hex()}")
        command = [
            peers.etcdutl(),
            "snapshot",
            "restore",
            newest,
            "--data-dir",
            node.data_dir,
            "--name",
            node.name,
        ]
        command += ["--initial-cluster", members, "--initial-advertise-peer-urls", node.peer_url]
        command += ["--initial-cluster-token", cluster.token]
        subprocess.run(command, capture_output=True, check=True)
    for node in cluster:
        start_program(node, peers.etcd())
    wait_settled(cluster)
