# SPDX-License-Identifier: Apache-2.0
"""All signals of readiness follow one state, and a member without a quorum does not block the start of the others."""

import contextlib
import socket
import time

import pytest

from harness import peers
from harness.auto import probe
from harness.client import health, rpc
from harness.cluster import add_member, wait_until
from harness.ctl import run_keywayctl

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("keyway_only")]

PATHS = ("/readyz", "/readyz/linearizable_read", "/readyz?exclude=linearizable_read", "/health")


def list_signals(node, manager):
    """Returns a function for each signal, which tells whether it says that the member is ready."""
    notified = []

    def has_notified():
        with contextlib.suppress(BlockingIOError):
            while True:
                notified.append(manager.recv(4096))
        return any(b"READY=1" in message for message in notified)

    def passes_command(**options):
        flags = [f"--endpoints={node.endpoint}", "--command-timeout=500ms"]
        return run_keywayctl(*flags, "endpoint", "health", code=None, **options).returncode == 0

    return {path: lambda path=path: probe(node, path) == 200 for path in PATHS} | {
        "grpc": lambda: node.client.Health.Check(health.HealthCheckRequest()).status == 1,
        "keywayctl": passes_command,
        "etcdctl": lambda: passes_command(program=peers.etcdctl()),
        "log": lambda: "ready to serve client requests" in node.log(),
        "systemd": has_notified,
    }


@pytest.fixture
def manager(tmp_path):
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as opened:
        opened.bind(str(tmp_path / "notify"))
        yield opened


def test_no_signal_passes_however_long_the_publication_takes(make_cluster, manager, need):
    """The leader's disk is stalled, so it confirms reads but commits nothing."""
    need(peers.etcdctl)
    # The second voter must return within an election timeout, because a stalled disk allows no election.
    cluster = make_cluster(1, start=False, tls="0", election_ms=2000)
    leader = cluster.one
    stall, _ = leader.flush_switches()
    leader.start()
    node = add_member(cluster, "b", learner=False).start()
    assert node.stop() == 0
    # A changed client URL needs a publication, like a new member.
    config = node.config().replace(
        "advertise_client_urls = [", 'advertise_client_urls = ["http://127.0.0.1:1", '
    )
    node.config = lambda: config
    node.log_path.write_text("")
    node.wrapper = ["env", f"NOTIFY_SOCKET={manager.getsockname()}"]
    stall.touch()
    node.launch()
    wait_until("a linearizable read", lambda: node.client.get(b"key", timeout=1))
    signals = list_signals(node, manager)

    # This outlasts five election timeouts, and the time after which a member without a leader counts as started.
    end = time.monotonic() + 11
    while time.monotonic() < end:
        assert [name for name, says_ready in signals.items() if says_ready()] == []

    stall.unlink()
    for name, says_ready in signals.items():
        wait_until(name, says_ready)


@pytest.mark.parametrize("first", ["/readyz", "/health", "keywayctl"])
def test_the_old_member_can_be_removed_after_the_first_signal(make_cluster, manager, first):
    cluster = make_cluster(1, tls="0")
    old = cluster.one
    old_id = cluster.member_id(old)
    node = add_member(cluster, "b", learner=False).launch()
    wait_until(first, list_signals(node, manager)[first], interval=0.002)

    members = old.client.Cluster.MemberList(rpc.MemberListRequest(linearizable=True)).members
    assert {member.name for member in members} == {old.name, node.name}
    old.client.Cluster.MemberRemove(rpc.MemberRemoveRequest(ID=old_id))


def test_a_learner_fails_only_the_check_of_its_role(make_cluster):
    node = add_member(make_cluster(1, tls="0"), "b", learner=True).launch()
    wait_until("the other checks", lambda: probe(node, "/readyz?exclude=non_learner") == 200)
    assert [probe(node, path) for path in ("/health", "/readyz")] == [200, 503]


def test_the_local_checks_pass_without_a_quorum(make_cluster):
    """An orchestrator that starts the members one after the other waits for them."""
    node = make_cluster(3, start=False, tls="0", election_ms=500).one.launch()
    wait_until("the local checks", lambda: probe(node, "/readyz?exclude=linearizable_read") == 200)
    assert [probe(node, path) for path in ("/livez", "/health?serializable=true")] == [200, 200]
    assert [probe(node, path) for path in ("/readyz", "/health")] == [503, 503]
