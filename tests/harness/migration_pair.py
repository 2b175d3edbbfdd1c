# SPDX-License-Identifier: Apache-2.0
"""An old and a new cluster, and the `keywayctl migrate` commands between them."""

import contextlib
import json
import pathlib
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from harness import paths, peers
from harness.background import Background
from harness.backups import put_all
from harness.client import grpc
from harness.cluster import Cluster, free_port, wait_until
from harness.ctl import make_connection_flags, run_keywayctl


class MigrationPair:
    """`old` runs. `new` has not started, and gets its data from the first trial."""

    def __init__(self, old: Cluster, new: Cluster, folder: pathlib.Path, *flags: str) -> None:
        self.old, self.new, self.folder, self.more_flags = old, new, folder, flags
        self.metrics_address = f"127.0.0.1:{free_port()}"
        self.count = 0
        self.program = paths.KEYWAYCTL  # For start() and trial().
        self.ends: tuple[str, str] | None = None  # Replaces the endpoints of both clusters.
        for node in new:
            node.state = "existing"
            node.directory.mkdir(parents=True, exist_ok=True)
            node.write_certificates()
            node.config_path.write_text(node.config())

    def make_arguments(self, *words: object) -> list[str]:
        source = ",".join(node.client_url for node in self.old)
        flags = [*make_connection_flags(self.new), *self.more_flags]
        if self.ends:
            source, flags = self.ends[0], [f"--endpoints={self.ends[1]}", *self.more_flags]
        return [*flags, "migrate", f"--from={source}", *map(str, words)]

    def run(self, *words: object, code: int | None = 0) -> str:
        """Returns all output of a subcommand."""
        done = run_keywayctl(*self.make_arguments(*words), code=code)
        return str(done.stdout + done.stderr)

    def start(self, *words: object) -> Background:
        self.count += 1
        log = self.folder / f"migrate-{self.count}"
        return Background(log, [self.program, *self.make_arguments(*words)])

    def read_status(self) -> dict[str, Any]:
        return dict(json.loads(run_keywayctl(*self.make_arguments("status", "-w", "json"), code=None).stdout))

    def wait_level(self) -> None:
        def is_level() -> bool:
            return self.read_status().get("lag_revisions") == 0

        wait_until("the copy has every revision", is_level, interval=0.1)

    @contextlib.contextmanager
    def trial(self, *words: object) -> Iterator[Background]:
        """Runs the trial, which makes the copy if there is none yet, and waits until it has caught up."""
        is_first = self.new.one.process is None
        place = ["--config", self.new.one.config_path] if is_first else []
        with self.start("trial", f"--metrics-address={self.metrics_address}", *place, *words) as running:
            if is_first:
                wait_for_line(running, "Copied")
                for node in self.new:  # With authentication, only the trial can tell that they serve.
                    node.launch()
            wait_for_line(running, "Caught up")
            yield running


@pytest.fixture(name="make_pair")
def make_pair_fixture(
    kind: str, make_cluster: Any, need: Any, label: str, tmp_path: pathlib.Path
) -> Callable[..., MigrationPair]:
    if kind == "etcd":
        pytest.skip("about keywayctl")

    def make(
        *flags: str,
        program: Any = peers.etcd,
        size: int = 1,
        etcd_size: int = 1,
        etcd_flags: Any = (),
        **options: Any,
    ) -> MigrationPair:
        path = need(program)
        old = make_cluster(
            etcd_size, of="etcd", name=f"{label}-etcd", tls="0", start=False, etcd_flags=[*etcd_flags]
        )
        for node in old:
            node.program = lambda: path
        put_all(old.start().one.client)
        return MigrationPair(old, make_cluster(size, start=False, tls="0", **options), tmp_path, *flags)

    return make


def is_writable(node: Any) -> bool:
    try:
        node.client.put(b"probe", b"1")
    except grpc.RpcError as error:
        assert "corrupt cluster" in error.details() or "read-only copy" in error.details()
        return False
    return True


def wait_for_line(command: Background, text: str, count: int = 1) -> None:
    """Waits longer than Background.wait_for(), because the clusters may be large."""

    def has_printed() -> bool:
        code = command.process.poll()
        if command.out.read_text().count(text) >= count:
            return True
        if code is not None:
            raise RuntimeError(f"exit status {code}: {command.out.read_text()}{command.err.read_text()}")
        return False

    wait_until(f"the line {text!r}", has_printed, 600, 0.02)
