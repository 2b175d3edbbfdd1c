# SPDX-License-Identifier: Apache-2.0
"""The manual's recipes for Google, Okta, Keycloak and Dex, against the imitations of harness/providers.py."""

import contextlib
import json
import re

import pytest

from harness import oidc, paths, peers, providers
from harness.background import Background
from harness.browser import format_url, launch_chromium
from harness.client import prefix_end, rpc
from harness.cluster import wait_until
from harness.console_api import CONSOLE, require_login, send
from harness.mock_http import Response
from harness.pages import click, expect, open_context

BUTTON = "Log in with single sign-on"
LOGIN = {"scope": "openid email", "code_challenge": providers.hash_text("verifier"), "redirect_uri": "ui"}
KEYCLOAK_RULES = {"groups_claim": "realm_access.roles", "audiences": ["keyway", "account"]}


@pytest.fixture(autouse=True)
def keyway_only(kind):
    if kind == "etcd":
        pytest.skip("about Keyway's own options")


@pytest.fixture(scope="module")
def context():
    with contextlib.ExitStack() as stack:
        try:
            yield open_context(stack.enter_context(launch_chromium()))
        except peers.Unavailable as reason:
            pytest.skip(str(reason))


@pytest.fixture
def page(context):
    problems = []
    with contextlib.closing(context.new_page()) as opened:
        opened.on("pageerror", lambda error: problems.append(error.stack))
        yield opened
    assert problems == []


@pytest.fixture
def imitate(tmp_path):
    with contextlib.ExitStack() as stack:
        yield lambda kind: stack.enter_context(kind(oidc.Key(tmp_path, "first")))


@pytest.fixture
def serve(make_cluster):
    """Starts a member for a provider. The options that begin with sso_ go to the console, and the rest to auth-oidc."""

    def start(provider, **options):
        console = {name: options.pop(name) for name in list(options) if name.startswith("sso_")}
        lines = [f"{name} = {json.dumps(value)}" for name, value in console.items()]
        sections = ["[[auth]]", 'plugin = "auth-password"', *oidc.make_section(provider.url, **options)]
        sections += [*CONSOLE, f'sso_issuer = "{provider.url}"', *lines]
        node = make_cluster(1, tls="0", observers=sections).one
        node.client.put(b"/dev/greeting", b"hello")
        node.client.Auth.RoleAdd(rpc.AuthRoleAddRequest(name="a"))
        permission = {"permType": "READWRITE", "key": b"/dev/", "range_end": prefix_end(b"/dev/")}
        node.client.Auth.RoleGrantPermission(rpc.AuthRoleGrantPermissionRequest(name="a", perm=permission))
        require_login(node.client)
        return node

    return start


@pytest.fixture
def google(imitate):
    return imitate(providers.Google)


@pytest.fixture
def google_options(google, tmp_path):
    (tmp_path / "secret").write_text(f"{providers.CLIENT_SECRET}\r\n")
    return {
        "name_claim": "email",
        "name_roles": ["ada@example.com=a"],
        "required_claims": ["hd=example.com"],
        "token_url": f"{google.url}/token",
        "client_id": "keyway",
        "client_secret_file": tmp_path / "secret",
        "sso_confidential_client": True,
    }


def log_in(page, node):
    page.goto(format_url(node, key="/dev/greeting"))
    click(page, BUTTON)


def shorten_renewals(provider):
    """The page renews a token every two seconds, but the member accepts each for almost a minute."""
    provider.lifetime_s, provider.clock_ahead_s = 3, 50


def expect_renewals(page, provider):
    """The page must keep working with renewed tokens."""
    expect(page.locator(".code")).to_have_text("hello")
    tokens = set()

    def has_third_token(request):
        if "/ui/api/" in request.url and "authorization" in request.headers:
            tokens.add(request.headers["authorization"])
        return len(tokens) == 3

    page.wait_for_event("request", has_third_token)
    assert len(provider.list_requests("/token")) >= 3
    page.get_by_role("link", name="Users and roles").click()
    expect(page.get_by_role("main")).to_contain_text("/dev/")


def redeem(node, provider, code=None, **fields):
    code = code or provider.make_code(LOGIN)
    grant = {"issuer": provider.url, "code": code, "code_verifier": "verifier", "redirect_uri": "ui"} | fields
    login = {"name": "sso", "password": f"oidc-grant:{json.dumps(grant)}"}
    return send(node.endpoint, "/ui/api/auth/authenticate", login).json


def read(node, token):
    headers = {"Authorization": f"Bearer {token}"}
    return send(node.endpoint, "/ui/api/kv/range", {"key": b"/dev/greeting"}, headers)


@pytest.mark.slow
def test_google_logs_in_and_renews_through_the_member(page, serve, google, google_options, tmp_path):
    # Google's token endpoint has another origin too.
    google.discovery["token_endpoint"] = f"http://localhost:{google.port}/token"
    shorten_renewals(google)
    node = serve(google, **google_options, sso_extra_scopes=["offline_access"])

    log_in(page, node)

    expect_renewals(page, google)
    assert all(request.headers["User-Agent"] == "keyway" for request in google.list_requests("/token"))

    google.lifetime_s = 3600
    flags = [f"--endpoints={node.client_url}", f"--sso-issuer={google.url}", "--sso-confidential-client"]
    with Background(tmp_path / "ctl", [paths.KEYWAYCTL, "console", *flags]) as ctl:
        ctl.wait_for("#secret=")
        page.goto(ctl.read_lines()[0])
        click(page, BUTTON)
        expect(page.locator(".caller")).to_contain_text("ada@example.com")
        click(page, "Log out")
        google.overrides["email"] = "eve@example.com"
        click(page, BUTTON)
        expect(page.get_by_role("alert")).to_contain_text(re.compile("the login: no_identity: no rule.*eve@"))


@pytest.mark.slow
def test_okta_gets_the_groups_from_user_info_and_logs_out(page, serve, imitate):
    okta = imitate(providers.Okta)
    log_in(page, serve(okta, userinfo_url=f"{okta.url}/userinfo", sso_token="both", sso_logout_hint=True))
    expect(page.locator(".code")).to_have_text("hello")
    assert len(okta.list_requests("/userinfo")) == 1

    click(page, "Log out")
    with page.context.expect_page() as opened:
        page.get_by_role("link", name="Log out of the issuer too").click()

    expect(opened.value.locator("body")).to_have_text("Signed out")
    opened.value.close()


@pytest.mark.slow
def test_keycloak_logs_in_and_renews_with_the_access_token(page, serve, imitate):
    keycloak = imitate(providers.Keycloak)
    shorten_renewals(keycloak)
    log_in(page, serve(keycloak, **KEYCLOAK_RULES, required_claims=["azp=keyway"], sso_token="access"))
    expect_renewals(page, keycloak)


@pytest.mark.slow
def test_dex_keeps_the_groups_with_an_extra_scope(page, serve, imitate):
    dex = imitate(providers.Dex)
    log_in(page, serve(dex, sso_extra_scopes=["offline_access"]))
    expect(page.locator(".code")).to_have_text("hello")
    assert dex.list_requests("/auth")[0].query["scope"] == "openid profile email groups offline_access"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("imitation", "options", "message", "logged"),
    [
        (providers.Google, {}, "client_secret is missing.*set sso_confidential_client", ""),
        (providers.Okta, {"sso_token": "both"}, "userinfo_url is not set", ""),
        (
            providers.Keycloak,
            KEYCLOAK_RULES,
            "it has none; check groups_claim.*The ID token has the claims iss, aud, sub",
            "oidc_groups_missing.*realm_access.roles.*at_hash,aud,exp",
        ),
        (
            providers.Dex,
            {"sso_scopes": ["offline_access"]},
            "no rule.*sso_scopes leaves out profile, email, groups",
            "sso_default_scopes_replaced",
        ),
    ],
)
def test_an_incomplete_recipe_is_explained(page, serve, imitate, imitation, options, message, logged):
    node = serve(imitate(imitation), **options)
    log_in(page, node)
    expect(page.get_by_role("alert")).to_contain_text(re.compile(message))
    wait_until("the log line", lambda: re.search(logged, node.log()))


def test_a_grant_yields_tokens_only_once_and_only_if_they_pass(serve, google, google_options, tmp_path):
    node = serve(google, **google_options, retry_interval="100ms")
    code = google.make_code(LOGIN)
    session = redeem(node, google, code, client_id="other", scope="admin", token_url=f"{google.url}/other")
    assert read(node, session["token"]).status == 200
    assert [request.body.decode() for request in google.requests if request.method == "POST"] == [
        f"grant_type=authorization_code&code={code}&code_verifier=verifier&redirect_uri=ui"
    ]
    assert "invalid_grant" in redeem(node, google, code)["message"]

    sent = len(google.list_requests("/token"))
    for fields in ({"code_verifier": ""}, {"redirect_uri": 5}, {"refresh_token": "x" * 5000}):
        assert "the grant needs" in redeem(node, google, **fields)["message"]
    assert "authentication failed" in redeem(node, google, issuer=f"{google.url}/other")["message"]
    assert len(google.list_requests("/token")) == sent

    for google.overrides, message in (
        ({"aud": "other"}, "audience"),
        ({"iss": "https://other.invalid"}, "the token's issuer"),
        ({"exp": 1}, "expired"),
        ({"hd": None}, "the token lacks it"),
        ({"email": "eve@example.com", "groups": ["x", "y" * 200]}, 'or its groups: "x", ...'),
        ({"picture": "x" * 2000}, "request fewer scopes"),
    ):
        assert message in redeem(node, google)["message"]

    google.overrides, google.keys = {}, [oidc.Key(tmp_path, "second")]
    wait_until("a login with the new key", lambda: "token" in redeem(node, google))
    unpublished = oidc.Key(tmp_path, "unpublished")
    google.sign = lambda **claims: unpublished.issue(google.url, **claims)
    assert "authentication failed" in redeem(node, google)["message"]


def test_the_client_secret_is_shown_nowhere(serve, google, google_options):
    node = serve(google, **google_options)
    root = send(node.endpoint, "/v3/auth/authenticate", {"name": "root", "password": "root"}).json["token"]
    shown = [json.dumps(redeem(node, google))]
    google_options["client_secret_file"].write_text("confidential-but-wrong")
    shown.append(redeem(node, google)["message"])
    assert "invalid_client; check client_id and client_secret_file" in shown[-1]

    for path in ("config", "keyway/settings/list", "keyway/cluster/inspect"):
        reply = send(node.endpoint, f"/ui/api/{path}", {}, {"Authorization": root})
        assert reply.status == 200
        shown.append(reply.body.decode())
    assert not re.search(r"confidential[-+%]", "".join([*shown, node.log()]))


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"token_url": ""}, "needs token_url, client_id and client_secret_file"),
        ({"token_url": "http://login.invalid/token"}, "token_url.*must begin with https://"),
        ({"userinfo_url": "http://login.invalid/me"}, "userinfo_url.*must begin with https://"),
        ({}, "must contain only the client secret"),
    ],
)
def test_a_bad_client_stops_the_start(make_cluster, google, google_options, options, message):
    google_options["client_secret_file"].write_text('{"web": {"client_secret": "x"}}')
    del google_options["sso_confidential_client"]
    section = oidc.make_section(google.url, **google_options | options)
    node = make_cluster(1, start=False, tls="0", observers=section).one
    assert node.launch().wait_exit() != 0
    assert re.search(message, node.log())


def test_an_address_from_user_info_needs_the_verification_from_user_info(serve, imitate):
    okta = imitate(providers.Okta)
    okta.overrides = {"email_verified": True, "email": None}
    node = serve(okta, userinfo_url=f"{okta.url}/userinfo", name_claim="email")

    def try_login(is_verified):
        claims = {"sub": "ada", "groups": ["dev"], "email": "ada@example.com", "email_verified": is_verified}
        okta.user_info = providers.reply(claims)
        tokens = okta.make_tokens(LOGIN)
        return read(node, f"{tokens['id_token']}|{tokens['access_token']}")

    assert try_login(is_verified=True).status == 200
    assert "not verified" in try_login(is_verified=False).json["message"]


def test_user_info_counts_only_for_the_verified_id_token(serve, imitate, tmp_path):
    okta = imitate(providers.Okta)
    node = serve(okta, userinfo_url=f"{okta.url}/userinfo")

    def try_login(**replaced):
        tokens = okta.make_tokens(LOGIN) | replaced
        return read(node, f"{tokens['id_token']}|{tokens['access_token']}")

    assert "no rule" in try_login(access_token="").json["message"]
    assert "at_hash" in try_login(access_token=okta.make_tokens(LOGIN)["access_token"]).json["message"]
    unsigned = oidc.Key(tmp_path, "other").issue(okta.url, at_hash=providers.hash_text("a", 16))
    assert try_login(id_token=unsigned, access_token="a").status == 401
    for okta.overrides in ({"exp": 1}, {"aud": "other"}, {"at_hash": None}):
        assert try_login().status == 401
    assert okta.list_requests("/userinfo") == []

    okta.overrides = {"groups": ["guests"]}
    assert 'its groups: "guests"' in try_login().json["message"]
    okta.overrides = {}
    assert try_login().status == 200
    for okta.user_info, status in (
        (providers.reply({"sub": "eve", "groups": ["dev"]}), 401),
        (providers.reply({"groups": ["dev"]}), 401),
        (Response(200, "<html>"), 401),
        (Response(401), 401),
        (Response(503), 503),
    ):
        reply = try_login()
        assert (reply.status, "userinfo_url" in reply.json["message"]) == (status, True), reply.body
