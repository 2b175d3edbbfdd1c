# SPDX-License-Identifier: Apache-2.0
"""A node's wall clock that moves only when the test says so. Tokens and rules then never expire too early."""

import os
import time

from harness import paths
from harness.cluster import Node


class WallClock:
    """Stops the wall clock of a node that has not started. The node's monotonic clock and its timers keep running."""

    def __init__(self, node: Node) -> None:
        node.directory.mkdir(parents=True, exist_ok=True)
        node.write_certificates()  # They must not be newer than the clock.
        self.now_s = int(time.time())
        self._file = node.directory / "clock"
        self._file.touch()
        self.advance(0)
        node.wrapper = [
            "env",
            paths.format_preload("shifted_clock"),
            f"KEYWAY_CLOCK_FILE={self._file}",
            "ASAN_OPTIONS=verify_asan_link_order=0",
        ]

    def advance(self, seconds: int) -> None:
        self.now_s += seconds
        os.utime(self._file, (self.now_s, self.now_s))
