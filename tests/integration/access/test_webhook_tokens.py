# SPDX-License-Identifier: Apache-2.0
"""Bearer tokens that the plugin webhook passes to a service."""

import pathlib
from collections.abc import Callable
from typing import Any

import pytest

from harness import paths
from harness.auth import log_in
from harness.client import rpc
from harness.cluster import Cluster, wait_until
from harness.ctl import run_keywayctl
from harness.mock_http import Response
from harness.oidc_users import DENIED, enable_auth, outcome, post, put, to_base64
from harness.webhook import Service

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("keyway_only")]

INVALID_TOKEN = "etcdserver: invalid auth token"
OPTIONS = {"group_roles": ["dev=a"], "timeout": "5s", "login_timeout": "60s"}
ADA = {"allow": True, "name": "ada", "groups": ["dev"]}


def check_token(question: dict[str, Any]) -> dict[str, Any]:
    if question.get("token") == "token-of-ada":
        return ADA
    return {"allow": False, "unknown_token": True, "unknown_user": True}


def test_a_token_works_until_the_service_revokes_it(make_cluster: Callable[..., Cluster]) -> None:
    with Service(check_token) as service:
        # The section comes first, and must still not see the tokens of stored users.
        sections = service.make_section(verify_tokens=True, cache_ttl="200ms", **OPTIONS)
        sections += ["[[auth]]", 'plugin = "auth-password"', "bcrypt_cost = 4"]
        node = enable_auth(make_cluster(1, tls="0", has_passwords=False, observers=sections).one)
        root = log_in(node, "root", "secret")
        assert put(node, root) == "OK"
        assert service.inputs == []

        assert put(node, "token-of-ada") == "OK"
        question = {"version": 1, "kind": "token", "token": "token-of-ada", "address": "127.0.0.1"}
        assert service.inputs[0] == question
        assert put(node, "token-of-ada", b"b") == DENIED
        assert post(node, "/v3/kv/range", {"key": to_base64("a1")}, "token-of-ada")[0] == 200
        assert put(node, "token-of-eve") == INVALID_TOKEN
        create = [rpc.WatchRequest(create_request={"key": b"a-quiet"})]
        watch = node.client.Watch.Watch(iter(create), metadata=[("token", "token-of-ada")], timeout=120)
        assert next(watch).created

        service.handler = lambda _: {"allow": False, "reason": "revoked"}
        assert INVALID_TOKEN in outcome(next, watch)
        assert put(node, "token-of-ada") == INVALID_TOKEN

        service.handler = lambda _: Response(500)
        assert "cannot check the credentials now" in put(node, "token-of-carol")
        assert put(node, log_in(node, "root", "secret")) == "OK"
        wait_until("the failure is logged", lambda: "HTTP status 500" in node.log())
        assert "token-of-" not in node.log()


def test_a_service_sees_no_token_without_the_option(make_cluster: Callable[..., Cluster]) -> None:
    with Service(check_token) as service:
        node = enable_auth(make_cluster(1, tls="0", observers=service.make_section(**OPTIONS)).one)

        assert put(node, "token-of-ada") == INVALID_TOKEN
        assert service.inputs == []


def test_the_validator_checks_a_service_of_tokens(tmp_path: pathlib.Path) -> None:
    with Service(check_token, path=tmp_path / "s") as service:
        options = [f"socket={service.address['socket']}", "verify_tokens=true", "timeout=5s"]
        words = ["--token=token-of-ada", "--only=Authenticator.*", *(f"--option={one}" for one in options)]

        report = run_keywayctl("plugin", "test", paths.BUILD / "lib/keyway/plugins/webhook.so", *words).stdout

        assert "passed    Authenticator.KnowsATokenByAllOfIt" in report


@pytest.mark.parametrize(
    ("result", "cause"),
    [({"allow": False}, "the service refused"), (Response(500), "the service gave no valid result for")],
)
def test_the_validator_names_the_field_for_unknown_tokens(
    tmp_path: pathlib.Path, result: dict[str, bool] | Response, cause: str
) -> None:
    with Service(lambda _: result, path=tmp_path / "s") as service:
        options = [f"socket={service.address['socket']}", "verify_tokens=true", "timeout=5s"]
        words = ["--only=Authenticator.PassesOnForeignTokens", *(f"--option={one}" for one in options)]
        library = paths.BUILD / "lib/keyway/plugins/webhook.so"

        report = run_keywayctl("plugin", "test", library, *words, code=1).stdout

        assert f"{cause} the unknown token" in report
        assert '{"allow": false, "unknown_token": true}' in report
        assert "KW_" not in report and "NOT_FOUND" not in report
