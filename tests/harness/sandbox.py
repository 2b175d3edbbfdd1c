# SPDX-License-Identifier: Apache-2.0
"""Wrappers that start a command in a restricted environment. Each is a list of words that precede the command."""

import os
import pathlib
import platform
import subprocess
import sys

import pytest

from harness.cluster import wait_until

# The numbers on x86-64 and on arm64.
CALLS = {
    "flock": (73, 32),
    "fallocate": (285, 47),
    "sync_file_range": (277, 84),
    "timer_create": (222, 107),
    "renameat2": (316, 276),
    "getrandom": (318, 278),
    "memfd_create": (319, 279),
    "membarrier": (324, 283),
    "mlock2": (325, 284),
    "copy_file_range": (326, 285),
    "statx": (332, 291),
    "rseq": (334, 293),
    "link": (86, 37),
    "linkat": (265, 37),
}
# Linux 5.1 and later add their calls from this number on, on all processors. Among them are clone3 and faccessat2.
FIRST_RECENT_CALL = 424

_FILTER_SCRIPT = """
import ctypes, os, struct, sys
error, first, numbers = int(sys.argv[1]), int(sys.argv[2]), map(int, sys.argv[3].split())
refuse = (6, 0, 0, 0x50000 | error)
steps = [(0x20, 0, 0, 0), (0x35, 0, 1, first), refuse]
for number in numbers:
    steps += [(0x15, 0, 1, number), refuse]
steps.append((6, 0, 0, 0x7FFF0000))
code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
libc = ctypes.CDLL(None)
assert libc.prctl(38, 1, 0, 0, 0) == 0
assert libc.prctl(22, 2, struct.pack("HP", len(steps), ctypes.addressof(code)), 0, 0) == 0
os.execvp(sys.argv[4], sys.argv[4:])
"""


def refuse_calls(error: int, *names: str, all_recent: bool = False) -> list[str]:
    """A seccomp filter makes these system calls fail with `error`."""
    numbers = " ".join(str(CALLS[name][platform.machine() == "aarch64"]) for name in names)
    first = FIRST_RECENT_CALL if all_recent else 2**31
    return [sys.executable, "-ISc", _FILTER_SCRIPT, str(error), str(first), numbers]


def run_after(script: str) -> list[str]:
    """A shell runs `script`, and then becomes the command."""
    return ["bash", "-ec", f'{script}; exec "$@"', "bash"]


def require_root() -> None:
    if os.geteuid() != 0:
        pytest.skip("this environment needs root")


def hide_directory(path: str) -> list[str]:
    """The command sees an empty, read-only directory at `path`."""
    require_root()
    return ["unshare", "--mount", *run_after(f"mount -t tmpfs -o ro none {path}")]


def hide_etc() -> list[str]:
    """Hides /etc, but keeps the compiler's libraries reachable, which the dynamic linker finds through its cache there."""
    runtime = subprocess.check_output(["c++", "-print-file-name=libgcc_s.so.1"], text=True).strip()
    return [*hide_directory("/etc"), "env", f"LD_LIBRARY_PATH={pathlib.Path(runtime).parent}"]


def make_process_one() -> list[str]:
    """The command becomes process 1 of a PID namespace. The wrapper reports its exit status or its signal."""
    require_root()
    return ["unshare", "--pid", "--fork", "--mount-proc", "--kill-child"]


def list_children(process: int) -> list[int]:
    tasks = pathlib.Path(f"/proc/{process}/task").iterdir()
    return [int(child) for task in tasks for child in (task / "children").read_text().split()]


def find_process_one(wrapper: int) -> int:
    """Returns the ID, outside its namespace, of the command that make_process_one() has started."""
    wait_until("the wrapper has started its command", lambda: list_children(wrapper))
    return list_children(wrapper)[0]
