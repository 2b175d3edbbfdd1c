# SPDX-License-Identifier: Apache-2.0
"""Reads the results that bench.py writes, and selects the figures for the chart and the README."""

import dataclasses
import json
import pathlib
import re
import statistics
from typing import Any


@dataclasses.dataclass(frozen=True)
class Row:
    """The samples of one measurement. `baseline` is etcd, or Keyway without a feature."""

    name: str
    subject: list[float]
    baseline: list[float]
    ratio: float | None


@dataclasses.dataclass(frozen=True)
class Results:
    """One benchmark run."""

    command: str
    machine: str
    versions: str
    method: str
    against_etcd: list[Row]
    features: list[Row]
    trials: list[dict[str, Any]]  # The runs of the Kubernetes workload.


@dataclasses.dataclass(frozen=True)
class Figure:
    """A row with a title for readers. `scale` converts the row's values to `unit`."""

    pattern: str
    title: str
    unit: str
    scale: float = 1.0
    is_headline: bool = False

    @property
    def higher_is_better(self) -> bool:
        return self.unit.endswith("/s")


FIGURES = [
    Figure("put 100x10 per second", "Put throughput, 1,000 in flight", "ops/s", is_headline=True),
    Figure("range 100x10 per second", "Linearizable get, 1,000 in flight", "ops/s", is_headline=True),
    Figure("txn 10x10 per second", "Transactions, 100 in flight", "ops/s"),
    Figure("watch burst events per second", "Watch fan-out to 1,000 watchers", "events/s", is_headline=True),
    Figure("three-node put 100x10 per second", "Put throughput, three members", "ops/s"),
    Figure("put 1x1 mean us", "Put latency, one client, mean", "ms", 0.001, is_headline=True),
    Figure("put 100x10 p99 us", "Put latency, 1,000 in flight, p99", "ms", 0.001),
    Figure("range 100x10 p99 us", "Get latency, 1,000 in flight, p99", "ms", 0.001),
    Figure(r"memory (\w+) keys MiB", "Resident memory with {} keys", "MiB", is_headline=True),
    Figure(r"restart (\w+) keys ms", "Restart after kill -9 with {} keys", "ms"),
    Figure("failover kill -9 ms", "Write pause after kill -9 of the leader", "ms"),
]


def select_figures(results: Results) -> list[tuple[Figure, Row]]:
    """Returns the figures that were measured on both servers, with their values in the figure's unit."""
    selected = []
    for figure in FIGURES:
        for row in results.against_etcd:
            match = re.fullmatch(figure.pattern, row.name)
            if match and row.subject and row.baseline:
                subject, baseline = ([v * figure.scale for v in side] for side in (row.subject, row.baseline))
                selected.append(
                    (figure, Row(figure.title.format(*match.groups()), subject, baseline, row.ratio))
                )
    return selected


def format_number(value: float) -> str:
    """Rounds to three significant digits, which is more than the spread between runs supports."""
    rounded = float(f"{value:.3g}")
    return f"{rounded:,.0f}" if rounded >= 100 else f"{rounded:g}"


def format_median(samples: list[float]) -> str:
    return format_number(statistics.median(samples))


def load(path: pathlib.Path) -> Results:
    document = json.loads(path.read_text())

    def read_rows(subject: str, baseline: str) -> list[Row]:
        return [
            Row(row["row"], row[subject], row[baseline], row["ratio"])
            for row in document["rows"]
            if subject in row
        ]

    p50, p99 = document["sync_us"]
    rounds = "1 round" if document["rounds"] == 1 else f"{document['rounds']} rounds"
    return Results(
        command=document["command"],
        machine=f"{document['cpus']} CPUs ({document['cpu_model']}), {document['memory_gib']:.0f} GiB of memory, "
        f"Linux {document['kernel']}, fdatasync p50 {p50:,.0f} µs and p99 {p99:,.0f} µs",
        versions=", ".join(document["versions"]),
        method=f"{rounds}, {document['seconds']} s per load",
        against_etcd=read_rows("keyway", "etcd"),
        features=read_rows("with", "without"),
        trials=document.get("trials", []),
    )
