#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A replicated table or a kind of request that is left out does not compile: rows_test.py ROOT COMPILER."""
import pathlib
import subprocess
import sys
import tempfile

ROOT, COMPILER = pathlib.Path(sys.argv[1]), sys.argv[2]
# A header as it is included, its folder, and the end of its list.
TABLES = ("kernel/state/store_format.h", ".", "  kTableEnd\n")
REQUESTS = ("keyway/kernel.h", "sdk/include", "  KW_REQ_END /*")
CASES = [
    (TABLES, "kernel/state/tables.cc", "a replicated table has no row"),
    (TABLES, "host/offline/state_import.cc", "a replicated table is not restored from a backup"),
    (REQUESTS, "kernel/service/verbs.cc", "a kind of request has no row"),
]


def errors_with_one_more(header, folder, end, source):
    text = (ROOT / folder / header).read_text()
    assert text.count(end) == 1, f"{header} does not end its list with {end!r}"
    with tempfile.TemporaryDirectory() as overlay:
        changed = pathlib.Path(overlay, header)
        changed.parent.mkdir(parents=True)
        changed.write_text(text.replace(end, f"  kForgotten,\n{end}"))
        includes = [f"-I{path}" for path in (overlay, ROOT, ROOT / "sdk/include", ROOT / "sdk/cpp", ROOT / "lib/release")]
        command = [COMPILER, "-std=c++23", "-fsyntax-only", *includes, ROOT / source]
        return subprocess.run(command, capture_output=True, text=True).stderr


def main():
    faults = 0
    for names, source, complaint in CASES:
        errors = errors_with_one_more(*names, source)
        if not any("error" in line and complaint in line for line in errors.splitlines()):
            print(f"{source} does not say {complaint!r} when {names[0]} has one more:\n{errors}")
            faults += 1
    return 1 if faults else 0


sys.exit(main())
