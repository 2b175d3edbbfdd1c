# SPDX-License-Identifier: Apache-2.0
"""Runs lint.py on the files that the changes since the latest release can affect."""

import re
import subprocess
import sys
from collections.abc import Callable, Iterable
from pathlib import Path

import lint

from harness import paths, releases

# A change of one of these files can change any linter's findings.
SHARED_FILES = ("tests/lint/lint.py", "tests/lint/baseline-files.txt")
LINTER_PACKAGES = r"(?m)^(?:PACKAGES_LINT|PACKAGES_CLANG|CLANG_SUFFIX) .*(?:\n\t.*)*"
# The linters of these languages follow imports, and are fast. So one changed file selects all files of its language.
LANGUAGES: list[tuple[Callable[[Path], bool], str]] = [
    (lint.is_python, r".*\.pyi?|ruff\.toml|tests/(lint/)?requirements\.txt"),
    (lint.is_shell, r".*\.(ba)?sh"),
    (lambda file: file.suffix == ".rs", r".*\.rs|.*Cargo\.(toml|lock)"),
    (lambda file: file.suffix == ".go", r".*\.go|.*go\.(mod|sum)"),
    (lint.is_web_source, r".*\.(m?js|ts|css|html)|tests/lint/node/.*"),
]
ALL_C_FILES = r"\.clang-(format|tidy)|CMakePresets\.json|.*\.proto|.*\.(h|hpp)\.in"
# These commands of CMake can change how an unchanged file compiles.
COMPILE_COMMANDS = r"\b(?:\w*(?:compile_\w+|include_directories|link_libraries|source_files_properties)\(|set\(CMAKE_(?:C|CXX)_)[^)]*"


def read_git(root: Path, *arguments: str) -> str:
    return subprocess.check_output(["git", *arguments], cwd=root, text=True, stderr=subprocess.DEVNULL)


def list_changed_names(root: Path, commit: str) -> set[str]:
    """Includes deleted, uncommitted and untracked files."""
    names = read_git(root, "diff", "-z", "--name-only", "--no-renames", commit)
    names += read_git(root, "ls-files", "-z", "--others", "--exclude-standard")
    return set(filter(None, names.split("\0")))


def has_other_matches(root: Path, commit: str, name: str, pattern: str) -> bool:
    """Returns whether the parts of a file that match the pattern have changed."""
    before = read_git(root, "show", f"{commit}:{name}") if read_git(root, "ls-tree", commit, name) else ""
    after = (root / name).read_text() if (root / name).exists() else ""
    return re.findall(pattern, before) != re.findall(pattern, after)


def add_includers(changed: Iterable[Path], sources: Iterable[Path]) -> set[Path]:
    """Returns the changed files and all sources that include one of them, also through other headers."""
    includers: dict[str, list[Path]] = {}
    for source in sources:
        for name in re.findall(r'(?m)^\s*#\s*include\s*["<](.+?)[">]', source.read_text(errors="replace")):
            includers.setdefault(name.rpartition("../")[2], []).append(source)
    affected, pending = set(), list(changed)
    while pending:
        if (file := pending.pop()) not in affected:
            affected.add(file)
            # Any folder may be an include directory, so every end of the path counts.
            for start in range(len(file.parts)):
                pending += includers.get("/".join(file.parts[start:]), [])
    return affected


def list_affected_c_files(root: Path, commit: str, names: set[str]) -> set[Path]:
    tracked = read_git(root, "ls-files", "-z", "--cached", "--others", "--exclude-standard").split("\0")
    sources = [root / name for name in tracked if lint.is_c_or_cpp(Path(name)) and (root / name).is_file()]
    affected = add_includers((root / name for name in names), sources)
    for name in names:
        is_cmake = name.endswith(("CMakeLists.txt", ".cmake"))
        if re.fullmatch(ALL_C_FILES, name):
            return set(sources)
        if is_cmake and has_other_matches(root, commit, name, COMPILE_COMMANDS):
            if name.endswith(".cmake"):
                return set(sources)
            # A target's options also reach the users of its headers.
            below = [source for source in sources if source.is_relative_to((root / name).parent)]
            affected |= add_includers(below, sources)
    return affected


def select_files(root: Path, commit: str, files: list[Path]) -> list[Path]:
    """Returns those of `files` whose findings can differ from those at the commit."""
    try:
        names = list_changed_names(root, commit)
    except subprocess.CalledProcessError:
        print(f"The git history lacks the release {commit}, so all files are checked.")
        return files
    if names & set(SHARED_FILES) or has_other_matches(root, commit, "Makefile", LINTER_PACKAGES):
        return files
    affected = list_affected_c_files(root, commit, names)
    for is_in_language, pattern in LANGUAGES:
        if any(re.fullmatch(pattern, name) for name in names):
            affected.update(filter(is_in_language, files))
    return [file for file in files if file in affected]


def main() -> int:
    files = lint.list_new_files()
    selected = select_files(lint.ROOT, releases.LATEST_RELEASE, files)
    print(
        f"The changes since {releases.LATEST_RELEASE} can affect {len(selected)} of {len(files)} files.",
        flush=True,
    )
    if not selected:  # Without arguments, lint.py would check every file.
        return 0
    with paths.lock("lint"):  # test_lint.py runs meanwhile, and configures the same build directory.
        return subprocess.call([sys.executable, lint.__file__, *selected])


if __name__ == "__main__":
    sys.exit(main())
