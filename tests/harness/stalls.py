# SPDX-License-Identifier: Apache-2.0
"""Measures stalls of the test's processes in /proc, independently of what those processes report."""

import collections
import contextlib
import glob
import os
import pathlib
import threading
import time
from typing import Any

SAMPLE_INTERVAL_S = 0.05
# A member reports a request as slow after a wait of about this length.
STALL_S = 0.15
# `make bench-checks` runs on an idle machine. It checks durations, and a stall excuses nothing.
IS_TIMED = bool(os.environ.get("KEYWAY_TIMED"))
# The checks that a stall has excused in the current test. runner/stopwatch.py moves them into the test's report.
EXCUSES: collections.Counter[str] = collections.Counter()


def list_active_threads(pid: int) -> list[tuple[str, str]]:
    """Returns the path and the CPU time of each thread that is runnable, stopped or waiting for a disk.

    Threads with a lowered priority are meant to wait, and are left out.
    """
    threads = []
    for task in glob.glob(f"/proc/{pid}/task/*"):
        with contextlib.suppress(OSError):  # The thread has ended.
            fields = pathlib.Path(task, "stat").read_text().rpartition(")")[2].split()
            state, niceness = fields[0], int(fields[16])
            if state in "RTD" and niceness <= os.getpriority(os.PRIO_PROCESS, 0):
                threads.append((task, pathlib.Path(task, "schedstat").read_text().split()[0]))
    return threads


class StallMeter:
    """Watches the members of a cluster and this process during a `with` block."""

    def __init__(self, cluster: Any) -> None:
        self._cluster = cluster
        self._stalled_at = 0.0
        self._sampled_at = time.monotonic()
        self._is_closed = threading.Event()
        self._thread = threading.Thread(target=self._sample, daemon=True)

    def __enter__(self) -> StallMeter:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._is_closed.set()
        self._thread.join()

    def has_seen_stall(self, since: float = 0.0) -> bool:
        """Returns whether a thread has had work for about STALL_S without running, after the monotonic time `since`."""
        return self._stalled_at > since

    def excuses(self, symptom: str, since: float = 0.0) -> bool:
        """Returns whether a stall after `since` excuses a check that has failed, and counts the excuse."""
        if IS_TIMED or not self.has_seen_stall(since):
            return False
        EXCUSES[symptom] += 1
        return True

    def _sample(self) -> None:
        first_seen: dict[tuple[str, str], float] = {}
        is_last = False
        while not is_last:  # The last sample sees a stall of this process that lasted until the block ended.
            is_last = self._is_closed.wait(SAMPLE_INTERVAL_S)
            waiting = [thread for pid in self._cluster.pids for thread in list_active_threads(pid)]
            now = time.monotonic()
            first_seen = {thread: first_seen.get(thread, now) for thread in waiting}
            oldest = min([self._sampled_at + SAMPLE_INTERVAL_S, *first_seen.values()])
            if now - oldest >= STALL_S - SAMPLE_INTERVAL_S:  # The samples miss a part of each stall.
                self._stalled_at = now
            self._sampled_at = now
