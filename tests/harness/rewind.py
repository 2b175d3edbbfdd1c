# SPDX-License-Identifier: Apache-2.0
"""Helpers for the tests of `keywayctl rewind` and `get --time`."""

import datetime
import subprocess
from pathlib import Path
from typing import Any

from harness import paths
from harness.cluster import wait_until


def read_clock() -> str:
    return datetime.datetime.now(datetime.UTC).isoformat()


def make_command(node: Any, *arguments: object) -> list[str]:
    files = node.cluster.client_files
    words = [
        paths.KEYWAYCTL,
        f"--endpoints={node.client_url}",
        *(files.ctl_arguments() if files else []),
        *arguments,
    ]
    return [str(word) for word in words]


def run_ctl(
    node: Any, *arguments: object, code: int = 0, stdin: str = ""
) -> subprocess.CompletedProcess[str]:
    done = subprocess.run(
        make_command(node, *arguments), input=stdin, capture_output=True, text=True, timeout=120, check=False
    )
    assert done.returncode == code, done.stdout[-2000:] + done.stderr
    return done


def make_backup_section(folder: Path) -> list[str]:
    return ["[backup]", f'to = "{folder}"', "continuous = true", 'upload_every = "200ms"']


def compact_after_backup(node: Any) -> None:
    """Waits until the backups have the current revision, and then removes all older ones from the store."""
    revision = node.client.revision()
    wait_until(
        "the backup is current", lambda: node.metric("keyway_backup_saved_revision") >= revision, 60, 0.1
    )
    run_ctl(node, "compaction", "--physical", revision)
