# SPDX-License-Identifier: Apache-2.0
"""Describes the machine and the build, and reads the resource use of the servers from Linux."""

import contextlib
import itertools
import json
import os
import pathlib
import platform
import re
import subprocess
import tempfile
import time
from collections.abc import Iterator
from typing import NamedTuple

from harness import paths

BUILD_FLAGS = {
    r"-flto\b": "link-time optimization",
    r"-fprofile-(instr-)?use\b": "profile-guided optimization",
    r"-fprofile-(instr-)?generate\b": "profiling instrumentation",
    r"-fsanitize=": "a sanitizer",
}


def read_memory_bytes() -> int:
    return os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")


def describe_machine() -> str:
    model = re.search(r"model name\s*: (.*)", pathlib.Path("/proc/cpuinfo").read_text())
    memory_gib = read_memory_bytes() / 2**30
    return (
        f"{len(os.sched_getaffinity(0))} CPUs ({model[1] if model else platform.machine()}), "
        f"{memory_gib:.0f} GiB of memory, Linux {platform.release()}"
    )


def describe_build(build: pathlib.Path) -> str:
    """Names the optimizations of the request path. Background work and startup code get fewer."""
    listing = build / "compile_commands.json"
    entries = json.loads(listing.read_text()) if listing.exists() else []
    command = next((entry["command"] for entry in entries if "/kernel/core/" in entry["file"]), None)
    if command is None:
        raise ValueError(f"{listing} does not show how Keyway was compiled. Describe it with --build-kind.")
    level = ["-O0", *re.findall(r"(?<= )-O\w+", command)][-1]
    used = [name for pattern, name in BUILD_FLAGS.items() if re.search(pattern, command)]
    return f"`{level}` with {' and '.join(used) or 'neither link-time nor profile-guided optimization'}"


def read_version(program: pathlib.Path) -> str:
    output = subprocess.check_output([program, "--version"], text=True)
    return str(re.findall(r"\d+\.\d+\.\d+\S*", output)[0])


def time_fsyncs(pause_s: float) -> Iterator[float]:
    """Yields the duration of one small fsync after another on the members' disk, in seconds."""
    with tempfile.TemporaryFile(dir=paths.WORK) as file:
        while True:
            start = time.monotonic()
            os.pwrite(file.fileno(), bytes(4096), 0)
            os.fdatasync(file.fileno())
            yield time.monotonic() - start
            time.sleep(pause_s)


def measure_fsync_us() -> list[float]:
    """Returns the median and the p99."""
    durations_s = sorted(itertools.islice(time_fsyncs(0), 300))
    return [durations_s[150] * 1e6, durations_s[297] * 1e6]


def wait_for_calm_disk(limit_s: float) -> None:
    """Waits up to `limit_s` for 3 s without a slow fsync. The writeback of a fill can stall a disk."""
    os.sync()
    start = calm_since = time.monotonic()
    for duration_s in time_fsyncs(0.01):
        if duration_s > 0.03:
            calm_since = time.monotonic()
        if time.monotonic() >= min(start + limit_s, calm_since + 3):
            return


def evict_from_page_cache(folder: pathlib.Path) -> None:
    """No process may have the folder's files mapped."""
    for path in filter(pathlib.Path.is_file, folder.rglob("*")):
        with path.open("rb") as file:
            os.fsync(file.fileno())  # Linux evicts only clean pages.
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def read_into_page_cache(folder: pathlib.Path, skipped_folders: tuple[str, ...]) -> None:
    with pathlib.Path(os.devnull).open("wb") as sink:
        for path in filter(pathlib.Path.is_file, folder.rglob("*")):
            if path.parent.name not in skipped_folders:
                with contextlib.suppress(FileNotFoundError), path.open("rb") as file:
                    while os.sendfile(sink.fileno(), file.fileno(), None, 1 << 28):
                        pass


def read_heap_mib(pid: int) -> float:
    """Returns the anonymous resident memory, or 0 for a process that has exited."""
    match = re.search(r"^RssAnon:\s*(\d+)", pathlib.Path(f"/proc/{pid}/status").read_text(), re.MULTILINE)
    return int(match[1]) / 1024 if match else 0


def read_cpu_seconds(pid: int) -> float:
    fields = pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


class Usage(NamedTuple):
    cpu_ns: int = 0
    runs: int = 0  # The number of times that the scheduler put a thread on a CPU.


def read_thread_usage(pids: list[int]) -> dict[int, Usage]:
    """Returns the usage of the processes' threads, by thread ID."""
    threads = {}
    for pid in pids:
        for task in pathlib.Path(f"/proc/{pid}/task").iterdir():
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # The thread has exited.
                cpu_ns, _, runs = map(int, (task / "schedstat").read_text().split())
                threads[int(task.name)] = Usage(cpu_ns, runs)
    return threads


def sum_usage_between(before: dict[int, Usage], after: dict[int, Usage]) -> Usage:
    """A thread that has exited meanwhile does not count."""
    pairs = [(before.get(thread, Usage()), usage) for thread, usage in after.items()]
    return Usage(
        sum(new.cpu_ns - old.cpu_ns for old, new in pairs), sum(new.runs - old.runs for old, new in pairs)
    )


def read_bytes_written() -> int:
    """Returns the machine's total. A process's own figure counts a whole large folio for one changed page."""
    counters = dict(line.split() for line in pathlib.Path("/proc/vmstat").read_text().splitlines())
    return int(counters["pgpgout"]) * 1024


def measure_directory(folder: pathlib.Path) -> int:
    # A file can disappear during the walk, which du reports while it still prints the sum.
    done = subprocess.run(["du", "-sB1", folder], capture_output=True, text=True, check=False)
    return int(done.stdout.split()[0])
