# SPDX-License-Identifier: Apache-2.0
"""Runs the Kubernetes workload in the background, for a driver that does other work meanwhile."""

import collections
import contextlib
import dataclasses
import json
import math
import threading
import time
from collections.abc import Callable
from typing import Any, Self

from kubernetes_workload import Workload, check_exit_status, send_command, start_generator, summarize_report
from results import Figures
from sustained import count_writes, find_p99_ms

from harness.pki import ClientFiles


@dataclasses.dataclass(frozen=True)
class Window:
    """A write without a response counts with the latency sustained.UNANSWERED_MS."""

    writes: int
    write_p99_ms: float
    failed_requests: int


class BackgroundLoad:
    """One keyway-kubeload process. Call fill(), start() and stop() once each, in this order, from one thread.

    A method raises OverloadError if the generator has given up, and RuntimeError after a wrong response. Failed requests
    are only counted. The generator limits the time of each step.
    """

    def __init__(self, workload: Workload, endpoints: str, client_files: ClientFiles | None = None) -> None:
        self.workload, self.endpoints, self.client_files = workload, endpoints, client_files
        self.cleanup = contextlib.ExitStack()
        # The reader's thread writes the fields below while it holds `changed`.
        self.changed = threading.Condition()
        self.filled_revision = 0  # A compaction to this revision removes the fill's history.
        self.starts_s: list[float] = []
        self.traffic_start = 0.0  # On the clock of time.monotonic().
        self.seconds: list[dict[str, Any]] = []
        self.report: dict[str, Any] = {}
        self.errors: str | None = None  # It is set when the generator has exited.

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.cleanup.close()

    def fill(self) -> float:
        """Fills the empty store, and returns the duration in seconds."""
        begin = time.monotonic()
        self.process = self.cleanup.enter_context(
            start_generator(self.workload, self.endpoints, self.client_files)
        )
        reader = threading.Thread(target=self._read_output)
        reader.start()
        self.cleanup.callback(reader.join)
        self.cleanup.callback(self.process.kill)
        self._wait_for(lambda: self.filled_revision > 0)
        return time.monotonic() - begin

    def start(self) -> float:
        """Starts the API servers and then the traffic. Returns the seconds until every cache was listed and watched."""
        send_command(self.process, "start")
        self._wait_for(lambda: self.traffic_start > 0)
        return self.starts_s[0]

    def restart_api_servers(self) -> float:
        """The traffic continues meanwhile. Returns the seconds until every cache was listed and watched again."""
        earlier = len(self.starts_s)
        send_command(self.process, "restart")
        self._wait_for(lambda: len(self.starts_s) > earlier)
        return self.starts_s[earlier]

    def allow_compactions(self) -> None:
        """A workload with history does not compact before this call."""
        send_command(self.process, "compact")

    def measure(self, begin: float, end: float) -> Window:
        """Covers the seconds of the traffic that overlap this span of time.monotonic(), and waits for their figures."""
        first = max(0, math.floor(begin - self.traffic_start))
        limit = max(first + 1, math.ceil(end - self.traffic_start))
        self._wait_for(lambda: len(self.seconds) >= limit or bool(self.report and self.process.wait() == 0))
        seconds = self.seconds[first:limit]
        writes = sum(map(count_writes, seconds), collections.Counter[float]())
        return Window(writes.total(), find_p99_ms(writes), sum(second["failed"] for second in seconds))

    def stop(self) -> Figures:
        """Ends the traffic, lets the generator check every cache, and returns the totals."""
        send_command(self.process, "stop")
        self._wait_for(lambda: self.errors is not None)
        figures = summarize_report(self.report) if self.report else {}
        check_exit_status(self.process.wait(), self.errors or "", figures)
        return figures

    def _read_output(self) -> None:
        assert self.process.stdout is not None and self.process.stderr is not None
        for text in self.process.stdout:
            if not text.endswith("\n"):  # The generator was killed.
                break
            with self.changed:
                self._note_line(json.loads(text))
                self.changed.notify_all()
        errors = self.process.stderr.read().strip()
        with self.changed:
            self.errors = errors
            self.changed.notify_all()

    def _note_line(self, line: dict[str, Any]) -> None:
        if "second" in line:
            self.seconds.append(line)
        elif "filled_revision" in line:
            self.filled_revision = line["filled_revision"]
        elif "started_in_us" in line:
            self.starts_s.append(line["started_in_us"] / 1e6)
        elif "traffic_start_ns" in line:
            self.traffic_start = line["traffic_start_ns"] / 1e9
        else:
            self.report = line

    def _wait_for(self, condition: Callable[[], bool]) -> None:
        with self.changed:
            self.changed.wait_for(lambda: condition() or self.errors is not None)
            if condition():
                return
        check_exit_status(self.process.wait(), self.errors or "", {})
        raise RuntimeError(f"the traffic ended after its duration of {self.workload.duration_s} s")
