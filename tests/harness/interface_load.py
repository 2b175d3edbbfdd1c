# SPDX-License-Identifier: Apache-2.0
"""Builds and runs tests/bench/interface_load, the client of the benchmark group `interfaces`."""

import functools
import json
import pathlib
import subprocess

from harness import paths, peers
from harness.cluster import DIE_WITH_PARENT, Node

TIMEOUT_S = 300


@functools.cache
def build() -> pathlib.Path:
    return pathlib.Path(peers.go_build("interface-load", ".", paths.ROOT / "tests/bench/interface_load"))


def run(node: Node, load: str, **flags: object) -> dict[str, float]:
    """Returns the load's report. A failed request or a wrong result raises RuntimeError."""
    words = [f"-{name}={value}" for name, value in flags.items()]
    command = [*DIE_WITH_PARENT, str(build()), f"-endpoint={node.endpoint}", *words, load]
    done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    if done.returncode != 0:
        raise RuntimeError(f"the load {load} failed: {done.stderr[-2000:]}")
    report: dict[str, float] = json.loads(done.stdout)
    return report
