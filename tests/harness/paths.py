# SPDX-License-Identifier: Apache-2.0
"""Where things are. KEYWAY_BUILD names the build directory when it is not `build/`."""

import contextlib
import fcntl
import os
import pathlib

ROOT = pathlib.Path(__file__).resolve().parents[2]
BUILD = (ROOT / os.environ.get("KEYWAY_BUILD", "build")).resolve()
PEERS = ROOT / "build" / "peers"
LOGS = BUILD / "test-logs"
# The number of this process among the parallel workers of pytest. Each has its own directory.
WORKER = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
WORKER_COUNT = int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))
# runner/directories.py moves WORK into memory for most tests, so read it at each use.
WORK = BUILD / "test-work" / str(WORKER)
PACKAGES = ROOT / "build" / "package"
STUBS = ROOT / "build" / "stubs"
KEYWAYD = BUILD / "bin" / "keywayd"
SANITIZED = os.environ.get("KEYWAY_SANITIZED")
KEYWAYCTL = BUILD / "bin" / "keywayctl"
# A build that has only the product, such as that of the packages, uses the load generators of `build/`.
LOADGEN, KUBELOAD = (
    (BUILD if (BUILD / "bin" / name).exists() else ROOT / "build") / "bin" / name
    for name in ("keyway-loadgen", "keyway-kubeload")
)

# A sanitizer makes everything several times slower and larger: limits on time and memory are widened.
SLOWNESS = 8 if SANITIZED else 1
# The default options of a test node's log. With segments of the real size, each new node would write 68 MiB.
LOG_OPTIONS = ['segment_bytes = "1MiB"']
# For tests of the log itself. A start scans whole segments, which takes seconds with sanitizers.
REAL_SEGMENTS = LOG_OPTIONS if SANITIZED else []


def read_left_out():
    """Returns the components that CMake left out for a missing library, each with CMake's message."""
    file = BUILD / "left-out.txt"
    lines = file.read_text().splitlines() if file.exists() else []
    return {line.split(" is left out")[0]: line for line in lines}


@contextlib.contextmanager
def lock(name):
    """Keeps other workers from making the same shared file at the same time."""
    folder = ROOT / "build" / "locks"
    folder.mkdir(parents=True, exist_ok=True)
    with open(folder / name, "w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def format_preload(name):
    """Returns the variable that preloads a test library. The loader would ignore a missing one, and fake nothing."""
    library = BUILD / "tests" / f"{name}.so"
    if not library.exists():
        raise FileNotFoundError(f"{library} is missing: build the target {name}")
    return f"LD_PRELOAD={library}"
