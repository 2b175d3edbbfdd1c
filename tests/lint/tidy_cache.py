# SPDX-License-Identifier: Apache-2.0
"""Remembers the runs of clang-tidy that found nothing, so that all clones can skip them until an input changes."""

import hashlib
import os
import shlex
import tempfile
import time
from collections.abc import Callable, Iterable
from pathlib import Path

FOLDER = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "keyway" / "clang-tidy"


class TidyCache:
    def __init__(self, root: Path, reported_files: Iterable[Path], folder: Path = FOLDER) -> None:
        self.root, self.reported_files, self.folder = root, set(reported_files), folder
        self.lines: dict[str, str] = {}
        self.started_ns = time.time_ns()

    def check(self, settings: str, run: Callable[[Path], str]) -> str:
        """Returns the findings of `run`, unless it had none with these settings and the same input files.

        `run` writes the dependency files of its compilations into the folder that it gets.
        """
        entry = self.folder / hashlib.sha256(settings.replace(str(self.root), "").encode()).hexdigest()
        lines = entry.read_text().splitlines() if entry.exists() else []
        if lines and all(line == self.describe(line.partition(" ")[2]) for line in lines):
            return ""
        self.folder.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=self.folder) as name:
            work = Path(name)
            findings = run(work)
            rules = "\n".join(file.read_text().partition(":")[2] for file in work.iterdir())
            inputs = {Path(word).resolve() for word in shlex.split(rules.replace("\\\n", " "))}
            if not findings and all(
                file.exists() and file.stat().st_mtime_ns <= self.started_ns for file in inputs
            ):
                names = (
                    file.relative_to(self.root) if file.is_relative_to(self.root) else file for file in inputs
                )
                (work / "entry").write_text("\n".join(self.describe(str(name)) for name in names))
                (work / "entry").replace(entry)
        return findings

    def describe(self, name: str) -> str:
        """Returns a file's line in an entry. It also covers whether findings in this file are reported."""
        if name not in self.lines:
            file = self.root / name
            digest = hashlib.sha256(file.read_bytes()).hexdigest() if file.exists() else "missing"
            self.lines[name] = f"{digest}:{file in self.reported_files} {name}"
        return self.lines[name]
