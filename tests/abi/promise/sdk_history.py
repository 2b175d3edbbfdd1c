#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Keeps the SDK of each released ABI, without a copy of any file that sdk/ still has.

history/RELEASE.txt lists the files of a release by hash. history/files has those that differ from today's.

  tests/abi/promise/sdk_history.py check                     fails if a released file is missing or stored needlessly
  tests/abi/promise/sdk_history.py freeze                    after an edit in sdk/: stores the released text from git
  tests/abi/promise/sdk_history.py checkout RELEASE FOLDER   writes the SDK of a release
"""

import hashlib
import re
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[3]
SDK = ROOT / "sdk"
HISTORY = ROOT / "tests/abi/history"
FROZEN = HISTORY / "files"
# The files that tests build old plugins from. A release also keeps the C++ helpers that these include.
PATTERNS = [
    "include/keyway/*.h",
    "examples/*/*.[ch]",
    "examples/*/*.cc",
    "examples/*/Cargo.toml",
    "examples/*/src/*.rs",
    "rust/keyway/Cargo.toml",
    "rust/keyway/src/*.rs",
    "templates/auth/c*/tokens",
    "templates/auth/c/*.c",
    *(f"templates/{kind}/cpp/*.cc" for kind in ("auth", "log", "metrics", "transport")),
]
ADVICE = "run tests/abi/promise/sdk_history.py freeze"


class ReleasedFile(NamedTuple):
    digest: str
    name: str  # The path below sdk/.

    @property
    def frozen(self) -> Path:
        return FROZEN / f"{self.digest[:12]}-{Path(self.name).name}"

    def is_at(self, path: Path) -> bool:
        return path.is_file() and hash_file(path) == self.digest

    def is_current(self) -> bool:
        return self.is_at(SDK / self.name)


def hash_file(path: Path) -> str:
    """Returns the ID that git gives to this content, so that freeze() can find it there."""
    content = path.read_bytes()
    return hashlib.sha1(b"blob %d\0" % len(content) + content, usedforsecurity=False).hexdigest()


def list_releases() -> list[str]:
    """Returns the numbered releases. The headers of commit 3d2d571 precede them, and have their own tests."""
    return sorted(path.stem for path in HISTORY.glob("*.*.txt"))


def read_manifest(release: str) -> list[ReleasedFile]:
    return [ReleasedFile(*line.split()) for line in (HISTORY / f"{release}.txt").read_text().splitlines()]


def list_changed() -> list[ReleasedFile]:
    """Returns the files of all releases that sdk/ no longer has."""
    files = {file for path in HISTORY.glob("*.txt") for file in read_manifest(path.stem)}
    return sorted(file for file in files if not file.is_current())


def list_needless() -> list[Path]:
    return sorted(set(FROZEN.glob("*")) - {file.frozen for file in list_changed()})


def write_manifest(release: str, sdk: Path) -> None:
    files = [path for pattern in PATTERNS for path in sdk.glob(pattern)]
    for file in files:  # The list grows while it is read.
        helpers = {
            sdk / "cpp" / name for name in re.findall(r'#include [<"](keyway/[^>"]+)', file.read_text())
        }
        files.extend(path for path in helpers if path.is_file() and path not in files)
    lines = [f"{hash_file(path)} {path.relative_to(sdk)}\n" for path in sorted(files)]
    HISTORY.mkdir(parents=True, exist_ok=True)
    (HISTORY / f"{release}.txt").write_text("".join(lines))


def check_out(release: str, folder: Path) -> Path:
    for file in read_manifest(release):
        source = SDK / file.name if file.is_current() else file.frozen
        if not file.is_at(source):
            raise FileNotFoundError(f"sdk/{file.name} of ABI {release} is not stored: {ADVICE}")
        (folder / file.name).parent.mkdir(parents=True, exist_ok=True)
        (folder / file.name).write_bytes(source.read_bytes())
    return folder


def freeze() -> None:
    for file in list_changed():
        if file.is_at(file.frozen):
            continue
        command = ["git", "cat-file", "blob", file.digest]
        done = subprocess.run(command, cwd=ROOT, capture_output=True, check=False)
        if done.returncode != 0:
            sys.exit(f"git does not have the released sdk/{file.name}: copy it to {file.frozen}")
        FROZEN.mkdir(exist_ok=True)
        file.frozen.write_bytes(done.stdout)
    for path in list_needless():
        path.unlink()


def check() -> None:
    lost = [file for file in list_changed() if not file.is_at(file.frozen)]
    faults = [f"sdk/{file.name} has changed, and its released text is not stored" for file in lost]
    faults += [f"{path.relative_to(ROOT)} is not needed" for path in list_needless()]
    if faults:
        sys.exit("\n".join([*faults, ADVICE]))


def main() -> None:
    match sys.argv[1:]:
        case ["check"]:
            check()
        case ["freeze"]:
            freeze()
        case ["checkout", release, folder] if (HISTORY / f"{release}.txt").exists():
            check_out(release, Path(folder))
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main()
