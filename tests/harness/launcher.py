# SPDX-License-Identifier: Apache-2.0
"""Runs a program that takes etcd's flags, with exactly the flags and variables that a test gives."""

import pathlib
import subprocess
from collections.abc import Mapping, Sequence

from harness import paths
from harness.busy_machine import read_member_variables
from harness.client import Client
from harness.cluster import DIE_WITH_PARENT, free_port, wait_until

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


class Member:
    """A member with the usual flags, below `directory`. Each of its processes is added to `running`."""

    def __init__(self, directory: pathlib.Path, name: str, running: list[Launched]) -> None:
        self.name, self.data_dir, self._running = name, directory / name, running
        self.client_port = free_port()
        self.endpoint = f"127.0.0.1:{self.client_port}"
        self.peer_url = f"http://127.0.0.1:{free_port()}"
        self.entry = f"{name}={self.peer_url}"

    def start(self, *flags: str, program: pathlib.Path = KEYWAY_ETCD) -> Launched:
        own = [
            f"--name={self.name}",
            f"--data-dir={self.data_dir}",
            f"--listen-client-urls=http://{self.endpoint}",
            f"--advertise-client-urls=http://{self.endpoint}",
            f"--listen-peer-urls={self.peer_url}",
            f"--initial-advertise-peer-urls={self.peer_url}",
            "--heartbeat-interval=50",
            "--election-timeout=250",
        ]
        self.run = Launched(self.data_dir.with_suffix(".log"), [*own, *flags], program=program)
        self._running.append(self.run)
        return self.run

    def ctl(self, *words: str | pathlib.Path) -> str:
        done = subprocess.run(
            [paths.KEYWAYCTL, f"--endpoints={self.endpoint}", *words], capture_output=True, text=True, env={}
        )
        assert done.returncode == 0, done.stderr
        return done.stdout

    def values(self, key: bytes = b"k") -> list[bytes]:
        with Client(self.endpoint) as client:
            return [one.value for one in client.get(key, serializable=True).kvs]
