# SPDX-License-Identifier: Apache-2.0
"""Strips programs and libraries, and keeps their symbols in files that addr2line and gdb find by build ID."""

import os
import re
from pathlib import Path

from elf import run
from outputs import Outputs

FOLDER = "symbols"


def strip(file: Path, root: Path) -> None:
    """Strips `file` of the distribution in `root`, and puts its symbols into a folder beside `root`."""
    listing = run("readelf", "--wide", "--sections", "--notes", file, env={**os.environ, "LC_ALL": "C"})
    found = re.search(r"Build ID: ([0-9a-f]{2})([0-9a-f]+)", listing)
    name = f".build-id/{found[1]}/{found[2]}" if found else f"{root.name}/{file.relative_to(root)}"
    kept = root.parent / FOLDER / f"{name}.debug"
    # A file that was stripped before must not replace the symbols that an earlier build has kept.
    if " SYMTAB " not in listing:
        return
    if not kept.exists():
        kept.parent.mkdir(parents=True, exist_ok=True)
        run("strip", "--only-keep-debug", file, "-o", kept)
        kept.chmod(0o644)
    run("strip", "--strip-unneeded", file)


def publish(root: Path, output: Path, outputs: Outputs) -> None:
    """Adds the symbols of `root` to those of earlier builds in `output`, because members may still run these builds."""
    for file in sorted((root.parent / FOLDER).rglob("*.debug")):
        outputs.move(file, output / file.relative_to(root.parent))
