# SPDX-License-Identifier: Apache-2.0
"""Stores the last full run of each suite, and generates the manual's table from these records."""

import dataclasses
import json
from collections.abc import Iterable
from pathlib import Path

from harness import paths
from upstream.suite import Result

RECORDS = Path(__file__).with_name("records")
PAGE = paths.ROOT / "docs" / "reference" / "upstream-tests.md"
BEGIN, END = "<!-- upstream results: begin -->\n", "<!-- upstream results: end -->\n"


@dataclasses.dataclass
class Record:
    commit: str  # The commit that the tested server reports.
    result: Result


def save_record(record: Record, folder: Path = RECORDS) -> bool:
    """Stores the record and returns true, unless the run left out tests."""
    if not record.result.is_full():
        return False
    folder.mkdir(exist_ok=True)
    (folder / f"{record.result.suite}.json").write_text(
        json.dumps(dataclasses.asdict(record), indent=1) + "\n"
    )
    return True


def read_record(suite: str, folder: Path = RECORDS) -> Record | None:
    file = folder / f"{suite}.json"
    if not file.exists():
        return None
    fields = json.loads(file.read_text())
    return Record(fields["commit"], Result(**fields["result"]))


def format_table(suites: Iterable[str], folder: Path = RECORDS) -> str:
    lines = [
        "| Suite | Module | Passed | Skipped | Failed on both | Failed only on Keyway | Keyway's commit |",
        "| --- | --- | ---: | ---: | ---: | ---: | --- |",
    ]
    for suite in suites:
        if (record := read_record(suite, folder)) is None:
            lines.append(f"| `{suite}` | No full run is recorded. | | | | | |")
            continue
        result = record.result
        groups = (result.passed, result.skipped, result.failed_on_both, result.failed_only_on_keyway)
        counts = " | ".join(str(len(group)) for group in groups)
        lines.append(f"| `{suite}` | `{result.module}` {result.version} | {counts} | {record.commit} |")
    return "\n".join([*lines, ""])


def format_page(suites: Iterable[str]) -> str:
    page = PAGE.read_text()
    return page.partition(BEGIN)[0] + BEGIN + format_table(suites) + END + page.partition(END)[2]
