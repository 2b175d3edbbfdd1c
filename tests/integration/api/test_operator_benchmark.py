# SPDX-License-Identifier: Apache-2.0
"""The benchmark of an operator's tasks at a tiny size."""

import dataclasses
import sys
import time
from collections.abc import Callable

import pytest

from harness import paths, peers

sys.path.insert(0, str(paths.ROOT / "tests/bench"))

import operator_tasks  # noqa: E402
from groups import GROUPS  # noqa: E402
from light_traffic import PUTS_PER_SECOND  # noqa: E402
from operated_store import OperatedStore  # noqa: E402
from operator_tasks import STORE_TASKS, measure_tasks  # noqa: E402
from split import measure_split  # noqa: E402
from task_meter import TaskMeter  # noqa: E402


@pytest.mark.slow
def test_every_task_has_figures_beside_light_traffic() -> None:
    has_rocksdb = not any("rocksdb" in name.lower() for name in paths.read_left_out())
    tasks = [name for name in STORE_TASKS if has_rocksdb or name != "engine-change"]

    results = list(measure_tasks("keyway", tasks, megabytes=2, nodes=0))

    assert [(one.task, one.failure) for one in results] == [(name, "") for name in tasks[1:]]
    for one in results:
        assert all(one.figures[name] > 0 for name in ("seconds", "write_p99_ms", "heap_mib", "disk_mib")), one
    assert not list(paths.WORK.glob("bench-keyway*"))


@pytest.mark.slow
def test_the_tasks_of_a_large_store_run_beside_kubernetes_traffic() -> None:
    tasks = GROUPS["large"].tasks

    results = list(measure_tasks("keyway", tasks, megabytes=10, nodes=20))

    assert [(one.task, one.failure) for one in results] == [(name, "") for name in tasks]
    assert all(one.figures["writes"] > 0 for one in results), results


@pytest.mark.slow
def test_the_split_is_timed_beside_etcdutl(need: Callable[..., object]) -> None:
    need(peers.etcdutl)

    [figures] = measure_split("keyway", pods=200, megabytes=2)

    steps = [figures[name] for name in ("close_s", "save_s", "restore_s", "start_s")]
    assert min(steps) > 0 and sum(steps) == pytest.approx(figures["ratio"] * figures["etcdutl_s"])


@pytest.mark.release
def test_the_adoption_reports_its_downtime(need: Callable[..., object]) -> None:
    need(peers.etcd)

    [result] = measure_tasks("keyway", ["adoption"], megabytes=2, nodes=0)

    assert not result.failure
    assert 0 < result.figures["stop_s"] < result.figures["seconds"] <= result.figures["all_serving_s"]
    assert not list(paths.WORK.glob("bench-etcd*"))


@pytest.mark.slow
def test_a_stall_counts_for_every_put_and_a_failure_ends_only_its_task(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def stall(store: OperatedStore, meter: TaskMeter) -> None:
        with meter:
            store.member.pause()
            time.sleep(0.5)
            store.member.resume()

    def crash(store: OperatedStore, _: TaskMeter) -> None:
        store.member.kill()
        raise RuntimeError("a planned failure")

    for name, measure in (("hash", stall), ("compaction", crash)):
        monkeypatch.setitem(STORE_TASKS, name, dataclasses.replace(STORE_TASKS[name], measure=measure))
    monkeypatch.setattr(operator_tasks.OperatedStore, "has_space_for_copy", lambda _: False)

    stalled, crashed, restored = measure_tasks(
        "keyway", ["hash", "compaction", "restore"], megabytes=1, nodes=0
    )

    assert stalled.figures["writes"] >= PUTS_PER_SECOND / 2 and stalled.figures["write_p99_ms"] > 400
    assert crashed.failure == "a planned failure"
    # Without space for a second store, the restore replaces the member and has no traffic.
    assert not restored.failure and "first_read_s" in restored.figures and "writes" not in restored.figures
