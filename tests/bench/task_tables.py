# SPDX-License-Identifier: Apache-2.0
"""Formats the results of an operator's tasks as Markdown, with one table for each size and kind of traffic."""

import collections
import statistics
from collections.abc import Sequence

from operator_tasks import TASKS
from results import Results, Sample
from tables import (
    ENGINES,
    format_failure,
    format_median,
    format_number,
    format_ratio,
    format_table,
    join_paragraphs,
    list_values,
)

SERVERS = {"keyway": "Keyway", "rocksdb": "Keyway with RocksDB", "etcd": "etcd"}
COLUMNS = {
    "write_p99_ms": "Write p99, ms",
    "failed": "Failed requests",
    "heap_mib": "Peak heap, MiB",
    "other_heap_mib": "Others' heap, MiB",
    "disk_mib": "Peak disk, MiB",
}
NOTES = {
    "backup": "the backup had {backup_mib} MiB, and its first byte arrived after {first_byte_s} s.",
    "restore": "after the restore of {backup_mib} MiB, the member started in {first_read_s} s.",
    "new-member": "the new member had installed its snapshot after {installed_s} s.",
    "returning-member": "the returning member had installed its snapshot after {installed_s} s.",
    "adoption": "etcd's stop took {stop_s} s of the adoption, whose target is {target_s} s. "
    "All members served after {all_serving_s} s.",
}
# Each row divides a task's figure by that of another task of the same server.
RATIOS = {
    "Restore and first start / plain copy": (("restore", "with_start_s"), ("copy", "seconds")),
    "New member / plain copy": (("new-member", "seconds"), ("copy", "seconds")),
    "Encrypted restore / restore": (("encrypted-restore", "seconds"), ("restore", "seconds")),
}


def describe_conditions(parameters: dict[str, int]) -> str:
    nodes = parameters["nodes"]
    traffic = f"{nodes:,} Kubernetes nodes with TLS" if nodes else "light traffic"
    values = f" in values of {parameters['value_bytes']:,} bytes" if "value_bytes" in parameters else ""
    return f"{format_number(parameters['megabytes'] / 1000)} GB{values} beside {traffic}"


def split_by_conditions(samples: Sequence[Sample]) -> list[list[Sample]]:
    runs: dict[tuple[int, ...], list[Sample]] = {}
    for sample in samples:
        conditions = tuple(sample.parameters.get(name, 0) for name in ("nodes", "megabytes", "value_bytes"))
        runs.setdefault(conditions, []).append(sample)
    return [runs[conditions] for conditions in sorted(runs)]


def select_task(samples: Sequence[Sample], task: str, server: str) -> list[Sample]:
    return [sample for sample in samples if (sample.task, sample.server) == (task, server)]


def list_notes(samples: Sequence[Sample], names: dict[str, str]) -> list[str]:
    """Returns the figures that only some tasks have, and the failures."""
    notes = []
    for server, name in names.items():
        for task, note in NOTES.items():
            if (side := select_task(samples, task, server)) and not any(one.failure for one in side):
                medians = {figure: format_median(side, figure) for figure in side[0].figures}
                notes.append(f"- {name}: {note.format_map(collections.defaultdict(lambda: '-', medians))}")
    failed = [sample for sample in samples if sample.failure]
    return notes + [f"- {names[one.server]} failed at `{one.task}`: {format_failure(one)}" for one in failed]


def find_median(samples: Sequence[Sample], server: str, task: str, figure: str) -> float | None:
    values = list_values(select_task(samples, task, server), figure)
    return statistics.median(values) if values else None


def format_limits(samples: Sequence[Sample], server: str) -> list[str]:
    """Compares the recovery with the disk's speed. Returns no table if neither server has made the plain copy."""
    sides = (server, "etcd")
    if not any(find_median(samples, one, "copy", "seconds") for one in sides):
        return []
    rows = []
    for title, figures in RATIOS.items():
        pairs = [[find_median(samples, one, *figure) for figure in figures] for one in sides]
        rows.append([title, *(f"{time / limit:.2f}" if time and limit else "-" for time, limit in pairs)])
    latencies = [format_median(select_task(samples, "new-member", one), "write_p99_ms") for one in sides]
    rows.append(["Write p99 while the new member catches up, ms", *latencies])
    return format_table(["Recovery", "Keyway", "etcd"], rows)


def format_comparison(samples: Sequence[Sample], server: str) -> list[str]:
    samples = [sample for sample in samples if sample.server in (server, "etcd")]
    rows = []
    for name, task in TASKS.items():
        sides = [select_task(samples, name, one) for one in (server, "etcd")]
        if any(sides):
            seconds = [format_median(side, "seconds", has_spread=True) for side in sides]
            pairs = [" / ".join(format_median(side, figure) for side in sides) for figure in COLUMNS]
            rows.append([task.title, *seconds, format_ratio(sides[0], sides[1], "seconds"), *pairs])
    conditions = describe_conditions(samples[0].parameters)
    return join_paragraphs(
        [f"{conditions}. A pair of figures is {SERVERS[server]} / etcd:"],
        format_table(["Task", "Keyway, s", "etcd, s", "Ratio", *COLUMNS.values()], rows),
        format_limits(samples, server),
        list_notes(samples, SERVERS),
    )


def list_operator_tables(results: Results) -> list[list[str]]:
    tables = []
    for samples in split_by_conditions(results.select("operator")):
        subjects = [server for server in ENGINES if any(sample.server == server for sample in samples)]
        tables += [format_comparison(samples, server) for server in subjects or ["keyway"]]
    return tables


def format_large_run(samples: Sequence[Sample]) -> list[str]:
    figures = {"seconds": "Seconds", "store_mib": "Store, MiB"} | COLUMNS
    rows = [
        [ENGINES[server], TASKS[name].title, *(format_median(side, figure) for figure in figures)]
        for server in ENGINES
        for name in dict.fromkeys(sample.task for sample in samples)
        if (side := select_task(samples, name, server))
    ]
    return join_paragraphs(
        [f"One member with {describe_conditions(samples[0].parameters)}:"],
        format_table(["Engine", "Task", *figures.values()], rows, text_columns=2),
        list_notes(samples, ENGINES),
    )


def list_large_tables(results: Results) -> list[list[str]]:
    return [format_large_run(samples) for samples in split_by_conditions(results.select("large"))]


def format_progress(sample: Sample) -> str:
    figures = ", ".join(f"{name} {format_number(value)}" for name, value in sorted(sample.figures.items()))
    seconds = f"{format_number(sample.figures['seconds'])} s" if "seconds" in sample.figures else "no time"
    outcome = f"failed ({format_failure(sample)})" if sample.failure else seconds
    return f"{sample.task}: {outcome}; {figures}"
