# SPDX-License-Identifier: Apache-2.0
"""keywayctl continues after a member restarts, refuses a request, or stops accepting its token."""

import contextlib
import signal
import urllib.request
from concurrent import futures

import pytest

from harness import paths, peers
from harness.background import Background
from harness.client import grpc, rpc
from harness.cluster import add_member, wait_until
from harness.ctl import run_ctl


@pytest.fixture
def start(tmp_path):
    """start(node, *arguments) runs keywayctl until the end of the test."""
    with contextlib.ExitStack() as stack:
        started = []

        def run(node, *arguments):
            command = [paths.KEYWAYCTL, f"--endpoints={node.endpoint}", *arguments]
            started.append(stack.enter_context(Background(tmp_path / f"command-{len(started)}", command)))
            return started[-1]

        yield run


def list_keys(node, prefix):
    request = rpc.RangeRequest(key=prefix, range_end=prefix + b"~", sort_target="CREATE", sort_order="ASCEND")
    return [(pair.key.decode(), pair.create_revision) for pair in node.client.KV.Range(request).kvs]


@pytest.mark.parametrize("how", ["stop", "kill"])
def test_long_running_commands_resume_without_a_gap_or_a_duplicate(make_cluster, start, how):
    node = make_cluster(1, tls="0").one
    node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=0x77, TTL=15))
    node.client.put(b"vote/a", b"first")
    keeper = start(node, "lease", "keep-alive", "77")
    watch = start(node, "watch", "vote/", "--prefix", "--rev=1")
    mirror = start(node, "make-mirror", "--prefix=vote/", "--dest-prefix=copy/", node.endpoint)
    observer = start(node, "elect", "--listen", "vote")
    lockers = []
    for count in (1, 2, 3):
        lockers.append(start(node, "lock", "job", "--ttl=60"))
        wait_until("the key is queued", lambda count=count: len(list_keys(node, b"job/")) == count)
    for command, text in ((keeper, "keepalived"), (watch, "first"), (observer, "first")):
        command.wait_for(text)
    wait_until("the key is mirrored", lambda: list_keys(node, b"copy/"))
    queue = list_keys(node, b"job/")

    # The paused commands can learn of the following changes only from the history.
    for command in (watch, mirror, observer):
        command.process.send_signal(signal.SIGSTOP)
    getattr(node, how)()
    renewals = len(keeper.read_lines())
    node.start()
    for key, value in ((b"vote/a", b"second"), (b"vote/b", b"third"), (b"vote/c", b"fourth")):
        node.client.put(key, value)
    for key in (b"vote/a", b"vote/b"):
        node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=key))
    for command in (watch, mirror, observer):
        command.process.send_signal(signal.SIGCONT)

    keeper.wait_for("keepalived", renewals + 1)
    watch.wait_for("DELETE", 2)
    assert watch.read_lines()[2::3] == ["first", "second", "third", "fourth", "", ""]
    observer.wait_for("fourth")
    assert observer.read_lines()[1::2] == ["first", "second", "third", "fourth"]
    assert observer.stop() == 0
    wait_until("all is mirrored", lambda: [key for key, _ in list_keys(node, b"copy/")] == ["copy/c"])
    copied = start(node, "watch", "copy/", "--prefix", "--rev=1")
    copied.wait_for("DELETE", 2)
    assert copied.read_lines()[2::3] == watch.read_lines()[2::3]
    assert list_keys(node, b"job/") == queue
    for place, locker in enumerate(lockers):
        locker.wait_for(queue[place][0])
        assert not any(later.read_lines() for later in lockers[place + 1 :])
        assert locker.stop() == 0
    assert list_keys(node, b"job/") == []


def test_long_running_commands_log_in_again_when_their_token_expires(make_cluster, start):
    node = make_cluster(1, tls="0", auth_options=['token_ttl = "2s"']).one
    user = "--user=root:secret"
    for arguments in (["user", "add", "root:secret"], ["put", "vote/a", "first"], ["auth", "enable"]):
        assert run_ctl([node], *arguments, code=None).returncode == 0
    lease = run_ctl([node], user, "lease", "grant", "9", code=None).stdout.split()[1]
    keeper = start(node, user, "lease", "keep-alive", lease)
    watch = start(node, user, "watch", "vote/a", "--rev=1")
    observer = start(node, user, "elect", "--listen", "vote")
    holder = start(node, user, "lock", "job")
    holder.wait_for("job/")
    waiter = start(node, user, "lock", "job")
    # Three renewals span six seconds, which is longer than any token lives.
    keeper.wait_for("keepalived", len(keeper.read_lines()) + 3)
    assert run_ctl([node], user, "put", "vote/a", "second", code=None).returncode == 0
    for command in (watch, observer):
        command.wait_for("second")
        assert [line for line in command.read_lines() if line in ("first", "second")] == ["first", "second"]
    assert holder.stop() == 0
    waiter.wait_for("job/")
    assert [command.err.read_text() for command in (keeper, watch, observer, holder, waiter)] == [""] * 5


def test_a_lost_lease_ends_the_holder_and_the_waiter(make_cluster, start):
    node = make_cluster(1, tls="0").one
    holder = start(node, "lock", "job", "--ttl=6")
    holder.wait_for("job/")
    waiter = start(node, "lock", "job", "--ttl=6")
    wait_until("the waiter is queued", lambda: len(list_keys(node, b"job/")) == 2)
    for command, (key, _) in zip((waiter, holder), reversed(list_keys(node, b"job/")), strict=True):
        node.client.Lease.LeaseRevoke(rpc.LeaseRevokeRequest(ID=int(key.removeprefix("job/"), 16)))
        assert (command.wait(), command.err.read_text()) == (1, "Error: session expired\n")
    assert waiter.read_lines() == []


def test_a_lost_lease_ends_the_command_that_runs_under_the_lock(make_cluster, start):
    node = make_cluster(1, tls="0").one
    holder = start(node, "lock", "job", "--ttl=3", "--", "sh", "-c", "echo running; exec sleep 600")
    holder.wait_for("running")
    ((key, _),) = list_keys(node, b"job/")
    node.client.Lease.LeaseRevoke(rpc.LeaseRevokeRequest(ID=int(key.removeprefix("job/"), 16)))
    assert (holder.wait(), holder.err.read_text()) == (1, "Error: session expired\n")


def test_mirror_does_not_repeat_a_write_whose_response_was_lost(make_cluster, start):
    node = make_cluster(1, tls="0").one
    transactions = []

    def forward_txn(request, context):
        response = node.client.KV.Txn(request)
        transactions.append(request)
        if len(transactions) % 2 == 1:
            context.abort(grpc.StatusCode.UNAVAILABLE, "etcdserver: server stopped")
        return response

    def handle(function, request_type):
        return grpc.unary_unary_rpc_method_handler(
            function, request_type.FromString, lambda response: response.SerializeToString()
        )

    methods = {
        "Txn": handle(forward_txn, rpc.TxnRequest),
        "Range": handle(lambda request, _: node.client.KV.Range(request), rpc.RangeRequest),
    }
    server = grpc.server(
        futures.ThreadPoolExecutor(2), [grpc.method_handlers_generic_handler("etcdserverpb.KV", methods)]
    )
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    try:
        node.client.put(b"from/key", b"same")
        start(node, "make-mirror", "--prefix=from/", "--dest-prefix=to/", f"127.0.0.1:{port}")
        wait_until("the copy is retried", lambda: len(transactions) == 2)
        node.client.put(b"from/key", b"same")
        wait_until("the change is retried", lambda: len(transactions) == 4)
    finally:
        server.stop(0)
    assert node.client.KV.Range(rpc.RangeRequest(key=b"to/key")).kvs[0].version == 2


def test_commands_pass_over_a_learner(make_cluster, start):
    cluster = make_cluster(1, tls="0")
    voter = cluster.one
    learner = add_member(cluster, "learner").launch()
    wait_until("the learner is ready", lambda: "ready to serve" in learner.log())
    assert "not supported for learner" in run_ctl([learner], "put", "k", "v", code=None).stderr
    commands = [
        ["put", "k", "v"],
        ["get", "k"],
        ["get", "k", "--stream"],
        ["member", "list"],
        ["lock", "job", "true"],
    ]
    commands += [["user", "add", "root:secret"], ["auth", "enable"], ["--user=root:secret", "get", "k"]]
    for arguments in commands:
        done = run_ctl([learner, voter], *arguments, code=None)
        assert (done.returncode, done.stderr) == (0, ""), arguments
    start(learner, f"--endpoints={voter.endpoint}", "--user=root:secret", "watch", "k", "--rev=1").wait_for(
        "PUT"
    )


@pytest.fixture
def joining(make_cluster):
    """Returns a node that cannot join because it has not been added, and a member of the cluster."""
    cluster = make_cluster(1, tls="0")
    member = cluster.one
    node = cluster.new_node("joining")
    node.state = "existing"
    node.launch()
    wait_until("the node responds", lambda: node.client.status())
    return node, member


def test_a_joining_node_fails_no_request_of_keywayctl_and_can_be_diagnosed(joining):
    node, member = joining
    assert run_ctl([node, member], "put", "k", "v", code=None).stdout == "OK\n"
    refused = run_ctl([node], "--command-timeout=60s", "put", "k", "v", code=None)
    assert refused.stderr.startswith("Error: etcdserver: no leader")
    assert run_ctl([node], "endpoint", "status", code=None).returncode == 0
    with urllib.request.urlopen(f"{node.client_url}/version") as reply:
        assert reply.status == 200
    assert member.client.KV.Range(rpc.RangeRequest(key=b"k")).kvs[0].version == 1


@pytest.mark.parametrize("provider", [peers.debian_etcdctl, peers.etcdctl], ids=["debian", "current"])
def test_a_joining_node_fails_no_request_of_the_go_client(joining, need, provider):
    node, member = joining
    for _ in range(20):  # The client picks an endpoint at random.
        assert run_ctl([node, member], "put", "k", "v", program=need(provider), code=None).stdout == "OK\n"
    assert member.client.KV.Range(rpc.RangeRequest(key=b"k")).kvs[0].version == 20
