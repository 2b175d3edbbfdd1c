# SPDX-License-Identifier: Apache-2.0
"""Measures the duration, the memory and the disk space of one operator's task, and enforces its limits."""

import contextlib
import os
import pathlib
import shlex
import shutil
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Sequence
from typing import Self

import machine
from results import Figures

from harness import paths
from harness.cluster import DIE_WITH_PARENT, Node

FREE_BYTES_MIN = 2 << 30
POLL_S = 0.02
SAMPLE_S = 0.1


def choose_limit_s(megabytes: int) -> float:
    """The time limit only ends a task that hangs."""
    return 300 + 0.06 * megabytes


class TaskMeter:
    """A context manager around the timed part of a task. Preparations can use its waits without entering it.

    The heap of `member` is reported separately from that of the other processes: the tools and the nodes in `others`.
    """

    def __init__(self, member: Node, limit_s: float, settle: Callable[[], None]) -> None:
        self.member = member
        self.limit_s = limit_s
        self.settle = settle  # It waits until the preparations no longer affect the traffic.
        self.others: list[Node] = []
        self.folders: list[pathlib.Path] = [member.cluster.directory]
        self.figures: Figures = {}
        self.start = time.monotonic()
        self.end = 0.0
        self.has_traffic = True
        self.tool: subprocess.Popen[bytes] | None = None
        self.is_over = threading.Event()
        self.sampler = threading.Thread(target=self.sample_until_over)

    def __enter__(self) -> Self:
        os.sync()
        self.figures["store_mib"] = sum_file_bytes(self.member.data_dir) / 2**20
        if self.has_traffic:
            self.settle()
        self.sampler.start()
        self.start = time.monotonic()
        return self

    def __exit__(self, *_: object) -> None:
        self.end = time.monotonic()
        self.figures["seconds"] = self.end - self.start
        self.is_over.set()
        self.sampler.join()
        self.take_sample()

    @property
    def elapsed_s(self) -> float:
        return time.monotonic() - self.start

    def take_sample(self) -> None:
        sample = {
            "heap_mib": read_heap_mib(self.member.process),
            "other_heap_mib": sum(map(read_heap_mib, [self.tool, *(node.process for node in self.others)])),
            "disk_mib": sum(map(sum_file_bytes, self.folders)) / 2**20,
        }
        for name, value in sample.items():
            self.figures[name] = max(value, self.figures.get(name, 0))

    def sample_until_over(self) -> None:
        self.take_sample()
        while not self.is_over.wait(SAMPLE_S):
            self.take_sample()

    def wait_for(self, what: str, condition: Callable[[], object]) -> None:
        """Raises an error at the time limit, and before a full disk could harm the member."""
        while not condition():
            if self.elapsed_s > self.limit_s:
                raise TimeoutError(f"{what} took more than {self.limit_s:.0f} s")
            if shutil.disk_usage(paths.WORK).free < FREE_BYTES_MIN:
                raise RuntimeError(f"the machine's disk was almost full during {what}")
            time.sleep(POLL_S)

    def run_tool(self, command: Sequence[object], on_poll: Callable[[], None] = lambda: None) -> None:
        """Raises RuntimeError with the end of the program's output if it fails."""
        words = list(map(str, command))
        name = pathlib.Path(words[0]).name
        with tempfile.TemporaryFile() as output:
            self.tool = tool = subprocess.Popen(
                [*DIE_WITH_PARENT, *words], stdin=subprocess.DEVNULL, stdout=output, stderr=output
            )

            def has_exited() -> bool:
                status = tool.poll()
                on_poll()
                return status is not None

            try:
                self.wait_for(name, has_exited)
            finally:
                tool.kill()
                tool.wait()
            if tool.returncode != 0:
                output.seek(0)
                text = output.read().decode(errors="replace").strip()
                print(f"  {shlex.join(words)}\n{text[-3000:]}", flush=True)
                raise RuntimeError(f"{name} exited with status {tool.returncode}: {text[-200:]}")


def read_heap_mib(process: subprocess.Popen[bytes] | None) -> float:
    if process is not None and process.returncode is None:
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            # A restore runs keywayd as a child of keywayctl.
            children = pathlib.Path(f"/proc/{process.pid}/task/{process.pid}/children")
            pids = [process.pid, *map(int, children.read_text().split() if children.exists() else ())]
            return sum(map(machine.read_heap_mib, pids))
    return 0


def sum_file_bytes(folder: pathlib.Path) -> int:
    """Returns the allocated bytes. Starting `du` for every sample would take CPU time from the task."""
    total = 0
    for parent, _, names in os.walk(folder):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                total += pathlib.Path(parent, name).lstat().st_blocks * 512
    return total
