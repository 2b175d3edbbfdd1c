# SPDX-License-Identifier: Apache-2.0
"""Long-running commands of keywayctl and etcdctl, with their output in files."""

import pathlib
import signal
import subprocess
from typing import Any

from harness import paths
from harness.cluster import DIE_WITH_PARENT, wait_until


def link_keywayctl(folder: pathlib.Path, name: str) -> pathlib.Path:
    """Returns keywayctl under another name, as the container image has it."""
    link = folder / name
    if not link.exists():
        link.symlink_to(paths.KEYWAYCTL)
    return link


class Background:
    """A command that runs until it is stopped, or until the end of a `with` block."""

    def __init__(self, log: pathlib.Path, command: list[Any]) -> None:
        self.out, self.err = log.with_suffix(".out"), log.with_suffix(".err")
        with self.out.open("wb") as out, self.err.open("wb") as err:
            self.process = subprocess.Popen(
                [*DIE_WITH_PARENT, *command], stdin=subprocess.DEVNULL, stdout=out, stderr=err
            )

    def __enter__(self) -> Background:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()

    def read_lines(self) -> list[str]:
        return self.out.read_text().splitlines()

    def wait_for(self, text: str, count: int = 1) -> None:
        """Waits until the command has printed `text` that many times."""

        def has_printed() -> bool:
            code = self.process.poll()
            if self.out.read_text().count(text) >= count:
                return True
            if code is not None:
                raise RuntimeError(f"{self.out.stem} exited with {code}: {self.err.read_text()}")
            return False

        wait_until(f"{self.out.stem} prints {text!r}", has_printed, 60, 0.05)

    def wait(self) -> int:
        return self.process.wait(60)

    def stop(self) -> int:
        self.process.send_signal(signal.SIGTERM)
        return self.wait()
