# SPDX-License-Identifier: Apache-2.0
"""An empty primary site asks the other sites before it bootstraps, and the reports show both sides of a failover.

The tests of the bootstrap use TLS, with which an empty node accepts no connection from a host that its file lacks.
"""

import json
from typing import Any

import pytest

from harness.auto import lose_disk, wait_for_log
from harness.cluster import wait_until
from harness.ctl import run_ctl
from harness.doctor import MACHINE_FINDINGS, STALL_FINDINGS, diagnose
from harness.online_restore import start_empty
from harness.sites import TwoSites

pytestmark = pytest.mark.slow


def start_with_key(sites: TwoSites) -> tuple[Any, Any]:
    east, west = sites.start().east[0], sites.west[0]
    east.client.put(b"kept", b"1")
    west.client.get(b"kept")
    return east, west


def check_joined(node: Any) -> None:
    assert wait_until(f"{node.name} serves", lambda: node.client.get(b"kept"), 60, 0.2).kvs
    assert node.log().count("cluster_bootstrapped") <= 1


def test_a_site_starts_without_its_standby_on_request_and_a_reinstalled_site_joins(label: str) -> None:
    with TwoSites(label, east=1, west=1, tls="1") as sites:
        east, west = sites.east[0], sites.west[0]
        start_empty(east)
        east.client.put(b"kept", b"1")
        west.launch()
        sites.wait_for_primary("east")
        wait_until(
            "the switchover", lambda: run_ctl([east], "site", "switchover", "west", code=None).returncode == 0
        )

        lose_disk(east)

        check_joined(east.launch())


def test_an_empty_site_waits_for_a_standby_without_a_leader_and_joins_its_recovery(label: str) -> None:
    with TwoSites(label, east=1, west=1, tls="1") as sites:
        east, west = start_with_key(sites)
        lose_disk(east)
        wait_for_log(east.launch(), f"the cluster exists, so this node must join it. {west.peer_url}")

        west.stop()
        wait_for_log(east, f"It has a member at {west.peer_url}")
        run_ctl([west], "member", "recover", "--config", west.config_path, "--yes")
        west.launch()

        check_joined(east)


def test_status_fails_if_a_site_has_started_empty_while_the_standby_was_down(label: str) -> None:
    with TwoSites(label, east=1, west=1, tls="1") as sites:
        east, west = start_with_key(sites)
        west.stop()
        lose_disk(east)
        start_empty(east)
        wait_until("east has its site", lambda: run_ctl([east], "site", "status", code=None).stdout)
        west.launch()
        wait_until("west responds", lambda: west.client.status().header.cluster_id)

        for nodes in ([east, west], [west, east]):
            assert "Two clusters" in run_ctl(nodes, "site", "status", code=1).stderr


def test_a_fenced_member_keeps_the_promoted_site_from_bootstrapping(label: str) -> None:
    with TwoSites(label, east=1, west=1, tls="1") as sites:
        east, west = start_with_key(sites)
        east.kill()
        run_ctl([west], "site", "failover", "west", "--yes")
        east.launch()
        wait_until("the fence", lambda: east.metric("keyway_site_fenced") == 1)
        lose_disk(west)
        west.cluster_options.remove("join_only = true")  # `cluster update --primary-site west` does this.
        west.initial_members = {west.name: west}

        wait_for_log(west.launch(), "this member is fenced")

        assert "cluster_bootstrapped" not in west.log()


def test_status_and_doctor_judge_by_the_highest_epoch_from_any_endpoint(label: str) -> None:
    with TwoSites(label, east=1, west=1) as sites:
        east, west = start_with_key(sites)
        sites.link.cut()
        wait_until("west has no leader", lambda: west.client.status().leader == 0)
        run_ctl([west], "site", "failover", "west", "--force", "--yes")

        for nodes in ([east, west], [east], [west]):
            done = run_ctl(nodes, "site", "status", "-w", "json", code=1)
            status = json.loads(done.stdout)
            assert [site["name"] for site in status["sites"] if site["primary"]] == ["west"]
            assert [(side["epoch"], side["leader"]) for side in status["other_sides"]] == [(0, "east1")]
            assert "east1 has not learned of the failover" in done.stderr
            diagnosis = diagnose(f"--endpoints={','.join(node.client_url for node in nodes)}")
            assert diagnosis.list_causes(MACHINE_FINDINGS | STALL_FINDINGS) == {("cluster_split", "cluster")}
            assert f"accepts writes at {east.client_url}" in diagnosis.findings[0]["finding"]

        sites.link.heal()
        wait_until("the fence", lambda: east.metric("keyway_site_fenced") == 1, 60)
        assert "site rejoin" in run_ctl([east, west], "site", "status").stdout
