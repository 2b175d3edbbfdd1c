#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Checks that the shipped programs and plugins are hardened: hardening_test.py BUILD."""

import json
import pathlib
import platform
import re
import subprocess
import sys

PROGRAMS = ("keywayd", "keywayctl", "keyway-etcd", "keyway-plugin-test")
CONTROL_FLOW = {"x86_64": ["-fcf-protection=full"], "aarch64": ["-mbranch-protection=standard"]}
CODE_OPTIONS = [
    "-fstack-protector-strong",
    "-fstack-clash-protection",
    *CONTROL_FLOW.get(platform.machine(), []),
]
MACROS = ["-D_GLIBCXX_ASSERTIONS", "-D_FORTIFY_SOURCE=2"]
PROPERTIES = {
    "position-independent code": r"Type:\s+DYN",
    "read-only relocations": r"GNU_RELRO",
    "immediate binding": r"BIND_NOW|Flags:.* NOW",
    "a stack that is not executable": r"GNU_STACK.* RW ",
    "a build ID": r"Build ID: [0-9a-f]{40}",
    "stack canaries": r"__stack_chk_fail",
    "the C++ library's assertions": r"__glibcxx_assert_fail",
}


def check_file(file):
    command = ["readelf", "--wide", "--file-header", "--segments", "--dynamic", "--dyn-syms", "--notes", file]
    text = subprocess.check_output(command, text=True)
    yield from (
        f"{file} lacks {name}" for name, pattern in PROPERTIES.items() if not re.search(pattern, text)
    )
    if " pthread_cond_timedwait@" in text:
        yield f"{file} times a wait by the wall clock, which can be set back"
    # A small plugin may call no function that has a fortified version.
    if file.name in PROGRAMS and not re.search(r" __\w+_chk@", text):
        yield f"{file} calls no fortified function"
    # gcc records the options of each unit in its debug information.
    for options in re.findall(rb"GNU C[+\d]+ [^\0]* -g1 [^\0]*", file.read_bytes()):
        yield from (
            f"{file} has code without {flag}" for flag in CODE_OPTIONS if flag.encode() not in options
        )


def check_commands(build):
    """A file's symbols show only that some of its units are hardened."""
    for entry in json.loads((build / "compile_commands.json").read_text()):
        missing = {*CODE_OPTIONS, *MACROS} - set(entry["command"].split())
        yield from (f"{entry['file']} is compiled without {flag}" for flag in missing)


def main(build):
    files = [file for file in (build / "bin").iterdir() if file.name in PROGRAMS]
    plugins = sorted((build / "lib/keyway/plugins").glob("*.so"))
    if not files or not plugins:
        sys.exit(f"{build} has no program or no plugin")
    faults = [*check_commands(build), *(fault for file in files + plugins for fault in check_file(file))]
    if not (build / "left-out.txt").read_text().strip():
        faults += [f"{build}/bin lacks {name}" for name in PROGRAMS if build / "bin" / name not in files]
    if faults:
        sys.exit("\n".join(faults))
    print(f"{len(files)} programs and {len(plugins)} plugins are hardened")


main(pathlib.Path(sys.argv[1]))
