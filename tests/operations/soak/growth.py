# SPDX-License-Identifier: Apache-2.0
"""Decides whether a resource keeps growing.

The first quarter of a run is the warm-up. A resource grows if its median in the last quarter exceeds that in the
second quarter by more than an allowance. Medians ignore the peaks during faults. The allowance does not depend on the
duration, so a longer run finds a slower leak.
"""

import dataclasses
import statistics

SAMPLES_MIN = 40
SAMPLES_MAX = 2048
# Each step runs about eight times between the compared quarters of an hour. RocksDB's own files vary by more than that.
DESCRIPTOR_ALLOWANCES = {"lmdb": 5, "rocksdb": 16}
FILE_ALLOWANCES = {"lmdb": 5, "rocksdb": 20}
BACKUP_FILE_ALLOWANCE = 40


@dataclasses.dataclass
class Series:
    """Evenly spaced samples of the whole run. Their spacing doubles whenever they reach SAMPLES_MAX."""

    allowance: float
    samples: list[float] = dataclasses.field(default_factory=list)
    peak: float = 0
    _count: int = 0
    _spacing: int = 1

    def add(self, value: float) -> None:
        self.peak = max(self.peak, value)
        if self._count % self._spacing == 0:
            self.samples.append(value)
        self._count += 1
        if len(self.samples) == SAMPLES_MAX:
            self.samples = self.samples[::2]
            self._spacing *= 2

    def list_medians(self) -> list[float]:
        """Returns the median of each quarter. Neighboring quarters share a sample, so that none is empty."""
        last = len(self.samples) - 1
        return [statistics.median(self.samples[last * n // 4 : last * (n + 1) // 4 + 1]) for n in range(4)]

    def is_long_enough(self) -> bool:
        return len(self.samples) >= SAMPLES_MIN

    def is_growing(self) -> bool:
        _, second, _, last = self.list_medians()
        return self.is_long_enough() and last - second > self.allowance


def format_table(resources: dict[str, Series]) -> str:
    titles = ("1st", "2nd", "3rd", "4th", "Peak", "Allowance")
    rows = [f"{'Median of each quarter':28}{''.join(f'{title:>10}' for title in titles)}  Result"]
    for name, series in resources.items():
        values = (*series.list_medians(), series.peak, series.allowance)
        result = "GROWS" if series.is_growing() else "ok" if series.is_long_enough() else "too few samples"
        rows.append(f"{name:28}{''.join(f'{value:10.1f}' for value in values)}  {result}")
    return "\n".join(rows)
