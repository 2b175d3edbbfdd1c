# SPDX-License-Identifier: Apache-2.0
"""Kills a command at one of its file operations, with tests/integration/preload/failing_io.c."""

import enum
import fcntl
import os
import pathlib
import struct

from harness import paths
from harness.cluster import wait_until

NEVER = 10**9
FILE_LOCK = struct.Struct("hhqqi4x")  # struct flock


class Victim(enum.Enum):
    """The values are those of KEYWAY_IO_KILL."""

    ALL = "all"  # SIGKILL for the command and its helpers.
    CALLER = "caller"  # SIGKILL only for the process that does the operation, which may be a helper.
    LEADER = "leader"  # SIGKILL only for the command, so that its helper is left behind.
    TERMINAL = "terminal"  # SIGHUP for all, as when the terminal is closed.


class FileKiller:
    """Numbers the operations that change or sync a file below `root`, in all processes of a command."""

    def __init__(self, root: pathlib.Path, log: pathlib.Path) -> None:
        self._root, self._log = root, log

    def make_wrapper(self, number: int = NEVER, victim: Victim = Victim.ALL) -> list[str]:
        """Returns the words that precede the command. It gets its own session, which confines the signal."""
        self._log.write_text("")
        self._log.chmod(0o666)
        variables = {
            "ROOT": self._root,
            "LOG": self._log,
            "FIRST": number,
            "LAST": number,
            "KILL": victim.value,
        }
        return [
            *("setsid", "env", "--default-signal=HUP", paths.format_preload("failing_io")),
            "ASAN_OPTIONS=verify_asan_link_order=0",
            *(f"KEYWAY_IO_{name}={value}" for name, value in variables.items()),
        ]

    def list_operations(self) -> list[str]:
        """Returns those of the last command, such as "rename /data/restoring"."""
        return [" ".join(line.split()) for line in self._log.read_text().splitlines()]

    def wait_for_helpers(self) -> None:
        """A killed process releases its locks a moment after its parent has exited."""

        def are_locks_free() -> bool:
            for path in [*self._root.rglob("LOCK"), *filter(pathlib.Path.is_dir, self._root.rglob("*"))]:
                file = os.open(path, os.O_RDONLY)
                try:
                    fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                    held = fcntl.fcntl(file, fcntl.F_OFD_GETLK, FILE_LOCK.pack(fcntl.F_WRLCK, 0, 0, 0, 0))
                    if FILE_LOCK.unpack(held)[0] != fcntl.F_UNLCK:
                        return False
                finally:
                    os.close(file)
            return True

        wait_until("the helpers of the killed command have exited", are_locks_free)
