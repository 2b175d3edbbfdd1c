# SPDX-License-Identifier: Apache-2.0
"""Upgrades from earlier releases, which are built from the git history, with real processes."""

import contextlib
import itertools
import json
import subprocess
import threading

import pytest

from harness import paths
from harness.auth import refusal
from harness.auto import add_auto_nodes, wait_for_log, wait_for_voters
from harness.client import Client, grpc, rpc
from harness.cluster import add_member, outrun, wait_until
from harness.releases import (
    CLUSTER_VERSIONS,
    RELEASE_0_1,
    RELEASE_0_2,
    RELEASE_BEFORE_SETTINGS,
    build_release,
    list_tested_releases,
)
from harness.versions import NEWEST_VERSION, read_versions, run_ctl
from harness.watcher import Watcher

pytestmark = pytest.mark.slow

SET_QUOTA = ("settings", "set", "limits.quota_bytes", "8GiB")
VERSION_5_COMMANDS = (
    ("quota", "set", "/tenant/", "--keys", "10"),
    ("limit", "set", "--prefix", "/tenant/", "--requests", "10"),
)
ALLOW_LARGE_REQUESTS = ("settings", "set", "limits.request_bytes_max", "10MiB")
LARGE_VALUE = b"v" * (5 << 20)  # Releases before cluster version 6 cannot replicate it.
CLOSE_PREFIX = ("prefix", "close", "/moved/")


@pytest.fixture(params=list_tested_releases())
def release(request):
    return request.param


@pytest.fixture
def old_version(release):
    return CLUSTER_VERSIONS[release]


@pytest.fixture
def old(need, release):
    return need(lambda: build_release(release)) / "bin" / "keywayd"


@pytest.fixture
def make_old_cluster(make_cluster, old):
    """The old release is built with LMDB and the TCP transport only."""
    return lambda size, **options: make_cluster(
        size, of="keyway", program=old, storage="lmdb", transport="tcp", **options
    )


class Writer:
    """Puts new keys through each member in turn, and remembers the revisions that were acknowledged."""

    def __init__(self, cluster):
        self.acknowledged = {}
        self._clients = [Client(node.endpoint, cluster.client_files) for node in cluster]
        self._ended = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def _run(self):
        for number, client in enumerate(itertools.cycle(self._clients)):
            key = b"k%06d" % number
            # While a member restarts, a write may fail, and may or may not be applied.
            with contextlib.suppress(grpc.RpcError):
                self.acknowledged[key] = client.put(key, key, timeout=2).header.revision
            if self._ended.wait(0.002):
                return

    def wait_for_progress(self):
        count = len(self.acknowledged)
        wait_until("more writes", lambda: len(self.acknowledged) >= count + 30)

    def stop(self):
        self._ended.set()
        self._thread.join()
        for client in self._clients:
            client.close()


def restart(node, program):
    if node.alive():
        assert node.stop() == 0
    node.program = program
    node.start()


def wait_for_state(cluster, text):
    wait_until(text, lambda: text in run_ctl(cluster.endpoints, "cluster", "version"))


def wait_for_quota(node):
    wait_until("the quota", lambda: node.metric("etcd_server_quota_backend_bytes") == 8 << 30)


def allow_large_requests_in_file(node):
    """The old release would refuse this option, so the node cannot be rolled back."""
    plain = node.config
    node.config = lambda: plain() + '[limits]\nrequest_bytes_max = "10MiB"\n'


def check_large_requests_are_refused(node, old_version):
    if old_version >= 6:
        return
    refused = "large-requests needs cluster version 6"
    setting_refused = refused if old_version >= 4 else "cluster-settings needs cluster version 4"
    assert setting_refused in run_ctl(node.endpoint, *ALLOW_LARGE_REQUESTS, code=1)
    assert refused in refusal(node.client.put, b"large", LARGE_VALUE)


def check_closing_is_refused(node, old_version):
    refused = f"closed-prefixes needs cluster version 8, but the cluster is at version {old_version}"
    assert refused in run_ctl(node.endpoint, *CLOSE_PREFIX, code=1)
    node.client.put(b"/moved/key", b"still open")


@contextlib.contextmanager
def check_writes_and_events(cluster):
    """Runs a writer and a watch on each member. In the end, no acknowledged write and no event may be missing."""
    writer = Writer(cluster)
    watchers = [Watcher(node, b"k") for node in cluster]
    try:
        yield writer
        writer.stop()

        stored = sorted((pair.mod_revision, pair.key) for pair in cluster.nodes["a"].client.prefix(b"k"))
        assert {(revision, key) for key, revision in writer.acknowledged.items()} <= set(stored)
        wait_until("all events", lambda: all(len(watcher.seen) >= len(stored) for watcher in watchers))
        for watcher in watchers:
            assert watcher.seen == stored
    finally:
        writer.stop()
        for watcher in watchers:
            watcher.stop()


def test_rolling_upgrade_with_a_rollback_loses_no_write_and_no_event(make_old_cluster, old, old_version):
    cluster = make_old_cluster(3, snapshot_entries=10, check_options=['digest_interval = "1s"'])
    a, b, c = cluster
    if old_version == 1:
        assert "Keyway 0.1" in run_ctl(cluster.endpoints, "cluster", "version", code=1)
    else:
        wait_for_state(cluster, f"Cluster version {old_version}. No upgrade is pending.")
    allow_large_requests_in_file(a)
    with check_writes_and_events(cluster) as writer:
        for node in (a, b):
            writer.wait_for_progress()
            restart(node, paths.KEYWAYD)
        wait_for_state(cluster, "It waits for: c (older release).")
        error = run_ctl(cluster.endpoints, "cluster", "finalize", code=1)
        assert f"member c supports only cluster version {old_version}" in error
        check_large_requests_are_refused(a, old_version)
        check_closing_is_refused(a, old_version)
        writer.wait_for_progress()
        restart(c, paths.KEYWAYD)
        wait_for_state(cluster, "The leader finalizes it in 2")
        if old_version < 4:
            assert "cluster-settings needs cluster version 4" in run_ctl(c.endpoint, *SET_QUOTA, code=1)
        for command in VERSION_5_COMMANDS:
            if old_version < 5:
                assert "needs cluster version 5" in run_ctl(c.endpoint, *command, code=1)
            else:  # The member that is rolled back must read these rules.
                run_ctl(c.endpoint, *command)
        check_large_requests_are_refused(a, old_version)
        check_closing_is_refused(c, old_version)
        if old_version >= 6:  # The member that is rolled back must read these settings and this value.
            for command in (SET_QUOTA, ALLOW_LARGE_REQUESTS):
                run_ctl(c.endpoint, *command)
            wait_until("a large write", lambda: a.client.put(b"large before", LARGE_VALUE))

        # The old release opens what the new one wrote, and installs a snapshot that a new leader sends.
        writer.wait_for_progress()
        assert b.stop() == 0
        wait_for_state(cluster, "b (unreachable)")
        outrun(a, c)
        log_size = len(b.log())
        restart(b, old)
        assert "applied snapshot" in b.log()[log_size:]
        wait_for_state(cluster, "It waits for: b (older release).")
        assert "member b supports only" in run_ctl(a.endpoint, "cluster", "finalize", code=1)

        # It can lead the upgraded members too.
        cluster.move_leader(b)
        writer.wait_for_progress()

        restart(b, paths.KEYWAYD)
        wait_for_state(cluster, "The leader finalizes it in")
        follower = cluster.followers()[0]
        assert (
            run_ctl(follower.endpoint, "cluster", "finalize")
            == f"Cluster version {NEWEST_VERSION}. No upgrade is pending.\n"
        )
        for command in (SET_QUOTA, *VERSION_5_COMMANDS, ALLOW_LARGE_REQUESTS, CLOSE_PREFIX):
            run_ctl(follower.endpoint, *command)
        a.client.revision()  # After a linearizable read, this member has applied the new cluster version.
        a.client.put(b"large", LARGE_VALUE)
        writer.wait_for_progress()
    cluster.hashes_agree()
    for node in cluster:
        assert read_versions(node.endpoint)["cluster_version"] == NEWEST_VERSION
        assert "state_digests_differ" not in node.log()

    # A rollback is refused from now on, and does no harm.
    assert c.stop() == 0
    c.program = old
    assert c.launch().wait_exit() == 1
    if old_version >= 5:  # These releases know the store's format, so they refuse the cluster version.
        error = f"the store has cluster version {NEWEST_VERSION}"
    else:
        error = "of another version" if old_version == 1 else "Use the newer version"
    assert error in c.log().splitlines()[-1]
    restart(c, paths.KEYWAYD)
    cluster.hashes_agree()
    for node in cluster:
        wait_for_quota(node)
        assert node.client.get(b"large").kvs[0].value == LARGE_VALUE
        assert "prefix is closed" in refusal(node.client.put, b"/moved/key", b"too late")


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


def test_upgrade_is_finalized_after_the_delay_and_an_old_member_cannot_join(make_old_cluster, old_version):
    cluster = make_old_cluster(1)
    node = cluster.one
    node.client.put(b"key", b"value")
    node.cluster_options = ['finalize_after = "500ms"']
    restart(node, paths.KEYWAYD)
    wait_for_state(cluster, f"Cluster version {NEWEST_VERSION}.")

    joiner = add_member(cluster, "b")
    assert joiner.launch().wait_exit() == 1
    error = f"supports cluster version {old_version}, but the cluster has finalized version {NEWEST_VERSION}"
    assert error in joiner.log().splitlines()[-1]

    joiner.program = paths.KEYWAYD
    joiner.start()
    assert joiner.client.get(b"key", serializable=True).kvs[0].value == b"value"


@pytest.mark.parametrize(
    "release", [one for one in list_tested_releases() if one in (RELEASE_0_1, RELEASE_0_2)]
)
def test_automatic_join_waits_for_the_finalization(make_old_cluster, old_version):
    cluster = make_old_cluster(1)
    node = cluster.one
    wait_for_log(node, "ready to serve client requests")
    node.initial_members = dict(cluster.nodes)
    [joiner] = add_auto_nodes(cluster, "b")
    joiner.program = paths.KEYWAYD
    wait_for_log(joiner.launch(), "run Keyway 0.3 or later")

    node.state = "auto"
    restart(node, paths.KEYWAYD)
    wait_for_log(joiner, f"auto-join needs cluster version 3, but the cluster is at version {old_version}")
    run_ctl(node.endpoint, "cluster", "finalize")
    wait_for_voters(joiner, node)


@pytest.mark.parametrize("release", [RELEASE_BEFORE_SETTINGS])
def test_the_old_keywayctl_and_api_plugin_work_with_cluster_settings(make_cluster, old, tmp_path):
    node = make_cluster(1, of="keyway").one
    run_ctl(node.endpoint, *SET_QUOTA)
    node.client.put(b"key", b"value")
    run_ctl(node.endpoint, "snapshot", "save", tmp_path / "new.db")
    subprocess.run(
        [old.with_name("keywayctl"), "snapshot", "status", tmp_path / "new.db"], check=True, timeout=60
    )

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
