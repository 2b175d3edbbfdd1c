# SPDX-License-Identifier: Apache-2.0
"""One client or one slip of an operator must not stop the others: history, blocks, cleanup and risky changes."""

import contextlib
import json
import os
import pty
import subprocess
from collections.abc import Callable
from typing import Any

import pytest

from harness.client import grpc, rpc
from harness.cluster import wait_settled, wait_until
from harness.console_api import add_reader, log_in, require_login, send
from harness.ctl import ctl_at as ctl
from harness.ctl import make_ctl_command, run_ctl
from harness.stalls import StallMeter

ROOT = "--user=root:root"
ALICE = "--user=alice:alice"
Start = Callable[..., Any]


@pytest.fixture
def start(make_cluster: Start) -> Start:
    def start_cluster(size: int, **options: Any) -> Any:
        cluster = make_cluster(size, of="keyway", tls="0", **options)
        wait_settled(cluster)
        return cluster

    return start_cluster


def set_limit(node: Any, *arguments: str) -> None:
    count = node.metric("keyway_admission_rules")
    ctl(node, "limit", "set", *arguments)
    wait_until("the rule is in force", lambda: node.metric("keyway_admission_rules") == count + 1)


def rewrite_until_refused(node: Any, key: bytes) -> str:
    for _ in range(1000):
        try:
            node.client.put(key, os.urandom(100_000))
        except grpc.RpcError as error:
            return str(error.details())
    pytest.fail("no put was refused")


def test_the_history_of_one_tenant_is_shown_and_stops_only_that_tenant(start: Start) -> None:
    cluster = start(3, limits=["[limits]", 'quota_bytes = "16MiB"'])
    node = cluster.followers()[0]
    ctl(node, "quota", "set", "/", "--each-child", "--bytes=1MiB")
    node.client.put(b"/green/large", b"v" * 500_000)

    def is_nearly_full() -> bool:
        assert 'nearly full, and prefix "/blue/"' in rewrite_until_refused(node, b"/blue/state")
        return bool(node.client.status().dbSizeInUse > 14 << 20)

    wait_until("the store is nearly full", is_nearly_full)
    assert node.metric("keyway_prefix_history_refusals_total") > 0
    for member in cluster:
        member.client.put(b"/green/a", b"v" * 2000)
    assert ctl(node, "alarm", "list") == ""

    (quota,) = json.loads(ctl(node, "quota", "list", "-w", "json"))["quotas"]
    assert quota["history_bytes"] == quota["children"][0]["history_bytes"] > 12 << 20
    node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"/blue/state"))
    first, second = json.loads(ctl(node, "usage", "--by-prefix", "--sample=0", "-w", "json"))
    assert (first["prefix"], first["keys"], second["prefix"]) == ("/blue/", 0, "/green/")
    assert first["history_bytes"] == pytest.approx(100_000 * (node.client.revision() - 6), rel=0.01)

    node.client.KV.Compact(rpc.CompactionRequest(revision=node.client.revision(), physical=True))
    wait_until("the tenant writes again", lambda: node.client.put(b"/blue/state", b"v" * 2000))
    cluster.hashes_agree()


@pytest.mark.slow
def test_an_automatic_alarm_ends_after_a_restart_with_more_space(start: Start) -> None:
    node = start(1, limits=["[limits]", 'quota_bytes = "2MiB"']).one
    assert "database space exceeded" in rewrite_until_refused(node, b"key")
    ctl(node, "settings", "set", "limits.auto_disarm", "false")
    ctl(node, "settings", "set", "limits.quota_bytes", "1GiB")
    node.stop()
    node.start()
    assert "NOSPACE" in ctl(node, "alarm", "list")
    ctl(node, "settings", "reset", "limits.auto_disarm")
    wait_until("the alarm ends", lambda: ctl(node, "alarm", "list") == "", interval=0.2)
    node.client.put(b"key", b"v")


def test_a_block_refuses_everything_but_cannot_lock_out_an_administrator(start: Start) -> None:
    node = start(1).one
    lease = node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=600)).ID
    add_reader(node.client, "alice", b"/app/")
    require_login(node.client)
    alice = log_in(node.client, "alice")
    command = make_ctl_command(node, ALICE, "watch", "/app/key")
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as watch:
        try:
            wait_until("the watch is open", lambda: node.metric("etcd_debugging_mvcc_watcher_total") == 1)
            set_limit(node, ROOT, "--address=127.0.0.0/8", "--block")
            assert "the watch is blocked" in watch.communicate(timeout=60)[0]
        finally:
            watch.kill()

    for path in ("kv/range", "maintenance/alarm", "cluster/member/list"):
        reply = send(node.endpoint, f"/v3/{path}", {"key": b"/app/key"}, alice)
        assert (reply.status, "address=127.0.0.0/8" in reply.json["message"]) == (403, True)
    assert "blocked" in ctl(node, ALICE, "auth", "status", code=2)  # The login fails.
    assert "blocked" in ctl(node, ROOT, "get", "/app/key", code=1)
    assert "blocked" in run_ctl(node, ROOT, "lease", "keep-alive", "--once", f"{lease:x}", code=None).stderr
    wait_until(  # The ranking covers only the last few seconds.
        "alice is ranked",
        lambda: (
            send(node.endpoint, "/v3/kv/range", {"key": b"/app/key"}, alice)
            and "alice" in ctl(node, ROOT, "top")
        ),
    )
    assert "blocked" in ctl(node, ROOT, "limit", "list")

    ctl(node, ROOT, "auth", "disable")
    ctl(node, "limit", "remove", "--address=127.0.0.0/8")
    wait_until("requests pass again", lambda: node.client.get(b"/app/key"))


@pytest.mark.usefixtures("stopwatch")
def test_a_limit_counts_kept_values_and_polling_and_is_named_in_a_timeout(start: Start) -> None:
    cluster = start(1)
    node = cluster.one
    node.client.put(b"/slow/key", b"v" * 1_000_000)
    set_limit(node, "--prefix=/slow/", "--bytes=1kB")
    node.client.KV.Put(rpc.PutRequest(key=b"/slow/key", ignore_value=True))
    with StallMeter(cluster) as meter, pytest.raises(grpc.RpcError) as caught:
        node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"/slow/key"), timeout=2)
    assert caught.value.code() == grpc.StatusCode.DEADLINE_EXCEEDED
    # The node sends the reason 400 ms before the deadline. If it is late, the client's own timer fires first.
    reason = caught.value.details()
    if "waited" in reason:
        assert "the rate limit for prefix=/slow/" in reason
    else:
        assert meter.excuses("a timeout without its reason"), reason

    set_limit(node, "--address=127.0.0.1", "--requests=1")
    delayed = 'keyway_admission_delayed_total{plugin="rate-limit"}'
    before = node.metric(delayed)
    wait_until(
        "a poll is delayed",
        lambda: node.client.Maintenance.Alarm(rpc.AlarmRequest()) and node.metric(delayed) > before,
    )


def test_a_blocked_client_that_stops_waiting_for_a_lock_leaves_no_key(start: Start) -> None:
    node = start(1).one
    node.client.put(b"/lock/holder", b"")
    lease = node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=600)).ID
    # The harness has no LockRequest. Its field 1 is the name, and its field 2 the lease.
    request = rpc.PutRequest(key=b"/lock").SerializeToString() + b"\x10"
    request += rpc.LeaseRevokeRequest(ID=lease).SerializeToString()[1:]
    waiting = node.client.channel.unary_unary("/v3lockpb.Lock/Lock").future(request, timeout=120)
    wait_until("the client waits", lambda: node.metric("etcd_debugging_mvcc_watcher_total") == 1)
    assert node.metric("etcd_debugging_mvcc_keys_total") == 2
    set_limit(node, "--prefix=/lock/", "--block")
    waiting.cancel()
    wait_until("its key is gone", lambda: node.metric("etcd_debugging_mvcc_keys_total") == 1)


def test_a_watch_that_is_reopened_in_the_past_waits_for_the_allowance(start: Start) -> None:
    node = start(1).one
    node.client.put(b"/w/key", b"v" * 1_000_000)
    set_limit(node, "--prefix=/w/", "--bytes=1kB")
    create = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"/w/key", start_revision=1))
    first = node.client.Watch.Watch(iter([create]))
    assert (next(first).created, len(next(first).events)) == (True, 1)
    first.cancel()

    second = node.client.Watch.Watch(iter([create]))
    assert next(second).created
    wait_until("the watch is paused", lambda: node.metric("keyway_admission_watch_pauses_total") == 2)
    assert node.metric("etcd_debugging_mvcc_events_total") <= 1
    ctl(node, "limit", "remove", "--prefix=/w/")
    assert len(next(second).events) == 1
    second.cancel()


def answer_on_a_terminal(node: Any, answer: bytes, *arguments: str) -> tuple[int, str]:
    master, terminal = pty.openpty()
    try:
        os.write(master, answer)
        command = make_ctl_command(node, *arguments)
        done = subprocess.run(
            command, stdin=terminal, stdout=terminal, stderr=terminal, timeout=60, check=False
        )
        os.close(terminal)
        text = b""
        with contextlib.suppress(OSError):  # Linux reports the end of a terminal's output as EIO.
            while more := os.read(master, 4096):
                text += more
        return done.returncode, text.decode()
    finally:
        os.close(master)


def test_a_risky_change_asks_on_a_terminal_and_warns_a_script(start: Start) -> None:
    node = start(1).one
    node.client.put(b"/t/a/1", b"v" * 100_000)
    quota = ("settings", "set", "limits.quota_bytes", "8B")
    code, text = answer_on_a_terminal(node, b"n\n", *quota)
    assert (code, "NOSPACE" in text, "Nothing was changed" in text) == (1, True, True)
    node.client.put(b"/t/a/2", b"v")
    size = ("settings", "set", "limits.request_bytes_max")
    code, text = answer_on_a_terminal(node, b"y\n", *size, "4KiB")
    assert (code, "next update" in text, "[y/N]" in text) == (0, True, True)
    code, text = answer_on_a_terminal(node, b"", *size, "2KiB", "--yes")
    assert (code, "Warning" in text, "[y/N]" in text) == (0, True, False)

    for arguments, warning in [
        (("settings", "reset", "limits.request_bytes_max"), ""),
        (("settings", "set", "limits.quota_bytes", "8gb"), ""),
        (("quota", "set", "/t/a/", "--keys=9", "--bytes=1.5mb"), ""),
        (("quota", "set", "/t/a/", "--keys=8"), "drops its limit of bytes"),
        (("quota", "set", "/t/", "--each-child", "--keys=1"), ""),
        (("quota", "remove", "/t/a/"), "already has 2 keys"),
        (("quota", "set", "", "--keys=1"), "applies to all keys"),
        (
            ("limit", "set", "--for-user=", "--prefix=/a/", "--requests=5", "--expires=7d", "--yes"),
            "--for-user is empty",
        ),
        (("limit", "set", "--prefix=/a/", "--priority=low"), "drops its request rate, expiry"),
        (quota, "raises the NOSPACE alarm"),
    ]:
        errors = run_ctl(node, *arguments).stderr
        assert warning in errors if warning else errors == "", arguments
    assert node.client.status().dbSizeQuota == 8


def test_an_ambiguous_selection_needs_a_confirmation(start: Start) -> None:
    node = start(1).one
    for arguments, warning in [
        (("limit", "set", "--for-user=", "--prefix=/a/", "--block"), "--for-user is empty"),
        (("limit", "set", "--prefix=/a/*", "--requests=5"), "not a wildcard"),
        (("quota", "set", "/a/*", "--keys=1"), "--each-child"),
        (("limit", "remove", "--address=", "--prefix=/a/"), "--address is empty"),
    ]:
        rules = ctl(node, arguments[0], "list")
        errors = ctl(node, *arguments, code=1)
        assert warning in errors and "--yes" in errors
        assert ctl(node, arguments[0], "list") == rules
        ctl(node, *arguments, "--yes")
        assert ctl(node, arguments[0], "list") != rules


@pytest.mark.parametrize(
    "command",
    [
        "disconnect --address=127.0.0.0/8",
        "limit set --address=127.0.0.1 --block",
        "limit set --address=0.0.0.0/0 --block",
        "limit set --prefix=/t/ --block",
        "quota set /t/ --keys=1",
    ],
)
def test_a_command_that_stops_clients_shows_them_and_asks(start: Start, command: str) -> None:
    arguments = command.split()
    node = start(1).one

    def decline() -> bool:
        node.client.put(b"/t/%s" % os.urandom(4).hex().encode(), b"v")
        code, text = answer_on_a_terminal(node, b"n\n", *arguments)
        assert (code, text.count("[y/N]"), "Nothing was changed" in text) == (1, 1, True), text
        return "address 127.0.0.1: " in text

    wait_until("the ranking has the client", decline)
    node.client.put(b"/t/last", b"v")
    code, text = answer_on_a_terminal(node, b"y\n", *arguments)
    assert (code, text.count("[y/N]")) == (0, 1), text


def test_prune_names_the_members_and_asks(start: Start) -> None:
    cluster = start(3)
    kept, *others = cluster
    prune = ("member", "prune", f"--keep={kept.name}")
    code, text = answer_on_a_terminal(kept, b"n\n", *prune)
    named = text.partition("their clients: ")[2].partition(".")[0].split(", ")
    assert (code, sorted(named)) == (1, sorted(node.name for node in others)), text
    assert len(ctl(kept, "member", "list", "-w", "simple").splitlines()) == 3
    code, text = answer_on_a_terminal(kept, b"y\n", *prune)
    assert (code, text.count("[y/N]"), text.count("removed from cluster")) == (0, 1, 2), text


def test_a_tenant_sees_only_its_own_quotas(start: Start) -> None:
    node = start(1).one
    for key in (b"/t/alice/1", b"/t/bob/1", b"/t/bob/2", b"/t/bob/2"):
        node.client.put(key, b"v")
    for arguments in (["/t/"], ["/t/", "--each-child"], ["/t/alice/jobs/"], ["/other/"]):
        ctl(node, "quota", "set", *arguments, "--keys=5")
    add_reader(node.client, "alice", b"/t/alice/")
    require_login(node.client)
    rows = [line.split(", ") for line in ctl(node, ALICE, "quota", "list", "-w", "simple").splitlines()]
    assert [(*row[:3], row[-1]) for row in rows] == [
        ("/t/", "each child (1)", "1 of 5", "0 B"),
        ("/t/alice/", "child", "1 of 5", "0 B"),
        ("/t/alice/jobs/", "prefix", "0 of 5", "0 B"),
    ]
    assert send(node.endpoint, "/v3/keyway/quotas/list", {}).status != 200
