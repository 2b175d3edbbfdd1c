# SPDX-License-Identifier: Apache-2.0
"""The record of a history: docs/concepts/histories.md."""

import pathlib
import shutil
from collections.abc import Callable
from typing import Any

import pytest

from harness.cluster import Cluster
from harness.ctl import ctl, run_ctl
from harness.recovery import read_history, recover


def list_forks(history: list[dict[str, Any]]) -> list[tuple[str, int, int]]:
    return [(fork["started_by"], fork["fork_revision"], fork["start_revision"]) for fork in history]


@pytest.mark.slow
def test_twins_differ_and_each_procedure_extends_the_record(
    make_cluster: Callable[..., Cluster], tmp_path: pathlib.Path
) -> None:
    node = make_cluster(1, of="keyway").one
    twin, cluster_id = read_history(node), node.client.status().header.cluster_id
    assert list_forks(twin) == [("bootstrap", 0, 0)]
    assert node.client.status().history == b""  # etcd's clients get no unknown field.
    node.kill()
    shutil.rmtree(node.data_dir)
    node.start()
    first = read_history(node)
    assert (
        node.client.status().header.cluster_id == cluster_id
        and first[0]["history_id"] != twin[0]["history_id"]
    )

    node.client.put(b"a", b"")
    node.stop()
    recover(node)
    node.start()
    node.client.put(b"b", b"")
    node.stop()
    node.cluster_options.append("force_new_cluster = true")
    node.start()
    node.cluster_options.pop()
    node.client.put(b"c", b"")
    run_ctl(node, "snapshot", "save", tmp_path / "backup.db")
    node.stop()
    shutil.rmtree(node.data_dir)
    bump = ("--bump-revision=1000", "--mark-compacted")
    ctl("snapshot", "restore", tmp_path / "backup.db", "--config", node.config_path, *bump)
    node.start()

    history = read_history(node)
    assert list_forks(history) == [
        ("restore", 4, 1004),
        ("force_new_cluster", 3, 3),
        ("member recover", 2, 2),
        ("bootstrap", 0, 0),
    ]
    assert history[-1] == first[0] and len({fork["history_id"] for fork in history}) == 4
    assert history[0]["history_id"] in run_ctl(node, "cluster", "history").stdout
