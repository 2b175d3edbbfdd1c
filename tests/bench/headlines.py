# SPDX-License-Identifier: Apache-2.0
"""Selects the README's figures from the benchmarks page, so that both always agree, also after a partial run."""

import dataclasses
import re
from collections.abc import Sequence

from sections import Section
from tables import format_number

from harness.build_label import BUILD_PATTERN

Cell = tuple[str, str]  # The names of a row and of a column.


@dataclasses.dataclass(frozen=True)
class Headline:
    """One row of the README's chart. `section_title` is the start of the title of its section on the page."""

    title: str
    section_title: str
    keyway: Cell
    etcd: Cell
    is_higher_better: bool = False


@dataclasses.dataclass(frozen=True)
class Comparison:
    title: str
    keyway: float
    etcd: float
    is_higher_better: bool
    build: str

    @property
    def factor(self) -> float:
        """Has two significant digits."""
        return float(f"{max(self.keyway, self.etcd) / min(self.keyway, self.etcd):.2g}")

    @property
    def verdict(self) -> str:
        if self.factor == 1:
            return "equal"
        return "better" if (self.keyway > self.etcd) == self.is_higher_better else "worse"

    def describe_factor(self) -> str:
        return "equal" if self.factor == 1 else f"{format_number(self.factor)}\u00d7 {self.verdict}"


def select_workload(title: str, column: str) -> Headline:
    return Headline(title, "1,000 Kubernetes nodes on three members", ("Keyway", column), ("etcd", column))


def select_request(row: str, title: str = "") -> Headline:
    return Headline(title or row.replace("`", ""), "", (row, "Keyway"), (row, "etcd"), row.endswith("/s"))


def select_task(title: str, conditions: str, row: str) -> Headline:
    return Headline(
        title, f"{conditions}. A pair of figures is Keyway /", (row, "Keyway, s"), (row, "etcd, s")
    )


DELAYED_PUT = "Three members, 30 ms round trip: mean put, ms"
SMALL_STORE, LARGE_STORE = "1 GB beside 1,000 Kubernetes nodes with TLS", "8 GB beside light traffic"
HEADLINES = [
    select_workload("1,000 Kubernetes nodes, three members, TLS: cores per member", "Cores"),
    select_workload("The same: write p99, ms", "Write p99, ms"),
    select_workload("The same: peak heap, MiB", "Peak heap, MiB"),
    select_workload("The same: heap at the end, MiB", "End heap, MiB"),
    select_workload("The same: written to disk, MB/s", "Written, MB/s"),
    select_request(DELAYED_PUT),
    select_request(f"{DELAYED_PUT} / The same: mean read, ms", "The same: mean read, ms"),
    select_request("Put, one at a time: mean latency, ms"),
    select_request("Put, 1,000 in flight: requests/s"),
    select_request("Range over 100,000 keys just written: requests/s"),
    select_request("Watch, 1,000 watchers: events/s"),
    select_request("Failover after `kill -9`: write pause, ms"),
    select_request("A member returns to 2,000 MB, of which 1% changed: s"),
    select_task("1 GB beside Kubernetes: hash of the store, s", SMALL_STORE, "Hash"),
    select_task("8 GB beside light traffic: backup, s", LARGE_STORE, "Backup"),
    select_task("The same: a new member catches up, s", LARGE_STORE, "New member"),
]


def find_build(section: Section) -> str:
    match = re.search(BUILD_PATTERN, section.label)
    if not match:
        raise ValueError(f"'{section.label}' names no commit. Measure a build from a git checkout.")
    return match[0]


def read_median(section: Section, cell: Cell) -> float:
    """Returns 0 if the section lacks the cell, or if the server failed."""
    texts = [row.cells.get(cell[1], "") for row in section.list_rows() if row.name == cell[0]]
    number = re.match(r"\d[\d,.e-]*", texts[0]) if texts else None
    return float(number[0].replace(",", "")) if number else 0


def list_comparisons(sections: Sequence[Section]) -> list[Comparison]:
    """Leaves out a headline that has no ratio, as when a server failed."""
    comparisons = []
    for one in HEADLINES:
        for section in sections:
            keyway, etcd = read_median(section, one.keyway), read_median(section, one.etcd)
            if section.title.startswith(one.section_title) and keyway > 0 and etcd > 0:
                comparisons.append(
                    Comparison(one.title, keyway, etcd, one.is_higher_better, find_build(section))
                )
                break
    return comparisons


def describe_sustained_sizes(sections: Sequence[Section]) -> list[str]:
    """Names the largest size that held, and the smallest size above it that did not."""
    runs = sorted(
        (int(row.cells["Nodes"].replace(",", "")), -age, row.cells["Result"] == "Held", row.cells["Engine"])
        for age, section in enumerate(sections)
        for row in section.list_rows()
    )
    held = [run for run in runs if run[2]][-1:]
    failed = [run for run in runs if not run[2] and (not held or run > held[0])][:1]
    return [
        f"One member with {engine} {'sustained' if has_held else 'did not sustain'} {nodes:,} Kubernetes nodes "
        f"on {find_build(sections[-newness])}."
        for nodes, newness, has_held, engine in held + failed
    ]
