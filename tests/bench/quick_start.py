# SPDX-License-Identifier: Apache-2.0
"""Measures how long the manual takes from the complete archive to a cluster with two new plugins.

    make archive
    build/venv/bin/python tests/bench/quick_start.py

It needs root and micromamba, and exits with status 1 if the path takes more than five minutes.
"""

import os
import pathlib
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from harness import paths  # noqa: E402
from harness.toolchain_root import PAGE, ToolchainRoot  # noqa: E402

TARGET_S = 300
CORES = 2


def main() -> int:
    cores = sorted(os.sched_getaffinity(0))[:CORES]
    os.sched_setaffinity(0, cores)
    with tempfile.TemporaryDirectory(dir=paths.BUILD) as folder:
        run = ToolchainRoot(pathlib.Path(folder)).follow_quick_start()
    print(f"{PAGE}: {run.seconds:.0f} s on {len(cores)} cores, and {run.cpu_seconds:.0f} s of CPU time")
    print(f"The target is {TARGET_S} s. The load average is {os.getloadavg()[0]:.1f}.")
    return int(run.seconds > TARGET_S)


if __name__ == "__main__":
    sys.exit(main())
