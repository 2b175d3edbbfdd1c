# SPDX-License-Identifier: Apache-2.0
"""The sums and the marks of `make coverage`."""

import pathlib

from runner.coverage_report import ROOT, annotate, format_table, read_lcov

RECORDS = [
    *("SF:../kernel/raft/a.h", "DA:1,0", "DA:2,0", "DA:3,9", "BRDA:3,0,0,9", "BRDA:3,0,1,0", "end_of_record"),
    *(f"SF:{ROOT}/kernel/raft/a.h", "DA:1,4", "DA:2,0", "DA:3,0", "BRDA:3,0,0,-", "end_of_record"),
    *(
        "SF:../kernel/raft/a_test.cc",
        "DA:1,1",
        "SF:../kernel/raft/testing/b.h",
        "DA:1,1",
        "SF:lib/a.pb.cc",
        "DA:1,1",
    ),
]


def test_a_line_counts_once_and_tests_do_not_count():
    rows = [row.split() for row in format_table(read_lcov(RECORDS, ROOT / "build")).splitlines()[1:]]

    assert rows == [[name, "3", "66.7", "%", "2", "50.0", "%"] for name in ("kernel", "kernel/raft", "total")]


def test_lines_and_branches_that_never_ran_are_marked():
    coverage = read_lcov(RECORDS, ROOT / "build")[pathlib.Path("kernel/raft/a.h")]

    assert annotate("a\nb\nc", coverage) == "   a\n!! b\n?  c"
