# SPDX-License-Identifier: Apache-2.0
"""Progress appears only where no script parses the output."""

import contextlib
import os
import pathlib
import pty
import select
import subprocess
from typing import Any

import pytest

from harness import paths

pytestmark = pytest.mark.usefixtures("keyway_only")


def test_no_progress_appears_under_etcds_names_or_beside_json(
    make_cluster: Any, tmp_path: pathlib.Path
) -> None:
    node = make_cluster(1, tls="0", encryption="0").one
    node.client.put(b"key", os.urandom(1_000_000))
    (tmp_path / "etcdctl").symlink_to(paths.KEYWAYCTL)

    with contextlib.ExitStack() as stack:

        def start_blocked_save(*program: str) -> int:
            """Returns the terminal of a save that waits for the reader of its output."""
            master, terminal = pty.openpty()
            stack.callback(os.close, master)
            command = [*program, f"--endpoints={node.endpoint}", "snapshot", "save", "-"]
            process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, stderr=terminal))
            stack.callback(process.kill)
            os.close(terminal)
            assert process.stdout is not None and process.stdout.read(1)
            return master

        silent = [
            start_blocked_save(str(tmp_path / "etcdctl")),
            start_blocked_save("env", "KEYWAYCTL_WRITE_OUT=json", str(paths.KEYWAYCTL)),
        ]
        master, shown = start_blocked_save(str(paths.KEYWAYCTL)), b""
        while shown.count(b"saving") < 3:
            assert select.select([master], [], [], 60)[0], shown
            shown += os.read(master, 1000)

        assert not select.select(silent, [], [], 0)[0]
