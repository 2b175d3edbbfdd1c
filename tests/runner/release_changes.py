# SPDX-License-Identifier: Apache-2.0
"""Tells the release check what has changed in the working tree since a commit."""

import re
import subprocess
from collections.abc import Sequence
from pathlib import Path

RECORDS = "tests/runner/release_records"
# The next four lists are pathspecs of git. The steps of the check rewrite these files.
RESULTS = (
    RECORDS,
    "docs/stability.md",
    "docs/reference/client-matrix.md",
    "docs/reference/upstream-tests.md",
    "tests/compat/client_matrix/etcd_outcomes.txt",
    "tests/mutants/*mutants.md",
    "tests/upstream/records",
)
# A change of these files outdates the result of a step.
SOURCES_AND_MANUAL = (".", *(f":!{path}" for path in RESULTS))
SOURCES = (*SOURCES_AND_MANUAL, ":!*.md")
# These files go into the shipped binaries and packages. The SDK ships its own tests and test helpers.
CODE_FOLDERS = ("host", "kernel", "lib", "plugins", "tools")
TEST_CODE = ("*_test.*", "*/testing/*", "*/tests/*", "*/web_test/*", "*/fixtures/*")
PRODUCT = (
    *(
        *CODE_FOLDERS,
        "sdk",
        "packaging",
        "cmake",
        "CMakeLists.txt",
        "CMakePresets.json",
        "Makefile",
        ":!*.md",
    ),
    *(f":!{folder}/{pattern}" for folder in CODE_FOLDERS for pattern in TEST_CODE),
)

# These files find the libraries and set the compiler options of every build.
SHARED_BUILD_FILES = tuple(f"cmake/Keyway{name}.cmake" for name in ("Dependencies", "Targets", "BuildTime"))
# The steps for other compilers, libraries and processors, with their own files and their package lists in the Makefile.
PLATFORMS = {
    "sim-compilers": ((), ("PACKAGES_CLANG", "WITH_CLANG")),
    "test-newest-libraries": (("tests/newest_libraries/run.sh", "sdk/cpp/keyway/dns/exchange.hpp"), ()),
    "test-debian13": (("tests/fresh-root.sh", "cmake/install-packages.sh", "CMakePresets.json"), ()),
    "image-arm64": (("packaging/arm64",), ("PACKAGES_ARM64", "LIBRARIES_ARM64")),
}
# The other CMake files mostly list sources. They count if the set of their libraries or compiler options changes.
CMAKE_FILES = ("*CMakeLists.txt", "*.cmake", ":!tests", ":!packaging")
LIBRARY_OR_OPTION = (
    r"(find_package|find_library|pkg_check_modules|option)\([^)]*|\B-(-param|std=|[fmOW])[-+=,_[:alnum:]]*"
)


def run_git(root: Path, *arguments: str) -> str:
    return subprocess.check_output(["git", *arguments], cwd=root, text=True).rstrip()


def list_uncommitted(root: Path, paths: Sequence[str]) -> list[str]:
    return run_git(root, "status", "--porcelain", "--untracked-files=all", "--", *paths).splitlines()


def has_changed(root: Path, commit: str, paths: Sequence[str]) -> bool:
    """A commit that the repository lacks counts as different."""
    command = ["git", "diff", "--quiet", commit, "--", *paths]
    return subprocess.call(command, cwd=root, stderr=subprocess.DEVNULL) != 0


def _list_libraries_and_options(root: Path, commit: str) -> set[str]:
    command = ["git", "grep", "-ohE", LIBRARY_OR_OPTION, commit, "--", *CMAKE_FILES]
    return set(subprocess.run(command, cwd=root, stdout=subprocess.PIPE, text=True).stdout.splitlines())


def _list_definitions(root: Path, commit: str, names: Sequence[str]) -> list[str]:
    """Returns these variables and rules of the Makefile, without the help text."""
    makefile = re.sub(r" ## .*", "", run_git(root, "show", f"{commit}:Makefile"))
    return sorted(re.findall(rf"(?m)^(?:{'|'.join(names)})(?:[ :].*)?$(?:\n\t.*)*", makefile))


def has_build_changed(root: Path, commit: str, step: str) -> bool:
    """Returns whether the build for a step of PLATFORMS is configured differently than at the commit."""
    files, variables = PLATFORMS[step]
    names = (step, "PACKAGES_BUILD", "define compile", *variables)
    return (
        has_changed(root, commit, (*SHARED_BUILD_FILES, *files, ":!*.md"))
        or _list_definitions(root, commit, names) != _list_definitions(root, "HEAD", names)
        or _list_libraries_and_options(root, commit) != _list_libraries_and_options(root, "HEAD")
    )
