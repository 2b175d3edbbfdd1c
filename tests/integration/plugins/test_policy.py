# SPDX-License-Identifier: Apache-2.0
"""Access policies in a running member, through the plugin webhook."""

import concurrent.futures
import contextlib
import json
import pathlib
import queue
import shlex
import subprocess
import threading
import urllib.request
from collections.abc import Iterator
from typing import Any

import pytest

from harness import oidc, paths, peers
from harness.auth import enable_auth, log_in
from harness.client import prefix_end, rpc
from harness.cluster import DIE_WITH_PARENT, free_port, wait_until
from harness.console_api import send
from harness.manual import read_blocks, read_steps
from harness.mock_http import Response
from harness.oidc_users import DENIED, STATIC, outcome, post, put, static_section, to_base64
from harness.versions import run_ctl
from harness.webhook import Service

pytestmark = pytest.mark.slow
EXAMPLE = paths.ROOT / "sdk/examples/webhook-opa"
GUIDE = "docs/extend/webhook.md#Enforce a policy with Open Policy Agent"
NO_DECISION = "the policy plugin webhook gave no decision"
FAILURES = 'keyway_policy_failed_total{plugin="webhook"}'


@pytest.fixture
def service(kind: str) -> Iterator[Service]:
    if kind == "etcd":
        pytest.skip("about Keyway's plugins")
    with Service(lambda _: True) as running:
        yield running


def list_accesses(asked: dict[str, Any]) -> list[str]:
    return [f"{access['verb']} {access['prefix']}" for access in asked["accesses"]]


@contextlib.contextmanager
def watch(node: Any, *keys: bytes, token: str = "", **fields: Any) -> Iterator[Any]:
    """Yields the responses of a stream that requests all of its watches at once."""
    requests: queue.Queue[Any] = queue.Queue()
    for key in keys:
        requests.put(rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=key, **fields)))
    metadata = [("token", token)] if token else []
    stream = node.client.Watch.Watch(iter(requests.get, None), timeout=90, metadata=metadata)
    try:
        yield stream
    finally:
        stream.cancel()
        requests.put(None)


def test_the_policy_learns_the_verbs_and_the_caller(
    make_cluster: Any, service: Service, tmp_path: Any
) -> None:
    key = oidc.Key(tmp_path, "key")
    sections = [
        *static_section(tmp_path, key),
        *service.make_section("admission", timeout="5s", cache_ttl="0s"),
    ]
    node = make_cluster(1, tls="0", observers=sections).one
    lease = node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=600)).ID
    node.client.KV.Put(rpc.PutRequest(key=b"a\xff", lease=lease, prev_kv=True))
    assert list_accesses(service.inputs[-1]) == ["put a\ufffd", "read a\ufffd", "delete a\ufffd"]
    assert (service.inputs[-1]["caller"]["type"], service.inputs[-1]["auth_enabled"]) == ("anonymous", False)
    enable_auth(node.client)

    assert put(node, log_in(node, "alice", "of alice")) == "OK"
    assert service.inputs[-1] == {
        "version": 1, "kind": "admission", "operation": "txn", "auth_enabled": True,
        "caller": {"type": "user", "name": "alice", "address": "127.0.0.1", "groups": [], "groups_complete": True,
                   "roles": ["a"]},
        "accesses": [{"verb": "put", "key": "a1", "range_end": "", "prefix": "a1", "key_base64": "YTE=",
                      "range_end_base64": ""}],
    }  # fmt: skip
    token = key.issue(STATIC, sub="ada", groups=["dev", "unmapped"])
    wait_until("the identity is accepted", lambda: put(node, token) == "OK")
    caller = service.inputs[-1]["caller"]
    assert (caller["type"], caller["groups"], caller["roles"]) == ("external", ["dev", "unmapped"], ["a"])
    assert put(node, token, b"b1") == DENIED, "a policy grants nothing beyond the roles"
    assert outcome(node.client.get, b"a1") == "etcdserver: user name is empty"
    assert put(node, "no.token") == "etcdserver: invalid auth token"


def test_an_outage_refuses_all_but_the_stored_root(make_cluster: Any, service: Service) -> None:
    node = make_cluster(
        1, tls="0", observers=service.make_section("admission", timeout="5s", cache_ttl="0s")
    ).one
    enable_auth(node.client)
    alice = log_in(node, "alice", "of alice")
    service.handler = lambda _: None
    assert NO_DECISION in put(node, alice)
    service.handler = lambda _: {"allow": "yes"}
    assert NO_DECISION in put(node, alice)
    wait_until("both failures are counted", lambda: node.metric(FAILURES) >= 2)
    node.wait_for_log("webhook_admission_failed")

    root = log_in(node, "root", "of root")
    with watch(node, b"a1", token=root) as stream:
        assert next(stream).created
        assert put(node, root) == "OK"
        assert next(stream).events[0].kv.version == 1
    service.handler = lambda _: True
    assert put(node, alice) == "OK"


def fail_operation(service: Service, operation: str) -> None:
    service.handler = lambda asked: Response(503) if asked["operation"] == operation else True


def wait_for_failures(node: Any, count: int) -> None:
    before = node.metric(FAILURES)
    wait_until("the member has asked again", lambda: node.metric(FAILURES) >= before + count)


@pytest.mark.parametrize("is_allowed", [True, False])
@pytest.mark.parametrize("is_new", [True, False])
def test_a_watch_without_a_decision_pauses(
    make_cluster: Any, service: Service, is_new: bool, is_allowed: bool
) -> None:
    section = service.make_section("admission", timeout="5s", cache_ttl="0s")
    progress = ['watch_progress_notify_interval = "100ms"']
    node = make_cluster(1, tls="0", observers=section, api_options=progress).one
    if is_new:
        fail_operation(service, "watch")
    revisions = [node.client.put(b"k", b"old").header.revision] if is_new else []
    with watch(node, b"k", start_revision=1, progress_notify=True) as stream:
        assert next(stream).created
        fail_operation(service, "watch")
        wait_for_failures(node, 2)
        revisions += [node.client.put(b"k", bytes(100_000)).header.revision for _ in range(30)]
        wait_for_failures(node, 1)

        service.handler = lambda _: is_allowed
        received: list[int] = []
        while len(received) < len(revisions) and not (response := next(stream)).canceled:
            assert response.events or response.header.revision < revisions[len(received)]
            received += [event.kv.mod_revision for event in response.events]
        assert received == (revisions if is_allowed else [])


def test_watches_whose_checks_cannot_start_pause_too(make_cluster: Any, service: Service) -> None:
    node = make_cluster(
        1, tls="0", observers=service.make_section("admission", timeout="5s", cache_ttl="0s")
    ).one
    enable_auth(node.client)
    has_recovered = threading.Event()
    with watch(node, *[b"a1"] * 200, token=log_in(node, "alice", "of alice")) as stream:
        assert all(next(stream).created for _ in range(200))
        service.handler = lambda _: not has_recovered.wait(60)
        wait_for_failures(node, 64)
        assert put(node, log_in(node, "root", "of root")) == "OK"
        has_recovered.set()
        assert [next(stream).cancel_reason for _ in range(200)] == [DENIED] * 200


def test_a_renewal_waits_for_a_decision(make_cluster: Any, service: Service) -> None:
    node = make_cluster(
        1, tls="0", observers=service.make_section("admission", timeout="5s", cache_ttl="0s")
    ).one
    renewal = rpc.LeaseKeepAliveRequest(ID=node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=600)).ID)
    fail_operation(service, "lease_keep_alive")
    stream = node.client.Lease.LeaseKeepAlive(iter([renewal]), timeout=90)
    wait_for_failures(node, 3)
    service.handler = lambda _: True
    assert next(stream).TTL == 600

    fail_operation(service, "lease_keep_alive")
    stream = node.client.Lease.LeaseKeepAlive(iter([renewal]), timeout=90)
    wait_for_failures(node, 2)
    assert node.stop() == 0


def test_a_lock_waiter_and_an_observer_outlast_failed_decisions(make_cluster: Any, service: Service) -> None:
    node = make_cluster(
        1, tls="0", observers=service.make_section("admission", timeout="5s", cache_ttl="0s")
    ).one
    node.client.put(b"lock/first", b"")
    body = {"name": to_base64("lock")}
    with (
        concurrent.futures.ThreadPoolExecutor(1) as pool,
        urllib.request.urlopen(
            f"{node.client_url}/v3/election/observe", json.dumps(body).encode(), 90
        ) as observer,
    ):
        assert b"result" in observer.readline()
        waiter = pool.submit(post, node, "/v3/lock/lock", body, "")
        keys = rpc.RangeRequest(key=b"lock/", range_end=b"lock0")
        wait_until("the request waits", lambda: node.client.KV.Range(keys).count == 2)
        fail_operation(service, "range")
        node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"lock/first"))
        wait_for_failures(node, 4)

        service.handler = lambda _: True
        assert json.loads(observer.readline())["result"]["kv"]["key"] == waiter.result()[1]["key"]


def test_an_administrator_who_may_not_read_all_keys_gets_the_plain_view(
    make_cluster: Any, service: Service
) -> None:
    node = make_cluster(
        1, tls="0", observers=service.make_section("admission", timeout="5s", cache_ttl="1h")
    ).one
    service.handler = lambda asked: {"allow": not asked["accesses"], "reason": "ask security"}

    def read_series() -> Any:
        query = {"points": 1, "series": ["keys", "watches"]}
        return send(node.endpoint, "/v3/keyway/records", query).json["members"][0].get("series")

    # The second round takes both decisions from the cache, without waiting.
    for _ in range(2):
        assert [series["name"] for series in wait_until("the member reports", read_series)] == ["watches"]
    refusal = subprocess.run(
        [paths.KEYWAYCTL, f"--endpoints={node.endpoint}", "--command-timeout=60s", "top"],
        capture_output=True,
        text=True,
    )
    assert "ask security (denied by an access policy)" in refusal.stderr


def test_a_large_lease_is_decided_by_its_keys(make_cluster: Any, service: Service) -> None:
    node = make_cluster(
        1, tls="0", observers=service.make_section("admission", timeout="5s", cache_ttl="0s")
    ).one
    leases = node.client.Lease
    leases.LeaseGrant(rpc.LeaseGrantRequest(ID=1, TTL=600))
    for first in range(0, 2100, 100):
        puts = [{"request_put": {"key": b"%04d" % (first + i), "lease": 1}} for i in range(100)]
        node.client.KV.Txn(rpc.TxnRequest(success=puts))

    def deny_ranges_and(key: str) -> None:
        service.handler = lambda asked: (
            not any(one["range_end"] or one["key"] == key for one in asked["accesses"])
        )

    for key in ("0000", "0999", "1000", "2099"):
        deny_ranges_and(key)
        assert outcome(leases.LeaseRevoke, rpc.LeaseRevokeRequest(ID=1)) == DENIED
    deny_ranges_and("1000/secret")
    assert next(leases.LeaseKeepAlive(iter([rpc.LeaseKeepAliveRequest(ID=1)]))).TTL == 600
    node.client.KV.Put(rpc.PutRequest(key=b"new", lease=1))
    assert len(leases.LeaseTimeToLive(rpc.LeaseTimeToLiveRequest(ID=1, keys=True)).keys) == 2101
    leases.LeaseRevoke(rpc.LeaseRevokeRequest(ID=1))


def test_watches_are_created_in_order_and_end_with_their_permission(
    make_cluster: Any, service: Service
) -> None:
    node = make_cluster(
        1, tls="0", observers=service.make_section("admission", timeout="5s", cache_ttl="1h")
    ).one
    last_is_asked = threading.Event()

    def answer_the_first_last(asked: dict[str, Any]) -> object:
        key = asked["accesses"][0]["key"]
        if key == "slow":
            last_is_asked.wait(60)
        if key == "brief":
            last_is_asked.set()
        return {
            "allow": key != "denied",
            "policy_version": "1",
            "cache_seconds": 1 if key == "brief" else None,
        }

    service.handler = answer_the_first_last
    with watch(node, b"slow", b"denied", b"brief") as stream:
        slow, denied, brief = next(stream), next(stream), next(stream)
        assert [each.canceled for each in (slow, denied, brief)] == [False, True, False]
        assert denied.cancel_reason.endswith(DENIED)

        service.handler = lambda asked: {
            "allow": asked["accesses"][0]["key"] != "brief",
            "policy_version": "1",
        }
        ended = next(stream)
        assert (ended.watch_id, ended.canceled, ended.cancel_reason) == (brief.watch_id, True, DENIED)
        node.client.put(b"slow", b"1")
        assert next(stream).watch_id == slow.watch_id

        service.handler = lambda asked: {"allow": asked["operation"] != "watch", "policy_version": "2"}
        node.client.put(b"other", b"1")
        ended = next(stream)
        assert (ended.watch_id, ended.canceled) == (slow.watch_id, True)


def test_a_key_that_joins_a_lease_during_the_decision_is_protected(
    make_cluster: Any, service: Service
) -> None:
    cluster = make_cluster(
        3, tls="0", observers=service.make_section("admission", timeout="5s", cache_ttl="0s")
    )
    leader, follower = cluster.leader().client, cluster.followers()[0].client
    lease = leader.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=600)).ID
    leader.KV.Put(rpc.PutRequest(key=b"open", lease=lease))

    def attach_while_deciding(asked: dict[str, Any]) -> object:
        keys = [access["key"] for access in asked["accesses"]]
        if asked["operation"].startswith("lease_") and keys == ["open"]:
            leader.KV.Put(rpc.PutRequest(key=b"secret", lease=lease))
        return {"allow": asked["operation"] in ("txn", "range") or "secret" not in keys, "reason": str(keys)}

    service.handler = attach_while_deciding
    assert follower.Lease.LeaseTimeToLive(rpc.LeaseTimeToLiveRequest(ID=lease, keys=True)).keys == [b"open"]
    leader.put(b"secret", b"detached")
    assert outcome(follower.Lease.LeaseRevoke, rpc.LeaseRevokeRequest(ID=lease)) == DENIED
    assert leader.get(b"secret").kvs[0].lease == lease
    service.handler = lambda _: True
    follower.Lease.LeaseRevoke(rpc.LeaseRevokeRequest(ID=lease))
    assert leader.get(b"secret").count == 0


def test_a_put_cannot_attach_a_key_to_a_lease_of_protected_keys(make_cluster: Any, service: Service) -> None:
    node = make_cluster(
        1, tls="0", observers=service.make_section("admission", timeout="5s", cache_ttl="0s")
    ).one
    client = node.client
    for lease, key in ((1, b"own"), (2, b"secret")):
        client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=lease, TTL=600))
        client.KV.Put(rpc.PutRequest(key=key, lease=lease))
    service.handler = lambda asked: {"allow": "delete secret" not in list_accesses(asked), "reason": "secret"}

    assert outcome(client.KV.Put, rpc.PutRequest(key=b"new", lease=2)) == DENIED
    puts = [{"request_put": {"key": b"new%d" % lease, "lease": lease}} for lease in (1, 2, 3, 4, 5, 6)]
    nested = rpc.TxnRequest(success=puts[:1], failure=[{"request_txn": {"success": puts[1:]}}])
    assert outcome(client.KV.Txn, nested) == DENIED
    assert outcome(client.KV.Txn, rpc.TxnRequest(success=puts[:1], failure=puts[2:])) == "OK"
    assert "delete own" in list_accesses(service.inputs[-1])
    assert outcome(client.KV.Put, rpc.PutRequest(key=b"new", lease=3)).endswith("lease not found")


def test_the_prefix_of_a_range_does_not_end_within_a_character(make_cluster: Any, service: Service) -> None:
    node = make_cluster(1, tls="0", observers=service.make_section("admission", timeout="5s")).one
    for prefix, text in ((b"/\xc3", "/"), (b"/a\xe2\x82", "/a"), (b"/\xc3\xa9", "/\u00e9")):
        node.client.KV.Range(rpc.RangeRequest(key=prefix, range_end=prefix_end(prefix)))
        assert list_accesses(service.inputs[-1]) == [f"read {text}"]


def test_a_delayed_or_repeated_read_is_decided_again(make_cluster: Any, service: Service) -> None:
    node = make_cluster(
        1, tls="0", observers=service.make_section("admission", timeout="5s", cache_ttl="0s")
    ).one
    for batch in range(24):
        puts = [{"request_put": {"key": b"large/%d/%d" % (batch, number)}} for number in range(125)]
        node.client.KV.Txn(rpc.TxnRequest(success=puts))
    large = rpc.RangeRequest(key=b"large/", range_end=b"large0")
    assert len(node.client.KV.Range(large).kvs) == 3000
    # The reply exceeds the memory that a waiting read has reserved, so the API plugin repeats the read.
    answers = iter([True, False])
    service.handler = lambda _: next(answers)
    assert outcome(node.client.KV.Range, large) == DENIED

    service.handler = lambda asked: "read limited/no" not in list_accesses(asked)
    run_ctl(node.endpoint, "limit", "set", "--prefix=limited/", "--requests=5")
    wait_until("the rule applies", lambda: node.metric("keyway_admission_rules") == 1)

    def read_beyond_the_limit() -> bool:
        with concurrent.futures.ThreadPoolExecutor(12) as pool:
            results = pool.map(
                lambda key: outcome(node.client.get, key, False, 60), [b"limited/no", b"limited/ok"] * 6
            )
        assert list(results) == [DENIED, "OK"] * 6
        return bool(node.metric('keyway_admission_delayed_total{plugin="rate-limit"}'))

    wait_until("the limit has delayed a read", read_beyond_the_limit)


def test_a_grant_serves_many_keys_and_a_stop_ends_waiting_requests(
    make_cluster: Any, service: Service
) -> None:
    node = make_cluster(
        1, tls="0", observers=service.make_section("admission", timeout="5s", cache_ttl="1h")
    ).one
    service.handler = lambda _: {"allow": True, "grants": [{"prefix": "a/", "verbs": ["read"]}]}

    def count_questions(prefix: str) -> int:
        return sum(asked["accesses"][0]["key"].startswith(prefix) for asked in service.inputs)

    for number in range(50):
        node.client.get(b"a/%d" % number)
    assert count_questions("a/") == 1

    has_stopped = threading.Event()
    service.handler = lambda _: has_stopped.wait(60) and None
    with concurrent.futures.ThreadPoolExecutor(1) as pool, watch(node, b"b"):
        waiting = pool.submit(outcome, node.client.put, b"b", b"1")
        wait_until("the service has both questions", lambda: count_questions("b") >= 2)
        assert node.stop() == 0
        has_stopped.set()
        assert waiting.result() != "OK"


@contextlib.contextmanager
def run_opa(program: pathlib.Path) -> Iterator[str]:
    """Runs the guide's command on a free port, and yields that port."""
    port = str(free_port())
    command = read_blocks(GUIDE, "sh")[0]
    arguments = shlex.split(
        command.replace("8181", port).replace("/usr/share/doc/keyway-dev/examples/webhook-opa", str(EXAMPLE))
    )
    process = subprocess.Popen([*DIE_WITH_PARENT, program, *arguments[1:]], stderr=subprocess.DEVNULL)
    try:
        wait_until(
            "OPA serves", lambda: urllib.request.urlopen(f"http://127.0.0.1:{port}/health").status == 200
        )
        yield port
    finally:
        process.terminate()
        process.wait()


def test_the_example_policy_in_open_policy_agent(
    make_cluster: Any, kind: str, need: Any, tmp_path: Any
) -> None:
    if kind == "etcd":
        pytest.skip("about Keyway's plugins")
    assert len((EXAMPLE / "policy.rego").read_text().splitlines()) < 100
    key = oidc.Key(tmp_path, "key")
    section = read_blocks(GUIDE, "toml")[0]
    with run_opa(need(peers.opa)) as port:
        sections = [*static_section(tmp_path, key), section.replace("8181", port), 'timeout = "5s"']
        node = make_cluster(1, start=False, tls="0", observers=sections).one.launch()
        wait_until(
            "the policy denies a put",
            lambda: outcome(node.client.put, b"/teams/a/1", b"1").startswith(DENIED),
        )
        enable_auth(node.client)
        root, alice = "--user=root:of root", "--user=alice:of alice"
        run_ctl(node.endpoint, root, "role", "grant-permission", "a", "readwrite", "--prefix", "/")
        run_ctl(node.endpoint, root, "put", "/shared/motd", "hello")

        for step in read_steps(GUIDE)[1:]:
            code = 1 if step.output[0].startswith("Error") else 0
            words = step.command.split()[2:]
            assert run_ctl(node.endpoint, alice, *words, code=code).splitlines() == step.output
        assert run_ctl(node.endpoint, alice, "get", "--prefix", "/shared/") == "/shared/motd\nhello\n"
        for command in (
            "put /shared/motd x",
            "get /teams/dev/1",
            "get --prefix /teams/",
            "del --from-key /teams/a/",
        ):
            assert "no team of yours may" in run_ctl(node.endpoint, alice, *command.split(), code=1)
        assert "user_get is for administrators" in run_ctl(
            node.endpoint, alice, "user", "get", "alice", code=1
        )
        run_ctl(node.endpoint, alice, "lock", "/teams/a/lock", "true")

        token = key.issue(STATIC, sub="ada", groups=["dev"])
        wait_until("the group's prefix is writable", lambda: put(node, token, b"/teams/dev/1") == "OK")
        assert put(node, token, b"/teams/ops/1").startswith(DENIED)
        hits = node.metric("keyway_webhook_cache_hits_total")
        request = rpc.RangeRequest(key=b"/teams/dev/", range_end=prefix_end(b"/teams/dev/"))
        assert [node.client.KV.Range(request, metadata=[("token", token)]).count for _ in range(3)] == [1] * 3
        assert node.metric("keyway_webhook_cache_hits_total") > hits
    assert NO_DECISION in put(node, token, b"/elsewhere")
    run_ctl(node.endpoint, root, "put", "/elsewhere", "1")
