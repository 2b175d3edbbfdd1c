# SPDX-License-Identifier: Apache-2.0
"""Standby sites, leader priority and the switchover: docs/operate/standby-site.md."""

import json
import urllib.error
import urllib.request

import pytest

from harness import auto, loadgen
from harness.background import Background
from harness.client import grpc, prefix_end, rpc
from harness.cluster import add_member, start_together, wait_until
from harness.ctl import make_ctl_command, run_ctl
from harness.doctor import wait_for_doctor
from harness.sites import TwoSites, list_voters, read_sites
from harness.watcher import Watcher

EAST, WEST = {"east1", "east2", "east3"}, {"west1", "west2", "west3"}


@pytest.fixture
def make_sites(label):
    made = []

    def make(**options):
        made.append(TwoSites(label, **options))
        return made[-1].start()

    yield make
    for sites in made:
        sites.close()


@pytest.mark.slow
def test_a_switchover_keeps_writes_revisions_leases_and_watches(make_sites):
    sites = make_sites(round_trip_s=0.08)
    east, west = sites.east[0], sites.west[0]
    lease = east.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=600)).ID
    east.client.KV.Put(rpc.PutRequest(key=b"leased", lease=lease))
    watchers = [Watcher(node, b"load/") for node in (east, west)]
    writers = loadgen.Writers([east, west], "load", rate=30, timeout_ms=10000)
    try:
        loadgen.under_way(east, 2)
        assert "Would demote east1." in run_ctl([west], "site", "switchover", "west", "--dry-run").stdout
        assert list_voters(east) == EAST
        said = run_ctl([east], "site", "switchover", "west").stdout
        assert said.endswith("Site west is now primary.\nResult: changed\n")
        assert list_voters(east) == WEST
        result = json.loads(run_ctl([east], "site", "switchover", "east", "-w", "json").stdout)
        assert (set(result["promoted"]), set(result["demoted"])) == (EAST, WEST)
    finally:
        acknowledged = writers.stop()
    everything = rpc.RangeRequest(key=b"load/", range_end=prefix_end(b"load/"))
    pairs = west.client.KV.Range(everything).kvs
    loadgen.verify(pairs, acknowledged)
    assert acknowledged and all(report["errors"] == 0 for report in writers.reports.values()), writers.reports
    expected = sorted((pair.mod_revision, pair.key) for pair in pairs)
    for watcher in watchers:
        wait_until("all events", lambda watcher=watcher: watcher.seen[: len(expected)] == expected)
        assert watcher.errors == 0
        watcher.stop()
    assert [revision for revision, _ in expected] == list(range(3, 3 + len(expected)))
    assert west.client.Lease.LeaseTimeToLive(rpc.LeaseTimeToLiveRequest(ID=lease, keys=True)).keys == [
        b"leased"
    ]
    assert "already primary" in run_ctl([west], "site", "switchover", "east").stdout


@pytest.mark.slow
def test_an_interrupted_switchover_finishes_and_the_roles_survive_restarts(make_sites, tmp_path):
    sites = make_sites(round_trip_s=0.08)
    for step in ("Promoted west2.", "Demoted east"):
        with Background(
            tmp_path / "ctl", make_ctl_command(sites.west, "site", "switchover", "west")
        ) as command:
            command.wait_for(step)
    run_ctl(sites.east, "site", "switchover", "west")
    for node in sites:
        node.kill()
    auto.lose_disk(sites.east[0])
    auto.lose_disk(sites.west[0])
    for node in sites:
        node.launch()
    sites.wait_for_primary("west")
    sites.east[0].client.put(b"k", b"through a demoted member")
    sites.link.cut()
    sites.west[1].client.put(b"k", b"without the old site")


@pytest.mark.slow
def test_a_cut_off_site_stays_a_member_and_its_lag_is_reported(make_sites):
    sites = make_sites(east=1, west=2, limits=["[autopilot]", 'remove_after = "10s"'])
    east, west = sites.east[0], sites.west[0]
    east.client.put(b"k", b"replicated")
    # The lag is measured once per tick, so a lag of 0 could date from before the write.
    revision = west.client.revision()
    wait_until(
        "the acknowledgment",
        lambda: east.metric('keyway_site_acknowledged_revision{site="west"}') == revision,
    )
    wait_until("no lag", lambda: read_sites(west)["west"]["lag_revisions"] == 0)
    sites.link.cut()
    for _ in range(25):
        east.client.put(b"k", b"not replicated")

    wait_until(
        "more lag than autopilot tolerates", lambda: read_sites(east)["west"]["lag_seconds"] > 14, 60, 1
    )

    assert read_sites(east)["west"]["lag_revisions"] == 25
    assert east.metric('keyway_site_lag_revisions{site="west"}') == 25
    wait_for_doctor(east, "site west is 25 revisions and ")
    assert read_sites(west)["west"]["lag_estimated"]
    assert west.client.get(b"k", serializable=True).kvs[0].value == b"replicated"
    assert "west1 is unreachable" in run_ctl([east], "site", "switchover", "west", code=1).stderr
    assert "needs a leader" in run_ctl([west], "site", "switchover", "west", code=1).stderr
    sites.link.heal()
    wait_until("no lag", lambda: read_sites(east)["west"]["lag_seconds"] == 0, interval=0.2)
    assert "autopilot_" not in east.log()


@pytest.mark.slow
def test_a_cut_off_standby_can_stay_ready_while_a_voter_keeps_all_checks(make_sites):
    def probe(node, query=""):
        try:
            with urllib.request.urlopen(f"{node.client_url}/readyz?verbose{query}") as reply:
                return reply.status, reply.read().decode()
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode()

    sites = make_sites(east=1, west=1)
    sites.wait_for_primary("east")
    east, west, query = sites.east[0], sites.west[0], "&exclude_on_standby=linearizable_read"
    sites.link.cut()

    assert probe(west)[0] == 503
    assert probe(west, query)[0] == 200
    assert "[+]linearizable_read ok" in probe(east, query)[1]


@pytest.mark.slow
def test_commands_refuse_mistakes_and_prune_spares_the_other_site(make_sites):
    sites = make_sites(east=1, west=2)
    east = sites.east[0]
    assert "sites are: east, west" in run_ctl([east], "site", "switchover", "north", code=1).stderr
    assert (
        "no voter has the name"
        in run_ctl([east], "site", "switchover", "west", "--keep-voter=west1", code=128).stderr
    )
    run_ctl([east], "member", "demote", "east1", code=1)
    assert "except in other sites" in run_ctl([east], "member", "prune", "--keep=east1").stdout
    assert "(west2) removed" in run_ctl([east], "member", "prune", "--keep=west1").stdout

    for name in ("root", "alice"):
        east.client.Auth.UserAdd(rpc.AuthUserAddRequest(name=name, password="secret"))
    east.client.Auth.UserGrantRole(rpc.AuthUserGrantRoleRequest(user="root", role="root"))
    east.client.Auth.AuthEnable(rpc.AuthEnableRequest())
    for command in (["site", "switchover", "west"], ["member", "demote", "west1"]):
        assert "permission denied" in run_ctl([east], *command, "--user=alice:secret", code=1).stderr
    result = run_ctl(sites.west[:1], "site", "switchover", "west", "--user=root:secret")
    assert "tolerate no failure" in result.stderr and "now primary" in result.stdout


@pytest.mark.slow
def test_a_tiebreaker_votes_without_leading_and_can_outlast_a_switchover(label):
    with TwoSites(label, east=2, west=2) as sites:
        small = sites.add_node("small", "third")
        small.cluster_options.append("leader_priority = -1")
        for node in (*sites.east, small):
            node.initial_members = {member.name: member for member in (*sites.east, small)}
        start_together(sites)
        # The command fails until a member has published its site.
        wait_until("a site", lambda: run_ctl([small], "site", "status", code=None).returncode == 0)
        wait_until("the sites", lambda: set(read_sites(small)) == {"east", "third", "west"})
        for site in ("east", "west"):
            run_ctl([small], "site", "switchover", site, "--keep-voter=small")
            assert list_voters(small) == {f"{site}1", f"{site}2", "small"}
            transfers = small.log().count("leader_priority_transfer")
            move = rpc.MoveLeaderRequest(targetID=sites.member_id(small))
            wait_until("small leads", lambda move=move: sites.leader().client.Maintenance.MoveLeader(move))
            wait_until("a transfer", lambda n=transfers: small.log().count("leader_priority_transfer") > n)
            wait_until("a preferred leader", lambda site=site: sites.leader().site == site)


@pytest.mark.slow
def test_a_switchover_leaves_a_read_replica_alone(label):
    with TwoSites(label, east=1, west=1) as sites:
        east, replica = sites.east[0], sites.add_node("replica", "east")
        replica.cluster_options.append("read_replica = true")
        sites.start()
        for site in ("east", "west", "east"):
            assert "replica" not in run_ctl([east], "site", "switchover", site).stdout
            assert list_voters(east) == {f"{site}1"}
            replica.client.put(b"k", site.encode())


def test_a_restarted_leader_does_not_report_zero_lag_for_a_silent_site(make_sites):
    sites = make_sites(east=1, west=1)
    east, west = sites.east[0], sites.west[0]
    west.kill()
    east.client.put(b"k", b"not replicated")
    east.kill()
    east.start()
    wait_until("a measurement", lambda: east.metric('keyway_site_lag_seconds{site="west"}') > 0)
    assert read_sites(east)["west"]["lag_revisions"] in (None, 1)
    west.launch()
    wait_until("no lag", lambda: read_sites(east)["west"]["lag_revisions"] == 0)


@pytest.mark.slow
def test_status_and_switchover_name_fenced_members(make_sites):
    sites = make_sites(east=1, west=1)
    east, west = sites.east[0], sites.west[0]
    east.kill()
    run_ctl([west], "site", "failover", "west", "--yes")
    east.launch()
    for node in (west, east):
        wait_until("the fence", lambda node=node: read_sites(node)["east"]["members"][0]["role"] == "fenced")
        assert "site rejoin" in run_ctl([node], "site", "status").stdout
    assert "east1 is fenced" in run_ctl([west], "site", "switchover", "east", code=1).stderr


def test_a_standby_joins_a_cluster_without_site_names_by_member_add(make_cluster):
    cluster = make_cluster(1, of="keyway", limits=["[autopilot]", 'promote_after = "100ms"'])
    assert "has no sites" in run_ctl([cluster.one], "site", "status", code=1).stderr
    for name in ("w1", "w2"):  # The second one exceeds learners_max, unless the first no longer counts.
        node = add_member(cluster, name)
        node.cluster_options.append('site = "west"')
        node.start()
    wait_until("both sites", lambda: len(read_sites(node).get("west", {}).get("members", [])) == 2)
    assert list_voters(node) == {"a"} and read_sites(node)[""]["primary"]
    run_ctl([node], "site", "switchover", "west")
    cluster.one.client.put(b"k", b"a demoted member serves without any option")
    cluster.one.kill()
    node.client.put(b"k", b"v")


def test_a_node_that_only_joins_never_bootstraps(make_cluster):
    node = auto.make_auto_cluster(make_cluster, 1, cluster_options=["join_only = true"]).one.launch()
    auto.wait_for_log(node, "join_only is set")
    with pytest.raises(grpc.RpcError):
        node.client.put(b"k", b"v", timeout=1)
    assert "cluster_bootstrapped" not in node.log()
