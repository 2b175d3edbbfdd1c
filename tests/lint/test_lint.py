# SPDX-License-Identifier: Apache-2.0
"""Each linter accepts a clean new file and refuses the same file with one mistake."""

import contextlib
import shutil
import subprocess
import sys

import pytest

from harness import paths
from harness.busy_machine import LOW_PRIORITY

pytestmark = [pytest.mark.slow, pytest.mark.machine_network]

GO = 'package main\n\nimport "fmt"\n\nfunc main() { fmt.Printf("%d", 1) }\n'
RUST = "pub fn is_blank(text: &str) -> bool {\n    text.is_empty()\n}\n"
# The linter, a program that it needs, a file name, clean content, and the replacement that breaks it.
CASES = [
    (
        "clang-format",
        "clang-format-22",
        "new.c",
        "int Answer(void) { return 42; }\n",
        ("{ return", "{return"),
    ),
    ("clang-tidy", "clang-tidy-22", "new.cc", "int* FindNone() { return nullptr; }\n", ("nullptr", "0")),
    ("clang-tidy", "clang-tidy-22", "new.hpp", "inline int FindNone() { return 0; }\n", ("FindNone", "none")),
    ("ruff", "python3", "test_new.py", "import os\n\nprint(os.name)\n", ("os.name", "1")),
    ("mypy", "python3", "new.py", "COUNT: int = 1\n", ("1", '"one"')),
    ("shellcheck", "shellcheck", "new", '#!/bin/sh\nrm "$1"\n', ('"$1"', "$1")),
    ("clippy", "cargo-clippy", "new.rs", RUST, ("text.is_empty()", "text.len() == 0")),
    ("go vet", "python3", "new.go", GO, ("%d", "%s")),
    ("prettier", "npm", "new.css", "a {\n  color: red;\n}\n", ("  color", "color")),
    ("eslint", "npm", "page.js", 'document.body.textContent = "text";\n', ("textContent", "innerHTML")),
    ("tsc", "npm", "new.js", "/** @type {number} */\nexport const COUNT = 1;\n", ("1", '"one"')),
]


def lint(file):
    command = [*LOW_PRIORITY, sys.executable, paths.ROOT / "tests/lint/lint.py", file]
    # clang-tidy's run configures a build directory, which CI's own run of the linters may be using.
    with paths.lock("lint") if file.suffix in (".c", ".cc", ".hpp") else contextlib.nullcontext():
        return subprocess.run(command, capture_output=True, text=True)


@pytest.mark.parametrize("linter, program, name, clean, mistake", CASES, ids=[case[2] for case in CASES])
def test_a_mistake_in_a_new_file_fails(tmp_path, linter, program, name, clean, mistake):
    if shutil.which(program) is None:
        pytest.skip(f"{program} is not installed; `make lint` installs it")
    file = tmp_path / name
    file.write_text(clean)
    accepted = lint(file)
    assert accepted.returncode == 0, accepted.stdout + accepted.stderr

    file.write_text(clean.replace(*mistake))
    refused = lint(file)

    assert refused.returncode == 1
    assert f"{linter}: 1 files, FAILED" in refused.stdout
