# SPDX-License-Identifier: Apache-2.0
"""Runs a program that takes etcd's flags, with exactly the flags and variables that a test gives."""

import pathlib
import subprocess
from collections.abc import Mapping, Sequence

from harness import paths
from harness.busy_machine import read_member_variables
from harness.cluster import DIE_WITH_PARENT, wait_until

KEYWAY_ETCD = paths.BUILD / "bin" / "etcd"


class Launched:
    """One server process. Its output goes to `log`, and it runs in the directory of that file."""

    def __init__(
        self,
        log: pathlib.Path,
        flags: Sequence[str],
        environment: Mapping[str, str] | None = None,
        program: pathlib.Path = KEYWAY_ETCD,
    ) -> None:
        self.log = log
        with open(log, "wb") as out:
            self.process = subprocess.Popen(
                [*DIE_WITH_PARENT, str(program), *flags],
                stdout=out,
                stderr=subprocess.STDOUT,
                cwd=log.parent,
                env={
                    "PATH": "/usr/bin:/bin",
                    "KEYWAY_TEMPORARY_DATA": "true",
                    **read_member_variables(),
                    **(environment or {}),
                },
            )

    def output(self) -> str:
        return self.log.read_text(errors="replace")

    def wait_for(self, text: str) -> Launched:
        def has_text() -> bool:
            code = self.process.poll()
            if text in self.output():
                return True
            if code is not None:
                raise RuntimeError(f"exited with {code} before it logged {text!r}:\n{self.output()}")
            return False

        wait_until(f"{self.log.name} has {text!r}", has_text)
        return self

    def wait_ready(self) -> Launched:
        return self.wait_for("ready to serve client requests")

    def wait_exit(self) -> int:
        return self.process.wait(90 * paths.SLOWNESS)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()
