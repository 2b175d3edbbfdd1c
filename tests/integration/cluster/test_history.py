# SPDX-License-Identifier: Apache-2.0
"""The record of a history, and the fence across an upgrade: docs/concepts/histories.md."""

import pathlib
import shutil
from collections.abc import Callable
from typing import Any

import pytest

from harness.cluster import Cluster, wait_until
from harness.ctl import ctl, run_ctl, run_keywayctl
from harness.doctor import wait_for_doctor
from harness.recovery import read_history, recover
from harness.releases import RELEASE_0_4, build_release
from harness.sites import TwoSites, list_voters


def list_forks(history: list[dict[str, Any]]) -> list[tuple[str, int, int]]:
    return [(fork["startedBy"], fork["forkRevision"], fork["startRevision"]) for fork in history]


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
    assert node.client.status().header.cluster_id == cluster_id and first[0]["id"] != twin[0]["id"]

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
    assert history[-1] == first[0] and len({fork["id"] for fork in history}) == 4
    assert history[0]["id"] in run_ctl(node, "cluster", "history").stdout


def recover_with_release(node: Any) -> None:
    """Today's keywayctl would run today's keywayd."""
    node.stop()
    arguments = ("--config", node.config_path, "--recover")
    run_keywayctl(*arguments, program=node.program, input="yes\n", cwd=node.directory)
    node.start()


def wait_for_voters(node: Any, voters: list[Any]) -> None:
    wait_until("all vote", lambda: list_voters(node) == {one.name for one in voters}, 90, 0.1)


@pytest.mark.slow
@pytest.mark.parametrize("is_recovered_last", [False, True])
def test_a_cluster_with_a_failover_and_a_recovery_upgrades_and_fences_its_old_site(
    need: Callable[..., pathlib.Path], label: str, is_recovered_last: bool
) -> None:
    old = need(lambda: build_release(RELEASE_0_4)) / "bin" / "keywayd"
    with TwoSites(label, east=1, program=old, storage="lmdb") as sites:
        east, west = sites.east[0], sites.west[0]
        if not is_recovered_last:
            east.start()
            recover_with_release(east)
            east.stop()
        sites.start()
        east.client.put(b"kept", b"")
        for node in sites.west:
            node.client.get(b"kept")
        old_member = sites.member_id(east)
        east.kill()
        failover = ("site", "failover", "west", "--yes")
        wait_until("the failover", lambda: run_ctl(sites.west, *failover, code=None).returncode == 0, 60, 0.2)
        if is_recovered_last:
            wait_until(
                "all have applied the failover",
                lambda: all(node.client.status().header.revision > 10**12 for node in sites.west),
            )
            for node in sites.west[1:]:
                node.stop()
            recover_with_release(west)
            for count, node in enumerate(sites.west[1:], 2):
                node.launch()
                wait_for_voters(west, sites.west[:count])

        for node in sites.west:
            node.stop()
            node.program = None
            node.start()
            run_ctl(sites.west, "put", node.name, "upgraded")
        if not is_recovered_last:
            run_ctl(sites.west, "member", "remove", f"{old_member:x}")
        wait_until(
            "finalized", lambda: run_ctl(west, "cluster", "finalize", code=None).returncode == 0, 60, 0.2
        )
        assert [fork["startedBy"] for fork in read_history(sites.west)] == ["site failover", "unknown"]

        if is_recovered_last:
            east.program = None  # Release 0.4 only raises the alarm beside another cluster ID.
        east.launch()
        wait_until("the old site is fenced", lambda: east.metric("keyway_site_fenced") == 1, 60)
        keys = run_ctl(sites.west, "get", "", "--prefix", "--keys-only").stdout.split()
        assert keys == ["kept", "west1", "west2", "west3"]
        wait_for_doctor([east, *sites.west], "keywayctl site rejoin")

        east.stop()
        east.program = None
        east.cluster_options.append("force_new_cluster = true")
        assert east.launch().wait_exit() != 0
        assert "a failover to another site has fenced this member" in east.log()
