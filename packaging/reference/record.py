# SPDX-License-Identifier: Apache-2.0
"""The recorded list of everything that programs may rely on. The tool only adds entries. A removal is made by hand."""

import pathlib
import re
from collections.abc import Iterable

from .model import Flag, Interface

PATH = pathlib.Path(__file__).with_name("interface.txt")
HEADER = """\
# The names that users' programs may rely on. Remove a line only as the compatibility rules in CONTRIBUTING.md allow,
# and put the upgrade step into CHANGELOG.md.
# `python3 packaging/make_reference.py` adds new names.
"""
REMOVAL_ADVICE = "restore the name, or remove it as the header of packaging/reference/interface.txt describes"


def list_flags(command: str, flags: Iterable[Flag]) -> set[str]:
    return {f"flag {command} {name}" for flag in flags for name in (flag.name, flag.short) if name}


def list_entries(interface: Interface) -> set[str]:
    entries = list_flags("keywayctl", interface.global_flags)
    entries |= list_flags("keywayd", interface.server_flags)
    entries |= list_flags("etcd", interface.etcd_flags)
    entries |= {f"flag etcd {name}" for name in interface.old_etcd_flags}
    for command in interface.commands:
        entries |= {f"command {command.path}", *list_flags(command.path, command.flags)}
    for owner, options in (interface.kernel_options | interface.plugin_options).items():
        for option in options:
            entries.add(f"option {owner}.{option.key}")
            if choices := re.fullmatch(r"enum\((.*)\)", option.type):
                entries |= {f"option {owner}.{option.key}={choice}" for choice in choices[1].split("|")}
    named: dict[str, Iterable[str]] = {
        "section": [*interface.kernel_options, *interface.plugin_sections],
        "plugin": interface.plugin_options,
        "rpc": interface.rpcs,
        "route": interface.routes,
        "metric": interface.metrics,
        "event": interface.events,
        "exit": [f"{program} {code}" for program, codes in interface.exit_codes.items() for code in codes],
    }
    return entries | {f"{kind} {name}" for kind, names in named.items() for name in names}


def read_entries() -> set[str]:
    return {line for line in PATH.read_text(encoding="utf-8").splitlines() if not line.startswith("#")}


def write_entries(entries: set[str]) -> None:
    PATH.write_text(HEADER + "".join(f"{entry}\n" for entry in sorted(entries)), encoding="utf-8")
