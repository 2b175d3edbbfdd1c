# SPDX-License-Identifier: Apache-2.0
"""The method that the benchmarks page states. The measurements here are invented."""

import collections
import json
import os
import subprocess
import sys
import tomllib
import unittest.mock

import pytest

from harness import paths

sys.path.insert(0, str(paths.ROOT / "tests/bench"))

import benchmark  # noqa: E402
import machine  # noqa: E402
import servers  # noqa: E402
import sustained  # noqa: E402
from groups import GROUPS  # noqa: E402
from kubernetes_workload import OverloadError, Workload, summarize_heap  # noqa: E402

FINISHED = {sustained.SCRUBS: 1, sustained.SAVED_REVISION: 50}


def make_second(slow=0, slow_ms=1000.1, unanswered=0, list_s=0):
    """Returns keyway-kubeload's line for a second with 100 writes."""
    writes = [[5000, 100 - slow - unanswered], [slow_ms * 1000, slow]]
    return {"writes": writes, "unanswered": unanswered, "list_us": list_s * 1e6}


def judge(seconds=(), p99_ms=5, list_s=1, before=(), after=(), has_full_backup=True, overload=""):
    """Returns why the run did not hold, or an empty string."""
    run = sustained.SustainedRun(None, Workload.for_nodes(100, 900))
    run.first_metrics = collections.defaultdict(float, before)
    run.metrics = collections.defaultdict(float, FINISHED | dict(after))
    run.has_full_backup = has_full_backup
    for second in seconds:
        run.timeline.add_second(second)
    try:
        run.judge({"write_p99_ms": p99_ms, "list_max_s": list_s}, overload)
    except OverloadError as error:
        assert "worst_window_p99_ms" in error.figures
        return str(error)
    return ""


@pytest.mark.parametrize("position", [0, 29, 45, 88])
@pytest.mark.parametrize(
    ("second", "holds"),
    [
        (make_second(slow=15), True),
        (make_second(slow=16), False),
        (make_second(slow=100, slow_ms=1000), True),
        (make_second(unanswered=16), False),
    ],
)
def test_any_thirty_seconds_with_a_p99_over_one_second_fail_the_run(position, second, holds):
    seconds = [make_second()] * 90
    seconds[position : position + 2] = [second, second]

    assert judge(seconds) == ("" if holds else "the write p99 of a 30 s window was over 1,000 ms")


def test_writes_in_flight_do_not_count_after_a_list_has_ended_the_run():
    run, load = sustained.SustainedRun(None, Workload.for_nodes(100, 900)), unittest.mock.Mock()
    run.first_metrics = run.metrics = collections.defaultdict(float)
    for second in [make_second()] * 40 + [make_second(list_s=31), make_second(unanswered=100)]:
        run.note_second(second, load)

    load.terminate.assert_called_once()
    with pytest.raises(OverloadError, match="a list took more than 30 s"):
        run.judge({"write_p99_ms": 5, "list_max_s": 1}, "the run was stopped")


def test_a_sustained_run_restarts_the_api_servers_once(monkeypatch):
    run, commands = sustained.SustainedRun(None, Workload.for_nodes(100, 900)), []
    run.first_metrics = run.metrics = collections.defaultdict(float)
    monkeypatch.setattr(
        sustained, "send_command", lambda _, name: commands.append((run.timeline.seconds, name))
    )
    for _ in range(200):
        run.note_second(make_second(), unittest.mock.Mock())

    assert commands == [(75, "restart")]


def test_slow_seconds_in_different_windows_do_not_add_up():
    assert judge(([make_second(slow=30)] + [make_second()] * 29) * 3) == ""


@pytest.mark.parametrize(
    ("run", "reason"),
    [
        ({"p99_ms": 99.9, "list_s": 30}, ""),
        ({"p99_ms": 100}, "the write p99 was 100 ms or more"),
        ({"list_s": 30.1}, "a list took more than 30 s"),
        (
            {"seconds": [make_second(list_s=31)], "overload": "the run was stopped"},
            "a list took more than 30 s",
        ),
        ({"overload": "a request failed"}, "a request failed"),
        ({"after": {sustained.SCRUBS: 0}}, "the run lacked a scrub"),
        ({"before": {sustained.SCRUBS: 1}}, "the run lacked a scrub"),
        ({"has_full_backup": False}, "the run lacked a full backup"),
        ({"before": {sustained.SAVED_REVISION: 50}}, "the run lacked a continuous backup that keeps up"),
        ({"after": {sustained.UNSAVED_S: 30}}, "the run lacked a continuous backup that keeps up"),
        ({"after": {sustained.LAST_GAP: 1}}, "the run lacked a continuous backup that keeps up"),
    ],
)
def test_a_size_holds_only_within_the_limits_and_with_its_background_work(run, reason):
    assert judge(**run) == reason


def test_the_end_heap_is_the_median_of_the_last_ten_seconds():
    assert summarize_heap([700] * 500 + [200] * 49 + [100]) == {"heap_mib": 700, "end_heap_mib": 200}


def test_a_new_thread_counts_in_full_and_one_that_exited_subtracts_nothing():
    before = {1: machine.Usage(100, 10), 2: machine.Usage(9000, 900)}
    after = {1: machine.Usage(150, 13), 3: machine.Usage(7, 1)}

    assert machine.sum_usage_between(before, after) == machine.Usage(cpu_ns=57, runs=4)


def test_only_large_workloads_raise_the_quota():
    quotas = {name: group.choose_parameters(False, None).get("quota_gib") for name, group in GROUPS.items()}

    assert {name for name, quota in quotas.items() if quota} == {"engines", "sustained"}
    assert GROUPS["kubernetes"].choose_parameters(False, 5000)["quota_gib"] == 8


def test_the_members_set_no_option_but_their_identity(monkeypatch):
    monkeypatch.setattr(os, "environ", os.environ | {"KEYWAY_TLS": "1", "KEYWAY_ENCRYPTION": "1"})
    servers.clear_environment()
    assert "KEYWAY_MEMORY_LIMIT" not in os.environ

    with servers.make_cluster("keyway", 3) as cluster:
        cluster.one.directory.mkdir()
        subprocess.run([*cluster.one.command(), "--check-config"], check=True, capture_output=True)
        config = tomllib.loads(cluster.one.config())
    with servers.make_cluster("etcd", 3) as cluster:
        monkeypatch.setattr(cluster.one, "program", lambda: "etcd")
        flags = [word.partition("=")[0] for word in cluster.one.command()[1:]]

    assert {name: set(one[0] if isinstance(one, list) else one) for name, one in config.items()} == {
        "node": {"name", "data_dir"},
        "cluster": {"token", "members"},
        "api": {"plugin", "listen"},
        "metrics": {"plugin"},
    }
    assert [flag for flag in flags if not flag.endswith("-urls") and "initial-cluster" not in flag] == [
        "--name",
        "--data-dir",
    ]


@pytest.mark.parametrize(
    ("flags", "description"),
    [
        ("-O2 -g1 -fno-lto", "`-O2` with neither link-time nor profile-guided optimization"),
        (
            "-O2 -O3 -flto=auto -fprofile-use=x",
            "`-O3` with link-time optimization and profile-guided optimization",
        ),
        ("-g -fsanitize=address", "`-O0` with a sanitizer"),
    ],
)
def test_the_build_is_described_by_the_kernels_flags(tmp_path, flags, description):
    with pytest.raises(ValueError, match="--build-kind"):
        machine.describe_build(tmp_path)
    entries = [
        {"file": "/s/tools/a.cc", "command": "c++ -O1"},
        {"file": "/s/kernel/core/a.cc", "command": f"c++ {flags}"},
    ]
    (tmp_path / "compile_commands.json").write_text(json.dumps(entries))

    assert machine.describe_build(tmp_path) == description


@pytest.mark.parametrize(
    "words",
    [
        "--quick --publish",
        "--rounds 0",
        "--nodes 0",
        "--megabytes 100",
        "--traffic light --only large",
        "--only operator/nothing",
        "--only put --nodes 500",
        "--only engines --servers etcd",
    ],
)
def test_options_that_cannot_work_are_refused(words, capsys):
    with pytest.raises(SystemExit, match="2"):
        benchmark.parse_arguments(words.split())

    assert words.split()[0] in capsys.readouterr().err.splitlines()[-1]
