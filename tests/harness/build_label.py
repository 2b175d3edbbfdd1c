# SPDX-License-Identifier: Apache-2.0
"""Names the build on which a published figure was measured."""

import re
import subprocess
from pathlib import Path

from runner import release_changes

from harness import paths

# A build that did not note its own commit is named by the commit that first published its figures.
BUILD_PATTERN = r"Keyway [^()\n]+ \((?:recorded in )?commit [0-9a-f]{8,}(?:-dirty)?\)"


def parse_build_label(version_output: str) -> str:
    """Returns a text such as "Keyway 0.8.0 (commit 0123456789ab)"."""
    release = re.match(r"\S+ (\d+\.\d+\.\d+\S*)", version_output)
    commit = re.search(r"(?m)^commit (\S+)", version_output)
    if not release or not commit:
        raise ValueError(f"keywayd --version names no release or no commit: {version_output!r}")
    return f"Keyway {release[1]} (commit {commit[1]})"


def ignore_result_edits(text: str, root: Path) -> str:
    """Removes "-dirty" from the commit in a text, unless the sources differ from that commit.

    The release check rewrites its results before it builds the server, and git counts those edits too.
    """
    match = re.search(r"([0-9a-f]{8,})-dirty", text)
    if not match or release_changes.has_changed(root, match[1], release_changes.SOURCES):
        return text
    return text.replace(match[0], match[1])


def read_build_label() -> str:
    return parse_build_label(subprocess.check_output([paths.KEYWAYD, "--version"], text=True))
