# SPDX-License-Identifier: Apache-2.0
"""Copies benchmark results into the manual and the README.

publish.py [RESULTS]    default: build/bench.json
"""

import pathlib
import re
import sys

from chart import draw_chart
from results import Results, Row, format_median, format_number, load, select_figures

GENERATED = re.compile(r"(?s)(<!-- benchmark results: begin -->\n).*?(<!-- benchmark results: end -->)")
PAGE = "docs/reference/benchmarks.md"
CHART = "docs/reference/benchmarks.svg"


def format_spread(samples: list[float]) -> str:
    if not samples:
        return "-"
    return f"{format_median(samples)} ({format_number(min(samples))} to {format_number(max(samples))})"


def format_table(rows: list[Row], subject: str, baseline: str) -> list[str]:
    if not rows:
        return []
    lines = ["", f"| Measurement | {subject} | {baseline} | Ratio |", "| --- | ---: | ---: | ---: |"]
    for row in rows:
        ratio = "-" if row.ratio is None else f"{row.ratio:.2f}"
        lines.append(
            f"| {row.name} | {format_spread(row.subject)} | {format_spread(row.baseline)} | {ratio} |"
        )
    return lines


def format_page(results: Results) -> list[str]:
    return [
        "![Bar chart of the main results in the table below](benchmarks.svg)",
        "",
        f"- Command: `{results.command}`",
        f"- Machine: {results.machine}",
        f"- Versions: {results.versions}",
        f"- Duration: {results.method}",
        *format_table(results.against_etcd, "Keyway", "etcd"),
        *format_table(results.features, "With the feature", "Without"),
    ]


def format_headlines(results: Results) -> list[str]:
    lines = ["| One node | Keyway | etcd |", "| --- | ---: | ---: |"]
    for figure, row in select_figures(results):
        if figure.is_headline:
            keyway, etcd = (f"{format_median(side)} {figure.unit}" for side in (row.subject, row.baseline))
            lines.append(f"| {row.name} | {keyway} | {etcd} |")
    return [*lines, "", f"Measured with {results.versions} on {results.machine}."]


def replace_generated(path: pathlib.Path, lines: list[str]) -> str:
    body = "\n".join(lines) + "\n"
    text, count = GENERATED.subn(lambda match: match[1] + body + match[2], path.read_text())
    if count != 1:
        raise ValueError(f"{path} must have one pair of 'benchmark results' comments, but has {count}")
    return text


def publish(results: Results, root: pathlib.Path) -> None:
    """Rewrites the chart, the page and the README below `root`. Changes no file if one cannot be generated."""
    chart = draw_chart(results)
    if chart is None:
        raise ValueError("the results do not compare Keyway with etcd; run at least the group 'put' on both")
    files = {
        CHART: chart,
        PAGE: replace_generated(root / PAGE, format_page(results)),
        "README.md": replace_generated(root / "README.md", format_headlines(results)),
    }
    for name, text in files.items():
        (root / name).write_text(text)


def main() -> None:
    root = pathlib.Path(__file__).resolve().parents[2]
    path = pathlib.Path(sys.argv[1]) if len(sys.argv) > 1 else root / "build" / "bench.json"
    try:
        publish(load(path), root)
    except (OSError, ValueError) as error:
        sys.exit(f"cannot publish {path}: {error}")
    print(f"updated {PAGE}, {CHART} and README.md")


if __name__ == "__main__":
    main()
