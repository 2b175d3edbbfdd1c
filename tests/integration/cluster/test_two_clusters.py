# SPDX-License-Identifier: Apache-2.0
"""Two clusters that claim the same members raise an alarm and keep their data, and a restore cannot strand a node."""

import pytest

from harness.auto import add_auto_nodes, lose_disk, make_auto_cluster, wait_for_log, wait_for_voters
from harness.client import rpc
from harness.cluster import wait_until
from harness.versions import run_ctl


def wait_for_alarm(*nodes):
    for node in nodes:
        wait_for_log(node, "cluster_conflict")
        wait_until("the metric", lambda node=node: node.metric("keyway_cluster_conflict") == 1)
        wait_until("the status", lambda node=node: "two clusters" in " ".join(node.client.status().errors))


def wait_for_value(node, key):
    wait_until(f"{node.name} serves {key!r}", lambda: node.client.get(key).kvs, timeout=60)


def save_backup(make_cluster, label, path):
    source = make_cluster(1, of="keyway", name=f"{label}-source").one
    source.client.put(b"saved", b"1")
    run_ctl(source.endpoint, "snapshot", "save", path)
    source.stop()
    return path


def restore(node, backup):
    node.directory.mkdir(exist_ok=True)
    run_ctl(node.endpoint, "snapshot", "restore", backup, "--config", node.command()[-1])


@pytest.mark.slow
@pytest.mark.parametrize(("state", "mistake"), [("auto", "force"), ("auto", "recover"), ("new", "force")])
def test_majority_keeps_its_data_beside_a_member_that_was_recovered_by_mistake(make_cluster, state, mistake):
    cluster = make_auto_cluster(make_cluster, 3)
    for node in cluster:
        node.state = state
    a, b, c = cluster.start()
    assert a.stop() == 0
    if mistake == "force":
        plain = a.config
        a.config = lambda: plain().replace("[cluster]\n", "[cluster]\nforce_new_cluster = true\n")
    else:
        run_ctl(a.endpoint, "member", "recover", "--config", a.config_path, "--yes", "--force")
    a.start()
    wait_until("a write to the majority", lambda: b.client.put(b"majority", b"1"))
    wait_for_alarm(a, b, c)

    for node in (b, c):
        node.stop()
    alarms = c.log().count("cluster_conflict ")
    c.launch()
    wait_until("c has decided", lambda: c.log().count("cluster_conflict ") > alarms or "set_aside" in c.log())
    wait_for_value(b.launch(), b"majority")
    assert "removed_data_set_aside" not in b.log() + c.log()

    a.stop()
    wait_for_log(c, "cluster_conflict_ended")


@pytest.mark.slow
def test_second_cluster_from_a_stale_list_raises_the_alarm_at_the_first_contact(make_cluster):
    cluster = make_auto_cluster(make_cluster, 1).start()
    a = cluster.one
    b, c = (node.launch() for node in add_auto_nodes(cluster, "bc"))
    wait_for_voters(a, b, c)
    a.client.put(b"old", b"1")
    for node in (b, c):
        node.stop()
    lose_disk(a)
    a.start()
    a.client.put(b"new", b"1")

    for node in (b, c):
        node.launch()

    wait_for_alarm(a, b, c)
    wait_for_value(b, b"old")
    wait_for_value(a, b"new")


@pytest.mark.slow
@pytest.mark.parametrize("has_removed_others", [False, True])
def test_a_member_of_an_earlier_restore_stops_nobody(make_cluster, label, tmp_path, has_removed_others):
    backup = save_backup(make_cluster, label, tmp_path / "backup.db")
    a, b, c = cluster = make_auto_cluster(make_cluster, 3)
    for node in cluster:
        restore(node, backup)
    cluster.start()
    if has_removed_others:
        for node in (a, b):
            removal = rpc.MemberRemoveRequest(ID=cluster.member_id(node))
            wait_until(
                "the removal is safe",
                lambda removal=removal: c.client.Cluster.MemberRemove(removal),
                interval=0.2,
            )
    revision = c.client.put(b"first", b"1").header.revision
    c.stop()
    for node in (a, b):
        lose_disk(node)
        restore(node, backup)
    a.launch()
    b.start()
    b.client.put(b"second", b"1")

    c.launch()
    wait_for_alarm(a, b, c)
    for node in (a, b):
        assert node.stop() == 0
    wait_for_alarm(a.launch())  # Even without its quorum, it keeps its data.
    b.launch()

    for node in (a, b):
        wait_for_value(node, b"second")
    assert "removed_data_set_aside" not in a.log() + b.log()
    assert c.client.status().header.revision == revision  # Without a quorum, it serves no keys.


@pytest.mark.slow
def test_empty_members_get_the_data_of_a_manually_restored_member(make_cluster, label, tmp_path):
    cluster = make_auto_cluster(make_cluster, 3)
    restore(cluster.nodes["b"], save_backup(make_cluster, label, tmp_path / "backup.db"))

    for node in cluster:
        node.launch()

    for node in cluster:
        wait_for_value(node, b"saved")
    wait_for_voters(*cluster)


@pytest.mark.slow
@pytest.mark.parametrize("by_hand", [False, True])
def test_restore_is_repeated_after_the_restored_member_has_lost_its_disk(
    make_cluster, label, tmp_path, by_hand
):
    backup = save_backup(make_cluster, label, tmp_path / "backup.db")
    cluster = make_auto_cluster(
        make_cluster, 3, cluster_options=[] if by_hand else [f'restore_from = ["{backup}"]']
    )
    a, b, c = cluster
    # The restored member must die between the join of another member and its own election. Both need an fsync.
    stalls = {node: node.flush_switches()[0] for node in cluster}
    for node in (b, c):
        wait_until("an empty node", (node.launch().data_dir / "empty-node").exists)
        stalls[node].touch()
    if by_hand:
        restore(a, backup)
    a.launch()
    wait_until("a has the data", lambda: a.client.status().header.revision > 1)
    stalls[a].touch()
    for node in (b, c):
        stalls[node].unlink()
    wait_until("a join", lambda: "joined_cluster" in b.log() + c.log())
    lose_disk(a)
    stalls[a].unlink()
    assert "snapshot_send_started" not in a.log()

    if by_hand:
        restore(a, backup)
    a.launch()

    for node in cluster:
        wait_for_value(node, b"saved")
    # A manual restore repeats the member IDs, so a member that has not recorded the lost disk can keep its ID.
    assert by_hand or "unused_member_id_discarded" in b.log() + c.log()
