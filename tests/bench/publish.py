# SPDX-License-Identifier: Apache-2.0
"""Copies benchmark results into the manual and the README.

publish.py [RESULTS]    default: build/bench.json
"""

import pathlib
import sys
from collections.abc import Callable
from typing import Any

from chart import draw_chart
from results import Results, Row, format_median, format_number, load, select_figures

PAGE = "docs/reference/benchmarks.md"
CHART = "docs/reference/benchmarks.svg"
LONG_SECTIONS = ("kubernetes", "absent", "join", "large", "level", "restore")
FEATURE_COLUMNS = {"restore": ("1,000,000 changes", "100,000 changes")}
UNPUBLISHED_GROUPS = ("stalls",)  # Its rows mean something only beside those of another build.
TRIAL_COLUMNS = {
    "writes_per_second": "Writes/s",
    "write_p99_ms": "Write p99, ms",
    "watch_lag_p99_ms": "Watch lag p99, ms",
    "list_max_s": "Longest list, s",
    "cores": "Cores",
    "heap_mib": "Heap, MiB",
    "disk_gb": "Disk, GB",
    "disk_mb_per_second": "Disk writes, MB/s",
}


def format_spread(samples: list[float]) -> str:
    if len(samples) < 2:
        return format_number(samples[0]) if samples else "-"
    return f"{format_median(samples)} ({format_number(min(samples))} to {format_number(max(samples))})"


def format_ratio(row: Row) -> str:
    return "-" if row.ratio is None else f"{row.ratio:.2f}" if row.ratio >= 0.1 else f"{row.ratio:.2g}"


def format_columns(rows: list[Row], columns: dict[str, Callable[[Row], str]]) -> list[str]:
    if not rows:
        return []
    lines = ["", f"| Measurement | {' | '.join(columns)} |", "| --- |" + " ---: |" * len(columns)]
    return lines + [f"| {row.name} | {' | '.join(cell(row) for cell in columns.values())} |" for row in rows]


def format_table(rows: list[Row], subject: str, baseline: str) -> list[str]:
    """Leaves out the baseline and the ratio if no row has them."""
    columns: dict[str, Callable[[Row], str]] = {subject: lambda row: format_spread(row.subject)}
    if any(row.baseline for row in rows):
        columns |= {baseline: lambda row: format_spread(row.baseline), "Ratio": format_ratio}
    return format_columns(rows, columns)


def format_trials(trials: list[dict[str, Any]]) -> list[str]:
    if not trials:
        return []
    lines = ["", f"| Server | Members | Nodes | Result | {' | '.join(TRIAL_COLUMNS.values())} |"]
    lines.append("| --- | ---: | ---: | --- |" + " ---: |" * len(TRIAL_COLUMNS))
    for trial in sorted(trials, key=lambda trial: (trial["server"], trial["nodes"])):
        figures = [
            format_number(trial["figures"][name]) if trial["figures"] else "-" for name in TRIAL_COLUMNS
        ]
        result = " ".join((trial["failure"] or "sustained").replace("|", "/").split())
        lines.append(
            f"| {trial['server']} | {trial['members']} | {trial['nodes']:,} | {result} | {' | '.join(figures)} |"
        )
    return lines


def format_sections(results: Results) -> dict[str, list[str]]:
    """Returns the page's sections for which the run has figures. Each long group has a section of its own.

    The page describes one release, so comparisons with other builds are left out.
    """

    def select(rows: list[Row], section: str) -> list[Row]:
        def find_section(row: Row) -> str:
            group = row.name.partition(":")[0]
            return group if group in LONG_SECTIONS + UNPUBLISHED_GROUPS else ""

        return [row for row in rows if find_section(row) == section]

    tables = {
        name: format_table(select(results.against_etcd, name), "Keyway", "etcd")
        + format_table(
            select(results.features, name), *FEATURE_COLUMNS.get(name, ("Large store", "1,000 keys"))
        )
        for name in LONG_SECTIONS
    }
    tables["kubernetes"] += format_trials(results.trials)
    # The main table has the absolute figures.
    tables["features"] = format_columns(select(results.features, ""), {"With / without": format_ratio})
    if select_figures(results):
        chart = ["", "![Bar chart of the main results in the table below](benchmarks.svg)"]
        tables["benchmark"] = [
            "",
            f"Duration: {results.method}.",
            *chart,
            *format_table(select(results.against_etcd, ""), "Keyway", "etcd"),
        ]
    run = [
        f"- Command: `{results.command}`",
        f"- Machine: {results.machine}",
        f"- Versions: {results.versions}",
    ]
    return {name: run + lines for name, lines in tables.items() if lines}


def format_headlines(results: Results) -> list[str]:
    lines = ["| One node | Keyway | etcd |", "| --- | ---: | ---: |"]
    for figure, row in select_figures(results):
        if figure.is_headline:
            keyway, etcd = (f"{format_median(side)} {figure.unit}" for side in (row.subject, row.baseline))
            lines.append(f"| {row.name} | {keyway} | {etcd} |")
    return [*lines, "", f"Measured with {results.versions} on {results.machine}."]


def replace_generated(path: pathlib.Path, sections: dict[str, list[str]]) -> str:
    text = path.read_text()
    for name, lines in sections.items():
        begin, end = f"<!-- {name} results: begin -->\n", f"<!-- {name} results: end -->"
        if (text.count(begin), text.count(end)) != (1, 1):
            raise ValueError(f"{path} must have one pair of '{name} results' comments")
        text = text.partition(begin)[0] + begin + "\n".join(lines) + "\n" + end + text.partition(end)[2]
    return text


def publish(results: Results, root: pathlib.Path) -> list[str]:
    """Rewrites the measured sections below `root`, and returns the changed files. Changes no file after an error."""
    sections = format_sections(results)
    if not sections:
        raise ValueError("the results do not compare Keyway with etcd; run at least the group 'put' on both")
    files = {PAGE: replace_generated(root / PAGE, sections)}
    if chart := draw_chart(results):
        files[CHART] = chart
        files["README.md"] = replace_generated(root / "README.md", {"benchmark": format_headlines(results)})
    for name, text in files.items():
        (root / name).write_text(text)
    return list(files)


def main() -> None:
    root = pathlib.Path(__file__).resolve().parents[2]
    path = pathlib.Path(sys.argv[1]) if len(sys.argv) > 1 else root / "build" / "bench.json"
    try:
        files = publish(load(path), root)
    except (OSError, ValueError) as error:
        sys.exit(f"cannot publish {path}: {error}")
    print(f"updated {', '.join(files)}")


if __name__ == "__main__":
    main()
