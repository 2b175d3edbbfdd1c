# SPDX-License-Identifier: Apache-2.0
"""Times small fsyncs of its own on the members' disk, to tell a slow disk from a slow server."""

import collections
import os
import tempfile
import threading
import time
from collections.abc import Iterator

from harness import paths


def time_fsyncs(pause_s: float) -> Iterator[float]:
    """Yields the duration of one fsync after another, in seconds."""
    with tempfile.TemporaryFile(dir=paths.WORK) as file:
        while True:
            start = time.monotonic()
            os.pwrite(file.fileno(), bytes(4096), 0)
            os.fdatasync(file.fileno())
            yield time.monotonic() - start
            time.sleep(pause_s)


def wait_for_calm_disk() -> None:
    """Waits up to 20 s for 3 s without a slow fsync. Writeback and freed memory of the fill can stall a disk."""
    os.sync()
    start = calm_since = time.monotonic()
    for duration_s in time_fsyncs(0.01):
        if duration_s > 0.03:
            calm_since = time.monotonic()
        if time.monotonic() >= min(start + 20, calm_since + 3):
            return


class DiskProbe:
    """Records the longest fsync that ends in each second since run() was called."""

    def __init__(self) -> None:
        self.longest_ms: dict[int, float] = collections.defaultdict(float)
        self.is_over = threading.Event()

    def run(self) -> None:
        start = time.monotonic()
        for duration_s in time_fsyncs(0.05):
            second = int(time.monotonic() - start)
            self.longest_ms[second] = max(self.longest_ms[second], 1000 * duration_s)
            if self.is_over.is_set():
                return
