# SPDX-License-Identifier: Apache-2.0
"""A logout ends the caller's own token on every member, if the token's kind allows it."""

from pathlib import Path
from typing import Any

import pytest

from harness.auth import enable_auth, log_in, put, refusal
from harness.client import grpc, rpc
from harness.cluster import wait_until
from harness.console_api import Reply, send
from harness.wall_clock import WallClock
from harness.webhook import Service

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("keyway_only")]

INVALID = "etcdserver: invalid auth token"


def log_out(node: Any, token: str) -> Reply:
    return send(node.endpoint, "/v3/keyway/logout", {}, {"Authorization": token} if token else {})


def is_refused(node: Any, token: str) -> bool:
    try:
        node.client.KV.Range(rpc.RangeRequest(key=b"a1"), metadata=[("token", token)])
    except grpc.RpcError as error:
        return bool(error.details() == INVALID)
    return False


def test_only_that_token_ends_on_every_member_and_stays_ended(make_cluster: Any) -> None:
    cluster = make_cluster(3, tls="0", auth_options=['token_ttl = "30s"'])
    first, second, absent = cluster
    enable_auth(first.client)
    ended = log_in(first, "alice", "of alice")
    for node in cluster:
        put(node, ended)  # The connection remembers the token.
    kept = log_in(first, "alice", "of alice")
    create = rpc.WatchRequest(create_request={"key": b"a2"})
    watch = second.client.Watch.Watch(iter([create]), metadata=[("token", ended)], timeout=120)
    assert next(watch).created

    assert "is_ended" not in log_out(first, "").json
    assert log_out(first, ended).json["is_ended"]
    assert refusal(put, first, ended) == INVALID
    assert refusal(put, first, f"login~{ended}") == INVALID
    assert log_out(first, ended).status == 401
    for node in cluster:
        wait_until(f"{node.name} refuses the token", lambda node=node: is_refused(node, ended))
        put(node, kept)
    assert refusal(next, watch) == INVALID

    absent.kill()
    absent.close_client()
    absent.launch()
    wait_until("the restarted member serves", lambda: put(absent, log_in(absent, "alice", "of alice")))
    assert is_refused(absent, ended)


def test_a_jwt_cannot_be_ended(make_cluster: Any, tmp_path: Path) -> None:
    (tmp_path / "secret").write_text("s" * 32)
    options = ['tokens = "jwt"', 'jwt_method = "HS256"', f'jwt_private_key_file = "{tmp_path / "secret"}"']
    node = make_cluster(1, tls="0", auth_options=options).one
    enable_auth(node.client)
    token = log_in(node, "alice", "of alice")
    reply = log_out(node, token)
    assert (reply.status, "is_ended" in reply.json) == (200, False)
    put(node, token)


def test_a_login_plugins_session_ends_but_an_external_token_does_not(make_cluster: Any) -> None:
    with Service(lambda _: {"allow": True, "name": "ada", "groups": ["dev"]}) as service:
        section = service.make_section(
            verify_tokens=True, group_roles=["dev=a"], timeout="5s", login_timeout="60s"
        )
        node = make_cluster(1, tls="0", observers=section).one
        enable_auth(node.client)
        session = log_in(node, "ada", "of ada")
        put(node, session)
        assert log_out(node, session).json["is_ended"]
        assert is_refused(node, session)
        assert is_refused(node, session.removeprefix("login~"))
        put(node, log_in(node, "ada", "of ada"))
        assert "is_ended" not in log_out(node, "token-of-ada").json
        put(node, "token-of-ada")


def test_the_logouts_of_a_user_are_limited_until_their_tokens_have_expired(make_cluster: Any) -> None:
    cluster = make_cluster(1, start=False, tls="0")
    clock = WallClock(cluster.one)
    node = cluster.start().one
    enable_auth(node.client)
    for _ in range(512):
        assert log_out(node, log_in(node, "alice", "of alice")).json["is_ended"]
        clock.advance(1)  # A token contains the time of its login.
    assert "at most 512" in log_out(node, log_in(node, "alice", "of alice")).json["message"]
    assert log_out(node, log_in(node, "root", "of root")).json["is_ended"]
    clock.advance(2 * 86_400)
    assert log_out(node, log_in(node, "alice", "of alice")).json["is_ended"]
