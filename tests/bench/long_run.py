# SPDX-License-Identifier: Apache-2.0
"""The background work of a long run: its configuration, the proof that it happened, and its effect on writes."""

import contextlib
import dataclasses
import http.client
import itertools
import re
import shutil
import subprocess
import threading
import time
import urllib.request

from windows import Second, find_write_p99_ms

from harness import paths
from harness.cluster import DIE_WITH_PARENT, Cluster, Node, wait_until

SAMPLE_INTERVAL_S = 5
COMPACTIONS_MIN = 3
UNSAVED_S_MAX = 30
FREE_BYTES_MIN = 2 << 30
COMPARED_SECONDS_MIN = 10

COMPACTIONS = "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count"
ETCD_CHECKS = "etcd_mvcc_hash_rev_duration_seconds_count"
SCRUBS = "keyway_scrubs_completed_total"
SCRUB_RUNNING = "keyway_scrub_running"
CHECKPOINT_BYTES = "keyway_index_checkpoint_written_bytes_total"
SAVED_REVISION = "keyway_backup_saved_revision"
UNSAVED_S = "keyway_backup_unsaved_seconds"
LAST_GAP = "keyway_backup_last_gap_timestamp_seconds"
Metrics = dict[str, float]


@dataclasses.dataclass(frozen=True)
class Sample:
    time_s: float  # Since the start of the traffic.
    members: list[Metrics]

    def find_max(self, name: str) -> float:
        return max(metrics.get(name, 0) for metrics in self.members)


def read_metrics(node: Node) -> Metrics:
    """Returns the metrics without labels."""
    files = node.cluster.client_files
    url = f"{node.client_url}/metrics"
    with urllib.request.urlopen(url, timeout=10, context=files.context() if files else None) as reply:
        return {
            name: float(value) for name, value in re.findall(r"^(\w+) (\S+)", reply.read().decode(), re.M)
        }


def find_missing_work(server: str, first: Sample, last: Sample) -> list[str]:
    """Returns the background work that did not take place, from start to end, between the two samples."""

    def count_least(name: str, begun: str = "") -> float:
        pairs = zip(first.members, last.members, strict=True)
        return min(new.get(name, 0) - old.get(name, 0) - old.get(begun, 0) for old, new in pairs)

    done = {f"{COMPACTIONS_MIN} compactions": count_least(COMPACTIONS) >= COMPACTIONS_MIN}
    if server == "etcd":
        done["a corruption check on every member"] = count_least(ETCD_CHECKS) >= 1
    else:
        done["a whole scrub on every member"] = count_least(SCRUBS, begun=SCRUB_RUNNING) >= 1
        done["an index checkpoint on every member"] = count_least(CHECKPOINT_BYTES) > 0
        done["a continuous backup that keeps up"] = (
            last.find_max(SAVED_REVISION) > first.find_max(SAVED_REVISION)
            and last.find_max(UNSAVED_S) < UNSAVED_S_MAX
            and last.find_max(LAST_GAP) == 0
        )
    return [name for name, is_done in done.items() if not is_done]


def compare_periods(
    seconds: list[Second], samples: list[Sample], backup: tuple[float, float]
) -> dict[str, float]:
    """Returns the write p99 during a scrub, during the full backup, and during neither.

    Lists are rare and raise the latency, so their seconds count for no period. Neither do seconds with both kinds of
    work, or between two samples that disagree.
    """
    periods: dict[str, list[Second]] = {"quiet": [], "scrub": [], "backup": []}
    for old, new in itertools.pairwise(samples):
        is_scrubbing = old.find_max(SCRUB_RUNNING) > 0
        has_ended = any(a.get(SCRUBS) != b.get(SCRUBS) for a, b in zip(old.members, new.members, strict=True))
        if has_ended or is_scrubbing != (new.find_max(SCRUB_RUNNING) > 0):
            continue
        for number in range(round(old.time_s), min(round(new.time_s), len(seconds))):
            is_saving = backup[0] < number + 1 and number < backup[1]
            if seconds[number].list_s == 0 and not (is_scrubbing and is_saving):
                periods["scrub" if is_scrubbing else "backup" if is_saving else "quiet"].append(
                    seconds[number]
                )
    figures: dict[str, float] = {}
    for name, period in periods.items():
        if len(period) >= COMPARED_SECONDS_MIN:
            figures |= {f"{name}_p99_ms": find_write_p99_ms(period), f"{name}_seconds": len(period)}
    return figures


class LongRun:
    """Watches the background work of one run, and takes its full backup. Create it before the cluster starts."""

    def __init__(self, cluster: Cluster, duration_s: float, compaction_interval_s: float) -> None:
        self.cluster = cluster
        self.duration_s = duration_s
        self.interval_s = compaction_interval_s
        self.samples: list[Sample] = []
        self.start = 0.0
        self.backup = (0.0, 0.0)  # When the full backup began and ended.
        self.error = ""  # Why the run must end at once.
        self.is_over = threading.Event()
        if cluster.kind == "etcd":
            for node in cluster:  # The interval gives one check, since Keyway has one scrub.
                node.wrapper = ["env", f"ETCD_CORRUPT_CHECK_TIME={round(duration_s * 8 / 15)}s"]
        else:
            destination = cluster.directory / "backups"
            cluster.options["observers"] = ["[backup]", f'to = "{destination}"', "continuous = true"]

    def wait_until_fill_is_saved(self) -> None:
        if self.cluster.kind != "etcd":
            leader = self.cluster.leader()
            revision = leader.client.revision()
            wait_until("the backup of the fill", lambda: leader.metric(SAVED_REVISION) >= revision, 600, 0.5)

    def begin(self) -> None:
        """Takes the first sample. The traffic must start right afterwards."""
        first = Sample(0, [read_metrics(node) for node in self.cluster])
        self.samples, self.start = [first], time.monotonic()
        if first.find_max(SCRUB_RUNNING) or first.find_max(SCRUBS):
            print("      a scrub began before the traffic, so only a later one counts", flush=True)

    def sample_until_over(self) -> None:
        while not self.is_over.wait(min(SAMPLE_INTERVAL_S, self.interval_s)):
            # An overloaded member may not respond. The limits on latency judge that.
            with contextlib.suppress(OSError, http.client.HTTPException):
                members = [read_metrics(node) for node in self.cluster]
                self.samples.append(Sample(time.monotonic() - self.start, members))
            if shutil.disk_usage(self.cluster.directory).free < FREE_BYTES_MIN:
                self.error = "the disk is almost full"

    def take_full_backup(self, node: Node) -> None:
        """Streams a backup for at most one compaction interval, and discards it. It avoids the time of a scrub."""
        self.is_over.wait(2 * self.interval_s)
        while self.samples[-1].find_max(SCRUB_RUNNING) and not self.is_over.wait(1):
            pass
        if self.is_over.is_set():
            return
        files = self.cluster.client_files
        command = [str(paths.KEYWAYCTL), f"--endpoints={node.client_url}", *(files.ctl_arguments() if files else [])]  # fmt: skip
        begun_s = time.monotonic() - self.start
        with subprocess.Popen(
            [*DIE_WITH_PARENT, *command, "snapshot", "save", "-"],
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            text=True,
        ) as saver:
            while saver.poll() is None and not self.is_over.wait(0.2):
                if time.monotonic() - self.start > begun_s + self.interval_s:
                    break
            if saver.poll() is None:
                saver.kill()
            elif saver.returncode != 0:
                self.error = f"the full backup failed: {saver.communicate()[1].strip()}"
        self.backup = (begun_s, time.monotonic() - self.start)

    def list_missing(self) -> list[str]:
        missing = find_missing_work(self.cluster.kind, self.samples[0], self.samples[-1])
        return missing + ([] if self.backup[1] else ["a full backup"])

    def describe(self) -> str:
        scrubbing = [n.name for n, m in zip(self.cluster, self.samples[-1].members, strict=True) if m.get(SCRUB_RUNNING)]  # fmt: skip
        parts = [f"scrub on {' '.join(scrubbing)}"] if scrubbing else []
        if missing := self.list_missing():
            parts.append(f"still needs {', '.join(missing)}")
        return "".join(f"; {part}" for part in parts)

    def summarize(self, seconds: list[Second]) -> dict[str, float]:
        """Returns nothing for etcd, which does not show when its check runs."""
        return {} if self.cluster.kind == "etcd" else compare_periods(seconds, self.samples, self.backup)
