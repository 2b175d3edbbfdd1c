# SPDX-License-Identifier: Apache-2.0
"""Writes results into the generated blocks of the manual and the README, and draws the README's chart."""

import dataclasses
import pathlib

import chart
import tables
import task_tables
from groups import GROUPS
from results import Results

NOT_MEASURED = "This release has no published measurement here."
CHART = "docs/reference/benchmarks.svg"


def format_readme(results: Results) -> list[str]:
    image = [f"![Keyway and etcd under the same loads]({CHART})"] if chart.list_comparisons(results) else []
    return tables.join_paragraphs(image, tables.format_headlines(results))


BLOCKS = {
    "README.md": {"benchmark": format_readme},
    "docs/operate/sizing.md": {
        "sizing": tables.format_sizes,
        "small": tables.format_small_cluster,
        "large": task_tables.format_large,
    },
    "docs/reference/benchmarks.md": {
        "setup": tables.format_setup,
        "benchmark": tables.format_main,
        "cluster": tables.format_cluster,
        "quiet": tables.format_quiet,
        "memory": tables.format_memory,
        "engines": tables.format_engines,
        "compression": tables.format_compression,
        "sustained": tables.format_sustained,
        "operator": task_tables.format_operator,
    },
}


def list_incomplete_groups(results: Results) -> list[str]:
    """Returns the groups that have samples, but lack a server of their comparison."""
    return [
        name
        for name, group in GROUPS.items()
        if results.select(name) and not all(results.select(name, server) for server in group.compared)
    ]


def replace_block(text: str, name: str, lines: list[str]) -> str:
    begin, end = f"<!-- {name} results: begin -->\n", f"<!-- {name} results: end -->"
    before, _, rest = text.partition(begin)
    if (text.count(begin), text.count(end), rest.count(end)) != (1, 1, 1):
        raise ValueError(f"it must have one pair of '{name} results' comments")
    return before + begin + "\n".join(lines or [NOT_MEASURED]) + "\n" + end + rest.partition(end)[2]


def publish(results: Results, root: pathlib.Path) -> None:
    """Rewrites every block below `root`, so that no figure of other results remains. An error changes no file."""
    if results.setup.is_quick:
        raise ValueError("the results of --quick cannot be published. Measure again without it.")
    incomplete = list_incomplete_groups(results)
    results = dataclasses.replace(results, samples=[s for s in results.samples if s.group not in incomplete])
    if not results.samples:
        raise ValueError("no group has results for all of its servers, so there is nothing to publish")
    texts = {name: (root / name).read_text() for name in BLOCKS}
    for name, blocks in BLOCKS.items():
        for block, format_block in blocks.items():
            try:
                texts[name] = replace_block(texts[name], block, format_block(results))
            except ValueError as error:
                raise ValueError(f"cannot update {name}: {error}") from error
    if drawing := chart.draw_chart(results):
        texts[CHART] = drawing
    else:
        (root / CHART).unlink(missing_ok=True)
    for name, text in texts.items():
        (root / name).write_text(text)
