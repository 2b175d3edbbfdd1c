# SPDX-License-Identifier: Apache-2.0
"""etcd's robustness, e2e and common tests."""

import concurrent.futures
import functools
import os
import shlex
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path

from harness import paths
from upstream.programs import build_go, find_module, find_server, run_isolated
from upstream.suite import Outcome, Server, Suite, parse_go_output

MODULE = "go.etcd.io/etcd/tests/v3"
SOURCES = Path(__file__).with_name("etcd")
ROUNDS = 30
# Most tests wait for timeouts, so more of them run at once than there are cores.
JOBS = int(os.environ.get("KEYWAY_TEST_JOBS", 3 * (os.cpu_count() or 1)))
# These tests demand a rate of requests or a latency, so they run one at a time.
TIMED_TESTS = ("TestRound", "TestSeededFaults", "TestWatchDelay")
# Some tests compare the server's version with their own, so all Go programs take the version that Keyway reports.
REPORTED_VERSION = "3.7.1"
LINK_FLAGS = f"-ldflags=-s -X go.etcd.io/etcd/api/v3/version.Version={REPORTED_VERSION}"


@functools.cache
def build_etcd_program(name: str) -> Path:
    package = f"go.etcd.io/etcd/{'server' if name == 'etcd' else name}/v3"
    return build_go(name, SOURCES, ["build", LINK_FLAGS], package)


def find_fixtures() -> Path:
    return find_module(SOURCES, MODULE) / "fixtures"


def install_programs(server: Server, folder: Path, marker: Path) -> None:
    """Fills the tests' `-bin-dir`. A start of the server or of its etcdutl creates the file `marker`.

    etcdctl and the proxies are clients, so they are always etcd's. etcdutl works on the server's own files.
    """
    folder.mkdir()
    (folder / "etcdctl").symlink_to(build_etcd_program("etcdctl"))
    (folder / "keyway").mkdir()
    for name, own in (("etcd", find_server(Server.KEYWAY)), ("etcdutl", paths.KEYWAYCTL)):
        (folder / "keyway" / name).symlink_to(own)  # keywayctl acts as etcdutl under that name.
        original = build_etcd_program(name)
        program = folder / "keyway" / name if server is Server.KEYWAY else original
        (folder / name).write_text(
            "#!/bin/sh\n"
            f'case "$1" in grpc-proxy | gateway) exec {shlex.quote(str(original))} "$@" ;; esac\n'
            f'[ "$1" = --version ] || : >{shlex.quote(str(marker))}\n'
            f'exec {shlex.quote(str(program))} "$@"\n'
        )
        (folder / name).chmod(0o755)


class EtcdSuite(Suite):
    """A package of Go tests. They use fixed ports, so each test runs in a network of its own."""

    module = MODULE
    sources = SOURCES

    def __init__(self, name: str, package: str, limit_s: int = 600) -> None:
        self.name = name
        self._package = package
        self._limit_s = limit_s

    @functools.cached_property
    def _program(self) -> Path:
        for name in ("etcd", "etcdctl", "etcdutl"):
            build_etcd_program(name)
        return build_go(
            self.name, SOURCES, ["test", "-c", "-vet=off", "-tags=e2e", LINK_FLAGS], self._package
        )

    def list_tests(self) -> list[str]:
        return subprocess.check_output([self._program, "-test.list=^Test"], text=True).split()

    def run_tests(self, server: Server, tests: Sequence[str], logs: Path) -> Mapping[str, Outcome]:
        run_test = functools.partial(self._run_test, self._program, find_fixtures(), server, logs)
        timed = [test for test in tests if test.startswith(TIMED_TESTS)]
        with concurrent.futures.ThreadPoolExecutor(JOBS) as pool:
            parts = list(pool.map(run_test, [test for test in tests if test not in timed]))
        parts += map(run_test, timed)
        return {name: outcome for part in parts for name, outcome in part.items()}

    def _list_arguments(self, test: str, logs: Path) -> list[str]:
        return [f"-test.run=^{test}$"]

    def _parse_output(self, test: str, output: str) -> dict[str, Outcome]:
        return parse_go_output(output)

    def _run_test(
        self, program: Path, fixtures: Path, server: Server, logs: Path, test: str
    ) -> dict[str, Outcome]:
        # The name is short, because the paths of the tests' Unix sockets begin with it.
        with tempfile.TemporaryDirectory(prefix="") as name:
            work = Path(name)
            install_programs(server, work / "bin", work / "started")
            (work / "fixtures").symlink_to(fixtures)  # The tests read ../fixtures.
            (work / "package").mkdir()
            command = [str(program), "-test.v", f"-test.timeout={self._limit_s}s", f"-bin-dir={work}/bin"]
            command += self._list_arguments(test, logs)
            log = logs / f"{test}.log"
            output = run_isolated(command, work / "package", {"TMPDIR": name}, log, self._limit_s + 30)
            outcomes = {test: Outcome.FAILED, **self._parse_output(test, output)}
            if outcomes[test] is Outcome.PASSED and not (work / "started").exists():
                outcomes[test] = Outcome.SKIPPED  # It tested only a client or an embedded etcd.
        print(f"{self.name} on {server.value}: {outcomes[test].value} {test}", flush=True)
        return outcomes


class RobustnessSuite(EtcdSuite):
    """The rounds of etcd/robustness, and the proof that their validation can fail."""

    must_pass = True

    def __init__(self) -> None:
        super().__init__("robustness", "./robustness")

    def list_tests(self) -> list[str]:
        others = [test for test in super().list_tests() if test != "TestRound"]
        return [*others, *(f"TestRound{number:02}" for number in range(1, ROUNDS + 1))]

    def _list_arguments(self, test: str, logs: Path) -> list[str]:
        function = test.rstrip("0123456789")
        number = test.removeprefix(function).lstrip("0") or "0"
        return [f"-test.run=^{function}$", f"-round={number}", f"-report-dir={logs / test}"]

    def _parse_output(self, test: str, output: str) -> dict[str, Outcome]:
        return {name.replace("TestRound", test): outcome for name, outcome in parse_go_output(output).items()}


SUITES = [
    RobustnessSuite(),
    # A test that waits for a log line of etcd never ends by itself. The longest other test takes about a minute.
    EtcdSuite("e2e", f"{MODULE}/e2e", limit_s=180),
    EtcdSuite("common", f"{MODULE}/common"),
]
