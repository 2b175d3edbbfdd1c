# SPDX-License-Identifier: Apache-2.0
"""Reads and merges the published tables.

A generated block consists of sections. A section has an optional title, tables and notes, and ends with a label: one
line that names the build and the machine.
"""

import dataclasses
import re
from collections.abc import Sequence

LABEL_START = "Measured with "


@dataclasses.dataclass(frozen=True)
class TableRow:
    line_number: int
    name: str  # The cells of the text columns, separated by " / ".
    cells: dict[str, str]  # By the column's heading.


@dataclasses.dataclass(frozen=True)
class Section:
    lines: list[str]

    @property
    def title(self) -> str:
        return "" if self.lines[0].startswith("|") else self.lines[0]

    @property
    def label(self) -> str:
        return self.lines[-1]

    def list_rows(self) -> list[TableRow]:
        """A row that starts with "The same" or with an empty cell also gets the name of the row that it continues."""
        rows: list[TableRow] = []
        table: list[list[str]] = []
        subject = ""
        for number, line in enumerate(self.lines):
            if not line.startswith("|"):
                table = []
                continue
            cells = [cell.strip() for cell in line.strip("|").split("|")]
            table.append(cells)
            if len(table) <= 2:
                continue
            header, rule = table[:2]
            names = [cell for cell, dashes in zip(cells, rule, strict=True) if not dashes.endswith(":")]
            if names[0] and not names[0].startswith("The same"):
                subject = names[0]
            else:
                names.insert(0, subject)
            rows.append(
                TableRow(number, " / ".join(filter(None, names)), dict(zip(header, cells, strict=True)))
            )
        return rows

    def remove_rows(self, line_numbers: set[int]) -> Section:
        text = "".join(f"{line}\n" for number, line in enumerate(self.lines) if number not in line_numbers)
        return Section(re.sub(r"(?m)^\|.*\n\|[-:| ]+\n\n", "", text).splitlines())  # Drops emptied tables.


def split_sections(block: str) -> list[Section]:
    """Raises ValueError if the block ends with figures that have no label."""
    sections: list[Section] = []
    lines: list[str] = []
    for line in block.splitlines():
        if line or lines:
            lines.append(line)
        if line.startswith(LABEL_START):
            sections.append(Section(lines))
            lines = []
    if lines:
        raise ValueError(f"'{lines[0]}' is not followed by a line that starts with '{LABEL_START}'")
    return sections


def merge_sections(old: Sequence[Section], new: Sequence[Section], keeps_all_runs: bool) -> list[Section]:
    """Returns the new sections, followed by the old rows that were not measured again.

    With `keeps_all_runs`, a new row replaces only an earlier copy of itself.
    """

    def identify(section: Section, row: TableRow) -> tuple[str, ...]:
        return (section.label, *row.cells.values()) if keeps_all_runs else (section.title, row.name)

    measured = {identify(section, row) for section in new for row in section.list_rows()}
    remainders = [
        section.remove_rows(
            {row.line_number for row in section.list_rows() if identify(section, row) in measured}
        )
        for section in old
    ]
    return [*new, *(section for section in remainders if section.list_rows())]
