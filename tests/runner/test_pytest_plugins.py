# SPDX-License-Identifier: Apache-2.0
"""The runner names each test's tier and the reason, isolates and measures it, and counts the excused checks."""

import os
import re
import subprocess
import sys

import pytest

from harness import network, paths
from runner import schedule, tiers
from runner.report import Cost, Report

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
    assert meter.excuses("disk_stalled") and meter.excuses("disk_stalled")

def test_steady():
    assert not StallMeter(None).excuses("disk_stalled")
"""
COSTLY_TESTS = """
import subprocess, sys, time
BURN = "import sys, time\\nwhile time.process_time() < 0.5: pass\\nprint(flush=True); sys.stdin.read()"
running = []

def test_ended_child(): subprocess.run([sys.executable, "-c", BURN], input=b"")
def test_running_child():
    running.append(subprocess.Popen([sys.executable, "-c", BURN], stdin=subprocess.PIPE, stdout=subprocess.PIPE))
    running[0].stdout.readline()
def test_waiting():
    running[0].communicate()
    time.sleep(0.5)
"""
# Each test prints its ports, and the namespaces of the main thread and of a thread that is older than the test.
ISOLATED_TESTS = """
import concurrent.futures, os, socket, pytest
from harness.network import free_port
POOL = concurrent.futures.ThreadPoolExecutor(1)
POOL.submit(int).result()
sockets = []

@pytest.mark.parametrize("name", ["a", pytest.param("b", marks=pytest.mark.elections), "c"])
def test_surroundings(name):
    sockets.append(socket.socket())  # It keeps the namespace, whose number could otherwise be reused.
    own, other = os.readlink("/proc/thread-self/ns/net"), POOL.submit(os.readlink, "/proc/thread-self/ns/net").result()
    print("\\nSEEN", name, free_port(), own, other, os.environ.get("KEYWAY_KEEP_SLOW_LEADER"))
"""
ENVIRONMENT = {
    name: value
    for name, value in os.environ.items()
    if not name.startswith(("PYTEST_", "KEYWAY_TIMED", "KEYWAY_REORDER"))
}


def run_pytest(file, source, *options, **variables):
    """Runs the source as a suite of its own, with the runner's plugins."""
    file.parent.mkdir(exist_ok=True)
    file.write_text(source)
    plugins = [f"-prunner.{name}" for name in ("tiers", "schedule", "isolation", "stopwatch", "costs")]
    command = [sys.executable, "-m", "pytest", *plugins, *options]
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
            "   2  suite.test_x.test_stalled: disk_stalled",
            "2 passed, 0 failed, 0 skipped",
        ]


def test_the_cpu_time_of_a_child_counts_once_for_the_test_that_caused_it(tmp_path):
    junit = tmp_path / "junit.xml"
    run_pytest(tmp_path / "suite/test_x.py", COSTLY_TESTS, f"--junit-xml={junit}")
    report = Report()
    report.add(junit)

    costs = {name.rpartition(".test_")[2]: cost for name, cost in report.costs}
    assert costs["ended_child"].cpu_s >= 0.45 and costs["running_child"].cpu_s >= 0.45
    assert costs["waiting"].cpu_s < 0.3 and costs["waiting"].wall_s >= 0.5


def observe_surroundings(tmp_path, *options, **variables):
    output = run_pytest(tmp_path / "suite/test_x.py", ISOLATED_TESTS, "-s", *options, **variables)
    return {name: seen for name, *seen in map(str.split, re.findall(r"(?m)^SEEN (.*)", output))}


def test_each_test_has_its_own_network_and_the_same_ports_in_any_order(tmp_path):
    if not network.can_isolate():  # `make test` must pass without root. CI counts this skip as a failure.
        pytest.skip("network namespaces need root")
    seen, alone = observe_surroundings(tmp_path), observe_surroundings(tmp_path, "-k", "surroundings[c]")

    assert len({own for _, own, _, _ in seen.values()} - {os.readlink("/proc/self/ns/net")}) == 3
    assert all(own == other for _, own, other, _ in seen.values())
    assert list(alone) == ["c"] and alone["c"][0] == seen["c"][0]


def test_without_namespaces_only_a_test_of_elections_keeps_the_rules_for_a_slow_leader(tmp_path):
    seen = observe_surroundings(tmp_path, KEYWAY_TEST_SHARED_NETWORK="1")

    assert {own for _, own, _, _ in seen.values()} == {os.readlink("/proc/self/ns/net")}
    assert {name: values[3] for name, values in seen.items()} == {"a": "true", "b": "None", "c": "true"}


def test_a_seed_shuffles_the_tests_and_leaves_none_out(tmp_path):
    source = "".join(f"def test_{number}(): pass\n" for number in range(20))
    plain, first, again, second = (
        list(parse_list(run_pytest(tmp_path / "suite/test_x.py", source, "--list", KEYWAY_REORDER=seed)))
        for seed in ("", "1", "1", "2")
    )
    assert len(plain) == 20 and sorted(first) == sorted(plain)
    assert first == again and first != plain and first != second


def test_long_work_starts_first_and_the_tests_that_compute_are_spread_out():
    costs = dict.fromkeys("AB", (10, 9)) | dict.fromkeys("abcd", (10, 1)) | {"long": (200, 1)}
    units = [schedule.Unit([name], *cost) for name, cost in costs.items()]

    assert [unit.items[0] for unit in schedule.order_units(units)] == ["long", "A", "a", "b", "B", "c", "d"]


def test_saved_costs_keep_the_tests_that_did_not_run(tmp_path):
    file = tmp_path / "costs.txt"
    file.write_text("9 1 not.run[a b]\n9 1 now.short\n9 1 now.longer\n")
    schedule.save_costs({"now.short": Cost(1, 1), "now.longer": Cost(20, 2)}, file)
    assert schedule.read_costs(file) == {"not.run[a b]": Cost(9, 1), "now.longer": Cost(20, 2)}
