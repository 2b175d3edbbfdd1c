# SPDX-License-Identifier: Apache-2.0
"""Writes results into the generated blocks of the manual and the README, and draws the README's chart."""

import dataclasses
import pathlib
import re
from collections.abc import Sequence

import chart
import tables
import task_tables
from groups import GROUPS
from results import Results

NOT_MEASURED = "This release has no published measurement here."
PAGE = "docs/reference/benchmarks.md"
CHART = "docs/reference/benchmarks.svg"
# The groups that take long, with their blocks. The first block is the one that can name its own build and machine.
KEEPABLE = {
    "quiet": ("quiet", "small"),
    "sustained": ("sustained",),
    "operator": ("operator",),
    "large": ("large",),
    "split": ("split",),
}
OWN_SOURCE = "These figures are from"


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
    PAGE: {
        "setup": tables.format_setup,
        "benchmark": tables.format_main,
        "cluster": tables.format_cluster,
        "quiet": tables.format_quiet,
        "sustained": tables.format_sustained,
        "operator": task_tables.format_operator,
        "split": tables.format_split,
    },
}
PRINTED_SECTIONS = [
    *BLOCKS[PAGE].values(),
    tables.format_memory,
    tables.format_engines,
    tables.format_compression,
]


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


def read_block(text: str, name: str) -> str:
    return text.partition(f"<!-- {name} results: begin -->\n")[2].partition(f"<!-- {name} results: end -->")[
        0
    ]


def quote_tasks(page: str) -> list[str]:
    """Returns the README's sentences on the first backup and the sustained size of the benchmarks page.

    They come from the page instead of the samples, so that they also follow a block that was kept.
    """
    operator, sustained = read_block(page, "operator"), read_block(page, "sustained")
    # A table has its conditions, a blank line, and then its rows.
    backup = re.search(
        r"^(.+)\. A pair of figures is Keyway / etcd:\n\n(?:\|.*\n)*?\| Backup +\| +([\d.,]+)[^|]*\| +([\d.,]+)",
        operator,
        re.MULTILINE,
    )
    lines = [f"A backup of {backup[1]} took {backup[2]} s, and etcd's {backup[3]} s."] if backup else []
    lines += re.findall(r"(?m)^One member with .* sustained .*$", sustained)
    if lines and OWN_SOURCE in operator + sustained:
        lines.append(f"These runs have [their own builds and machines]({PAGE}#sustained-load).")
    return lines


def list_kept_blocks(texts: dict[str, str], groups: Sequence[str]) -> list[str]:
    """Raises ValueError for a block that would appear to have the setup of the new results."""
    for group in groups:
        if not any(OWN_SOURCE in read_block(text, KEEPABLE[group][0]) for text in texts.values()):
            raise ValueError(
                f"cannot keep the figures of '{group}', which do not name their build and machine. "
                f"End their block with a sentence that starts with '{OWN_SOURCE}', or measure them again."
            )
    return [block for group in groups for block in KEEPABLE[group]]


def publish(results: Results, root: pathlib.Path, kept_groups: Sequence[str] = ()) -> None:
    """Rewrites every block below `root`, so that only `kept_groups` retain figures of other results.

    An error changes no file.
    """
    if results.setup.is_quick:
        raise ValueError("the results of --quick cannot be published. Measure again without it.")
    incomplete = list_incomplete_groups(results)
    results = dataclasses.replace(results, samples=[s for s in results.samples if s.group not in incomplete])
    if not results.samples:
        raise ValueError("no group has results for all of its servers, so there is nothing to publish")
    texts = {name: (root / name).read_text() for name in BLOCKS}
    kept = list_kept_blocks(texts, kept_groups)

    def update(name: str, block: str, lines: list[str]) -> None:
        try:
            texts[name] = replace_block(texts[name], block, lines)
        except ValueError as error:
            raise ValueError(f"cannot update {name}: {error}") from error

    for name, blocks in BLOCKS.items():
        for block, format_block in blocks.items():
            if block not in kept:
                update(name, block, format_block(results))
    update("README.md", "tasks", quote_tasks(texts[PAGE]))
    if drawing := chart.draw_chart(results):
        texts[CHART] = drawing
    else:
        (root / CHART).unlink(missing_ok=True)
    for name, text in texts.items():
        (root / name).write_text(text)
