# SPDX-License-Identifier: Apache-2.0
"""Single sign-on with auth-oidc, against mock issuers on loopback."""

import hashlib
import hmac
import json
import os
import ssl
import subprocess
import time

import pytest

from harness import oidc, paths, pki
from harness.auth import log_in
from harness.client import prefix_end, rpc
from harness.cluster import wait_settled, wait_until
from harness.ctl import run_ctl
from harness.oidc_users import (
    DENIED,
    STATIC,
    enable_auth,
    outcome,
    post,
    put,
    static_section,
    to_base64,
)
from harness.wall_clock import WallClock
from harness.websocket import open_websocket_watch, read_until

pytestmark = pytest.mark.usefixtures("keyway_only")

INVALID = "etcdserver: invalid auth token"
AUDIT = ["[[observer]]", 'plugin = "audit-file"', 'log = ["reads", "writes", "watches", "auth", "denied"]']


@pytest.fixture
def key(tmp_path):
    return oidc.Key(tmp_path, "first")


def test_a_support_bundle_is_private_and_has_no_identity_rules(make_cluster, key, tmp_path):
    cluster = make_cluster(2, start=False)
    for node in cluster:
        rules = {"name_roles": [f"{node.name}@example.com=a"], "required_claims": ["email=c@example.com"]}
        lines = [*node.auth_section(), *static_section(tmp_path, key, **rules)]
        node.auth_section = lambda lines=lines: lines
    a, _ = cluster.start()
    run_ctl(a, "settings", "set", "auth-oidc.group_roles", '["team@example.com=root"]')
    file = tmp_path / "bundle.tar"

    run_ctl(a, "support-bundle", file, umask=0)

    assert file.stat().st_mode & 0o777 == 0o600
    assert b"example.com=" not in file.read_bytes() and b"c@example" not in file.read_bytes()
    assert b"differ in auth-oidc.name_roles" in file.read_bytes()


def test_roles_travel_with_the_command_although_the_members_map_differently(make_cluster, key, tmp_path):
    cluster = make_cluster(3, start=False, observers=AUDIT)
    for node, role in zip(cluster, "abb", strict=True):
        lines = [*node.auth_section(), *static_section(tmp_path, key, group_roles=[f"dev={role}"])]
        node.auth_section = lambda lines=lines: lines
    a, b, c = cluster.start()
    enable_auth(a)
    token = key.issue(STATIC, sub="root")

    assert [put(a, token, b"a1"), put(a, token, b"b1")] == ["OK", DENIED]
    assert [put(b, token, b"a2"), put(b, token, b"b2")] == [DENIED, "OK"]
    session = log_in(a, "bob", token)  # The user name does not count.
    assert [put(a, session, b"b3"), put(c, session, b"b3")] == [DENIED, "OK"]
    lease = a.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=600), metadata=[("token", token)]).ID
    a.client.KV.Put(rpc.PutRequest(key=b"a4", lease=lease), metadata=[("token", token)])
    renewal = [rpc.LeaseKeepAliveRequest(ID=lease)]
    assert next(a.client.Lease.LeaseKeepAlive(iter(renewal), metadata=[("token", token)])).TTL > 0
    for node in (b, c):  # At least one of them has to ask the leader.
        assert (
            outcome(next, node.client.Lease.LeaseKeepAlive(iter(renewal), metadata=[("token", token)]))
            == DENIED
        )

    root = [("token", log_in(b, "root", "secret"))]
    for node in cluster:
        found = node.client.KV.Range(rpc.RangeRequest(key=b"a", range_end=b"c"), metadata=root)
        assert [pair.key for pair in found.kvs] == [b"a1", b"a4", b"b2", b"b3"]
    audit = a.data_dir / "observer" / "audit.log"
    wait_until("the audit records", lambda: '"a4"' in audit.read_text())
    records = [json.loads(line) for line in audit.read_text().splitlines()]
    external = {(record["kind"], record["user"]) for record in records if record.get("external")}
    assert {("put", "external:root"), ("login", "external:root")} <= external


def test_only_a_mapping_grants_root_or_a_stored_user(make_cluster, key, tmp_path):
    rules = {"group_roles": ["dev=a", "admins=root"], "name_roles": ["ci=b"], "name_users": ["robert=bob"]}
    node = enable_auth(make_cluster(1, observers=static_section(tmp_path, key, name_prefix="", **rules)).one)

    def ask(call, request, **claims):
        return outcome(call, request, metadata=[("token", key.issue(STATIC, **claims))])

    auth = node.client.Auth
    for name in ("root", "bob"):
        assert put(node, key.issue(STATIC, sub=name, groups=["dev", "root", "b"]), b"b") == DENIED
        assert ask(auth.UserGet, rpc.AuthUserGetRequest(name=name), sub=name) == DENIED
        change = rpc.AuthUserChangePasswordRequest(name=name, password="mine")
        assert ask(auth.UserChangePassword, change, sub=name) == DENIED
        assert "no rule in group_roles" in put(node, key.issue(STATIC, sub=name, groups=[name]))
    assert put(node, key.issue(STATIC, sub="ci", groups=None), b"b") == "OK"
    assert put(node, key.issue(STATIC, sub="robert", groups=None), b"b") == "OK"
    assert ask(auth.UserList, rpc.AuthUserListRequest(), groups=["admins"]) == "OK"


def test_invalid_tokens_are_refused_with_a_reason_and_never_logged(make_cluster, key, tmp_path):
    rsa, stranger = oidc.Key(tmp_path, "rsa", "RS256"), oidc.Key(tmp_path, "stranger")
    sections = static_section(tmp_path, key, rsa, required_claims=["org.id=7"])
    node = enable_auth(make_cluster(1, observers=[*sections, *AUDIT]).one)
    now = time.time()

    def issue(signer=key, header=None, **claims):
        return signer.issue(STATIC, header, **({"org": {"id": 7}} | claims))

    def forge(algorithm, sign):
        message = oidc.join_parts({"alg": algorithm, "kid": "rsa"}) + "." + issue().split(".")[1]
        return f"{message}.{oidc.encode(sign(message.encode()))}"

    public_pem = oidc.run_openssl("pkey", "-in", rsa.path, "-pubout")
    head, _, signature = issue().split(".")
    # The client has proven nothing, so only the log has the reason.
    private = {
        'algorithm \\"none\\"': forge("none", lambda _: b""),
        'algorithm \\"HS256\\"': forge("HS256", lambda text: hmac.digest(public_pem, text, hashlib.sha256)),
        'algorithm \\"PS256\\"': issue(rsa, {"alg": "PS256"}),
        "signature is invalid": f"{head}.{issue(sub='eve').split('.')[1]}.{signature}",
        'no key with the ID \\"stranger\\"': issue(stranger),
        'no key with the ID \\"rsa\\"': issue(header={"kid": "rsa"}),
        "critical header": issue(header={"crit": ["b64"]}),
        'issuer is \\"https://static.invalid/\\"': issue(iss=STATIC + "/"),
    }
    public = [
        ("expired: the token expired", issue(exp=now - 5)),
        ("exp claim is missing", issue(exp=None)),
        ("exp claim is missing", issue(exp="never")),
        ("not_yet_valid", issue(nbf=now + 3000)),
        ("not_yet_valid", issue(iat=now + 3000)),
        ('audience "other"', issue(aud=["other", "keyway2"])),
        ("aud claim is missing", issue(aud=None)),
        ("required value", issue(org={"id": 8})),
        ("required value", issue(org=None)),
        ("1 to 255 bytes", issue(sub="ada\0root")),
        ("1 to 255 bytes", issue(sub="x" * 256)),
        ("cannot log in", issue(header={"typ": "logout+jwt"})),
        ("cannot log in", issue(header={"typ": "application/SecEvent+JWT"})),
        ("cannot log in", issue(events={"http://schemas.openid.net/event/backchannel-logout": {}})),
        ("too many groups", issue(groups=None, _claim_names={"groups": "src1"})),
        ("too many groups", issue(groups=None, hasgroups=True)),
        ("no rule in group_roles", issue(groups={"dev": False})),
        ("array of strings", issue(groups=["dev", 7])),
    ]

    for reason, token in private.items():
        assert put(node, token) == INVALID, reason
        wait_until(reason, lambda reason=reason: reason in node.log())
    for reason, token in public:
        assert put(node, token).startswith(f"{INVALID}: ") and reason in put(node, token), reason
        assert reason in outcome(log_in, node, "ada", token)
        assert "other: " not in put(node, token) + outcome(log_in, node, "ada", token)
    for text in ("", "..", "a.b.c", "e30.e30.", "W10.W10.", issue() + "A", "x" * 5000):
        assert put(node, text) == INVALID
    assert "authentication failed" in outcome(log_in, node, issue(), "the token is in the wrong field")
    valid = [
        issue(nbf=now + 50, aud=["other", "keyway"]),
        issue(rsa),
        issue(header={"kid": None}),
        issue(exp=1e300),
        issue(header={"typ": "at+jwt"}, events={"booked": 2}),
        issue(groups={"dev": {"1234": "example.com"}}),
    ]
    assert [put(node, token) for token in valid] == ["OK"] * len(valid)
    assert put(node, issue(groups=[f"group-{number}" for number in range(300)] + ["dev"])) == "OK"

    assert node.stop() == 0
    assert "eyJ" not in node.log() + (node.data_dir / "observer" / "audit.log").read_text()


def test_long_names_stay_distinct_and_match_their_rules(make_cluster, key, tmp_path):
    names = ["s" * 248, "s" * 249, "s" * 255, "x" + "ü" * 127]
    section = static_section(tmp_path, key, name_roles=[f"{name}=b" for name in names])
    node = enable_auth(make_cluster(1, observers=section).one)

    for name in names:
        assert put(node, key.issue(STATIC, sub=name, groups=None, hasgroups=True), b"b") == "OK"
    neighbor = key.issue(STATIC, sub="s" * 254 + "t")
    assert [put(node, neighbor, b"a"), put(node, neighbor, b"b")] == ["OK", DENIED]
    shortened = "s" * 176 + "#sha256:" + hashlib.sha256(b"s" * 255).hexdigest()
    assert "must not contain #sha256:" in put(node, key.issue(STATIC, sub=shortened), b"b")


def test_a_required_scope_is_one_word_of_the_claim(make_cluster, key, tmp_path):
    section = static_section(tmp_path, key, required_claims=["scope=keyway", "team=red"])
    node = enable_auth(make_cluster(1, observers=section).one)

    for scope in ("keyway", "openid keyway", "keyway email", ["openid", "keyway"]):
        assert put(node, key.issue(STATIC, scope=scope, team="red")) == "OK"
    for scope, team in (("keyway:read", "red"), ("not-keyway", "red"), ("keyway", "not red")):
        assert "required value" in put(node, key.issue(STATIC, scope=scope, team=team))


def test_keys_in_the_forms_of_real_issuers_and_svids_are_accepted(make_cluster, tmp_path):
    keys = [oidc.Key(tmp_path, str(number)) for number in range(4)] + [oidc.Key(tmp_path, "rsa", "RS256")]
    for one, members in zip(keys, ({"use": "jwt-svid"}, {"use": None}, {"key_ops": []}), strict=False):
        one.jwk |= members
    for one in keys[3:]:
        one.jwk = one.describe_by_certificate()
    domain = "spiffe://example.org"
    node = enable_auth(make_cluster(1, observers=static_section(tmp_path, *keys, issuer=domain)).one)

    assert [put(node, one.issue(domain)) for one in keys] == ["OK"] * len(keys)
    assert put(node, keys[0].issue(None, sub=f"{domain}/web")) == "OK"
    assert put(node, keys[0].issue(None, sub=f"{domain}.other/web")) == INVALID
    assert put(node, keys[0].issue(STATIC, sub=f"{domain}/web")) == INVALID
    assert "oidc_key_skipped" not in node.log()


def test_a_set_without_a_usable_key_never_replaces_the_keys(make_cluster, key, tmp_path):
    unusable = {
        "neither sig nor jwt-svid": oidc.Key(tmp_path, "enc"),
        "do not include verify": oidc.Key(tmp_path, "wrap"),
        "fewer than 2048 bits": oidc.Key(tmp_path, "weak", "RS256", 1024),
        "any algorithm in `algorithms`": oidc.Key(tmp_path, "edwards", "EdDSA"),
        "malformed": oidc.Key(tmp_path, "cut"),
    }
    encrypting, wrapping, weak, _, cut = unusable.values()
    encrypting.jwk["use"], wrapping.jwk["key_ops"], cut.jwk["y"] = "enc", ["wrapKey"], ""
    weak.jwk = weak.describe_by_certificate()
    with oidc.Issuer(key) as issuer:
        section = oidc.make_section(issuer.url, retry_interval="100ms", refresh_interval="1s")
        node = enable_auth(make_cluster(1, observers=section).one)
        assert put(node, key.issue(issuer.url)) == "OK"
        failures = 'keyway_oidc_refresh_failures_total{issuer="[^"]*"}'

        for issuer.keys in (list(unusable.values()), []):
            before = node.metric(failures)
            wait_until("three failed refreshes", lambda before=before: node.metric(failures) >= before + 3)
            assert put(node, key.issue(issuer.url)) == "OK"

        skipped = [line for line in node.log().splitlines() if "oidc_key_skipped" in line]
        for reason, one in unusable.items():
            assert sum(reason in line and one.kid in line for line in skipped) == 1, skipped
        assert node.log().count("oidc_keys_loaded") == 1
        node.kill()
        node.launch()
        wait_until("the saved keys are in use", lambda: put(node, key.issue(issuer.url)) == "OK")


def test_only_an_empty_list_in_the_key_file_withdraws_all_keys(make_cluster, key, tmp_path):
    node = enable_auth(make_cluster(1, observers=static_section(tmp_path, key, retry_interval="100ms")).one)
    file = tmp_path / f"{key.kid}.json"

    pki.replace_file(file, json.dumps({"keys": [key.jwk | {"use": "enc"}]}))
    wait_until("the failed refresh", lambda: "oidc_refresh_failed" in node.log())
    assert put(node, key.issue(STATIC)) == "OK"

    pki.replace_file(file, '{"keys": []}')
    wait_until("the key is withdrawn", lambda: put(node, key.issue(STATIC)) == INVALID)


def test_download_timeout_limits_the_wait_for_a_silent_issuer(make_cluster, key):
    with oidc.Issuer(key) as issuer:
        issuer.is_answering.clear()
        try:
            section = oidc.make_section(issuer.url, download_timeout="100ms")
            node = make_cluster(1, observers=section).one
            wait_until("the timeout", lambda: "the limit is download_timeout" in node.log())
        finally:
            issuer.is_answering.set()


def test_several_issuers_and_algorithms_work_beside_passwords(make_cluster, key, tmp_path):
    algorithms = ["PS384", "ES384", "ES512", "EdDSA"]
    others = [oidc.Key(tmp_path, name, name) for name in algorithms]
    second = "https://second.invalid"
    claims = {"name_claim": "email", "groups_claim": "https://a.invalid/access.roles"}
    cluster = make_cluster(1, start=False)
    lines = [
        *static_section(
            tmp_path, *others, issuer=second, algorithms=algorithms, group_roles=["dev=b"], **claims
        ),
        *cluster.one.auth_section(),
        *static_section(tmp_path, key),
    ]
    cluster.one.auth_section = lambda: lines
    node = enable_auth(cluster.start().one)
    nested = {"https://a.invalid/access": {"roles": "dev"}, "email": "ada@second.invalid", "groups": None}

    for other in others:
        token = other.issue(second, **nested)
        assert [put(node, token, b"a"), put(node, token, b"b")] == [DENIED, "OK"], other.kid
    assert [put(node, key.issue(STATIC), prefix) for prefix in (b"a", b"b")] == ["OK", DENIED]
    assert put(node, log_in(node, "bob", "secret"), b"b") == "OK"
    assert put(node, log_in(node, "root", key.issue(STATIC)), b"b") == DENIED
    assert "authentication_refused" not in node.log() and "password_refused" not in node.log()
    assert put(node, key.issue(second, **nested), b"b") == INVALID
    assert "not verified" in put(node, others[1].issue(second, email_verified=False, **nested), b"b")
    assert "authentication failed" in outcome(log_in, node, "bob", "wrong")
    assert "authentication failed" in outcome(log_in, node, "sso", key.issue("https://third.invalid"))
    wait_until("the reason of auth-oidc", lambda: "https://third.invalid" in node.log())


@pytest.mark.slow
def test_streams_and_sessions_end_when_the_token_expires(make_cluster, key, tmp_path):
    cluster = make_cluster(1, start=False, observers=static_section(tmp_path, key))
    clock = WallClock(cluster.one)
    node = enable_auth(cluster.start().one)
    lasting = key.issue(STATIC)
    metadata = [("token", lasting)]
    leases = [
        node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=600), metadata=metadata).ID for _ in range(2)
    ]
    assert post(node, "/v3/lock/lock", {"name": to_base64("a/lock"), "lease": leases[0]}, lasting)[0] == 200
    create = [rpc.WatchRequest(create_request={"key": b"a1"})]
    unaffected = node.client.Watch.Watch(iter(create), metadata=metadata)
    assert next(unaffected).created
    token = key.issue(STATIC, exp=clock.now_s + 3 * paths.SLOWNESS)
    session = log_in(node, "ada", token)
    watches = [node.client.Watch.Watch(iter(create), metadata=[("token", each)]) for each in (token, session)]
    assert all(next(watch).created for watch in watches)
    websocket = open_websocket_watch(node, token)

    status, error = post(node, "/v3/lock/lock", {"name": to_base64("a/lock"), "lease": leases[1]}, token)

    assert status == 401 and "expired" in error["message"]
    # A client that has logged in gets etcd's exact text, on which it logs in again.
    assert [outcome(next, watch) for watch in watches] == [
        f"{INVALID}: expired: the token has expired",
        INVALID,
    ]
    with websocket:
        read_until(websocket, b"the token has expired")
    clock.advance(60)
    assert put(node, session) == INVALID and "expired" in put(node, token)
    queue = rpc.RangeRequest(key=b"a/lock/", range_end=prefix_end(b"a/lock/"))
    wait_until(  # The member deletes the waiter's key after it has responded.
        "only the holder is queued",
        lambda: [pair.lease for pair in node.client.KV.Range(queue, metadata=metadata).kvs] == leases[:1],
    )
    assert put(node, lasting) == "OK" and next(unaffected).events


def test_a_new_key_is_fetched_on_demand_and_unknown_keys_are_rate_limited(make_cluster, key, tmp_path):
    newer = oidc.Key(tmp_path, "newer")
    with oidc.Issuer(key) as eager, oidc.Issuer(key) as limited:
        sections = oidc.make_section(eager.url, retry_interval="100ms")
        sections += oidc.make_section(limited.url, retry_interval="1h")
        node = enable_auth(make_cluster(1, observers=sections).one)
        assert put(node, key.issue(eager.url)) == put(node, key.issue(limited.url)) == "OK"

        eager.keys = limited.keys = [newer]

        token = newer.issue(eager.url)
        wait_until("the new key is accepted", lambda: put(node, token) == "OK")
        assert put(node, key.issue(eager.url)) == INVALID
        for number in range(5):
            assert put(node, newer.issue(limited.url, {"kid": str(number)})) == INVALID
        assert limited.count_key_downloads() == 1


def test_cached_keys_work_while_the_issuer_is_down_even_after_a_restart(make_cluster, key, tmp_path):
    with oidc.Issuer(key) as issuer:
        issuer.is_down = True
        section = oidc.make_section(issuer.url, retry_interval="100ms", refresh_interval="1s")
        node = enable_auth(make_cluster(1, observers=section).one)
        assert "has not loaded the issuer's keys" in put(node, key.issue(issuer.url))
        assert put(node, log_in(node, "bob", "secret"), b"b") == "OK"
        issuer.is_down = False
        wait_until("the copy of the keys", lambda: list(node.data_dir.glob("auth/keys-*.json")))
        assert put(node, key.issue(issuer.url)) == "OK"

        issuer.is_down = True
        node.kill()
        node.launch()

        wait_until("a token is accepted", lambda: put(node, key.issue(issuer.url)) == "OK")
        assert "oidc_refresh_failed" in node.log() and "HTTP status 503" in node.log()
        issuer.keys, issuer.is_down = [oidc.Key(tmp_path, "newer")], False
        wait_until("the key is withdrawn", lambda: put(node, key.issue(issuer.url)) == INVALID)


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
def test_cached_keys_that_another_user_can_change_are_not_used(make_cluster, key, tmp_path):
    with oidc.Issuer(key) as issuer:
        section = oidc.make_section(issuer.url, retry_interval="100ms", dir=str(tmp_path / "cache"))
        node = enable_auth(make_cluster(1, observers=section).one)
        wait_until("the copy of the keys", lambda: list(tmp_path.glob("cache/keys-*.json")))
        issuer.is_down = True
        node.kill()
        os.chown(tmp_path / "cache", 50000, 50000)

        node.launch()

        wait_until(
            "a refusal", lambda: "has not loaded the issuer's keys" in put(node, key.issue(issuer.url))
        )
        wait_until("the download has failed", lambda: "HTTP status 503" in node.log())
        assert "has not loaded the issuer's keys" in put(node, key.issue(issuer.url))


def test_discovery_checks_the_ca_the_bearer_token_and_the_document(make_cluster, key, tmp_path):
    authority, other = pki.Authority(tmp_path, "issuer-ca"), pki.Authority(tmp_path, "other-ca")
    certificate, context = authority.issue("issuer"), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate.cert, certificate.key)
    ca_file, token_file = tmp_path / "ca.pem", tmp_path / "bearer"
    ca_file.write_text(other.cert.read_text())
    token_file.write_text("bearer-of-yesterday\n")
    with oidc.Issuer(key, tls=context) as issuer, oidc.Issuer(key) as plain:
        issuer.bearer_token, correct = "bearer-of-today", issuer.discovery
        section = oidc.make_section(
            issuer.url, ca_file=ca_file, bearer_token_file=token_file, retry_interval="100ms"
        )
        node = enable_auth(make_cluster(1, observers=section).one)
        token = key.issue(issuer.url)

        def expect_failed_refreshes():
            name = 'keyway_oidc_refresh_failures_total{issuer="[^"]*"}'
            before = node.metric(name)
            wait_until("two failed refreshes", lambda: node.metric(name) >= before + 2)
            assert "has not loaded" in put(node, token)

        expect_failed_refreshes()
        assert not issuer.requests
        pki.replace_file(ca_file, authority.cert.read_text())
        expect_failed_refreshes()
        issuer.discovery = correct | {"issuer": "https://other.invalid"}
        pki.replace_file(token_file, "bearer-of-today\n")
        expect_failed_refreshes()
        issuer.discovery = correct | {"jwks_uri": f"{plain.url}/keys"}
        expect_failed_refreshes()
        issuer.discovery = correct

        wait_until("the token is accepted", lambda: put(node, token) == "OK")
        assert not plain.requests and "bearer-of" not in node.log()


@pytest.mark.slow
def test_external_identities_need_no_absent_initial_member(make_cluster, key, tmp_path):
    a, b, _ = make_cluster(3, start=False, observers=static_section(tmp_path, key))
    wait_settled([a.launch(), b.launch()])
    assert put(a, key.issue(STATIC)) == "OK"


def test_settings_that_cannot_be_enforced_are_configuration_errors(make_cluster, key, tmp_path):
    node = make_cluster(1, start=False).one
    node.write_certificates()
    weak = tmp_path / "weak.json"
    secret = {"kty": "oct", "k": "c2VjcmV0"}
    keys = [oidc.Key(tmp_path, "weak", "RS256", 1024).jwk, key.jwk | {"use": "enc"}, secret, 7]
    weak.write_text(json.dumps({"keys": keys}))
    cases = {
        "must begin with https://": oidc.make_section("http://issuer.invalid"),
        "public-key algorithm": static_section(tmp_path, key, algorithms=["HS256", "none"]),
        "at least one audience": static_section(tmp_path, key, audiences=[]),
        "every token would be refused": static_section(tmp_path, key, group_roles=[]),
        "expected GROUP=ROLE": static_section(tmp_path, key, group_roles=["dev"]),
        "mapped to a user twice": static_section(tmp_path, key, name_users=["a=b", "a=c"]),
        "cannot be combined": static_section(tmp_path, key, jwks_url=STATIC),
        "no public signature key": oidc.make_section(STATIC, jwks_file=weak),
        "has no discovery document": oidc.make_section("spiffe://example.org"),
        "no certificate": oidc.make_section(STATIC, ca_file=weak),
        "bearer_token_file": oidc.make_section(STATIC, bearer_token_file=tmp_path / "missing"),
    }
    for error, section in cases.items():
        (tmp_path / "keyway.toml").write_text(node.config() + "\n".join(section))
        command = [paths.KEYWAYD, "--check-config", "--config", tmp_path / "keyway.toml"]
        done = subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)
        assert done.returncode != 0 and error in done.stderr, done.stderr


@pytest.mark.slow
def test_the_plugin_includes_only_the_installed_sdk():
    sources = sorted((paths.ROOT / "plugins" / "auth-oidc").glob("*.cc"))
    command = ["c++", "-std=c++23", "-M", f"-I{paths.BUILD / 'include'}", *sources]

    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)

    assert done.returncode == 0, done.stderr
    assert "keyway/jwt/key_set.hpp" in done.stdout and "keyway/http/client.hpp" in done.stdout
