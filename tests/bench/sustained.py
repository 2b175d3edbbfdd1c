# SPDX-License-Identifier: Apache-2.0
"""The group `sustained`: the Kubernetes workload beside a scrub, backups and a restart of the API servers.

The rule that judges the run is here too.
"""

import collections
import contextlib
import dataclasses
import http.client
import math
import shutil
import signal
import subprocess
import threading
import time
from typing import Any

from kubernetes_workload import CalmStart, OverloadError, Workload, drive, make_workload_cluster, send_command
from results import Figures
from servers import read_metrics

from harness import paths
from harness.cluster import DIE_WITH_PARENT, Cluster, Node, wait_until

RUN_P99_MS_LIMIT = 100
WINDOW_S = 30
WINDOW_P99_MS_MAX = 1000
LIST_S_MAX = 30
UNANSWERED_MS = 2000  # keyway-kubeload waits this long before it reports a write as unanswered.
UNSAVED_S_MAX = 30
FREE_BYTES_MIN = 2 << 30
LONGEST_RUN_FACTOR = 2  # A run may last this many times its duration, to let the background work finish.
RESTART_AFTER_INTERVALS = 1.25  # The API servers restart between the first compaction and the full backup.

SCRUBS = "keyway_scrubs_completed_total"
SCRUB_RUNNING = "keyway_scrub_running"
SAVED_REVISION = "keyway_backup_saved_revision"
UNSAVED_S = "keyway_backup_unsaved_seconds"
LAST_GAP = "keyway_backup_last_gap_timestamp_seconds"


def count_writes(line: dict[str, Any]) -> collections.Counter[float]:
    """Returns the numbers of writes in keyway-kubeload's line for a second, by latency in milliseconds."""
    writes = collections.Counter({latency_us / 1000: count for latency_us, count in line["writes"]})
    writes[UNANSWERED_MS] += line["unanswered"]
    return writes


def find_p99_ms(writes: collections.Counter[float]) -> float:
    slower, total = 0, writes.total()
    for latency_ms in sorted(writes, reverse=True):
        slower += writes[latency_ms]
        if 100 * slower > total:
            return latency_ms
    return 0


class Timeline:
    """Follows the seconds of a run. Every 30 consecutive seconds are a window."""

    def __init__(self) -> None:
        self.seconds = 0
        self.window_p99_ms = 0.0  # Of the newest window.
        self.worst_window_p99_ms = 0.0
        self.list_max_s = 0.0  # It includes unfinished lists.
        # Each second's numbers of writes, by latency in milliseconds.
        self.window: collections.deque[collections.Counter[float]] = collections.deque(maxlen=WINDOW_S)

    def add_second(self, line: dict[str, Any]) -> None:
        self.window.append(count_writes(line))
        self.seconds += 1
        self.list_max_s = max(self.list_max_s, line["list_us"] / 1e6)
        if len(self.window) == WINDOW_S:
            self.window_p99_ms = self.find_window_p99_ms()
            self.worst_window_p99_ms = max(self.worst_window_p99_ms, self.window_p99_ms)

    def find_window_p99_ms(self) -> float:
        writes: collections.Counter[float] = collections.Counter()
        for second in self.window:
            writes.update(second)
        return find_p99_ms(writes)


def find_missed_limit(run_p99_ms: float, worst_window_p99_ms: float, list_max_s: float) -> str:
    """Returns an empty string if the run meets the rule."""
    if worst_window_p99_ms > WINDOW_P99_MS_MAX:
        return f"the write p99 of a {WINDOW_S} s window was over {WINDOW_P99_MS_MAX:,} ms"
    if list_max_s > LIST_S_MAX:
        return f"a list took more than {LIST_S_MAX} s"
    if run_p99_ms >= RUN_P99_MS_LIMIT:
        return f"the write p99 was {RUN_P99_MS_LIMIT} ms or more"
    return ""


def list_missing_work(first: Figures, last: Figures, has_full_backup: bool) -> list[str]:
    """Returns the background work that is not shown by the metrics from the start and the end of the traffic."""
    done = {
        "a scrub": last[SCRUBS] > first[SCRUBS],
        "a continuous backup that keeps up": (
            last[SAVED_REVISION] > first[SAVED_REVISION]
            and last[UNSAVED_S] < UNSAVED_S_MAX
            and not last[LAST_GAP]
        ),
        "a full backup": has_full_backup,
    }
    return [name for name, is_done in done.items() if not is_done]


class SustainedRun(CalmStart):
    """Restarts the API servers, takes the full backup, and ends the run once it is complete or cannot hold."""

    def __init__(self, node: Node, workload: Workload) -> None:
        super().__init__(workload)
        self.node = node
        self.timeline = Timeline()
        self.is_cut_short = False
        # run_beside() writes these fields, and note_second() reads them.
        self.first_metrics: Figures = {}
        self.metrics: Figures = {}
        self.has_full_backup = False
        self.error = ""

    def prepare(self) -> None:
        revision = self.node.client.revision()
        wait_until("the backup of the fill", lambda: self.node.metric(SAVED_REVISION) >= revision, 600, 0.5)
        super().prepare()
        self.first_metrics = self.metrics = read_metrics(self.node)
        if self.metrics[SCRUBS]:
            print("  a scrub ended before the traffic, so the run needs another one", flush=True)

    def start_full_backup(self) -> subprocess.Popen[str]:
        command = [str(paths.KEYWAYCTL), f"--endpoints={self.node.client_url}"]
        command += [*self.node.cluster.client_files.ctl_arguments(), "snapshot", "save", "-"]
        return subprocess.Popen(
            [*DIE_WITH_PARENT, *command], stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True
        )

    def run_beside(self, is_over: threading.Event) -> None:
        interval_s = self.workload.compaction_interval_s
        backup_time, saver = time.monotonic() + 2 * interval_s, None
        while not is_over.wait(interval_s / 12):
            # An overloaded member may not respond. The limits on latency judge that.
            with contextlib.suppress(OSError, http.client.HTTPException):
                self.metrics = read_metrics(self.node)
            if shutil.disk_usage(self.node.directory).free < FREE_BYTES_MIN:
                self.error = "the machine's disk was almost full"
            if saver is None:
                if time.monotonic() >= backup_time and not self.metrics[SCRUB_RUNNING]:
                    saver = self.start_full_backup()
            elif saver.returncode is None and saver.poll() is not None:
                errors = saver.communicate()[1].strip()
                self.has_full_backup = saver.returncode == 0
                if not self.has_full_backup:
                    self.error = f"the full backup failed: {errors}"
        if saver is not None and saver.returncode is None:
            saver.kill()
            saver.communicate()

    def list_missing_work(self) -> list[str]:
        return list_missing_work(self.first_metrics, self.metrics, self.has_full_backup)

    def note_second(self, line: dict[str, Any], load: subprocess.Popen[str]) -> None:
        if self.is_cut_short:  # The last lines count every write in flight as unanswered.
            return
        timeline = self.timeline
        timeline.add_second(line)
        if timeline.seconds == math.ceil(RESTART_AFTER_INTERVALS * self.workload.compaction_interval_s):
            send_command(load, "restart")
        missing = self.list_missing_work()
        if self.error or find_missed_limit(0, timeline.worst_window_p99_ms, timeline.list_max_s):
            self.is_cut_short = True
            load.terminate()
        elif timeline.seconds >= self.workload.duration_s and not missing:
            load.send_signal(signal.SIGUSR1)
        if timeline.seconds % WINDOW_S == 0:
            print(
                f"  {timeline.seconds:4} s: write p99 {timeline.window_p99_ms:.0f} ms, "
                f"longest list {timeline.list_max_s:.1f} s"
                + (f"; still needs {', '.join(missing)}" if missing else ""),
                flush=True,
            )

    def judge(self, figures: Figures, overload: str) -> Figures:
        """Completes the figures of the traffic. Raises OverloadError if the size did not hold."""
        if not figures:
            raise OverloadError(overload, figures)
        # The newest window matters only in a run that was too short to fill one.
        window_ms = max(self.timeline.worst_window_p99_ms, self.timeline.find_window_p99_ms())
        list_s = max(figures["list_max_s"], self.timeline.list_max_s)
        figures = figures | {"worst_window_p99_ms": window_ms, "list_max_s": list_s}
        failure = self.error or find_missed_limit(figures["write_p99_ms"], window_ms, list_s) or overload
        if not failure and (missing := self.list_missing_work()):
            failure = f"the run lacked {' and '.join(missing)}"
        if failure:
            raise OverloadError(failure, figures)
        return figures


def configure_background_work(cluster: Cluster, is_short: bool) -> None:
    sections = {"[backup]": {"to": str(cluster.directory / "backups"), "continuous": True}}
    if is_short:  # With the default interval, the run would end before the first scrub.
        sections["[check]"] = {"digest_interval": "1s"}
    cluster.options["sections"] = sections


def measure_sustained(
    server: str, nodes: int, seconds: int, members: int, tls: int, quota_gib: int
) -> list[Figures]:
    workload = Workload.for_nodes(nodes, seconds)
    with make_workload_cluster(server, members, tls, quota_gib) as cluster:
        configure_background_work(cluster, is_short=seconds < 60)
        run = SustainedRun(cluster.start().one, workload)
        try:
            figures = drive(
                cluster, dataclasses.replace(workload, duration_s=LONGEST_RUN_FACTOR * seconds), run
            )
        except OverloadError as error:
            return [run.judge(error.figures, str(error))]
        return [run.judge(figures, "")]
