# SPDX-License-Identifier: Apache-2.0
"""A new cluster serves only after its witnesses have ruled out earlier data: the backup destination and the standbys."""

import json

import pytest

from harness.auto import lose_disk, make_auto_cluster, probe, wait_for_log
from harness.cluster import wait_settled, wait_until
from harness.continuous_backup import IntermittentStore, make_section, wait_until_saved
from harness.ctl import ctl, run_ctl
from harness.doctor import wait_for_doctor
from harness.fault_matrix.scene import add_lines
from harness.online_restore import read_keys, read_refusal, restore_online
from harness.sites import TwoSites, list_voters

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("keyway_only")]

WAITS = "etcdserver: server stopped: the new cluster waits"


def restart_without_disks(nodes):
    for node in nodes:
        lose_disk(node)
    for node in nodes:
        node.launch()


def wait_until_waiting(node, reason):
    said = " ".join(wait_for_doctor(node, "earlier data may exist").split())
    assert "keywayctl restore SOURCE" in said and "keywayctl restore --start-empty" in said
    wait_for_log(node, reason)
    assert WAITS in read_refusal(node.client.get, b"k") and WAITS in read_refusal(node.client.put, b"k", b"v")
    assert (probe(node, "/readyz"), probe(node, "/livez")) == (503, 200)


def test_after_the_loss_of_all_disks_the_cluster_waits_for_its_restore(make_cluster, tmp_path):
    to = tmp_path / "backups"
    cluster = make_auto_cluster(make_cluster, 3, limits=make_section(to), encryption="0").start()
    assert not any("new_cluster_waiting" in node.log() for node in cluster)
    for _ in range(2):  # The second time, the destination has two clusters.
        leader = cluster.leader()
        leader.client.put(b"k", b"kept")
        revision, wanted = wait_until_saved(leader), read_keys(leader)
        restart_without_disks(cluster)
        files = set(to.iterdir())
        wait_until_waiting(leader, f"has data up to revision {revision}")
        assert set(to.iterdir()) == files
        restore_online(cluster, to, cwd=tmp_path)
        wait_settled(cluster)
        assert read_keys(leader) == wanted and leader.client.revision() > revision + 1_000_000
    newest = wait_until_saved(cluster.leader())
    assert json.loads(ctl("snapshot", "restore", to, "--dry-run", "-w", "json"))["revision"] == newest
    assert not list(tmp_path.glob("*.db"))


def test_two_of_three_members_wait_for_the_third_directory_and_can_be_restored(make_cluster, label, tmp_path):
    source = make_cluster(1, name=f"{label}-source", encryption="0").one
    source.client.put(b"k", b"kept")
    run_ctl(source, "snapshot", "save", tmp_path / "elsewhere.db")
    a, b, c = make_cluster(3, start=False, limits=make_section(tmp_path / "backups"))
    a.launch()
    b.launch()
    wait_until_waiting(a, "c (not started)")
    restore_online(a, tmp_path / "elsewhere.db")
    assert c.start().client.get(b"k").kvs[0].value == b"kept"


def test_two_of_three_members_open_if_their_bucket_is_empty(make_cluster):
    with IntermittentStore() as store:
        a, b, _ = make_cluster(3, start=False, limits=store.make_backup_section())
        a.launch()
        b.launch()
        wait_until("a write succeeds", lambda: a.client.put(b"k", b"v"))


def test_the_replacement_of_a_member_objects_in_its_place(make_cluster, tmp_path):
    cluster = make_auto_cluster(make_cluster, 3, encryption="0")
    a, _, c = cluster
    for node in cluster:
        (tmp_path / node.name).mkdir()
        add_lines(node, *make_section(tmp_path / node.name))
    (tmp_path / "c" / "manual.db").touch()
    for node in cluster:
        node.launch()
    wait_until_waiting(a, "c (its log says why)")
    first_id = cluster.member_id(c)
    restart_without_disks([c])
    wait_until("c is replaced", lambda: c.client.status().header.member_id not in (0, first_id))
    wait_until("c is a voter", lambda: list_voters(a) == {"a", "b", "c"})
    assert WAITS in read_refusal(a.client.put, b"k", b"v")


def test_the_operator_states_once_that_the_cluster_starts_empty(make_cluster, label, tmp_path):
    to = tmp_path / "backups"
    to.mkdir()
    run_ctl(
        make_cluster(1, name=f"{label}-earlier", encryption="0").one, "snapshot", "save", to / "manual.db"
    )
    node = make_cluster(1, start=False, limits=make_section(to)).one.launch()
    wait_until_waiting(node, "has the earlier backup manual.db")
    assert "starts empty" in run_ctl(node, "restore", "--start-empty").stdout
    node.client.put(b"k", b"v")
    node.kill()
    node.start()
    assert "not waiting" in run_ctl(node, "restore", "--start-empty").stdout and node.client.get(b"k").kvs


def test_the_cluster_opens_by_itself_when_its_destination_answers(make_cluster):
    with IntermittentStore() as store:
        store.is_down = True
        node = make_cluster(1, start=False, limits=store.make_backup_section()).one.launch()
        wait_until_waiting(node, "new_cluster_waiting")
        store.is_down = False
        node.wait_settled()


def test_restore_from_does_not_win_over_later_backups(make_cluster, label, tmp_path):
    to, first = tmp_path / "backups", tmp_path / "first.db"
    source = make_cluster(1, name=f"{label}-source", encryption="0").one
    source.client.put(b"k", b"first")
    run_ctl(source, "snapshot", "save", first)
    cluster = make_auto_cluster(make_cluster, 1, limits=make_section(to), encryption="0")
    node = cluster.one
    node.cluster_options = [f'restore_from = ["{first}"]']
    node.start().client.put(b"k", b"current")
    wait_until_saved(node)
    restart_without_disks(cluster)
    wait_until_waiting(node, "that this cluster lacks")
    assert "not empty" in run_ctl(node, "restore", "--start-empty", code=1).stderr
    restore_online(node, to)
    assert node.client.get(b"k").kvs[0].value == b"current"

    node.client.put(b"k", b"newest")
    wait_until_saved(node)
    node.cluster_options = [f'restore_from = ["{to}"]']  # The newest backup needs no operator.
    restart_without_disks(cluster)
    assert node.wait_settled().client.get(b"k").kvs[0].value == b"newest"


def test_the_primary_site_opens_when_its_standby_has_joined(label):
    with TwoSites(label, east=1, west=1) as sites:
        east = sites.east[0].launch()
        wait_until_waiting(east, "standby_peer_urls have not joined")
        sites.west[0].launch()
        wait_settled(sites)


def test_an_emptied_site_gives_way_to_a_standby_that_was_silent(label):
    with TwoSites(label, east=3, west=1) as sites:
        sites.start()
        west = sites.west[0]
        sites.east[0].client.put(b"k", b"kept")
        west.client.revision()
        west.kill()
        restart_without_disks(sites.east)
        wait_until_waiting(sites.east[0], "standby_peer_urls have not joined")
        west.launch()
        for node in sites.east:
            wait_for_log(node, "unused_member_id_discarded")
        run_ctl(west, "cluster", "recover", "--lost=east1,east2,east3", "--yes")
        assert list_voters(west) == {"west1"}
        for node in sites.east:
            wait_until(f"{node.name} has the data", lambda node=node: node.client.get(b"k").kvs)
