# SPDX-License-Identifier: Apache-2.0
"""Copies source files of the product to a scratch folder, and adds the mutants' switches from patches/.

The patches are unified diffs. Their line numbers and counts are ignored, so a hunk can be edited by hand. Instead,
the context and the removed lines of a hunk must occur exactly once in the product's file. patch(1) and `git apply`
would choose the nearest of several matches, and a switch could move to another function unnoticed.
"""

import argparse
import sys
from dataclasses import dataclass, field
from pathlib import Path

FOLDER = Path(__file__).resolve().parent
ROOT = FOLDER.parents[2]
ADVICE = "Edit the patch to match the product. See 'Refresh a patch' in tests/mutants/kernel/README.md."


class PatchError(Exception):
    """A patch is malformed or does not fit the product."""


@dataclass
class Hunk:
    """One hunk. Each of its lines starts with a space, a minus or a plus."""

    origin: str  # The patch and the line of the hunk's header, for messages.
    file: str
    lines: list[str] = field(default_factory=list)


def parse_patch(name: str, text: str) -> list[Hunk]:
    """Returns the hunks of a patch. Any text between a `diff` line, or the start, and a hunk is a comment."""
    hunks: list[Hunk] = []
    file, is_in_hunk = "", False
    for number, line in enumerate(text.splitlines(), 1):
        if line.startswith(("diff ", "--- a/")):
            file, is_in_hunk = "", False
        elif line.startswith("+++ b/"):
            file, is_in_hunk = line.removeprefix("+++ b/"), False
        elif line.startswith("@@"):
            # A patched header would differ from the one that the simulator's libraries were compiled with.
            if not file.endswith(".cc"):
                raise PatchError(f"{name}:{number}: a hunk must follow a line `+++ b/FILE` of a .cc file")
            hunks.append(Hunk(f"{name}:{number}", file))
            is_in_hunk = True
        elif is_in_hunk:
            if line and line[0] not in " -+":
                raise PatchError(f"{name}:{number}: a hunk's line must start with a space, a minus or a plus")
            hunks[-1].lines.append(line or " ")
    return hunks


def find_hunk(hunk: Hunk, lines: list[str]) -> int:
    """Returns the index of the only place in `lines` that has the hunk's context and removed lines."""
    old = [line[1:] for line in hunk.lines if line[0] != "+"]
    places = [start for start in range(len(lines)) if lines[start : start + len(old)] == old]
    if len(places) > 1:
        raise PatchError(f"{hunk.origin}: the hunk matches {len(places)} places in {hunk.file}; add context")
    if not places:
        missing = "".join(f"\n  no such line: {line.strip()}" for line in old if line not in lines)
        raise PatchError(f"{hunk.origin}: the hunk does not match {hunk.file}{missing}")
    return places[0]


def apply_hunks(hunks: list[Hunk], text: str) -> str:
    """Returns `text` with the hunks applied. All hunks are matched against the unpatched text."""
    lines = text.splitlines()
    removed: set[int] = set()
    added_before: dict[int, list[str]] = {}
    for hunk in hunks:
        index = find_hunk(hunk, lines)
        for line in hunk.lines:
            if line[0] == "+":
                added_before.setdefault(index, []).append(line[1:])
                continue
            if line[0] == "-":
                if index in removed:
                    raise PatchError(f"{hunk.origin}: another hunk changes the same line; merge the two")
                removed.add(index)
            index += 1
    patched: list[str] = []
    for index, line in enumerate(lines):
        patched += added_before.get(index, [])
        if index not in removed:
            patched.append(line)
    return "\n".join([*patched, *added_before.get(len(lines), []), ""])


def patch_product() -> dict[str, str]:
    """Returns the patched text of each file that has a hunk, by its path from the repository's root."""
    by_file: dict[str, list[Hunk]] = {}
    for patch in sorted((FOLDER / "patches").glob("*.patch")):
        for hunk in parse_patch(str(patch.relative_to(ROOT)), patch.read_text()):
            by_file.setdefault(hunk.file, []).append(hunk)
    patched: dict[str, str] = {}
    failures: list[str] = []
    for file, hunks in by_file.items():
        try:
            patched[file] = apply_hunks(hunks, (ROOT / file).read_text())
        except FileNotFoundError:
            failures.append(f"{hunks[0].origin}: {file} does not exist")
        except PatchError as error:
            failures.append(str(error))
    if failures:
        raise PatchError("\n".join([*failures, ADVICE]))
    return patched


def write_copies(scratch: Path, files: list[str]) -> None:
    """Writes the copies. An unchanged copy keeps its modification time, so it is not compiled again."""
    patched = patch_product()
    if unused := sorted(patched.keys() - set(files)):
        raise PatchError(
            f"{', '.join(unused)}: patched, but not compiled with the mutants. "
            "Add the library to tests/mutants/kernel/CMakeLists.txt."
        )
    for file in files:
        text = patched[file] if file in patched else (ROOT / file).read_text()
        copy = scratch / file
        if not copy.exists() or copy.read_text() != text:
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.write_text(text)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("scratch", type=Path, help="the folder for the copies")
    parser.add_argument("files", nargs="+", help="the files to copy, relative to the repository's root")
    arguments = parser.parse_args()
    try:
        write_copies(arguments.scratch, arguments.files)
    except PatchError as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()
