#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Keeps the SDK of each supported release of the ABI, without a copy of any file that sdk/ still has.

history/RELEASE.txt lists the files of a release by hash. history/files.tar.xz has those that differ from today's.

  tests/abi/promise/sdk_history.py check                     fails if a released file is missing or stored needlessly
  tests/abi/promise/sdk_history.py freeze                    after an edit in sdk/: stores the released text from git
  tests/abi/promise/sdk_history.py checkout RELEASE FOLDER   writes the SDK of a release
"""

import hashlib
import io
import re
import subprocess
import sys
import tarfile
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[3]
SDK = ROOT / "sdk"
HISTORY = ROOT / "tests/abi/history"
ARCHIVE = HISTORY / "files.tar.xz"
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
    def member(self) -> str:
        """The file's name in the archive."""
        return f"{self.digest[:12]}-{Path(self.name).name}"

    def is_in(self, archive: dict[str, bytes]) -> bool:
        return self.member in archive and hash_content(archive[self.member]) == self.digest

    def is_current(self) -> bool:
        path = SDK / self.name
        return path.is_file() and hash_content(path.read_bytes()) == self.digest


def hash_content(content: bytes) -> str:
    """Returns the ID that git gives to this content, so that freeze() can find it there."""
    return hashlib.sha1(b"blob %d\0" % len(content) + content, usedforsecurity=False).hexdigest()


def read_archive(path: Path = ARCHIVE) -> dict[str, bytes]:
    if not path.exists():
        return {}
    with tarfile.open(path) as archive:
        return {member.name: file.read() for member in archive if (file := archive.extractfile(member))}


def write_archive(members: dict[str, bytes], path: Path = ARCHIVE) -> None:
    """Equal members give equal bytes: they are sorted, and have no owner and no time."""
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w:xz", format=tarfile.USTAR_FORMAT) as archive:
        for name, content in sorted(members.items()):
            member = tarfile.TarInfo(name)
            member.size = len(content)
            archive.addfile(member, io.BytesIO(content))
    path.write_bytes(packed.getvalue())


def list_releases() -> list[str]:
    return sorted(path.stem for path in HISTORY.glob("*.txt"))


def read_manifest(release: str) -> list[ReleasedFile]:
    return [ReleasedFile(*line.split()) for line in (HISTORY / f"{release}.txt").read_text().splitlines()]


def list_changed() -> list[ReleasedFile]:
    """Returns the files of all releases that sdk/ no longer has."""
    files = {file for release in list_releases() for file in read_manifest(release)}
    return sorted(file for file in files if not file.is_current())


def write_manifest(release: str, sdk: Path) -> None:
    files = [path for pattern in PATTERNS for path in sdk.glob(pattern)]
    for file in files:  # The list grows while it is read.
        helpers = {
            sdk / "cpp" / name for name in re.findall(r'#include [<"](keyway/[^>"]+)', file.read_text())
        }
        files.extend(path for path in helpers if path.is_file() and path not in files)
    lines = [f"{hash_content(path.read_bytes())} {path.relative_to(sdk)}\n" for path in sorted(files)]
    HISTORY.mkdir(parents=True, exist_ok=True)
    (HISTORY / f"{release}.txt").write_text("".join(lines))


def check_out(release: str, folder: Path) -> Path:
    archive = read_archive()
    for file in read_manifest(release):
        if file.is_current():
            content = (SDK / file.name).read_bytes()
        elif file.is_in(archive):
            content = archive[file.member]
        else:
            raise FileNotFoundError(f"sdk/{file.name} of ABI {release} is not stored: {ADVICE}")
        (folder / file.name).parent.mkdir(parents=True, exist_ok=True)
        (folder / file.name).write_bytes(content)
    return folder


def read_from_git(file: ReleasedFile) -> bytes:
    command = ["git", "cat-file", "blob", file.digest]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, check=False)
    if done.returncode != 0:
        sys.exit(f"git does not have the released sdk/{file.name}: add a copy with `git hash-object -w FILE`")
    return done.stdout


def freeze() -> None:
    archive = read_archive()
    needed = {
        file.member: archive[file.member] if file.is_in(archive) else read_from_git(file)
        for file in list_changed()
    }
    if needed != archive:
        write_archive(needed)


def check() -> None:
    archive, changed = read_archive(), list_changed()
    lost = [file for file in changed if not file.is_in(archive)]
    needless = sorted(archive.keys() - {file.member for file in changed})
    faults = [f"sdk/{file.name} has changed, and its released text is not stored" for file in lost]
    faults += [f"{ARCHIVE.relative_to(ROOT)}: {name} is not needed" for name in needless]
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
