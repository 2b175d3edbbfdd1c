# SPDX-License-Identifier: Apache-2.0
"""Copies benchmark results into the manual and the README.

publish.py [RESULTS]    default: build/bench.json
"""

import pathlib
import sys
from collections.abc import Callable

import publish_kubernetes
from chart import draw_chart
from results import Results, Row, format_median, format_number, load, select_figures

PAGE = "docs/reference/benchmarks.md"
CHART = "docs/reference/benchmarks.svg"
LONG_SECTIONS = ("threads", "absent", "join", "large", "level", "restore")
FEATURE_COLUMNS = {"restore": ("1,000,000 changes", "100,000 changes")}
# The rows of "stalls" mean something only beside those of another build. The Kubernetes sections come from the runs.
UNPUBLISHED_GROUPS = ("stalls", "kubernetes")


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
    tables |= publish_kubernetes.format_sections(results.trials)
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


def format_headlines(results: Results, readme: str) -> list[str]:
    """Returns the README's table. The sustained sizes and the other rows can come from separate runs."""
    old = readme.partition("<!-- benchmark results: begin -->\n")[2].partition("<!--")[0].splitlines()
    sizes = {
        line.split("|")[1].strip().removesuffix(publish_kubernetes.LOCKED): line
        for line in old
        if publish_kubernetes.HEADLINE in line
    }
    sizes |= publish_kubernetes.format_headlines(results.trials)
    rows = [line for line in old[2:] if line.startswith("|") and publish_kubernetes.HEADLINE not in line]
    source = old[-1:]
    if figures := select_figures(results):
        rows, source = [], [f"Measured with {results.versions} on {results.machine}."]
    for figure, row in figures:
        if figure.is_headline:
            keyway, etcd = (f"{format_median(side)} {figure.unit}" for side in (row.subject, row.baseline))
            rows.append(f"| {row.name} | {keyway} | {etcd} |")
    header = ["| One member, unless stated | Keyway | etcd |", "| --- | ---: | ---: |"]
    return [*header, *rows, *sorted(sizes.values()), "", *source]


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
    if chart or results.trials:
        headlines = format_headlines(results, (root / "README.md").read_text())
        files["README.md"] = replace_generated(root / "README.md", {"benchmark": headlines})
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
