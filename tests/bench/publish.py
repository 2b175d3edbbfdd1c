# SPDX-License-Identifier: Apache-2.0
"""Writes results into the generated blocks of the manual and the README, and draws the README's chart."""

import dataclasses
import pathlib
from collections.abc import Callable

import chart
import headlines
import tables
import task_tables
from consistent_reads import format_consistent_reads
from groups import GROUPS
from results import Results
from returning_member import format_returns
from sections import Section, merge_sections, split_sections

README = "README.md"
PAGE = "docs/reference/benchmarks.md"
CHART = "docs/reference/benchmarks.svg"
FAILOVER_CONDITION = "That failover needs closed connections. A frozen or lost leader takes at least 250 ms."
# Returns the tables of a block, each with its title and notes. A table without samples has no lines.
ListTables = Callable[[Results], list[list[str]]]


def combine(*formatters: Callable[[Results], list[str]]) -> ListTables:
    return lambda results: [format_table(results) for format_table in formatters]


BLOCKS: dict[str, dict[str, ListTables]] = {
    "docs/operate/sizing.md": {
        "sizing": combine(tables.format_sizes),
        "small": combine(tables.format_small_cluster),
        "large": task_tables.list_large_tables,
    },
    PAGE: {
        "workload": combine(tables.format_kubernetes),
        "requests": combine(tables.format_requests),
        "faults": combine(tables.format_faults),
        "cluster": combine(tables.format_cluster),
        "reads": combine(format_consistent_reads),
        "return": combine(format_returns),
        "quiet": combine(tables.format_quiet),
        "interfaces": combine(tables.format_interfaces),
        "sustained": combine(tables.format_sustained),
        "operator": task_tables.list_operator_tables,
        "split": combine(tables.format_split),
        "recovery": combine(tables.format_recovery),
    },
}
PRINTED_BLOCKS = [
    *BLOCKS[PAGE].values(),
    task_tables.list_large_tables,
    combine(tables.format_memory, tables.format_engines, tables.format_compression),
]


def format_all(results: Results) -> list[str]:
    """Returns the command's output, which also has the groups that no page shows."""
    printed = [table for list_tables in PRINTED_BLOCKS for table in list_tables(results)]
    return tables.join_paragraphs(*printed, [tables.format_label(results)])


def list_incomplete_groups(results: Results) -> list[str]:
    """Returns the groups that have samples, but lack a server of their comparison."""
    return [
        name
        for name, group in GROUPS.items()
        if results.select(name) and not all(results.select(name, server) for server in group.compared)
    ]


def split_at_block(text: str, name: str) -> tuple[str, str, str]:
    """Returns the text before the block's content, the content, and the text after it."""
    begin, end = f"<!-- {name} results: begin -->\n", f"<!-- {name} results: end -->"
    before, _, rest = text.partition(begin)
    if (text.count(begin), text.count(end), rest.count(end)) != (1, 1, 1):
        raise ValueError(f"it must have one pair of '{name} results' comments")
    content, _, after = rest.partition(end)
    return before + begin, content, end + after


def read_block(text: str, name: str) -> str:
    return split_at_block(text, name)[1]


def replace_block(text: str, name: str, lines: list[str]) -> str:
    before, _, after = split_at_block(text, name)
    return before + "".join(f"{line}\n" for line in lines) + after


def list_comparisons(page: str) -> list[headlines.Comparison]:
    sections = [section for block in BLOCKS[PAGE] for section in split_sections(read_block(page, block))]
    return headlines.list_comparisons(sections)


def format_readme(page: str) -> list[str]:
    """The chart is the only place of the figures. Its alternative text leads to the tables."""
    rows = list_comparisons(page)
    verdicts = [row.verdict for row in rows]
    summary = (
        f"Of {len(rows)} measurements, Keyway is better than etcd in {verdicts.count('better')} "
        f"and worse in {verdicts.count('worse')}. The benchmarks page has them as tables."
    )
    builds = " and ".join(dict.fromkeys(row.build for row in rows))
    sustained = headlines.describe_sustained_sizes(split_sections(read_block(page, "sustained")))
    return tables.join_paragraphs(
        [f"![{summary}]({CHART})"] if rows else [],
        [FAILOVER_CONDITION, f"The chart shows {builds}."] if rows else [],
        [*sustained, f"See the [rule for sustained load]({PAGE}#sustained-load)."] if sustained else [],
    )


def update_block(text: str, block: str, new_tables: list[list[str]], label: str) -> str:
    new = [Section([*table, "", label]) for table in new_tables if table]
    for section in new:
        headlines.find_build(section)  # Refuses a build that does not know its commit.
    merged = merge_sections(split_sections(read_block(text, block)), new, keeps_all_runs=block == "sustained")
    return replace_block(text, block, tables.join_paragraphs(*(section.lines for section in merged)))


def publish(results: Results, root: pathlib.Path) -> None:
    """Replaces the rows below `root` that `results` has measured. The other rows stay, with their own labels.

    An error changes no file.
    """
    if results.setup.is_quick:
        raise ValueError("the results of --quick cannot be published. Measure again without it.")
    incomplete = list_incomplete_groups(results)
    results = dataclasses.replace(results, samples=[s for s in results.samples if s.group not in incomplete])
    if not results.samples:
        raise ValueError("no group has results for all of its servers, so there is nothing to publish")
    texts = {name: (root / name).read_text() for name in (*BLOCKS, README)}
    label = tables.format_label(results)
    for name in texts:  # The README comes last, because it quotes the page.
        try:
            for block, list_tables in BLOCKS.get(name, {}).items():
                texts[name] = update_block(texts[name], block, list_tables(results), label)
            if name == README:
                texts[name] = replace_block(texts[name], "benchmark", format_readme(texts[PAGE]))
        except ValueError as error:
            raise ValueError(f"cannot update {name}: {error}") from error
    texts[CHART] = chart.draw_chart(list_comparisons(texts[PAGE]))
    for name, text in texts.items():
        (root / name).write_text(text)
