# SPDX-License-Identifier: Apache-2.0
"""Every published table names the build on which it was measured."""

import re

from harness import paths
from harness.build_label import BUILD_PATTERN

PAGES = [paths.ROOT / "README.md", *sorted((paths.ROOT / "docs").rglob("*.md"))]
# A block of results, or the rest of a page. The generated references have no measurements.
RESULTS = re.compile(
    r"<!-- \w+ results: begin -->(.*?)<!-- \w+ results: end -->|<!-- `make client-matrix` generates(.*)",
    re.DOTALL,
)
COMMIT_CELL = r"\| [0-9a-f]{8,}(-dirty)? \|$"


def names_its_build(block: str) -> bool:
    """The block has a label, or each of its rows ends with a commit."""
    rows = [line for line in block.splitlines() if line.startswith("|")][2:]
    return bool(
        re.search(BUILD_PATTERN, block) or (rows and all(re.search(COMMIT_CELL, row) for row in rows))
    )


def test_a_release_alone_is_no_label() -> None:
    table = "| Test | Commit |\n| --- | --- |\n| a | 0123abcd |\n"

    assert names_its_build(table) and names_its_build("Measured with Keyway 0.8.0 (commit 0123456789ab).")
    assert not names_its_build(f"{table}| b | - |\n") and not names_its_build("Measured with Keyway 0.7.0.")


def test_every_generated_block_of_results_names_its_build() -> None:
    blocks = [(page.name, "".join(match)) for page in PAGES for match in RESULTS.findall(page.read_text())]

    assert {"README.md", "benchmarks.md", "sizing.md", "client-matrix.md", "upstream-tests.md"} <= dict(
        blocks
    ).keys()
    assert [(name, block[:80]) for name, block in blocks if not names_its_build(block)] == []


def test_no_figure_comes_from_an_unnamed_build() -> None:
    assert [page.name for page in PAGES if re.search(r"development\s+build", page.read_text())] == []
