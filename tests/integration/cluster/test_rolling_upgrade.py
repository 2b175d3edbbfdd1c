# SPDX-License-Identifier: Apache-2.0
"""Upgrades from the latest release, which is built from the git history, with real processes."""

import contextlib
import itertools
import json
import threading

import pytest

from harness import paths
from harness.auth import refusal
from harness.client import Client, grpc, rpc
from harness.cluster import add_member, outrun, wait_settled, wait_until
from harness.ctl import run_keywayctl
from harness.releases import LATEST_RELEASE_CLUSTER_VERSION as OLD_VERSION
from harness.releases import build_latest_release
from harness.versions import NEWEST_VERSION, read_versions, run_ctl
from harness.watcher import Watcher

pytestmark = pytest.mark.slow

SET_QUOTA = ("settings", "set", "limits.quota_bytes", "8GiB")
RULE_COMMANDS = (
    SET_QUOTA,
    ("settings", "set", "limits.request_bytes_max", "10MiB"),
    ("quota", "set", "/tenant/", "--keys", "10"),
    ("limit", "set", "--prefix", "/tenant/", "--requests", "10"),
)
LARGE_VALUE = b"v" * (5 << 20)


@pytest.fixture
def old(need):
    return need(build_latest_release) / "bin" / "keywayd"


@pytest.fixture
def make_old_cluster(make_cluster, old):
    """The old release is built with LMDB and the TCP transport only."""
    return lambda size, **options: make_cluster(
        size, of="keyway", program=old, storage="lmdb", transport="tcp", **options
    )


class Writers:
    """Puts new keys through all members at once, and remembers the revisions that were acknowledged."""

    def __init__(self, cluster):
        self.acknowledged = {node: {} for node in cluster}
        self._ended = threading.Event()
        self._threads = [threading.Thread(target=self._run, args=[node], daemon=True) for node in cluster]
        for thread in self._threads:
            thread.start()

    def _run(self, node):
        with Client(node.endpoint, node.cluster.client_files) as client:
            for number in itertools.count():
                key = b"k/%s/%06d" % (node.name.encode(), number)
                # While a member restarts, a write may fail, and may or may not be applied.
                with contextlib.suppress(grpc.RpcError):
                    self.acknowledged[node][key] = client.put(key, key, timeout=2).header.revision
                if self._ended.wait(0.005):
                    return

    def wait_for_progress(self):
        """Waits until every member has acknowledged more writes."""
        goals = {node: len(keys) + 20 for node, keys in self.acknowledged.items()}
        wait_until("more writes", lambda: all(len(self.acknowledged[node]) >= goals[node] for node in goals))

    def stop(self):
        self._ended.set()
        for thread in self._threads:
            thread.join()


def restart(node, program):
    if node.alive():
        assert node.stop() == 0
    node.program = program
    node.start()


def wait_for_state(cluster, text):
    wait_until(text, lambda: text in run_ctl(cluster.endpoints, "cluster", "version"))


def wait_for_quota(node):
    wait_until("the quota", lambda: node.metric("etcd_server_quota_backend_bytes") == 8 << 30)


def try_closed_lease(node, lease):
    """Closes the only key of a new lease, and then attaches an open key. Cluster version 9 refuses that."""
    node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=lease, TTL=3600))
    node.client.KV.Put(rpc.PutRequest(key=b"/moved%d/key" % lease, lease=lease))
    run_ctl(node.endpoint, "prefix", "close", f"/moved{lease}/")
    node.client.KV.Put(rpc.PutRequest(key=b"/open%d" % lease, lease=lease))


@contextlib.contextmanager
def check_writes_and_events(cluster):
    """Runs a writer and a watch on each member. In the end, no acknowledged write and no event may be missing."""
    writers = Writers(cluster)
    watchers = [Watcher(node, b"k") for node in cluster]
    try:
        yield writers
        writers.stop()

        stored = sorted((pair.mod_revision, pair.key) for pair in cluster.nodes["a"].client.prefix(b"k"))
        for keys in writers.acknowledged.values():
            assert {(revision, key) for key, revision in keys.items()} <= set(stored)
        wait_until("all events", lambda: all(len(watcher.seen) >= len(stored) for watcher in watchers))
        for watcher in watchers:
            assert watcher.seen == stored
    finally:
        writers.stop()
        for watcher in watchers:
            watcher.stop()


def test_rolling_upgrade_with_a_rollback_loses_no_write_and_no_event(make_old_cluster, old):
    cluster = make_old_cluster(3, snapshot_entries=10, check_options=['digest_interval = "200ms"'])
    a, b, c = cluster
    wait_for_state(cluster, f"Cluster version {OLD_VERSION}. No upgrade is pending.")
    with check_writes_and_events(cluster) as writers:
        for node in (a, b):
            writers.wait_for_progress()
            restart(node, paths.KEYWAYD)
        wait_for_state(cluster, "It waits for: c (older release).")
        error = run_ctl(cluster.endpoints, "cluster", "finalize", code=1)
        assert f"member c supports only cluster version {OLD_VERSION}" in error
        try_closed_lease(a, 1)  # Both releases must apply this in the old way.
        writers.wait_for_progress()
        restart(c, paths.KEYWAYD)
        wait_for_state(cluster, "The leader finalizes it in 2")
        # The members that are rolled back must read these rules and this value.
        for command in RULE_COMMANDS:
            run_ctl(c.endpoint, *command)
        wait_until("a large write", lambda: a.client.put(b"large", LARGE_VALUE))

        # The old release opens what the new one wrote, and installs a snapshot that a new leader sends.
        writers.wait_for_progress()
        assert b.stop() == 0
        wait_for_state(cluster, "b (unreachable)")
        outrun(a, c)
        log_size = len(b.log())
        restart(b, old)
        assert "applied snapshot" in b.log()[log_size:]
        wait_for_state(cluster, "It waits for: b (older release).")
        assert "member b supports only" in run_ctl(a.endpoint, "cluster", "finalize", code=1)

        # It can lead the upgraded members too, and they can follow it back.
        cluster.move_leader(b)
        for node in (a, c):
            writers.wait_for_progress()
            restart(node, old)
        wait_for_state(cluster, f"Cluster version {OLD_VERSION}. No upgrade is pending.")
        for node in cluster:
            wait_for_quota(node)
            assert node.client.get(b"large").kvs[0].value == LARGE_VALUE

        for node in cluster:
            writers.wait_for_progress()
            restart(node, paths.KEYWAYD)
        wait_for_state(cluster, "The leader finalizes it in")
        follower = cluster.followers()[0]
        assert (
            run_ctl(follower.endpoint, "cluster", "finalize")
            == f"Cluster version {NEWEST_VERSION}. No upgrade is pending.\nResult: changed\n"
        )
        assert "prefix is closed" in refusal(try_closed_lease, follower, 2)
        writers.wait_for_progress()
    cluster.hashes_agree()
    for node in cluster:
        assert read_versions(node.endpoint)["cluster_version"] == NEWEST_VERSION
        assert "state_digests_differ" not in node.log()

    # A rollback is refused from now on, and does no harm.
    assert c.stop() == 0
    c.program = old
    assert c.launch().wait_exit() == 1
    assert f"the store has cluster version {NEWEST_VERSION}" in c.log().splitlines()[-1]
    restart(c, paths.KEYWAYD)
    cluster.hashes_agree()
    for node in cluster:
        wait_for_quota(node)
        assert node.client.get(b"large").kvs[0].value == LARGE_VALUE
        assert "prefix is closed" in refusal(node.client.put, b"/moved1/key", b"too late")


@pytest.mark.parametrize("sender_is_old", [True, False])
def test_a_snapshot_of_many_chunks_passes_between_releases(make_old_cluster, sender_is_old):
    cluster = make_old_cluster(3, snapshot_entries=10)
    a, b, c = cluster
    for node in (c,) if sender_is_old else (a, b):
        restart(node, paths.KEYWAYD)
    assert c.stop() == 0
    for number in range(20):
        wait_until(
            "a write", lambda number=number: a.client.put(b"large%d" % number, bytes([number]) * 10**6)
        )
    outrun(a, b)
    log_size = len(c.log())

    c.start()

    assert "applied snapshot" in c.log()[log_size:]
    cluster.hashes_agree()


def test_upgrade_is_finalized_after_the_delay_and_an_old_member_cannot_join(make_old_cluster):
    cluster = make_old_cluster(1)
    node = cluster.one
    node.client.put(b"key", b"value")
    node.cluster_options = ['finalize_after = "500ms"']
    restart(node, paths.KEYWAYD)
    wait_for_state(cluster, f"Cluster version {NEWEST_VERSION}.")

    joiner = add_member(cluster, "b")
    assert joiner.launch().wait_exit() == 1
    error = f"supports cluster version {OLD_VERSION}, but the cluster has finalized version {NEWEST_VERSION}"
    assert error in joiner.log().splitlines()[-1]

    joiner.program = paths.KEYWAYD
    joiner.start()
    assert joiner.client.get(b"key", serializable=True).kvs[0].value == b"value"


@pytest.mark.parametrize("old_count", [1, 2])
def test_members_of_both_releases_bootstrap_one_cluster(make_old_cluster, old_count):
    cluster = make_old_cluster(3, start=False)
    for node in list(cluster)[old_count:]:
        node.program = paths.KEYWAYD
    cluster.start()
    for node in cluster:
        node.client.put(node.name.encode(), b"value")
    wait_for_state(cluster, f"Cluster version {OLD_VERSION}.")
    cluster.hashes_agree()


def test_an_upgraded_follower_has_the_old_leader_finalize_its_version(make_old_cluster):
    """An absent initial member keeps the cluster at version 1, and then a learner that waits for the operator does."""
    cluster = make_old_cluster(3, start=False, cluster_options=['finalize_after = "0s"'])
    a, b, c = cluster
    wait_settled([a.launch(), b.launch()])
    learner = add_member(cluster, "d")
    learner.cluster_options = ['finalize_after = "0s"']
    learner.start()
    absent = next(member for member in read_versions(a.endpoint)["members"] if member.get("name") == c.name)
    a.client.Cluster.MemberRemove(rpc.MemberRemoveRequest(ID=int(absent["member_id"], 16)))
    assert read_versions(a.endpoint)["cluster_version"] == 1

    restart(learner, paths.KEYWAYD)

    assert read_versions(a.endpoint)["cluster_version"] == OLD_VERSION


def test_a_follower_that_waits_for_the_old_leader_keeps_leases_and_watches_and_accepts_the_remedy(
    make_old_cluster,
):
    a, b, c = make_old_cluster(3, start=False)
    wait_settled([a.launch(), b.launch()])
    a.client.put(b"old", b"value")
    lease = a.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=600)).ID
    absent = next(member for member in read_versions(a.endpoint)["members"] if member.get("name") == c.name)
    status = a.client.Maintenance.Status(rpc.StatusRequest())
    follower = b if status.leader == status.header.member_id else a
    assert follower.stop() == 0
    follower.program = paths.KEYWAYD
    # The shorter log keeps the upgraded member from winning an election.
    with contextlib.suppress(grpc.RpcError):
        (a if follower is b else b).client.put(b"key", b"value", timeout=0.1)
    follower.launch()
    wait_until("the follower waits", lambda: "upgrade_required" in follower.log())

    renewals = follower.client.Lease.LeaseKeepAlive(iter([rpc.LeaseKeepAliveRequest(ID=lease)]), timeout=20)
    assert next(renewals).TTL == 600
    watch = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"old", start_revision=1))
    assert any(reply.events for reply in follower.client.Watch.Watch(iter([watch]), timeout=30))
    assert (
        "serves no clients until"
        in run_keywayctl(f"--endpoints={follower.endpoint}", "doctor", code=1).stdout
    )
    follower.client.Cluster.MemberRemove(rpc.MemberRemoveRequest(ID=int(absent["member_id"], 16)), timeout=20)

    wait_until(
        "the version rises", lambda: read_versions(follower.endpoint)["cluster_version"] == OLD_VERSION
    )


def test_an_unfinalized_cluster_is_raised_without_a_lost_member_and_can_roll_back(make_old_cluster, old):
    a, b, _ = make_old_cluster(3, start=False)
    wait_settled([a.launch(), b.launch()])
    a.client.put(b"key", b"value")
    assert read_versions(a.endpoint)["cluster_version"] == 1

    for program in (paths.KEYWAYD, old):
        for node in (a, b):
            assert node.stop() == 0
            node.program = program
        wait_settled([a.launch(), b.launch()])
        assert read_versions(a.endpoint)["cluster_version"] == OLD_VERSION
        assert b.client.get(b"key").kvs[0].value == b"value"


def test_the_old_api_plugin_works_with_cluster_settings(make_cluster, old, tmp_path):
    node = make_cluster(1, of="keyway").one
    run_ctl(node.endpoint, *SET_QUOTA)
    node.client.put(b"key", b"value")

    [plugin] = old.parent.parent.glob("lib/keyway/plugins/*api-etcd*.so")
    config = node.config()
    node.config = lambda: config.replace('"api-etcd"', f'"{plugin}"')
    restart(node, paths.KEYWAYD)
    wait_for_quota(node)
    run_ctl(node.endpoint, "snapshot", "save", tmp_path / "old.db")
    assert (
        json.loads(run_ctl(node.endpoint, "snapshot", "status", tmp_path / "old.db", "-w", "json"))[
            "totalKey"
        ]
        == 1
    )


@pytest.mark.parametrize("removed_is_old", [True, False])
def test_removal_has_the_same_exit_code_between_releases(make_old_cluster, removed_is_old):
    cluster = make_old_cluster(3)
    a, b, c = cluster
    for node in (a, b) if removed_is_old else (c,):
        restart(node, paths.KEYWAYD)
    request = rpc.MemberRemoveRequest(ID=cluster.member_id(c))
    wait_until("the removal", lambda: a.client.Cluster.MemberRemove(request))
    assert c.wait_exit() == 5
