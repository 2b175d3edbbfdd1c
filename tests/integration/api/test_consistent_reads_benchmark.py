# SPDX-License-Identifier: Apache-2.0
"""The benchmark of consistent reads at a tiny size, and its table."""

import sys

import pytest

from harness import paths, peers

sys.path.insert(0, str(paths.ROOT / "tests/bench"))

import consistent_reads  # noqa: E402
from results import Results, Sample, Setup  # noqa: E402


def test_the_p99_is_the_latency_that_99_percent_of_the_reads_do_not_exceed():
    assert consistent_reads.summarize_latencies(range(200, 0, -1)) == {
        "mean_ms": 100.5,
        "p99_ms": 198,
        "reads": 200,
    }
    assert consistent_reads.summarize_latencies([3, 100])["p99_ms"] == 100


def test_the_table_compares_both_reads_with_one_endpoint_and_with_three():
    results = Results(Setup("keyway", "build", "etcd", "machine"), [1, 2])
    assert consistent_reads.format_consistent_reads(results) == []
    for server, latency_ms in (("keyway", 2), ("etcd", 40)):
        figures = {row.figure: latency_ms for row in consistent_reads.list_rows()}
        results.add(Sample(consistent_reads.GROUP, server, {"rate": 300}, figures))

    _, _, *lines = consistent_reads.format_consistent_reads(results)

    rows = [[cell.strip() for cell in line.strip("|").split("|")] for line in lines]
    assert [row[1:] for row in rows] == [["2", "40", "0.05", "1"]] * 8
    assert rows[6][0] == "Consistent list beside 300 writes/s, three endpoints: mean, ms"


@pytest.mark.release
def test_a_real_api_server_serves_every_read_from_its_cache(need):
    need(peers.control_plane)

    [figures] = consistent_reads.measure_consistent_reads("keyway", rate=100, seconds=2, samples=1)

    assert all(figures[row.figure] > 0 for row in consistent_reads.list_rows())
