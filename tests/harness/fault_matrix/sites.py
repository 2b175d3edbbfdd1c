# SPDX-License-Identifier: Apache-2.0
"""Standby sites that could not take over, and the states around a failover."""

from typing import Any

from harness.cluster import outrun, wait_until
from harness.console_api import send
from harness.fault_matrix.row import Expected, Steps, row
from harness.fault_matrix.scene import (
    SHORT_LOG,
    SLOW_LINK_BYTES_PER_S,
    Scene,
    allow_late_reports,
    put,
    restart,
    write_backlog,
)
from harness.online_restore import start_empty


def start_sites(scene: Scene, has_link: bool = False, **options: Any) -> tuple[Any, Any]:
    """Returns the first member of the primary site and of the standby site."""
    sites = scene.make_sites(**options)
    sites.has_link = has_link
    if has_link:
        allow_late_reports(sites)
    scene.start()
    return sites.east[0], sites.west[0]


@row("standby_unusable")
def standby_site_down(scene: Scene) -> Steps:
    _, west = start_sites(scene)
    west.kill()
    yield Expected("site west", "cannot be reached")
    west.launch()


@row("standby_unusable")
def standby_without_a_copy(scene: Scene) -> Steps:
    """The only standby member receives its first snapshot over a slow link."""
    sites = scene.make_sites(**SHORT_LOG)
    allow_late_reports(sites)
    east, west = sites.east[0], sites.west[0]
    start_empty(east)
    write_backlog(east)
    outrun(east)
    sites.link.bytes_per_s = SLOW_LINK_BYTES_PER_S
    west.launch()
    finding = yield Expected("site west", "no reachable member with a complete store")
    wait_until(
        "the console names the member",
        lambda: b"west1 has a partial store" in send(east.endpoint, "/v3/keyway/cluster/inspect", {}).body,
        interval=0.5,
    )
    scene.follow(finding, "site status")
    sites.link.bytes_per_s = 0


@row("standby_lagging")
def slow_link_between_sites(scene: Scene) -> Steps:
    east, _ = start_sites(scene, has_link=True)
    scene.cluster.link.bytes_per_s = SLOW_LINK_BYTES_PER_S
    write_backlog(east)
    finding = yield Expected("site west", r"is \d+ revisions and \d+ s behind", also=["member_lagging"])
    scene.expect_advice(finding, "link between the sites")
    scene.cluster.link.bytes_per_s = 0


@row("primary_site_lost")
def primary_site_lost(scene: Scene) -> Steps:
    east, west = start_sites(scene)
    east.kill()
    finding = yield Expected("site east", "none of its members answers")
    scene.follow(finding, "site failover west", "--yes")
    put(west, b"after")
    # The lost site is now a standby that could not take over, until its member returns or is removed.
    scene.wait_for_diagnosis(
        "it is a standby", lambda found: found.list_causes() == {("standby_unusable", "site east")}
    )
    scene.endpoints = [west.endpoint]
    scene.run_ctl("member", "remove", east.name)


@row("site_fenced")
def old_site_returns(scene: Scene) -> Steps:
    east, west = start_sites(scene)
    east.kill()
    scene.endpoints = [west.endpoint]
    scene.run_ctl("site", "failover", "west", "--yes")
    east.launch()
    wait_until("the old site is fenced", lambda: east.metric("keyway_site_fenced") == 1)
    finding = yield Expected("site east", "is fenced", witness=west)
    scene.follow(finding, "site rejoin east", "--yes")


@row("site_may_bootstrap")
def file_without_the_standbys(scene: Scene) -> Steps:
    sites = scene.make_sites()
    east = sites.east[0]
    east.lists_standbys = False
    sites.start()
    finding = yield Expected("site east", "east1 names no member of site west")
    scene.expect_advice(finding, "keywayctl cluster update", "standby_peer_urls", "restart")
    east.lists_standbys = True
    restart(east)


@row("site_has_voters")
def interrupted_switchover(scene: Scene) -> Steps:
    start_sites(scene, east=3, west=2)
    for node in scene.cluster.west:
        scene.run_ctl("member", "promote", f"{scene.cluster.member_id(node):x}")
    finding = yield Expected("site west", "has voters")
    scene.follow(finding, "site switchover", SITE="east")
