# SPDX-License-Identifier: Apache-2.0
"""Log entries of old releases give the state that those releases recorded: stored_data/make_replay_fixtures.py."""

import re

import pytest

from harness.auth import refusal
from harness.backups import everything
from harness.client import rpc
from harness.cluster import start_together, wait_until
from harness.ctl import ctl, run_ctl
from harness.doctor import wait_for_doctor
from harness.migration_pair import MigrationPair, is_writable
from harness.peers import etcd as find_etcd
from harness.recovery import read_history
from harness.replay_data import FAILOVERS, describe_state, list_survivors, open_data_set
from harness.stored_data import read_record, unpack

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("keyway_only")]


def start_and_check_state(cluster, name):
    """Returns the running members, which have the state that the old release had."""
    record, members = read_record(f"replay/{name}"), list_survivors(cluster)
    start_together(members)

    for node in members:
        assert describe_state(node) == record["state"]
    log = members[-1].log()
    applied, last = (int(re.search(rf'\b{field}(?:=|":")(\d+)', log)[1]) for field in ("applied", "log_last"))
    assert applied < record["first_unapplied_index"] <= record["last_unapplied_index"] <= last
    assert "snapshot_install_started" not in log
    return members


def check_digests(members):
    """The last member has applied the entries with this build, and the others with the old release."""
    index = max(node.client.status().raftIndex for node in members)
    for node in members:  # In an idle cluster, each entry is a comparison.
        wait_until("ten comparisons", lambda node=node: node.client.status().raftAppliedIndex > index + 10)
    for node in members:
        assert not re.search("state_digests_differ|state_damaged", node.log())


@pytest.fixture
def replay(label, request):
    def open_and_check(name):
        cluster = open_data_set(name, label, digest_interval="50ms")
        request.addfinalizer(cluster.close)
        check_digests(start_and_check_state(cluster, name))
        return cluster

    return open_and_check


@pytest.mark.parametrize(("name", "count"), [("version1", 1), ("learners", 2)])
def test_learners_are_added_and_removed(replay, name, count):
    client = replay(name).one.client

    members = client.Cluster.MemberList(rpc.MemberListRequest()).members
    assert sum(member.isLearner for member in members) == count


def test_a_put_above_a_prefix_quota_stays_refused(replay):
    for node in replay("quota"):
        assert not node.client.get(b"/tenant/4").kvs
        assert "quota" in refusal(node.client.put, b"/tenant/4", b"1")


def test_an_alarm_of_cluster_version_5_needs_a_client_to_disarm_it(replay):
    cluster = replay("alarm")
    assert "database space exceeded" in refusal(cluster.one.client.put, b"key", b"1")

    ctl("alarm", "disarm", node=cluster.one)

    cluster.one.client.put(b"key", b"1")
    check_digests(list(cluster))


@pytest.mark.parametrize("name", FAILOVERS)
def test_a_failover_enters_the_history_and_fences_the_old_site(replay, name):
    sites = replay(name)
    east, west = sites.east[0], sites.west[0]
    for member in west.client.Cluster.MemberList(rpc.MemberListRequest()).members:
        if member.name == east.name:  # An absent member blocks the finalization.
            run_ctl(sites.west, "member", "remove", f"{member.ID:x}")
    wait_until("finalized", lambda: run_ctl(west, "cluster", "finalize", code=None).returncode == 0, 60, 0.2)
    assert [fork["started_by"] for fork in read_history(sites.west)] == ["site failover", "unknown"]

    east.launch()

    wait_until("the old site is fenced", lambda: east.metric("keyway_site_fenced") == 1, 60)
    for node in sites.west:
        assert describe_state(node)["keys"] == read_record(f"replay/{name}")["state"]["keys"]
    wait_for_doctor([east, *sites.west], "keywayctl site rejoin")
    east.stop()
    east.cluster_options.append("force_new_cluster = true")
    assert east.launch().wait_exit() != 0
    assert "a failover to another site has fenced this member" in east.log()


def test_the_directories_of_the_first_launcher_open_with_the_same_flags(label):
    with open_data_set("launcher", label) as cluster:
        a, b = start_and_check_state(cluster, "launcher")

        b.kill()
        b.start().client.put(b"key", b"1")

        assert a.client.get(b"key").kvs[0].value == b"1"


def test_a_migration_of_release_0_5_continues(make_cluster, need, label, tmp_path):
    need(find_etcd)
    etcd = make_cluster(1, of="etcd", name=f"{label}-etcd", tls="0", start=False)
    unpack("replay/migration_etcd", etcd.directory)
    old = etcd.start().one
    with open_data_set("migration", label) as cluster:
        pair = MigrationPair(etcd, cluster, tmp_path)
        [new] = start_and_check_state(cluster, "migration")
        status = read_record("replay/migration")["status"]
        assert status.items() <= pair.read_status().items()
        assert not is_writable(old)

        pair.run("unfence")
        with pair.trial():
            wait_until("the record", lambda: new.client_url in ctl("role", "list", node=old))
            pair.run("cutover", "--back", "--yes")

        assert everything(old.client) == everything(new.client)
        assert is_writable(old) and not is_writable(new)
