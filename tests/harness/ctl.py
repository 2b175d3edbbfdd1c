# SPDX-License-Identifier: Apache-2.0
"""Runs keywayctl."""

import contextlib
import os
import pty
import subprocess
from collections.abc import Sequence
from typing import Any

from harness import paths
from harness.cluster import DIE_WITH_PARENT, Node

TIMEOUT_S = 180 * paths.SLOWNESS


def run_keywayctl(
    *arguments: object,
    code: int | None = 0,
    program: object = paths.KEYWAYCTL,
    wrapper: Sequence[str] = (),
    **options: Any,
) -> subprocess.CompletedProcess[Any]:
    """Runs keywayctl without a terminal, and checks its exit status unless `code` is None.

    `wrapper` is a command that starts the program, such as prlimit. `options` are those of subprocess.run(). The input
    and the output are text unless they have `text=False`.
    """
    defaults: dict[str, Any] = {"text": True, "timeout": TIMEOUT_S}
    if "input" not in options:
        defaults["stdin"] = subprocess.DEVNULL
    command = [*DIE_WITH_PARENT, *wrapper, *map(str, (program, *arguments))]
    done = subprocess.run(command, capture_output=True, check=False, **(defaults | options))
    assert code in (None, done.returncode), (
        f"{arguments} exited with {done.returncode}: {done.stdout[-2000:]}{done.stderr}"
    )
    return done


def ctl(*arguments: object, code: int = 0, node: Any = None, **options: Any) -> str:
    """Returns the output of keywayctl, or its error output if `code` is not 0. An `input` is bytes."""
    endpoints = [f"--endpoints={node.endpoint}"] if node else []
    done = run_keywayctl(*endpoints, *arguments, code=code, text=False, **options)
    return str((done.stdout if code == 0 else done.stderr).decode())


def ctl_at(node: Any, *arguments: object, **options: Any) -> str:
    """Calls ctl() for one member."""
    return ctl(*arguments, node=node, **options)


def show_on_terminal(*arguments: object, **options: Any) -> str:
    """Runs keywayctl, which must succeed, with its error output on a terminal. Returns that output."""
    terminal, device = pty.openpty()
    command = [*DIE_WITH_PARENT, *map(str, (paths.KEYWAYCTL, *arguments))]
    shown = b""
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=device, **options) as process:
        os.close(device)
        with contextlib.suppress(OSError):  # Linux reports the end of a terminal's output as EIO.
            while more := os.read(terminal, 65536):
                shown += more
    os.close(terminal)
    assert process.returncode == 0, shown
    return shown.decode()


def make_connection_flags(nodes: Any) -> list[str]:
    """Returns the URLs and the TLS files for one member, or for several members of one cluster."""
    members = [nodes] if isinstance(nodes, Node) else list(nodes)
    files = members[0].cluster.client_files
    urls = ",".join(node.client_url for node in members)
    return [f"--endpoints={urls}", *(files.ctl_arguments() if files else [])]


def make_ctl_command(nodes: Any, *arguments: object) -> list[str]:
    """Returns the command of run_ctl(), for a test that starts the process itself."""
    return [*DIE_WITH_PARENT, *map(str, (paths.KEYWAYCTL, *make_connection_flags(nodes), *arguments))]


def run_ctl(nodes: Any, *arguments: object, **options: Any) -> subprocess.CompletedProcess[Any]:
    """Calls run_keywayctl() for one member or several, with the TLS files of their cluster."""
    return run_keywayctl(*make_connection_flags(nodes), *arguments, **options)
