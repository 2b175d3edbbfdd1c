# SPDX-License-Identifier: Apache-2.0
"""Logins through the plugin webhook, and the sessions that the host issues for them."""

import hashlib
import ssl
import subprocess

import pytest

from harness import paths, peers, pki
from harness.auth import log_in, refusal
from harness.client import grpc, rpc
from harness.cluster import DIE_WITH_PARENT, wait_until
from harness.ctl import run_keywayctl
from harness.mock_http import Response
from harness.oidc_users import DENIED, enable_auth, outcome, put
from harness.versions import run_ctl
from harness.webhook import Service, make_section

pytestmark = pytest.mark.usefixtures("keyway_only")

RULES = {"group_roles": ["dev=a"], "login_timeout": "60s"}
FAILED = "etcdserver: authentication failed, invalid user ID or password"
UNAVAILABLE = "cannot check the credentials now"
INVALID_TOKEN = "etcdserver: invalid auth token"
# These names share little, so the session is longer than the 2,040 bytes of a plugin's own token.
GROUPS = [
    f"cn={hashlib.sha256(bytes([number])).hexdigest()[:16]},ou=groups,dc=example" for number in range(200)
]


def check_password(login):
    return {"allow": login["password"] == "right", "groups": ["dev", "ops", *GROUPS]}


@pytest.mark.slow
def test_a_session_works_on_all_members_and_after_restarts_without_the_service(make_cluster, tmp_path):
    with Service(check_password, path=tmp_path / "s") as service:
        cluster = make_cluster(3, tls="0", observers=service.make_section(**RULES))
        first, second, third = cluster
        enable_auth(first)
        session = log_in(first, "ada", "right")
        assert len(session) > 2040
        assert refusal(log_in, second, "ada", "wrong") == FAILED
        assert refusal(log_in, second, "bob", "right") == FAILED  # bob is a stored user.
        log_in(third, "bob", "secret")
        root = [("token", log_in(third, "root", "secret"))]
        change = rpc.AuthUserAddRequest(name="cert", options={"no_password": True})
        third.client.Auth.UserAdd(change, metadata=root)
        third.client.Auth.UserGrantRole(rpc.AuthUserGrantRoleRequest(user="cert", role="root"), metadata=root)
        assert put(third, log_in(third, "cert", "right"), b"b") == DENIED
        assert [login["name"] for login in service.inputs] == ["ada", "ada", "cert"]
        service.handler = lambda _: None

    for node in cluster:
        assert node.stop() == 0
    for node in cluster:
        node.launch()

    for node in cluster:
        wait_until("the session is accepted", lambda node=node: put(node, session) == "OK")
        assert put(node, session, b"b") == DENIED
        assert put(node, session[:-1]) == INVALID_TOKEN
    assert UNAVAILABLE in refusal(log_in, first, "ada", "right")
    run_ctl(first.endpoint, "--user=root:secret", "settings", "set", "webhook.group_roles", '["ops=b"]')
    for node in cluster:
        wait_until("the new rule applies", lambda node=node: put(node, session, b"b") == "OK")
        assert put(node, session) == DENIED


@pytest.mark.slow
def test_only_a_valid_answer_logs_in_and_its_lifetime_ends_the_session(make_cluster, tmp_path):
    authority, token_file = pki.Authority(tmp_path, "service-ca"), tmp_path / "bearer"
    certificate, context = authority.issue("service"), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate.cert, certificate.key)
    token_file.write_text("of-the-member\n")
    valid = {"allow": True, "groups": ["dev"]}
    with Service(lambda _: valid, tls=context) as service:
        section = service.make_section(ca_file=authority.cert, bearer_token_file=token_file, **RULES)
        node = enable_auth(make_cluster(1, tls="0", observers=section).one)
        for _ in range(3):
            assert put(node, log_in(node, "ada", "right")) == "OK"
        assert service.requests[0].headers["Authorization"] == "Bearer of-the-member"
        assert service.inputs[0].items() >= {"version": 1, "kind": "login", "password": "right"}.items()

        body = '{"result": {"allow": true, "groups": ["dev"]}}'
        answers = [
            None,
            True,
            {},
            [valid],
            Response(500, body),
            Response(307, body, {"Location": service.url}),
        ]
        answers += [Response(body=text) for text in ("", "{}", body[:-1], '{"result":' + "[" * 100_000)]
        fields = [
            {"allow": "true"},
            {"name": 1},
            {"groups": "dev"},
            {"groups": [1]},
            {"lifetime_seconds": "1"},
        ]
        for answer in [*answers, *(valid | field for field in fields)]:
            service.handler = lambda _, answer=answer: answer
            count = len(service.requests)
            assert UNAVAILABLE in refusal(log_in, node, "ada", "right"), answer
            assert len(service.requests) == count + 1, "a login reaches the service once"
        service.handler = lambda _: {"allow": False, "reason": "hunter2 is wrong"}
        assert refusal(log_in, node, "ada", "hunter2") == FAILED
        assert "hunter2" not in node.log()

        for expired in (0, -1, 1e-12):
            service.handler = lambda _, expired=expired: valid | {"lifetime_seconds": expired}
            assert refusal(log_in, node, "ada", "right") == FAILED

        service.handler = lambda _: valid | {"lifetime_seconds": 2}
        metadata = [("token", log_in(node, "ada", "right"))]
        read = rpc.RangeRequest(key=b"a")
        wait_until(
            "the expiry", lambda: outcome(node.client.KV.Range, read, metadata=metadata) == INVALID_TOKEN
        )


@pytest.mark.slow
def test_etcdctl_logs_in_again_and_resumes_its_watch_when_the_session_expires(make_cluster, need):
    session = {"allow": True, "groups": ["dev"], "lifetime_seconds": 3 * paths.SLOWNESS}
    with Service(lambda _: session) as service:
        node = enable_auth(make_cluster(1, tls="0", observers=service.make_section(**RULES)).one)
        root = log_in(node, "root", "secret")
        command = [need(peers.etcdctl), f"--endpoints={node.endpoint}", "--user=ada:right"]
        command += ["watch", "--prefix", "a", "--rev=1", "--dial-timeout=60s"]
        with subprocess.Popen([*DIE_WITH_PARENT, *command], stdout=subprocess.PIPE) as watcher:
            try:
                put(node, root, b"a1")
                assert b"a1\n" in [next(watcher.stdout) for _ in range(3)]
                count = len(service.requests)
                wait_until("the client logs in again", lambda: len(service.requests) > count)
                put(node, root, b"a2")
                assert b"a2\n" in [next(watcher.stdout) for _ in range(3)]
            finally:
                watcher.kill()


@pytest.mark.slow
def test_a_member_that_starts_without_a_quorum_forwards_no_password(make_cluster):
    with Service(check_password) as service:
        cluster = make_cluster(3, tls="0", observers=service.make_section(**RULES))
        stale = cluster.followers()[0]
        first, second = (node for node in cluster if node is not stale)
        root = [("token", log_in(enable_auth(first), "root", "secret"))]
        log_in(stale, "bob", "secret")
        assert stale.stop() == 0
        first.client.Auth.UserAdd(rpc.AuthUserAddRequest(name="new", password="of new"), metadata=root)
        first.stop()
        second.stop()
        stale.launch()

        def log_in_locally(name, password):
            request = rpc.AuthenticateRequest(name=name, password=password, allowLocal=True)
            return outcome(stale.client.Auth.Authenticate, request, timeout=30)

        wait_until("a stored user logs in", lambda: log_in_locally("bob", "secret") == "OK")
        assert "has not caught up" in log_in_locally("new", "of new")
        assert service.inputs == []


@pytest.mark.slow
def test_a_member_stops_while_a_login_hangs(make_cluster):
    with Service(lambda _: wait_until("the member's exit", lambda: not node.alive()) and None) as service:
        node = enable_auth(make_cluster(1, tls="0", observers=service.make_section(**RULES)).one)
        with grpc.insecure_channel(node.endpoint) as channel:
            authenticate = channel.unary_unary("/etcdserverpb.Auth/Authenticate")
            login = authenticate.future(
                rpc.AuthenticateRequest(name="ada", password="right").SerializeToString()
            )
            wait_until("the login reaches the service", lambda: service.requests)
            assert put(node, log_in(node, "root", "secret")) == "OK"

            assert node.stop() == 0

            assert login.code() == grpc.StatusCode.UNAVAILABLE


@pytest.mark.parametrize(
    ("sections", "error"),
    [
        ([{}], "set url or socket"),
        ([{"url": "http://service.invalid"}], "must begin with https://"),
        ([{"url": "unix:///run/s"}], "in the option socket"),
        ([{"socket": "s"}], "expected an absolute path"),
        ([{"url": "https://service.invalid", "cert_file": "/absent"}], "set both cert_file and key_file"),
        ([{"socket": "/s", "bearer_token_file": "/absent"}], "cannot read /absent"),
        ([{"socket": "/a"}, {"socket": "/b"}], "with the same name_prefix"),
    ],
)
def test_a_wrong_section_is_explained(tmp_path, sections, error):
    lines = ["[node]", 'name = "a"', "[cluster.members]", 'a = "http://127.0.0.1:2380"']
    lines += [line for options in sections for line in make_section("auth", **options)]
    (tmp_path / "keyway.toml").write_text("\n".join(lines))

    command = [paths.KEYWAYD, "--check-config", "--config", tmp_path / "keyway.toml"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60)

    assert done.returncode == 2 and error in done.stderr, done.stderr


def test_the_validator_needs_a_login_to_find_a_service_that_takes_any_password():
    with Service(lambda login: {"allow": login["name"] == "ada"}) as service:
        command = [
            "plugin",
            "test",
            paths.BUILD / "lib/keyway/plugins/webhook.so",
            f"--option=url={service.url}",
        ]
        command.append("--only=*.RefusesWrongPasswords")

        assert "warning: logins were not verified" in run_keywayctl(*command).stdout
        assert "accepted a wrong password" in run_keywayctl(*command, "--login=ada:right", code=1).stdout
        assert "expected NAME:PASSWORD" in run_keywayctl(*command, "--login=ada", code=None).stderr
