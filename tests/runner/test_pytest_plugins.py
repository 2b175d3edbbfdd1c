# SPDX-License-Identifier: Apache-2.0
"""The runner names each test's tier and the reason, and counts the checks that a stall has excused."""

import os
import re
import subprocess
import sys

import pytest

from harness import paths
from runner import tiers
from runner.report import Report

TESTS = paths.ROOT / "tests"
TIERED_TESTS = """
import pytest
def test_plain(): pass
def test_fixture(need): pass
def test_both_speeds(stopwatch): pass
@pytest.mark.release
def test_marker(need): pass
"""
STALLED_TESTS = """
import time, types
from harness.stalls import StallMeter

def test_stalled():
    meter = StallMeter(types.SimpleNamespace(pids=[]))
    time.sleep(0.2)  # This delays the first sample, as a stall would.
    with meter:
        pass
    assert meter.has_seen_stall()
    assert not meter.excuses("a later symptom", since=time.monotonic())
    assert meter.excuses("no_quorum") and meter.excuses("no_quorum")

def test_steady():
    assert not StallMeter(None).excuses("no_quorum")
"""
ENVIRONMENT = {
    name: value for name, value in os.environ.items() if not name.startswith(("PYTEST_", "KEYWAY_TIMED"))
}


def run_pytest(file, source, *options, **variables):
    """Runs the source as a suite of its own, with the runner's plugins."""
    file.parent.mkdir(exist_ok=True)
    file.write_text(source)
    command = [sys.executable, "-m", "pytest", "-p", "runner.tiers", "-p", "runner.stopwatch", *options]
    environment = {**ENVIRONMENT, "PYTHONPATH": str(TESTS), **variables}
    return subprocess.run(
        command, cwd=file.parents[1], env=environment, capture_output=True, text=True
    ).stdout


def parse_list(output):
    return {
        test: (tier, reason) for tier, test, reason in re.findall(r"(?m)^(\w+) +(\S+)  \((.*)\)$", output)
    }


def test_a_marker_or_a_fixture_decides_the_tier(tmp_path):
    def list_tests(*options, **variables):
        output = run_pytest(tmp_path / "suite/test_x.py", TIERED_TESTS, "--list", *options, **variables)
        return {test.partition("::test_")[2]: claim for test, claim in parse_list(output).items()}

    assert list_tests() == {
        "plain": ("quick", "default"),
        "fixture": ("slow", "fixture need"),
        "both_speeds": ("quick", "default; also timed, by fixture stopwatch"),
        "marker": ("release", "marker release"),
    }
    assert list_tests("-m", "slow").keys() == {"fixture", "marker"}
    assert list_tests("-m", "timed", KEYWAY_TIMED="1") == {"both_speeds": ("timed", "fixture stopwatch")}


def test_the_runner_lists_the_line_of_a_pattern_and_the_tiers_of_ctest():
    command = [sys.executable, TESTS / "run.py", "--list", "docs/test_mtls_example.py"]
    listed = parse_list(subprocess.check_output(command, env=ENVIRONMENT, text=True))

    lines = (TESTS / "runner/tiers.txt").read_text().splitlines()
    test = "docs/test_mtls_example.py::test_revoking_the_path_that_was_printed_revokes"
    assert listed[test] == ("quick", f"line {lines.index(f'quick {test}') + 1} of tiers.txt")
    assert listed["raft_test.raft_log"] == ("quick", "default")
    assert listed["raft_test.raft_cluster_long"] == ("slow", "ctest configuration Slow")
    assert listed["raft_explorer_large_test"] == ("release", "ctest label release")
    assert {tier for tier, _ in listed.values()} == set(tiers.TIERS)


@pytest.mark.parametrize("timed", ["", "1"])
def test_the_report_counts_excuses_and_a_timed_run_allows_none(tmp_path, timed):
    junit = tmp_path / "junit.xml"
    run_pytest(tmp_path / "suite/test_x.py", STALLED_TESTS, f"--junit-xml={junit}", KEYWAY_TIMED=timed)
    report = Report()
    report.add(junit)

    if timed:
        assert (report.failed, report.excuses) == (["suite.test_x.test_stalled"], [])
    else:
        assert report.summarize().splitlines() == [
            "Checks that a measured stall excused: 2",
            "   2  suite.test_x.test_stalled: no_quorum",
            "2 passed, 0 failed, 0 skipped",
        ]
