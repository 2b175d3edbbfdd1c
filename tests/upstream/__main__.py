# SPDX-License-Identifier: Apache-2.0
"""Runs etcd's and Kubernetes' own tests against Keyway, and each failed test against etcd. It needs root."""

import argparse
import os
import re
import shutil
import subprocess
import sys

from harness import paths
from harness.build_label import ignore_result_edits
from upstream import results
from upstream.catalog import SUITES
from upstream.suite import COMPATIBILITY_PAGE, Suite, list_problems, run_suite


def read_server_commit() -> str:
    version = subprocess.check_output([paths.KEYWAYD, "--version"], text=True)
    commit: str = re.findall(r"^commit (\S+)", ignore_result_edits(version, paths.ROOT), re.M)[0]
    return commit[:8] + ("-dirty" if commit.endswith("-dirty") else "")


def check_suite(suite: Suite, tests: list[str]) -> bool:
    """Runs the tests, records a full run, and returns whether the result is acceptable."""
    logs = paths.LOGS / "upstream" / suite.name
    shutil.rmtree(logs, ignore_errors=True)
    record = results.Record(read_server_commit(), run_suite(suite, tests, logs))
    result = record.result
    print(
        f"{suite.name}: {len(result.passed)} passed, {len(result.skipped)} skipped,",
        f"{len(result.failed_on_both)} failed on both servers,",
        f"{len(result.failed_only_on_keyway)} failed only on Keyway. The logs are in {logs}.",
    )
    if results.save_record(record):
        results.PAGE.write_text(results.format_page(SUITES))
    else:
        print(
            f"{suite.name}: only {len(tests)} of {result.tests_in_full_run} tests ran, so nothing is recorded."
        )
    problems = list_problems(suite, result, COMPATIBILITY_PAGE.read_text())
    for problem in problems:
        print(f"{suite.name}: {problem}")
    return not problems


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m upstream", description=__doc__)
    parser.add_argument("suites", nargs="*", help=f"run only these of the suites {', '.join(SUITES)}")
    parser.add_argument(
        "--tests",
        type=re.compile,
        default="",
        metavar="REGEX",
        help="run only the tests or rounds whose names match, such as 'Round0[1-3]'",
    )
    options = parser.parse_args()
    if unknown := [name for name in options.suites if name not in SUITES]:
        parser.error(f"unknown suite {unknown[0]}. The suites are: {' '.join(SUITES)}")
    if os.geteuid() != 0:
        parser.error("each test runs in its own network namespace. Run the command as root.")
    accepted = []
    for name in options.suites or SUITES:
        all_tests = SUITES[name].list_tests()
        if not all_tests:
            print(f"{name}: the suite lists no tests, so nothing was checked.")
            accepted.append(False)
        elif tests := list(filter(options.tests.search, all_tests)):
            accepted.append(check_suite(SUITES[name], tests))
    if not accepted:
        parser.error(f"no test matches {options.tests.pattern}")
    return 0 if all(accepted) else 1


if __name__ == "__main__":
    sys.exit(main())
