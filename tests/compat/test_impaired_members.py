# SPDX-License-Identifier: Apache-2.0
"""Real clients avoid a member that is alive but cannot serve them: docs/concepts/failure-modes.md."""

import contextlib
import json
import subprocess
import urllib.error
import urllib.request
from collections.abc import Iterator
from typing import Any

import pytest

from harness import disk, paths, peers
from harness.auth import enable_auth, log_in, put
from harness.client import grpc, rpc
from harness.cluster import DIE_WITH_PARENT, Cluster, Node, wait_until
from harness.control_plane import (
    ControlPlane,
    on_keyway_by_itself,  # noqa: F401
)
from harness.ctl import run_ctl
from harness.doctor import wait_for_doctor
from harness.faults import FaultyCluster, GoLoad, starve
from harness.sites import TwoSites

pytestmark = pytest.mark.elections

SERVING, NOT_SERVING = b"\x08\x01", b"\x08\x02"  # These are encoded HealthCheckResponse messages.
PUT = "/etcdserverpb.KV/Put"
GO_CLIENT = [("client-api-version", "3.7")]


def wait_for_reason(node: Node, reason: str) -> None:
    wait_until(f"{node.name} is {reason}", lambda: node.metric(f'keyway_impaired{{reason="{reason}"}}') == 1)


def fetch(node: Node, path: str) -> tuple[int, str]:
    try:
        with urllib.request.urlopen(node.client_url + path) as reply:
            return reply.status, reply.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def wait_for_failed_probe(node: Node, path: str, reason: str) -> None:
    """An election can give the probe another reason for a moment."""
    wait_until(f"{path} says {reason}", lambda: (reply := fetch(node, path))[0] == 503 and reason in reply[1])


def expect_no_harm(load: GoLoad, healthy: Node, sick: Node) -> None:
    """Runs a few hundred more writes. All succeed, and the watches and leases have left the sick member."""
    load.measure()
    revision = healthy.client.status().header.revision
    wait_until("more writes", lambda: healthy.client.status().header.revision > revision + 200)
    wait_until("no watch is left", lambda: sick.metric("etcd_debugging_mvcc_watcher_total") == 0)
    report = load.finish()
    assert report["writes"] > 0 and report["errors"] == {}, report
    assert [report[name] for name in ("lost_writes", "repeated_writes", "watch_gaps", "lost_leases")] == [
        0
    ] * 4


@pytest.mark.slow
@pytest.mark.parametrize("role", ["leader", "follower"])
def test_clients_probes_and_tools_follow_a_stalled_disk(need: Any, label: str, role: str) -> None:
    need(peers.go_fault_load)
    with FaultyCluster("keyway", label) as cluster:
        for node in cluster:
            node.flush_switches()
        cluster.start()
        sick = cluster.leader() if role == "leader" else cluster.followers()[0]
        others = [node for node in cluster if node is not sick]
        health = sick.client.channel.unary_stream("/grpc.health.v1.Health/Watch")(b"", timeout=300)
        wait_until("it serves", lambda: next(health) == SERVING)
        with GoLoad(cluster) as load:
            (sick.directory / "stall").touch()
            wait_for_reason(sick, "log_stalled")
            wait_for_failed_probe(sick, "/readyz", "an fsync hangs")
            expect_no_harm(load, others[0], sick)

        assert next(health) == NOT_SERVING
        assert sick.client.channel.unary_unary("/grpc.health.v1.Health/Check")(b"") == NOT_SERVING
        for path in ("/readyz", "/health"):
            wait_for_failed_probe(sick, path, "an fsync hangs")
        assert fetch(sick, "/livez")[0] == 200
        wait_until("the status", lambda: "an fsync hangs" in " ".join(sick.client.status().errors))
        sick.client.get(b"key", serializable=True)
        wait_until("the fsync is old", lambda: sick.metric("keyway_log_fsync_age_seconds") > 2)
        assert run_ctl([sick, *others], "put", "moved", "on").stdout == "OK\n"
        wait_for_doctor(cluster, f"{sick.name} is impaired: the disk of its log is stalled")

        (sick.directory / "stall").unlink()
        assert next(health) == SERVING
        health.cancel()
        assert "member_impaired reason=log_stalled" in sick.log()


# Any election ends the effect of one broken link. tests/sim/world/impaired_test.cc has that fault in simulated time.
@pytest.mark.slow
@pytest.mark.parametrize(
    "is_isolated",
    [True, pytest.param(False, marks=pytest.mark.timed)],
    ids=["isolated_leader", "broken_link"],
)
def test_clients_avoid_a_member_that_is_cut_off(need: Any, label: str, is_isolated: bool) -> None:
    need(peers.go_fault_load)
    with FaultyCluster("keyway", label, has_links=True) as cluster:
        leader = cluster.start().leader()
        follower, healthy = (node for node in cluster if node is not leader)
        sick = leader if is_isolated else follower
        with GoLoad(cluster) as load, cluster.cut(sick, cluster if is_isolated else [leader]):
            wait_for_reason(sick, "cut_off")
            expect_no_harm(load, healthy, sick)
            with pytest.raises(grpc.RpcError) as timeout:
                sick.client.channel.unary_unary(PUT)(b"\x0a\x06waited", timeout=1)
            assert timeout.value.code() == grpc.StatusCode.DEADLINE_EXCEEDED
            with pytest.raises(grpc.RpcError, match="there is no connection available"):
                sick.client.channel.unary_unary(PUT)(b"\x0a\x07refused", metadata=GO_CLIENT)
        wait_until("it is ready again", lambda: fetch(sick, "/readyz")[0] == 200)
        assert not sick.client.get(b"refused").kvs


@pytest.mark.slow
def test_a_go_client_with_one_endpoint_outlasts_a_cut(need: Any, label: str) -> None:
    etcdctl = need(peers.etcdctl)
    with FaultyCluster("keyway", label, has_links=True) as cluster:
        sick = cluster.start().followers()[0]
        command = [
            etcdctl,
            f"--endpoints={sick.client_url}",
            "--dial-timeout=2m",
            "--command-timeout=2m",
            "put",
            "key",
            "value",
        ]
        with cluster.cut(sick, cluster):
            wait_for_reason(sick, "cut_off")
            put = subprocess.Popen([*DIE_WITH_PARENT, *command], stderr=subprocess.DEVNULL)
            with pytest.raises(subprocess.TimeoutExpired):
                put.wait(5)  # Without delays, its attempts last half as long.
        assert put.wait() == 0
        assert sick.client.get(b"key").kvs[0].version == 1


@pytest.mark.slow
def test_a_watch_stays_if_its_token_has_expired(label: str, tmp_path: Any) -> None:
    (tmp_path / "secret").write_text("secret")
    jwt = ['tokens = "jwt"', 'jwt_method = "HS256"', f'jwt_private_key_file = "{tmp_path / "secret"}"']
    options = {"has_links": True, "auth_options": [*jwt, f'token_ttl = "{int(4 * paths.SLOWNESS)}s"']}
    with FaultyCluster("keyway", label, **options) as cluster:
        healthy, sick = cluster.start().leader(), cluster.followers()[0]
        enable_auth(healthy.client)
        token = log_in(healthy, "alice", "of alice")  # The watch's connection sees no login.
        create = rpc.WatchRequest(create_request={"key": b"a1"})
        watch = sick.client.Watch.Watch(iter([create]), metadata=[*GO_CLIENT, ("token", token)], timeout=120)
        assert next(watch).created
        put(healthy, log_in(healthy, "alice", "of alice"))
        assert next(watch).events[0].kv.version == 1

        def has_expired() -> bool:
            try:
                sick.client.KV.Range(rpc.RangeRequest(key=b"a1"), metadata=[("token", token)])
            except grpc.RpcError as error:
                return bool(error.code() == grpc.StatusCode.UNAUTHENTICATED)
            return False

        wait_until("the token expires", has_expired)
        with cluster.cut(sick, cluster):
            wait_for_reason(sick, "cut_off")
            put(healthy, log_in(healthy, "alice", "of alice"))

        assert [event.kv.version for event in next(watch).events] == [2]
        watch.cancel()


@pytest.mark.slow
def test_the_renewal_of_a_short_lease_does_not_wait_behind_a_long_one(label: str) -> None:
    with FaultyCluster("keyway", label, has_links=True) as cluster:
        sick = cluster.start().followers()[0]
        leases = [sick.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=ttl)).ID for ttl in (3600, 6)]
        with cluster.cut(sick, cluster):
            wait_for_reason(sick, "cut_off")
            renewals = [rpc.LeaseKeepAliveRequest(ID=lease) for lease in leases]
            with pytest.raises(grpc.RpcError, match="there is no connection available"):
                next(sick.client.Lease.LeaseKeepAlive(iter(renewals), metadata=GO_CLIENT, timeout=60))


@pytest.mark.slow
def test_one_setting_turns_the_redirection_off(label: str) -> None:
    with FaultyCluster("keyway", label, has_links=True) as cluster:
        sick = cluster.start().followers()[0]
        run_ctl(sick, "settings", "set", "api-etcd.redirect_clients", "false")
        with cluster.cut(sick, cluster):
            wait_for_reason(sick, "cut_off")
            check = sick.client.channel.unary_unary("/grpc.health.v1.Health/Check")
            wait_until("the setting applies", lambda: check(b"") == SERVING)
            with pytest.raises(grpc.RpcError) as timeout:
                sick.client.channel.unary_unary(PUT)(b"\x0a\x06waited", metadata=GO_CLIENT, timeout=1)
            assert timeout.value.code() == grpc.StatusCode.DEADLINE_EXCEEDED


@pytest.mark.slow
def test_a_fenced_member_harms_no_client(need: Any, label: str) -> None:
    need(peers.go_fault_load)
    with TwoSites(label, east=1, west=1) as sites:
        (old,), (new,) = sites.start().east, sites.west
        old.kill()
        wait_until(
            "the failover succeeds",
            lambda: run_ctl(new, "site", "failover", "west", "--yes", code=None).returncode == 0,
        )
        wait_for_reason(old.launch(), "fenced")
        with GoLoad(sites) as load:
            expect_no_harm(load, new, old)
        assert old.metric('grpc_server_handled_total{grpc_code="Unavailable",grpc_method="Put",[^}]*}') > 0


@pytest.mark.timed
def test_a_starved_leader_transfers_the_leadership(label: str) -> None:
    """On a busy machine, all members are starved. tests/sim/world/impaired_test.cc has this fault in simulated time."""
    with FaultyCluster("keyway", label) as cluster:
        leader = cluster.start().leader()
        with starve(leader):
            wait_until("it leaves", lambda: "slow_leader_transfer" in leader.log(), 30)


@contextlib.contextmanager
def run_on_own_disks(cluster: Cluster) -> Iterator[dict[Node, disk.Disk]]:
    with contextlib.ExitStack() as stack:
        disks = {}
        for node in cluster:
            try:
                disks[node] = disk.Disk(node)
            except subprocess.CalledProcessError as error:
                pytest.skip(f"cannot mount a file system: {error.stderr!r}")
            stack.callback(disks[node].close)
            stack.callback(node.kill)
        cluster.start()
        yield disks


@pytest.mark.slow
@pytest.mark.skipif(not disk.can_freeze(), reason="needs root, a loop device, mkfs.ext4 and fsfreeze")
def test_kubernetes_serves_writes_and_watches_beside_a_frozen_member(
    need: Any, make_cluster: Any, tmp_path: Any
) -> None:
    programs, cluster = need(peers.control_plane), make_cluster(3, start=False, tls="1")
    with run_on_own_disks(cluster) as disks, ControlPlane(programs, cluster, tmp_path) as plane:
        path = "/api/v1/namespaces/default/configmaps"
        wait_until("a first write", lambda: plane.ctl("create", "configmap", "first"))
        version = json.loads(plane.ctl("get", "--raw", path))["metadata"]["resourceVersion"]
        command = [programs / "kubectl", f"--kubeconfig={tmp_path}/kubeconfig", "get", "--raw"]
        events, sick = tmp_path / "events", cluster.leader()
        with events.open("w") as output:
            url = f"{path}?watch=true&resourceVersion={version}"
            plane.processes.append(subprocess.Popen([*DIE_WITH_PARENT, *command, url], stdout=output))

        with disks[sick].frozen():
            healthy = next(node for node in cluster if node is not sick)
            wait_until(
                "the member is impaired",
                lambda: (
                    healthy.client.put(b"traffic", b"")
                    and sick.metric('keyway_impaired{reason="log_stalled"}')
                ),
                interval=0.1,
            )
            check = sick.client.channel.unary_unary("/grpc.health.v1.Health/Check")
            wait_until("it redirects clients", lambda: check(b"") == NOT_SERVING)
            names = [f"frozen-{number}" for number in range(12)]
            for name in names:
                plane.ctl("create", "configmap", name)
            wait_until(
                "the watch has all writes", lambda: all(f'"{name}"' in events.read_text() for name in names)
            )
            wait_until("no watch is left", lambda: sick.metric("etcd_debugging_mvcc_watcher_total") == 0)
            plane.wait_ready()
        assert plane.processes[-1].poll() is None
