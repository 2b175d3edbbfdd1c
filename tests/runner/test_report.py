# SPDX-License-Identifier: Apache-2.0
"""The runner's verdict on skipped tests, and the patterns of tiers.txt."""

import subprocess
import sys

import pytest

from harness import paths
from runner import tiers
from runner.report import Report, describe_idle_share, list_failure_rates

JUNIT = """<testsuite>
<testcase classname="a" name="works@unit3" time="0.25">
  <properties><property name="cpu_seconds" value="3"/></properties>
</testcase>
<testcase classname="a" name="plain"><skipped message="the same with TLS"/></testcase>
<testcase classname="a" name="compares" time="7.5"><skipped message="peer not available: etcd"/></testcase>
<testcase classname="Disk" name="Fills"><skipped message="/src/engine_test.cc:227&#x0A;needs root"/></testcase>
</testsuite>"""


@pytest.fixture
def report(tmp_path):
    (tmp_path / "junit.xml").write_text(JUNIT)
    made = Report()
    made.add(tmp_path / "junit.xml")
    return made


def test_the_summary_says_how_to_enable_a_skipped_test(report):
    summary = report.summarize()

    assert "SKIPPED Disk.Fills\n  needs root. Run the tests as root" in summary
    assert summary.endswith("\n1 passed, 0 failed, 3 skipped")


def test_an_unexpected_skip_fails_in_ci(report):
    report.fail_unexpected_skips()

    assert [name.split()[0] for name in report.failed] == ["a.compares", "Disk.Fills"]
    assert report.summarize().endswith("\n1 passed, 2 failed, 1 skipped")


def test_the_costliest_tests_come_first(report):
    lines = report.list_costliest(1).splitlines()

    assert [lines[0], *lines[2].split()] == [
        "The tests with the most wall time, of 8 s in all:",
        "7.5",
        "0.0",
        "a.compares",
    ]
    assert [lines[3], *lines[5].split()] == [
        "The tests with the most CPU time, of 3 s in all:",
        "0.2",
        "3.0",
        "a.works",
    ]


def test_a_test_of_ctest_keeps_its_status_and_reports_its_cpu_time(tmp_path):
    burn = [sys.executable, "-c", "import time\nwhile time.process_time() < 0.2: pass\nexit(3)"]
    assert (
        subprocess.call([paths.ROOT / "tests/runner/record_cpu.sh", tmp_path / "test-reports/a.cpu", *burn])
        == 3
    )
    (tmp_path / "junit.xml").write_text('<testsuite><testcase name="a" time="1" status="run"/></testsuite>')
    report = Report()
    report.add(tmp_path / "junit.xml")

    assert report.costs[0][1].cpu_s >= 0.19


def test_the_idle_share_is_that_of_the_period():
    assert describe_idle_share((100, 1000), (150, 1200)) == "the cores were idle for 25 % of it"


def test_a_pattern_matches_a_file_in_a_subfolder():
    test_id = tiers.drop_subfolders("integration/backup/test_x.py::test_y[a/b/c]")

    assert test_id == "integration/test_x.py::test_y[a/b/c]"
    assert tiers.is_match(test_id, "integration/test_x.py")


def test_every_pattern_of_the_tiers_names_an_existing_test():
    for _, tier, pattern in tiers.read_patterns():
        assert tier in tiers.TIERS
        file, _, test = pattern.partition("::")
        sources = [source.read_text() for source in tiers.find_files(file)]
        name = test.split("[")[0].split("*")[0]
        assert any(f"def {name}" in source for source in sources), pattern


def test_failure_rates_count_a_test_once_in_each_round():
    rounds = [Report(passed=8, failed=["a", "b", "b"]), Report(passed=9, failed=["b"]), Report(passed=10)]

    assert list_failure_rates(rounds).splitlines()[1:] == [
        " 67 %  2 of 3  b",
        " 33 %  1 of 3  a",
        "  0 %  0 of 3  every other test that ran",
    ]
