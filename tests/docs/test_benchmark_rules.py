# SPDX-License-Identifier: Apache-2.0
"""The rules that the benchmarks page states, on invented measurements."""

import argparse
import sys

import pytest

from harness import paths

sys.path.insert(0, str(paths.ROOT / "tests/bench"))

import fairness  # noqa: E402
import kubernetes_search as search  # noqa: E402
import long_run  # noqa: E402
import thread_times  # noqa: E402
import verdicts  # noqa: E402
import windows  # noqa: E402
from kubernetes_workload import NOT_COUNTED, Trial  # noqa: E402
from windows import Second  # noqa: E402

CALM = Second({5: 100})
FINISHED = {
    long_run.COMPACTIONS: 3,
    long_run.SCRUBS: 1,
    long_run.CHECKPOINT_BYTES: 1000,
    long_run.SAVED_REVISION: 50,
    long_run.ETCD_CHECKS: 1,
}


def judge(seconds):
    return windows.find_missed_limit(windows.summarize_seconds(seconds))


@pytest.mark.parametrize("position", [0, 29, 30, 450, 899, 904])
@pytest.mark.parametrize(("slow", "fails"), [(30, False), (31, True)])
def test_one_bad_window_fails_the_run_as_soon_as_it_is_certain(position, slow, fails):
    seconds = [CALM] * 905
    seconds[position] = Second({5: 100 - slow, 100: slow})

    assert ("write p99" in judge(seconds)) == fails
    assert windows.is_lost(seconds[: position + 1], 100) == fails


def test_unanswered_writes_are_slow():
    line = {"writes": [[4999, 60]], "unanswered": 40, "watch_lag_us": 0, "list_us": 0}
    assert "write p99" in judge([CALM] * 59 + [Second.parse(line)])


@pytest.mark.parametrize(
    ("second", "reason"),
    [(Second({}, watch_lag_ms=1000), "watch lag"), (Second({}, list_s=30.1), "list took")],
)
def test_one_late_event_or_long_list_fails_the_run(second, reason):
    assert reason in judge([CALM] * 100 + [second] + [CALM] * 100)
    assert windows.is_lost([CALM, second], 100)
    assert not judge([Second({99.999: 100}, watch_lag_ms=999, list_s=30)])


@pytest.mark.parametrize(
    ("server", "before", "after", "missing"),
    [
        ("keyway", {}, {}, None),
        ("keyway", {}, {long_run.SCRUBS: 0}, "scrub"),
        ("keyway", {long_run.SCRUBS: 1}, {}, "scrub"),
        ("keyway", {long_run.SCRUB_RUNNING: 1}, {}, "scrub"),
        ("keyway", {long_run.CHECKPOINT_BYTES: 1000}, {}, "checkpoint"),
        ("keyway", {long_run.COMPACTIONS: 1}, {}, "compactions"),
        ("keyway", {long_run.SAVED_REVISION: 50}, {}, "backup"),
        ("keyway", {}, {long_run.UNSAVED_S: 30}, "backup"),
        ("keyway", {}, {long_run.LAST_GAP: 1}, "backup"),
        ("etcd", {}, {long_run.SCRUBS: 0}, None),
        ("etcd", {}, {long_run.ETCD_CHECKS: 0}, "corruption check"),
    ],
)
def test_background_work_must_happen_within_the_run_on_every_member(server, before, after, missing):
    first, last = long_run.Sample(0, [{}, before]), long_run.Sample(900, [FINISHED, FINISHED | after])

    found = long_run.find_missing_work(server, first, last)

    assert [missing in name for name in found] == ([True] if missing else [])


def test_periods_leave_out_lists_and_uncertain_seconds():
    seconds = [CALM] * 20 + [Second({7: 100})] * 20 + [Second({90: 100}, list_s=1)] * 15
    seconds += [Second({80: 100})] * 5 + [Second({6: 100})] * 40
    samples = [long_run.Sample(t, [{}, {long_run.SCRUB_RUNNING: t >= 60}]) for t in range(0, 101, 5)]

    assert long_run.compare_periods(seconds, samples, (20, 40)) == {
        **{"quiet_p99_ms": 5, "backup_p99_ms": 7, "scrub_p99_ms": 6},
        **{"quiet_seconds": 20, "backup_seconds": 20, "scrub_seconds": 40},
    }


@pytest.mark.parametrize("limit", [0, 312, 3_000, 20_000, 56_000, 10**7])
def test_the_search_finds_the_largest_size(limit):
    found = search.search_largest(20_000, lambda nodes: Trial("", 3, nodes, "" if nodes <= limit else "slow"))

    assert found == max((size for size in search.SIZES if size <= limit), default=0)


@pytest.mark.parametrize(
    ("failure", "expected"),
    [("slow", [50_000, 45_000, 40_000, 28_000]), (NOT_COUNTED + "no scrub", [50_000, 45_000])],
)
def test_long_runs_step_down_until_one_passes(failure, expected):
    tried = []

    def try_size(nodes):
        tried.append(nodes)
        return Trial("", 1, nodes, failure if nodes > 30_000 else "")

    search.step_down(search.Start.parse("keyway:1=45000,50000").sizes, try_size)

    assert tried == expected


@pytest.mark.parametrize(
    ("stalled_second", "expected"), [(40, [50_000, 50_000, 40_000]), (10, [50_000, 40_000])]
)
def test_a_size_is_repeated_once_if_the_disk_stalled_in_the_failed_window(stalled_second, expected):
    seconds = [Second({200 if i == 40 else 5: 100}, fsync_ms=150 * (i == stalled_second)) for i in range(60)]
    figures, tried = windows.summarize_seconds(seconds), []

    def try_size(nodes):
        tried.append(nodes)
        return Trial("", 1, nodes, "slow", figures) if nodes == 50_000 else Trial("", 1, nodes, "")

    search.step_down([50_000], try_size)

    assert tried == expected


@pytest.mark.parametrize("text", ["keyway=5000", "keyway:2=5000", "other:1=5000", "etcd:3=", "etcd:3=0"])
def test_a_wrong_start_is_refused(text):
    with pytest.raises(argparse.ArgumentTypeError, match="SERVER:MEMBERS=NODES"):
        search.Start.parse(text)


def test_the_estimate_follows_the_busiest_serial_thread():
    before = {("1", "kw-core"): 1_000_000}
    after = {("1", "kw-core"): 5_000_000, ("2", "api-etcd/0"): 6_000_000, ("3", "api-etcd/1"): 4_000_000}

    times_us = thread_times.divide_times(before, after | {("4", "clock"): 1000}, 1000)

    assert times_us == {"api-etcd": 10, "kw-core": 4, thread_times.OTHERS: 0.001}
    assert thread_times.estimate_limit(times_us) == 250_000
    assert thread_times.estimate_limit({"api-etcd": 80, "kw-core": 4}) == 100_000


@pytest.mark.parametrize(
    ("p99s_ms", "expected"), [([250, 15, 1.1], 1.1), ([1.1, 250], 1.1), ([250, 85, 15, 13, 7], None)]
)
def test_a_stalled_disk_gives_no_baseline(p99s_ms, expected):
    results = iter(p99s_ms)
    assert fairness.find_calm_p99(lambda: (0.5, next(results))) == expected


@pytest.mark.parametrize(
    ("row", "values", "verdict"),
    [
        ("kubernetes: one member, sustained nodes", {"keyway": [50_000]}, "PASS"),
        ("kubernetes: one member, sustained nodes", {"keyway": [0]}, "MISS"),
        ("kubernetes: three members, sustained nodes", {"keyway": [14_000], "etcd": [1_250]}, "MISS"),
        ("kubernetes: three members, sustained nodes", {"keyway": [14_000]}, None),
        ("kubernetes: one member, write p99 during a scrub / without", {"keyway": [1.6]}, "MISS"),
        ("light beside limited lists, p99 ms", {"keyway": [200]}, None),
    ],
)
def test_verdicts(row, values, verdict):
    assert verdicts.table({row: values}, "keyway", "etcd")[0]["verdict"] == verdict
