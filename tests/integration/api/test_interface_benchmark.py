# SPDX-License-Identifier: Apache-2.0
"""The benchmark group `interfaces` at a tiny size. Its checks pass on Keyway, and notice wrong results."""

import sys
from collections.abc import Callable

import pytest

from harness import interface_load, paths
from harness.cluster import Cluster

sys.path.insert(0, str(paths.ROOT / "tests/bench"))

import interfaces  # noqa: E402


@pytest.mark.slow
def test_every_load_has_a_time_and_a_cpu_time(
    need: Callable[..., object], monkeypatch: pytest.MonkeyPatch
) -> None:
    need(interface_load.build)
    for plugin in ("storage-rocksdb", "transport-grpc"):
        if reason := paths.read_left_out().get(plugin):
            pytest.skip(reason)
    monkeypatch.setattr(interfaces, "DEFERRED_WRITES_S", 0)
    monkeypatch.setattr(interfaces, "SIZES", {"small": 1})

    [figures] = interfaces.measure_interfaces("keyway", keys=150)

    names = [f"{load}.small.{name}" for load in interfaces.LOADS for name in ("seconds", "cpu_s")]
    assert all(figures[name] > 0 for name in names), figures


@pytest.mark.slow
@pytest.mark.parametrize("load", ["verify", "json-get", "json-list"])
def test_a_wrong_value_fails_the_load(
    need: Callable[..., object], make_cluster: Callable[..., Cluster], load: str
) -> None:
    need(interface_load.build)
    node = make_cluster(1).one
    interface_load.run(node, "fill", prefix="p/", count=10)
    interface_load.run(node, load, prefix="p/", count=10)

    node.client.put(b"p/07/7", b"other")

    with pytest.raises(RuntimeError, match='the record of "p/07/7" is wrong'):
        interface_load.run(node, load, prefix="p/", count=10)
