# SPDX-License-Identifier: Apache-2.0
"""Finds the crates that are linked into a Rust plugin, for the bill of materials."""

import dataclasses
import os
import re
from pathlib import Path

from elf import run

CRATE_LINE = re.compile(r"(?m)^(\S+) v(\S+)(?: \((.*)\))?\t(.*)\t(.*?)(?: \(\*\))?$")
# Panic messages name the source files of a registry's crates.
SOURCE_PATH = re.compile(
    rb"/registry/src/[\w.-]+/([\w-]+?)-(\d+\.\d+\.\d+(?:[-+][\w.+-]+)?)/",
)
LICENSE_FILE = re.compile(r"(?i)(un)?licen[cs]e|copying|copyright|notice")


@dataclasses.dataclass(frozen=True, order=True)
class Crate:
    name: str
    version: str
    license: str = ""  # An SPDX expression, if the crate declares one.
    is_from_registry: bool = True
    license_files: tuple[Path, ...] = ()


def find_license_files(name: str, version: str, place: str) -> tuple[Path, ...]:
    registries = Path(os.environ.get("CARGO_HOME") or os.path.expanduser("~/.cargo"), "registry/src")
    folders = [Path(place)] if place.startswith("/") else sorted(registries.glob(f"*/{name}-{version}"))[:1]
    files = (file for folder in folders for file in folder.iterdir())
    return tuple(sorted(file for file in files if file.is_file() and LICENSE_FILE.match(file.name)))


def list_from_project(project: Path, library: Path) -> list[Crate]:
    """Asks Cargo after the build. Build scripts, macros and tests are not in the library."""
    flags = ["--edges=normal,no-proc-macro", "--prefix=none", "--no-dedupe", "--format={p}\t{l}\t{lib}"]
    listing = run("cargo", "tree", "--color=never", *flags, cwd=project)
    # A workspace has one paragraph for each member, which starts with that member.
    trees = [CRATE_LINE.findall(paragraph) for paragraph in listing.split("\n\n")]
    own = [tree for tree in trees if tree and f"lib{tree[0][4].replace('-', '_')}.so" == library.name]
    return sorted(
        Crate(name, version, text.replace("/", " OR "), not place, find_license_files(name, version, place))
        for name, version, place, text, _ in {row for tree in own or trees for row in tree}
    )


def list_from_library(library: Path) -> list[Crate]:
    """Returns only the crates that have left a path in the file."""
    found = set(SOURCE_PATH.findall(library.read_bytes()))
    return sorted(Crate(name.decode(), version.decode()) for name, version in found)


def find_standard_library(library: Path) -> Crate | None:
    """Returns None unless the file has Rust code."""
    data = library.read_bytes()
    version = re.search(rb"rustc version (\d[\w.-]*)", data)
    if not version and not re.search(rb"library/core/src/\w+\.rs", data):
        return None
    return Crate("rust-std", version[1].decode() if version else "NOASSERTION", "MIT OR Apache-2.0", False)


def list_crates(library: Path, project: Path | None) -> list[Crate]:
    """`project` is the directory from which the library was built, if it is known."""
    standard = find_standard_library(library)
    if project and (project / "Cargo.toml").exists():
        found = list_from_project(project, library)
    else:
        found = list_from_library(library) if standard else []
    return [*found, standard] if standard else found
