# SPDX-License-Identifier: Apache-2.0
"""The interface of an upstream test suite, and the rules that judge its failures."""

import abc
import dataclasses
import enum
import fnmatch
import re
from collections.abc import Mapping, Sequence
from pathlib import Path

from harness import paths

COMPATIBILITY_PAGE = paths.ROOT / "docs" / "compatibility.md"
KNOWN_FAILURES_HEADING = "## Upstream tests that fail"


class Server(enum.Enum):
    KEYWAY = "keyway"
    ETCD = "etcd"


class Outcome(enum.Enum):
    PASSED = "PASS"
    SKIPPED = "SKIP"
    FAILED = "FAIL"


class Suite(abc.ABC):
    """A set of Go tests from another project that can run against either server.

    A test's name has no slash, and a subtest's name is `test/subtest`. A suite of several packages puts the package
    in front of the name, as in `apiserver.TestListOptions`.
    """

    name: str  # The name on the command line, in the table of results and in docs/compatibility.md.
    module: str  # The path of the Go module that holds the tests.
    sources: Path  # The folder whose go.mod pins that module.
    must_pass = False  # If true, every test must pass on Keyway, even one that fails on etcd too.

    @abc.abstractmethod
    def list_tests(self) -> list[str]:
        """Builds the tests if necessary, and returns the names of a full run, without subtests."""

    @abc.abstractmethod
    def run_tests(self, server: Server, tests: Sequence[str], logs: Path) -> Mapping[str, Outcome]:
        """Runs each test once, writes the output into the empty folder `logs`, and returns the outcomes.

        The outcomes may include subtests. A test without an outcome counts as failed.
        """

    def read_version(self) -> str:
        pattern = rf"^(?:require)?\s*{re.escape(self.module)} v(\S+)"
        versions: list[str] = re.findall(pattern, (self.sources / "go.mod").read_text(), re.M)
        return versions[0]


@dataclasses.dataclass
class Result:
    """The outcome of one suite. The lists hold tests without their subtests, and each test is in one list."""

    suite: str
    module: str
    version: str
    tests_in_full_run: int
    passed: list[str]
    skipped: list[str]
    failed_on_both: list[str]
    # For each test, the innermost subtests that failed on Keyway and not on etcd, or else the test itself.
    failed_only_on_keyway: dict[str, list[str]]

    def count_tests(self) -> int:
        return sum(map(len, (self.passed, self.skipped, self.failed_on_both, self.failed_only_on_keyway)))

    def is_full(self) -> bool:
        return self.count_tests() == self.tests_in_full_run


def parse_go_output(output: str, prefix: str = "") -> dict[str, Outcome]:
    """Returns the outcomes in the output of a test program that ran with `-test.v`."""
    lines = re.findall(r"^\s*--- (PASS|SKIP|FAIL): (\S+) \(\d", output, re.M)
    return {prefix + name: Outcome(word) for word, name in lines}


def list_innermost_failures(test: str, outcomes: Mapping[str, Outcome]) -> list[str]:
    failed = [name for name in outcomes if name.startswith(f"{test}/") and outcomes[name] is Outcome.FAILED]
    return [name for name in failed if not any(other.startswith(f"{name}/") for other in failed)] or [test]


def run_suite(suite: Suite, tests: Sequence[str], logs: Path) -> Result:
    """Runs the tests on Keyway, and each failed test on etcd. No test gets a second attempt on Keyway."""

    def run_on(server: Server, names: Sequence[str]) -> dict[str, Outcome]:
        (logs / server.value).mkdir(parents=True)
        outcomes = suite.run_tests(server, names, logs / server.value) if names else {}
        return {**dict.fromkeys(names, Outcome.FAILED), **outcomes}

    on_keyway = run_on(Server.KEYWAY, tests)
    passed, skipped, failed = (
        [test for test in tests if on_keyway[test] is outcome]
        for outcome in (Outcome.PASSED, Outcome.SKIPPED, Outcome.FAILED)
    )
    on_etcd = run_on(Server.ETCD, failed)
    result = Result(
        suite.name, suite.module, suite.read_version(), len(suite.list_tests()), passed, skipped, [], {}
    )
    for test in failed:
        failures = list_innermost_failures(test, on_keyway)
        if own := [name for name in failures if on_etcd.get(name) is not Outcome.FAILED]:
            result.failed_only_on_keyway[test] = own
        else:
            result.failed_on_both.append(test)
    return result


def read_known_failures(page: str, suite: str) -> list[str]:
    """Returns the names that the page lists for a suite, in rows of the form | `suite` | `Test`, ... | reason |."""
    section = page.partition(f"\n{KNOWN_FAILURES_HEADING}\n")[2].partition("\n## ")[0]
    rows = re.findall(r"^\|([^|]+)\|([^|]+)\|\s*[^|\s].*\|$", section, re.M)
    return [
        name for suites, tests in rows if f"`{suite}`" in suites for name in re.findall(r"`([^`]+)`", tests)
    ]


def list_unexplained_failures(result: Result, page: str) -> list[str]:
    """Returns the failures that the page must list and does not. A name covers its subtests, and may contain `*`."""
    known = read_known_failures(page, result.suite)
    return [
        name
        for names in result.failed_only_on_keyway.values()
        for name in names
        if not any(fnmatch.fnmatchcase(f"{name}/", f"{pattern}/*") for pattern in known)
    ]


def list_problems(suite: Suite, result: Result, page: str) -> list[str]:
    """Returns the reasons for which the result fails `make test-upstream`."""
    if suite.must_pass:
        others = [*result.skipped, *result.failed_on_both, *result.failed_only_on_keyway]
        return [f"{test} did not pass, and this suite allows no exception." for test in others]
    problems = [
        f"{name} failed only on Keyway. Fix it, or list it with its reason in docs/compatibility.md."
        for name in list_unexplained_failures(result, page)
    ]
    # A broken setup skips tests, or fails them on both servers.
    unjudged = len(result.skipped) + len(result.failed_on_both)
    if 2 * unjudged > result.count_tests():
        problems.append(
            f"{unjudged} of {result.count_tests()} tests were skipped or failed on etcd too."
            " Check the logs for a broken setup."
        )
    return problems
