# SPDX-License-Identifier: Apache-2.0
"""`snapshot save` gets its share of a CPU that other processes keep busy."""

import hashlib
import os
import subprocess
import time
from typing import Any

from harness.background import Background
from harness.ctl import make_ctl_command

ON_ONE_CORE = ["taskset", "--cpu-list", str(max(os.sched_getaffinity(0)))]


def measure_save(node: Any) -> float:
    """Checks the command's priority and its output, and returns its duration in seconds."""
    started = time.monotonic()
    command = [*ON_ONE_CORE, *make_ctl_command(node, "snapshot", "save", "-")]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as save:
        backup = save.stdout.read(1)  # The full pipe now holds the command in the middle of the transfer.
        niceness = os.getpriority(os.PRIO_PROCESS, save.pid)
        backup += save.stdout.read()
    assert save.returncode == 0
    assert hashlib.sha256(backup[:-32]).digest() == backup[-32:]
    assert niceness == os.getpriority(os.PRIO_PROCESS, 0)
    return time.monotonic() - started


def test_a_snapshot_is_saved_on_a_busy_core(make_cluster: Any, tmp_path: Any, stopwatch: Any) -> None:
    node = make_cluster(1, start=False, encryption="0", check="off").one
    node.wrapper = ON_ONE_CORE
    node.start()
    for number in range(16 if stopwatch.is_timed else 1):
        node.client.put(b"%d" % number, os.urandom(1 << 20))
    idle_s = measure_save(node)

    with Background(tmp_path / "spinner", [*ON_ONE_CORE, "sh", "-c", "while :; do :; done"]):
        busy_s = measure_save(node)

    stopwatch.check(busy_s < 4 * idle_s + 1, f"{busy_s:.1f} s on a busy core, {idle_s:.1f} s on an idle one")
