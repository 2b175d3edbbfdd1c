# SPDX-License-Identifier: Apache-2.0
"""The limits for a sustained load, applied to the lines that keyway-kubeload prints for each second."""

import collections
import dataclasses
from collections.abc import Iterable
from typing import Any

WINDOW_S = 30
WRITE_P99_MS_MAX = 100
WATCH_LAG_MS_MAX = 1000
LIST_S_MAX = 30
UNANSWERED_MS = 2000  # keyway-kubeload waits this long before it reports a write as unanswered.


@dataclasses.dataclass(frozen=True)
class Second:
    """The writes that were planned in one second, the longest watch lag, and the age of the oldest list."""

    writes: dict[float, int]  # The number of writes by latency in milliseconds.
    watch_lag_ms: float = 0
    list_s: float = 0
    fsync_ms: float = 0  # The longest fsync of the disk probe.

    @classmethod
    def parse(cls, line: dict[str, Any], fsync_ms: float = 0) -> "Second":
        writes = collections.Counter({latency_us / 1000: count for latency_us, count in line["writes"]})
        writes[UNANSWERED_MS] += line["unanswered"]
        return cls(writes, line["watch_lag_us"] / 1000, line["list_us"] / 1e6, fsync_ms)


def find_write_p99_ms(seconds: Iterable[Second]) -> float:
    writes: collections.Counter[float] = collections.Counter()
    for second in seconds:
        writes.update(second.writes)
    slower, total = 0, writes.total()
    for latency_ms in sorted(writes, reverse=True):
        slower += writes[latency_ms]
        if 100 * slower > total:
            return latency_ms
    return 0


def summarize_seconds(seconds: list[Second]) -> dict[str, float]:
    """If the last window is incomplete, the last 30 seconds take its place."""
    starts = [max(0, min(start, len(seconds) - WINDOW_S)) for start in range(0, len(seconds), WINDOW_S)]
    worst = max((seconds[i : i + WINDOW_S] for i in starts), key=find_write_p99_ms, default=[])
    return {
        "worst_window_p99_ms": find_write_p99_ms(worst),
        "worst_window_fsync_ms": max((second.fsync_ms for second in worst), default=0),
        "watch_lag_max_ms": max((second.watch_lag_ms for second in seconds), default=0),
        "list_max_s": max((second.list_s for second in seconds), default=0),
    }


def find_missed_limit(figures: dict[str, float]) -> str:
    if figures["worst_window_p99_ms"] >= WRITE_P99_MS_MAX:
        return f"a window's write p99 was {WRITE_P99_MS_MAX} ms or more"
    if figures["watch_lag_max_ms"] >= WATCH_LAG_MS_MAX:
        return "the watch lag reached 1 s"
    if figures["list_max_s"] > LIST_S_MAX:
        return f"a list took more than {LIST_S_MAX} s"
    return ""


def has_disk_stalled(figures: dict[str, float]) -> bool:
    """Returns whether the write p99 missed its limit in a window in which the probe's fsync took that long too."""
    return min(figures.get(f"worst_window_{name}_ms", 0) for name in ("p99", "fsync")) >= WRITE_P99_MS_MAX


def is_lost(seconds: list[Second], writes_per_second: float) -> bool:
    """Returns whether the newest second makes the run fail, whatever follows it."""
    if seconds[-1].watch_lag_ms >= WATCH_LAG_MS_MAX or seconds[-1].list_s > LIST_S_MAX:
        return True
    window = seconds[(len(seconds) - 1) // WINDOW_S * WINDOW_S :]
    writes = [pair for second in window for pair in second.writes.items()]
    slow = sum(count for latency_ms, count in writes if latency_ms >= WRITE_P99_MS_MAX)
    return 100 * slow > sum(count for _, count in writes) + (WINDOW_S - len(window)) * writes_per_second


def describe_last_window(seconds: list[Second]) -> str:
    figures = summarize_seconds(seconds[-WINDOW_S:])
    return (
        f"{len(seconds):5} s: write p99 {figures['worst_window_p99_ms']:6.1f} ms, "
        f"probe fsync {figures['worst_window_fsync_ms']:4.0f} ms, "
        f"watch lag {figures['watch_lag_max_ms']:4.0f} ms, longest list {figures['list_max_s']:4.1f} s"
    )
