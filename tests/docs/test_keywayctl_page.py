# SPDX-License-Identifier: Apache-2.0
"""The commands of docs/operate/keywayctl.md, as they stand there."""

import os
import subprocess

import pytest

from harness import paths
from harness.cluster import wait_until
from harness.doctor import diagnose
from harness.manual import read_commands

PAGE = "docs/operate/keywayctl.md"


def test_each_command_of_the_page_works(kind, make_cluster, stopwatch, tmp_path):
    if kind == "etcd" or not paths.KEYWAYCTL.exists():
        pytest.skip("about keywayctl")
    node = make_cluster(1).one
    commands = [command.replace("127.0.0.1:2379", node.endpoint) for command in read_commands(PAGE)]
    assert len(commands) > 6
    wait_until("the node has no finding", lambda: not diagnose(f"--endpoints={node.endpoint}").list_causes(), interval=0.3)
    commands[commands.index("keywayctl doctor")] += " || echo Findings: $?"  # A busy machine has its own.
    environment = {**os.environ, "PATH": f"{paths.KEYWAYCTL.parent}:{os.environ['PATH']}"}

    done = subprocess.run(
        ["bash", "-euxc", "\n".join(commands)],
        cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=300,
    )  # fmt: skip

    assert done.returncode == 0, done.stdout + done.stderr
    assert ("Nothing is wrong." in done.stdout) != ("Findings: 1" in done.stdout), done.stdout
    stopwatch.check("Nothing is wrong." in done.stdout, done.stdout)
    for expected in ("Wrote cluster.tar with the state of 1 members", "writes paused for", "are stored"):
        assert expected in done.stdout, f"no {expected!r}: {done.stdout}"
