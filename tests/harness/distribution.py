# SPDX-License-Identifier: Apache-2.0
"""The files and commands of the manual page on custom distributions."""

import os
import subprocess

from harness import paths
from harness.busy_machine import LOW_PRIORITY
from harness.manual import read_blocks, read_commands

PAGE = "docs/extend/distribution.md"
MINIMAL = f"{PAGE}#Choose every plugin yourself"
NAME = "keyway-edge-1.0.0"
# With this argument, make only checks that its CMake targets exist. A build would replace programs that other tests run.
WITHOUT_COMPILING = "compile=@ninja -C build -t commands $(1) >/dev/null"


def run(folder, *words, **environment):
    """What a command says, and how it ends."""
    path = f"{paths.KEYWAYCTL.parent}:{os.environ['PATH']}"
    done = subprocess.run([*LOW_PRIORITY, *words], cwd=folder, capture_output=True, text=True, timeout=900,
                          env={**os.environ, "PATH": path, **environment})  # fmt: skip
    return done.returncode, done.stdout + done.stderr


def write_files(folder, **changes):
    """The files of the page; `changes` are put in for what stands there."""
    for block in read_blocks(MINIMAL, "toml"):
        for old, new in changes.items():
            block = block.replace(old, new)
        (folder / block.split()[1]).write_text(block)


def commands():
    """Those of the page. Its node listens on a port that all share, so it only reads its configuration."""
    found = read_commands(MINIMAL) + read_commands(f"{PAGE}#The lock file")
    return [f"{command} --check-config" if "bin/keywayd" in command else command for command in found]


def flip(path):
    """Changes a byte in the middle; again, and it is as it was."""
    with open(path, "r+b") as file:
        file.seek(path.stat().st_size // 2)
        byte = file.read(1)[0]
        file.seek(-1, os.SEEK_CUR)
        file.write(bytes([byte ^ 1]))
