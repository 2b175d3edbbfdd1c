# SPDX-License-Identifier: Apache-2.0
"""A stream outlives the token of its password login, unless streams_end_with_token is set."""

import concurrent.futures
import json
import os
import queue
import subprocess
import urllib.request

import pytest

from harness import paths, peers
from harness.auth import enable_auth, log_in, put, refusal
from harness.client import grpc, rpc
from harness.cluster import DIE_WITH_PARENT, wait_until
from harness.oidc_users import post, to_base64
from harness.wall_clock import WallClock
from harness.websocket import open_websocket_watch, read_until

pytestmark = pytest.mark.usefixtures("keyway_only")

INVALID = "etcdserver: invalid auth token"
SHORT_TTL = f'token_ttl = "{int(3 * paths.SLOWNESS)}s"'


def start(make_cluster, *options, streams_end=False):
    """Returns a node and its clock. No token expires before the clock advances."""
    api_options = ["streams_end_with_token = true"] if streams_end else []
    cluster = make_cluster(1, start=False, auth_options=options, api_options=api_options)
    clock = WallClock(cluster.one)
    enable_auth(cluster.start().one.client)
    return cluster.one, clock


def make_jwt_options(tmp_path):
    (tmp_path / "secret").write_text("first")
    return ['tokens = "jwt"', 'jwt_method = "HS256"', f'jwt_private_key_file = "{tmp_path / "secret"}"']


def open_watch(node, token, requests=None):
    """Returns the responses. Further requests can be put into the queue `requests`."""
    create = rpc.WatchRequest(create_request={"key": b"a1"})
    if requests:
        requests.put(create)
    source = iter(requests.get, None) if requests else iter([create])
    watch = node.client.Watch.Watch(source, metadata=[("token", token)], timeout=60 * paths.SLOWNESS)
    response = next(watch)
    assert response.created and not response.canceled
    return watch


def open_json_stream(node, path, body, token):
    files = node.cluster.client_files
    request = urllib.request.Request(
        node.client_url + path, json.dumps(body).encode(), {"Authorization": token}
    )
    return urllib.request.urlopen(request, timeout=30 * paths.SLOWNESS, context=files and files.context())


def wait_for_end(watch):
    """No message may precede the error."""
    with pytest.raises(grpc.RpcError) as error:
        next(watch)
    assert (error.value.code(), error.value.details()) == (grpc.StatusCode.UNAVAILABLE, INVALID)


def wait_for_expiry(node, clock, token):
    def is_refused():
        try:
            node.client.KV.Range(rpc.RangeRequest(key=b"a1"), metadata=[("token", token)])
        except grpc.RpcError as error:
            return error.details() == INVALID
        return False

    clock.advance(3600)
    # Each use extends a simple token, so the attempts are further apart than its lifetime.
    wait_until("the token expires", is_refused, interval=4 * paths.SLOWNESS)


def as_root(node):
    return [("token", log_in(node, "root", "of root"))]


def queue_for_lock(node, token):
    """Returns root's lease, which holds the lock, and the future response to a request that waits behind it."""
    root = as_root(node)
    leases = [
        node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=600), metadata=root).ID for _ in range(2)
    ]
    node.client.KV.Put(rpc.PutRequest(key=b"a/lock/first", value=b"first", lease=leases[0]), metadata=root)
    body = {"name": to_base64("a/lock"), "lease": leases[1]}
    waiter = concurrent.futures.ThreadPoolExecutor(1).submit(post, node, "/v3/lock/lock", body, token)
    keys = rpc.RangeRequest(key=b"a/lock/", range_end=b"a/lock0")
    wait_until("the request waits", lambda: node.client.KV.Range(keys, metadata=root).count == 2)
    return leases[0], waiter


@pytest.mark.parametrize("is_jwt", [False, True])
def test_streams_outlive_their_token_but_not_their_password(make_cluster, tmp_path, is_jwt):
    node, clock = start(make_cluster, SHORT_TTL, *(make_jwt_options(tmp_path) if is_jwt else []))
    # A lock wait keeps a simple token alive, so it gets a token of its own.
    lease, waiter = queue_for_lock(node, log_in(node, "alice", "of alice"))
    clock.advance(1)  # Two logins at the same time get the same token.
    kept = node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=500), metadata=as_root(node)).ID
    token = log_in(node, "alice", "of alice")
    creations, renewals = queue.SimpleQueue(), queue.SimpleQueue()
    watch = open_watch(node, token, creations)
    keeper = node.client.Lease.LeaseKeepAlive(iter(renewals.get, None), metadata=[("token", token)])
    with (
        open_websocket_watch(node, token) as websocket,
        open_json_stream(node, "/v3/election/observe", {"name": to_base64("a/lock")}, token) as observer,
    ):
        assert json.loads(observer.readline())["result"]["kv"]["value"] == to_base64("first")

        wait_for_expiry(node, clock, token)

        # Only that request was refused, once by what the member knew and once by what the cluster knew.
        assert node.metric(r'keyway_auth_refusals_total{[^}]*reason="token"[^}]*}') == 2
        put(node, log_in(node, "alice", "of alice"))
        assert next(watch).events
        read_until(websocket, b'"events"')
        creations.put(rpc.WatchRequest(create_request={"key": b"a1", "start_revision": 1}))
        assert not next(watch).canceled and next(watch).events
        renewals.put(rpc.LeaseKeepAliveRequest(ID=kept))
        assert next(keeper).TTL == 500
        node.client.Lease.LeaseRevoke(rpc.LeaseRevokeRequest(ID=lease), metadata=as_root(node))
        status, lock = waiter.result()
        assert status == 200 and json.loads(observer.readline())["result"]["kv"]["key"] == lock["key"]
        assert refusal(put, node, token) == INVALID

        change = rpc.AuthUserChangePasswordRequest(name="alice", password="new")
        node.client.Auth.UserChangePassword(change, metadata=as_root(node))

        assert [next(watch).cancel_reason for _ in range(2)] == [INVALID] * 2
        read_until(websocket, INVALID.encode())
        assert INVALID in json.loads(observer.readline())["error"]["message"]
        renewals.put(rpc.LeaseKeepAliveRequest(ID=kept))
        assert refusal(next, keeper) == INVALID
    creations.put(None)
    renewals.put(None)


@pytest.mark.slow
def test_streams_of_an_expired_jwt_end_with_their_permission_user_or_key(make_cluster, tmp_path):
    node, clock = start(make_cluster, SHORT_TTL, *make_jwt_options(tmp_path), 'poll_interval = "100ms"')
    auth = node.client.Auth
    auth.UserAdd(rpc.AuthUserAddRequest(name="bob", password="of bob"), metadata=as_root(node))
    auth.UserGrantRole(rpc.AuthUserGrantRoleRequest(user="bob", role="a"), metadata=as_root(node))
    watches = {name: open_watch(node, log_in(node, name, f"of {name}")) for name in ("alice", "bob", "root")}
    _, waiter = queue_for_lock(node, log_in(node, "alice", "of alice"))
    wait_for_expiry(node, clock, log_in(node, "alice", "of alice"))

    auth.UserRevokeRole(rpc.AuthUserRevokeRoleRequest(name="alice", role="a"), metadata=as_root(node))
    assert next(watches["alice"]).cancel_reason == "etcdserver: permission denied"
    assert "permission denied" in waiter.result()[1]["message"]

    auth.UserDelete(rpc.AuthUserDeleteRequest(name="bob"), metadata=as_root(node))
    assert next(watches["bob"]).cancel_reason == INVALID

    (tmp_path / "new").write_text("second")
    os.replace(tmp_path / "new", tmp_path / "secret")
    wait_for_end(watches["root"])


@pytest.mark.parametrize("is_jwt", [False, True])
def test_watches_can_end_when_their_token_expires(make_cluster, tmp_path, is_jwt):
    node, clock = start(
        make_cluster, SHORT_TTL, *(make_jwt_options(tmp_path) if is_jwt else []), streams_end=True
    )
    token = log_in(node, "alice", "of alice")

    # The checks of two streams must not keep their token alive for each other.
    watches = [open_watch(node, token), open_watch(node, token)]
    clock.advance(3600)
    for watch in watches:
        wait_for_end(watch)

    assert refusal(put, node, token) == INVALID


@pytest.mark.slow
def test_a_simple_token_in_use_keeps_its_streams(make_cluster):
    # The time between two uses is real time, so the lifetime must outlast any pause of the test.
    node, clock = start(make_cluster, 'token_ttl = "10s"', streams_end=True)
    token = log_in(node, "alice", "of alice")
    metadata = [("token", token)]
    lease = node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=600), metadata=metadata).ID
    watch = open_watch(node, token)
    requests = queue.SimpleQueue()
    renewals = node.client.Lease.LeaseKeepAlive(iter(requests.get, None), metadata=metadata)
    idle = open_watch(node, log_in(node, "root", "of root"))
    ending = concurrent.futures.ThreadPoolExecutor(1).submit(wait_for_end, idle)

    def renew_until_the_later_token_expires():
        requests.put(rpc.LeaseKeepAliveRequest(ID=lease))
        assert next(renewals).TTL == 600
        return ending.done()

    clock.advance(3600)
    wait_until("the idle token expires", renew_until_the_later_token_expires, interval=0.1)

    ending.result()
    requests.put(None)
    put(node, token)
    assert next(watch).events


def test_a_watch_ends_when_the_key_of_its_jwt_is_replaced(make_cluster, tmp_path):
    node, _ = start(make_cluster, *make_jwt_options(tmp_path), 'poll_interval = "100ms"')
    watch = open_watch(node, log_in(node, "alice", "of alice"))

    (tmp_path / "new").write_text("second")
    os.replace(tmp_path / "new", tmp_path / "secret")

    wait_for_end(watch)


@pytest.mark.parametrize("is_hash", [False, True])
def test_setting_the_same_password_again_keeps_tokens_and_streams(make_cluster, is_hash):
    node, _ = start(make_cluster)
    hashed = to_base64("$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW")
    secret = {"hashedPassword": hashed} if is_hash else {"password": "U*U"}
    change = rpc.AuthUserChangePasswordRequest(name="alice", **secret)
    change_password = node.client.Auth.UserChangePassword
    change_password(change, metadata=as_root(node))
    token = log_in(node, "alice", "U*U")
    watch = open_watch(node, token)

    change_password(change, metadata=as_root(node))

    put(node, token)
    assert next(watch).events
    # The response must not tell others that they have guessed the password.
    assert refusal(lambda: change_password(change, metadata=[("token", token)])).endswith("permission denied")
    assert "password_refused" not in node.log()


def test_a_watch_is_canceled_when_its_user_is_deleted(make_cluster):
    node, _ = start(make_cluster)
    watch = open_watch(node, log_in(node, "alice", "of alice"))

    root = [("token", log_in(node, "root", "of root"))]
    node.client.Auth.UserDelete(rpc.AuthUserDeleteRequest(name="alice"), metadata=root)

    response = next(watch)
    assert response.canceled and response.cancel_reason == INVALID


@pytest.mark.parametrize("is_jwt", [False, True])
def test_etcdctl_resumes_its_watch_with_a_new_token(make_cluster, need, tmp_path, is_jwt):
    etcdctl = need(peers.etcdctl)
    node, clock = start(
        make_cluster, SHORT_TTL, *(make_jwt_options(tmp_path) if is_jwt else []), streams_end=True
    )
    if node.cluster.pki:
        pytest.skip("the client certificate would identify the caller")
    revision = put(node, log_in(node, "alice", "of alice")).header.revision
    command = [etcdctl, f"--endpoints={node.endpoint}", "--user=alice:of alice", "watch", "--prefix", "a"]
    with subprocess.Popen(
        [*DIE_WITH_PARENT, *command, "--dial-timeout=60s", f"--rev={revision}"], stdout=subprocess.PIPE
    ) as watcher:
        try:
            lines = watcher.stdout
            assert [next(lines) for _ in range(3)] == [b"PUT\n", b"a1\n", b"1\n"]
            # Each event proves that the watch has resumed. An earlier jump could expire the new token before its use.
            for key in (b"a2", b"a3"):
                watch = open_watch(node, log_in(node, "root", "of root"))  # Younger than the watcher's token.
                clock.advance(3600)
                wait_for_end(watch)
                put(node, log_in(node, "alice", "of alice"), key)
                assert [next(lines) for _ in range(3)] == [b"PUT\n", key + b"\n", b"1\n"]
        finally:
            watcher.kill()
