# SPDX-License-Identifier: Apache-2.0
"""CI lints every file that a change can affect, and no other C++ file."""

import os
import subprocess

import changes
import pytest

FILES = {
    "Makefile": "PACKAGES_LINT = a \\\n\tb\nPACKAGES_TEST = c\n",
    "one/CMakeLists.txt": "add_library(one user.cc)\ntarget_compile_definitions(one\n  PRIVATE A)\n",
    "one/deep.h": "",
    "one/older.h": '#include "deep.h"\n',
    "two/user.cc": '#include "one/older.h"\n',
    "one/sub/codec/wire.h": "",
    "two/other.cc": '#include <vector>\n#include "codec/wire.h"\n',
    "two/a.py": "",
    "two/b.py": "",
    "two/c.sh": "",
}
NEW = [
    "one/deep.h",
    "two/user.cc",
    "two/other.cc",
    "two/a.py",
    "two/b.py",
    "two/c.sh",
]  # older.h is not linted.


@pytest.fixture
def root(tmp_path):
    for name, text in FILES.items():
        write(tmp_path / name, text)
    script = (
        "git init -q && git add . && git -c user.name=test -c user.email=test@localhost commit -qm release"
    )
    subprocess.run(["sh", "-c", script], cwd=tmp_path, env={"PATH": os.environ["PATH"]}, check=True)
    return tmp_path


def write(file, text):
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text)


def select(root, commit="HEAD"):
    files = [root / name for name in NEW if (root / name).exists()]
    return [str(file.relative_to(root)) for file in changes.select_files(root, commit, files)]


@pytest.mark.parametrize(
    ("name", "text", "expected"),
    [
        ("README.md", "text", []),
        ("two/other.cc", "int a;", ["two/other.cc"]),
        ("one/deep.h", "int a;", ["one/deep.h", "two/user.cc"]),
        ("one/sub/codec/wire.h", "int a;", ["two/other.cc"]),
        ("two/CMakeLists.txt", "include_directories(a)", NEW[1:3]),
        ("one/older.h", "int a;", ["two/user.cc"]),
        ("one/CMakeLists.txt", FILES["one/CMakeLists.txt"] + "add_test(a)", []),
        (
            "one/CMakeLists.txt",
            FILES["one/CMakeLists.txt"].replace(" A)", " B)"),
            NEW[:3],
        ),
        ("cmake/a.cmake", "add_compile_options(-Wall)", NEW[:3]),
        (".clang-tidy", "Checks: a", NEW[:3]),
        ("lib/a.proto", "message A {}", NEW[:3]),
        ("two/a.py", "a = 1", ["two/a.py", "two/b.py"]),
        ("ruff.toml", "line-length = 1", ["two/a.py", "two/b.py"]),
        ("two/c.sh", "true", ["two/c.sh"]),
        ("Makefile", FILES["Makefile"].replace("= c", "= d"), []),
        ("Makefile", FILES["Makefile"].replace("\tb", "\td"), NEW),
        ("tests/lint/lint.py", "", NEW),
    ],
)
def test_a_change_selects_the_files_that_it_can_affect(root, name, text, expected):
    write(root / name, text)
    assert select(root) == expected


def test_a_deleted_header_selects_its_includers(root):
    (root / "one/deep.h").unlink()
    assert select(root) == ["two/user.cc"]


def test_a_clone_without_the_release_lints_everything(root):
    assert select(root, "0123abcd") == NEW
