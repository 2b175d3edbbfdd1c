# SPDX-License-Identifier: Apache-2.0
"""Helpers for the tests of `keywayctl rewind` and `get --time`."""

import datetime
import time
from pathlib import Path
from typing import Any

from harness.cluster import wait_until
from harness.ctl import run_ctl


def read_clock() -> str:
    """Returns a time that shares its millisecond with no earlier or later write of the caller."""
    time.sleep(0.002)
    now = datetime.datetime.now(datetime.UTC)
    time.sleep(0.002)
    return now.isoformat()


def make_backup_section(folder: Path) -> list[str]:
    return ["[backup]", f'to = "{folder}"', "continuous = true", 'upload_every = "200ms"']


def compact_after_backup(node: Any) -> None:
    """Waits until the backups have the current revision, and then removes all older ones from the store."""
    revision = node.client.revision()
    wait_until(
        "the backup is current", lambda: node.metric("keyway_backup_saved_revision") >= revision, 60, 0.1
    )
    run_ctl(node, "compaction", "--physical", revision)
