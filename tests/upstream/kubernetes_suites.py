# SPDX-License-Identifier: Apache-2.0
"""The tests of Kubernetes' storage layer and API servers, which store their objects in the server under test.

Each test runs in its own network namespace with new single-member servers, so it can reach no other store.
"""

import abc
import functools
import os
import re
import shlex
import shutil
import tempfile
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import peers
from upstream import programs
from upstream.suite import Outcome, Server, Suite, parse_go_output

SOURCES = peers.KUBERNETES_SOURCES
TEST_SERVER = Path(__file__).with_name("kubernetes_test_server.go.in")
BUILD_COMMAND = ("test", "-c", "-vet=off", "-ldflags=-s -w", peers.KUBERNETES_COMPILE_FLAG)
PARALLEL_TESTS = 3
TEST_LIMIT_S = 1200
CLIENT_URL = "http://127.0.0.1:2379"

# The arguments are the server, its log and the test's command. The server's final status follows the test's output.
# kube-apiserver takes its address from the default route. Both ends of that route's link stay inside the namespace.
RUN_WITH_SERVER = f"""
set -e
ip link add near type veth peer name far
ip address add 192.0.2.1/24 dev near
ip link set near up
ip link set far up
ip route add default via 192.0.2.2
"$1" --data-dir="$TMPDIR/data" --listen-client-urls={CLIENT_URL} --advertise-client-urls={CLIENT_URL} >"$2" 2>&1 &
shift 2
set +e
request() {{ curl --silent --fail --noproxy '*' --max-time 30 "$@"; }}
if ! request --retry 60 --retry-delay 1 --retry-all-errors --output /dev/null {CLIENT_URL}/health; then
    echo "The server did not become healthy. See its log."
    exit 1
fi
"$@"
echo "Final status of the server: $(request --data '{{}}' {CLIENT_URL}/v3/maintenance/status)"
"""
RUN_AND_REPORT = '"$@"; echo "Exit status of the test: $?"'


def judge_test(test: str, output: str, used_store: bool) -> dict[str, Outcome]:
    """Returns the outcomes of a test and its subtests. A test that passed without using the store counts as skipped."""
    outcomes = parse_go_output(output, prefix=test[: test.index(".") + 1])
    # The program can still fail after the test has passed, because it then looks for leaked goroutines.
    if "\nExit status of the test: 0\n" not in output:
        outcomes[test] = Outcome.FAILED
    elif outcomes.get(test) is Outcome.PASSED and not used_store:
        outcomes[test] = Outcome.SKIPPED
    return outcomes


@functools.cache
def replace_test_server() -> Path:
    """Returns a module like SOURCES, with a copy of k8s.io/apiserver whose tests start a program, and embed no etcd."""
    folder = programs.PROGRAMS / "storage-module"
    shutil.rmtree(folder, ignore_errors=True)
    shutil.copytree(SOURCES, folder)
    shutil.copytree(programs.find_module(SOURCES, "k8s.io/apiserver"), folder / "apiserver")
    shutil.copyfile(TEST_SERVER, folder / "apiserver/pkg/storage/etcd3/testserver/test_server.go")
    programs.run_go(folder, "mod", "edit", "-replace=k8s.io/apiserver=./apiserver")
    return folder


class PackageSuite(Suite):
    """Packages below one folder of a module. A test's name starts with its package, as in `apply.TestX`."""

    sources = SOURCES
    parent: str  # The folder below which the packages are.

    def __init__(self, name: str, module: str, packages: Sequence[str], must_pass: bool = False) -> None:
        self.name = name
        self.module = module
        self.must_pass = must_pass
        folders = [Path(self.parent, package) for package in packages]
        self._packages = {folder.name: folder for folder in folders}
        self._programs: dict[str, Path] = {}

    def list_tests(self) -> list[str]:
        return [f"{package}.{test}" for package in self._packages for test in self._list_package(package)]

    def run_tests(self, server: Server, tests: Sequence[str], logs: Path) -> Mapping[str, Outcome]:
        for package in {test.partition(".")[0] for test in tests}:
            self._build_package(package)  # The threads must not build the same program at once.
        run_test = functools.partial(self._run_test, programs.find_server(server), logs.resolve())
        with ThreadPoolExecutor(PARALLEL_TESTS) as pool:
            return {
                name: outcome for outcomes in pool.map(run_test, tests) for name, outcome in outcomes.items()
            }

    @abc.abstractmethod
    def _find_build_folder(self) -> Path:
        """Returns the Go module in which the packages are built."""

    @abc.abstractmethod
    def _wrap_command(self, server: Path, server_log: Path) -> list[str | Path]:
        """Returns the words that precede a test's command."""

    @abc.abstractmethod
    def _judge(self, test: str, output: str, started_own_server: bool) -> dict[str, Outcome]:
        """Returns the outcomes of a test and its subtests."""

    def _build_package(self, package: str) -> Path:
        if package not in self._programs:
            name, path = f"{self.name}-{package}", f"{self.module}/{self._packages[package]}"
            self._programs[package] = programs.build_go(name, self._find_build_folder(), BUILD_COMMAND, path)
        return self._programs[package]

    def _list_package(self, package: str) -> list[str]:
        """Reads the names from the sources, because Kubernetes' programs need a server even for `-test.list`."""
        files = sorted(
            (programs.find_module(SOURCES, self.module) / self._packages[package]).glob("*_test.go")
        )
        pattern = re.compile(r"^func (Test\w+)\(\w+ \*testing\.T\)", re.M)
        return [test for file in files for test in pattern.findall(file.read_text())]

    def _make_working_folder(self, root: Path, package: str) -> Path:
        """Links the files that the tests read by relative paths, so that no test runs inside Go's module cache."""
        folder = root / self._packages[package]
        folder.mkdir(parents=True)
        for entry in (programs.find_module(SOURCES, self.module) / self._packages[package]).iterdir():
            (folder / entry.name).symlink_to(entry)
        # TestEtcdStoragePath reads the fixtures of k8s.io/api from their place in Kubernetes' repository.
        staging = root / "staging" / "src" / "k8s.io"
        staging.mkdir(parents=True)
        (staging / "api").symlink_to(programs.find_module(SOURCES, "k8s.io/api"))
        return folder

    def _run_test(self, server: Path, logs: Path, test: str) -> dict[str, Outcome]:
        package, _, function = test.partition(".")
        with tempfile.TemporaryDirectory() as scratch:
            root = Path(scratch)
            # Some tests start their own servers as `etcd` from the PATH. This script records that they did.
            launcher, marker = root / "bin" / "etcd", root / "started-own-server"
            launcher.parent.mkdir()
            launcher.write_text(
                f'#!/bin/sh\n: >{shlex.quote(str(marker))}\nexec {shlex.quote(str(server))} "$@"\n'
            )
            launcher.chmod(0o755)
            # The tracing tests expect the name that `go test` gives a program, because it becomes the user agent.
            program = launcher.with_name(f"{package}.test")
            program.symlink_to(self._build_package(package))
            variables = {
                "GOGC": "400",  # Starting an API server allocates much, and most tests start at least one.
                "KUBE_INTEGRATION_ETCD_URL": CLIENT_URL,
                "PATH": f"{launcher.parent}:{os.environ['PATH']}",
                "TMPDIR": scratch,
            }
            command = self._wrap_command(server, logs / f"{test}.server.log")
            command += ["sh", "-c", RUN_AND_REPORT, "sh", program, "-test.v", f"-test.run=^{function}$"]
            folder = self._make_working_folder(root, package)
            output = programs.run_isolated(command, folder, variables, logs / f"{test}.log", TEST_LIMIT_S)
            return self._judge(test, output, marker.exists())


class ApiServerSuite(PackageSuite):
    """Integration tests, which expect a running server."""

    parent = "test/integration"

    def _find_build_folder(self) -> Path:
        return SOURCES

    def _wrap_command(self, server: Path, server_log: Path) -> list[str | Path]:
        return ["sh", "-c", RUN_WITH_SERVER, "sh", server, server_log]

    def _judge(self, test: str, output: str, started_own_server: bool) -> dict[str, Outcome]:
        revision = re.search(r'^Final status of the server: .*"revision": ?"(\d+)"', output, re.M)
        if revision is None:
            return judge_test(test, output, used_store=True) | {test: Outcome.FAILED}
        return judge_test(test, output, used_store=int(revision[1]) > 1 or started_own_server)


class StorageSuite(PackageSuite):
    """The unit tests of the storage layer, which start their own servers."""

    parent = "pkg/storage"
    # The other tests in the package `cacher` have a mock store. The package `delegator` has most tests of the cache.
    CACHER_TESTS = re.compile(
        r"Test(Watch|WatchResyncSingleTick|EmptyWatchEventCache|CacherListerWatcher.*|ConsistencyChecker.*)"
    )

    def _list_package(self, package: str) -> list[str]:
        tests = super()._list_package(package)
        return list(filter(self.CACHER_TESTS.fullmatch, tests)) if package == "cacher" else tests

    def _find_build_folder(self) -> Path:
        return replace_test_server()

    def _wrap_command(self, server: Path, server_log: Path) -> list[str | Path]:
        return []

    def _judge(self, test: str, output: str, started_own_server: bool) -> dict[str, Outcome]:
        return judge_test(test, output, used_store=started_own_server)


# These packages below test/integration/apiserver use the store most, or depend on how it responds.
STORAGE_PACKAGES = ("admissionwebhook", "apply", "coordinatedleaderelection", "peerproxy", "tracing")
# The other packages test authentication, policies, discovery and proxies, on API servers that also need a store.
OTHER_PACKAGES = (
    *(
        "anonymous",
        "apidefinitions",
        "cel",
        "cel/authorizerselector/selectorenabled",
        "certreload",
        "conditionalauthorization",
        "discovery",
    ),
    *("egressselector", "flowcontrol", "httpproxy", "oidc", "openapi", "podlogs", "portforward"),
)

SUITES = [
    StorageSuite(
        "storage", "k8s.io/apiserver", ["etcd3", "cacher", "cacher/delegator", "storagebackend/factory"]
    ),
    ApiServerSuite("correctness", "k8s.io/kubernetes", ["apiserver/storage"], must_pass=True),
    ApiServerSuite("apiextensions", "k8s.io/apiextensions-apiserver", [".", "conversion"]),
    ApiServerSuite(
        "kubernetes",
        "k8s.io/kubernetes",
        ["etcd", "apiserver", *(f"apiserver/{name}" for name in STORAGE_PACKAGES)],
    ),
    ApiServerSuite("kubernetes-other", "k8s.io/kubernetes", [f"apiserver/{name}" for name in OTHER_PACKAGES]),
]
