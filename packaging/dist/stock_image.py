# SPDX-License-Identifier: Apache-2.0
"""Decides whether the stock image can load a plugin, and which libraries the plugin must bring.

stock_image.toml describes the image, because a plugin's author need not have it.
"""

import dataclasses
import os
import re
import tomllib
from pathlib import Path

import elf
from spec import Refused

DESCRIPTION = tomllib.loads(Path(__file__).with_suffix(".toml").read_text())
MACHINES = {62: "x86_64", 183: "aarch64"}  # By the number in the ELF header.
SYSTEM_DIRECTORY = re.compile(r"(/usr)?/lib(64)?(/\w+-linux-gnu)?")


@dataclasses.dataclass
class Libraries:
    bundled: dict[str, Path]  # The package must contain these files of this machine.
    provided: list[str]  # The server's installation must have these, beside glibc.


def read_elf(file: Path, *flags: str) -> str:
    return str(elf.run("readelf", "--wide", *flags, file, env={**os.environ, "LC_ALL": "C"}))


def split_version(name: str) -> tuple[str, tuple[int, ...]]:
    """Splits a symbol version such as GLIBC_2.36 into its family and its numbers. Some have no numbers."""
    found = re.fullmatch(r"(.*?)_(\d+(?:[._]\d+)*)", name)
    return (found[1], tuple(map(int, re.split(r"[._]", found[2])))) if found else (name, ())


def list_needed_versions(file: Path) -> list[tuple[str, str]]:
    """Returns each symbol version that `file` requires, after the name of its library."""
    listing = read_elf(file, "--version-info").partition("Version needs section")[2]
    needed, library = [], ""
    for key, value in re.findall(r"(File|Name): (\S+)", listing):
        if key == "File":
            library = value
        else:
            needed.append((library, value))
    return needed


def is_in_image(library: str) -> bool:
    return library.startswith("ld-linux") or library in DESCRIPTION["libraries"]


def check_architecture(file: Path) -> None:
    with file.open("rb") as opened:
        header = opened.read(20)
    if not header.startswith(b"\x7fELF"):
        raise Refused(
            "this is not a shared library: give a plugin's library, or the directory of its sources"
        )
    is_64_bit_little_endian = header[4:6] == b"\2\1"
    machine = MACHINES.get(int.from_bytes(header[18:20], "little")) if is_64_bit_little_endian else None
    if machine is None:
        raise Refused("the plugin's architecture has no stock image: build it for x86_64 or aarch64")
    if machine != os.uname().machine:
        raise Refused(
            f"the plugin's architecture is {machine}, and this machine's is {os.uname().machine}: "
            f"package it on {machine}, where it can be loaded"
        )


def check_versions(file: Path) -> None:
    newest = {split_version(name)[0]: name for name in DESCRIPTION["versions"]}
    needed = sorted(list_needed_versions(file), key=lambda pair: split_version(pair[1]), reverse=True)
    for library, version in needed:
        family, numbers = split_version(version)
        if is_in_image(library) and (family not in newest or numbers > split_version(newest[family])[1]):
            has = f"at most {newest[family]}" if family in newest else "no such version"
            raise Refused(
                f"{file.name} needs {version} of {library}, but the stock image has {has}: build it on "
                f"{DESCRIPTION['system']} or an older system, or build your own image with `keywayctl dist build`"
            )


def check_provided(name: str, path: Path) -> None:
    """A process has one library of each name, so the plugin would get the server's instead of its own."""
    is_of_system = SYSTEM_DIRECTORY.fullmatch(str(path.resolve().parent))
    if not is_of_system and not name.startswith(elf.COMPILER_RUNTIME):
        raise Refused(
            f"the plugin uses {path}, which conflicts with the stock image's own {name}: link the "
            "system's library instead, or link yours statically"
        )


def sort_libraries(plugin: Path) -> Libraries:
    """Checks the plugin and the libraries that it must bring. It runs none of their code."""
    check_versions(plugin)
    found, _ = elf.needed_libraries([plugin])
    libraries, waiting = Libraries({}, []), [plugin]
    while waiting:
        file = waiting.pop()
        for name in re.findall(r"\(NEEDED\).*\[(.*)\]", read_elf(file, "--dynamic")):
            if name in libraries.bundled or name in libraries.provided:
                continue
            if "/" in name:
                raise Refused(
                    f"{file.name} needs {name} by its path: link that library with -Wl,-soname,NAME, and relink"
                )
            if (
                name not in found
            ):  # It is a part of glibc, or another name of a library that is already loaded.
                if not is_in_image(name):
                    raise Refused(f"{file.name} needs {name}, which the stock image lacks: relink without it")
            elif is_in_image(name):
                check_provided(name, found[name])
                libraries.provided.append(name)
            else:
                check_versions(found[name])
                libraries.bundled[name] = found[name]
                waiting.append(found[name])
    return libraries
