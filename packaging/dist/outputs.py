# SPDX-License-Identifier: Apache-2.0
"""Moves finished results into place, and records whether that has changed anything."""

import dataclasses
import filecmp
from pathlib import Path


def is_same(first: Path, second: Path) -> bool:
    """Compares two files or directory trees by their names, bytes and executable bits."""
    if first.is_symlink() or second.is_symlink():
        return False
    if first.is_dir() and second.is_dir():
        names = {path.name for folder in (first, second) for path in folder.iterdir()}
        return all(is_same(first / name, second / name) for name in names)
    if not first.is_file() or not second.is_file() or (first.stat().st_mode ^ second.stat().st_mode) & 0o100:
        return False
    return filecmp.cmp(first, second, shallow=False)


@dataclasses.dataclass
class Outputs:
    files: list[Path] = dataclasses.field(default_factory=list)  # The results that the command prints.
    fields: dict[str, str] = dataclasses.field(default_factory=dict)  # Further fields of its JSON result.
    has_changed: bool = False

    def move(self, finished: Path, target: Path) -> None:
        """Renames a file or a directory, so that a reader of the previous one is not disturbed.

        A replaced directory is left beside `finished`, which must be in a temporary directory.
        """
        if is_same(finished, target):
            return
        self.has_changed = True
        target.parent.mkdir(parents=True, exist_ok=True)
        if finished.is_dir() and target.exists():
            target.rename(finished.with_name("replaced"))
        finished.replace(target)

    def publish(self, finished: Path, folder: Path) -> None:
        self.move(finished, folder / finished.name)
        self.files.append(folder / finished.name)

    def write_text(self, file: Path, text: str) -> None:
        if not file.is_file() or file.read_bytes() != text.encode():
            self.has_changed = True
            file.write_bytes(text.encode())
