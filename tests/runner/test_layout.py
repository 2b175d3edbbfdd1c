# SPDX-License-Identifier: Apache-2.0
"""Every test file can be moved or deleted without breaking another one, or itself."""

import ast
import re

import pytest

from harness import paths

TESTS = paths.ROOT / "tests"


def list_imported_tests(source):
    names = []
    if not re.search(r"(?<!def )\btest_", source):  # Parsing every file would take seconds.
        return names
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import):
            names += [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            names += [node.module or "", *(alias.name for alias in node.names)]
    return [name for name in names if name.rpartition(".")[2].startswith("test_")]


@pytest.mark.parametrize(
    "source",
    ["import test_a", "from test_a import b", "from suite import test_a", "def f(): import suite.test_a"],
)
def test_every_form_of_import_is_found(source):
    assert list_imported_tests(source)


def test_no_file_imports_a_test_file():
    found = {file: list_imported_tests(file.read_text()) for file in TESTS.rglob("*.py")}
    assert not {file: names for file, names in found.items() if names}, "Move shared code into tests/harness."


def test_no_integration_test_depends_on_its_own_path():
    found = [file for file in (TESTS / "integration").rglob("test_*.py") if "__file__" in file.read_text()]
    assert not found, "Start from harness.paths.ROOT."
