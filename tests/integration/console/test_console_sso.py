# SPDX-License-Identifier: Apache-2.0
"""Logs in to the web console in Chromium, through the OpenID provider of tests/compat/openid.

Set KEYWAY_TEST_SHOTS to a folder to get screenshots of the steps.
"""

import contextlib
import os
import re
import types
import urllib.parse

import pytest

from harness import oidc, paths, peers
from harness.background import Background
from harness.browser import REMOTE_NAME, extend_config, format_url, launch_chromium
from harness.client import prefix_end, rpc
from harness.cluster import Cluster, free_port
from harness.console_api import CONSOLE, require_login
from harness.pages import click, expect, open_context

pytestmark = pytest.mark.slow

BUTTON = "Log in with single sign-on"


@pytest.fixture(scope="module")
def site(kind, tmp_path_factory):
    """A browser, an issuer, two members, a reverse proxy for both, and `keywayctl console` without credentials."""
    if kind != "keyway":
        pytest.skip("etcd has no console")
    logs = tmp_path_factory.mktemp("sso")
    issuer_port, proxy_port, ctl_port = (str(free_port()) for _ in range(3))
    issuer, proxy = f"http://127.0.0.1:{issuer_port}", f"http://127.0.0.1:{proxy_port}/keyway"
    with contextlib.ExitStack() as stack:
        try:
            browser = stack.enter_context(launch_chromium())
            program, scripts = peers.openid_provider()
        except peers.Unavailable as reason:
            pytest.skip(str(reason))

        def run(name, command, ready="listening"):
            started = stack.enter_context(Background(logs / name, command))
            started.wait_for(ready)
            return started

        sections = [*oidc.make_section(issuer), *CONSOLE, f'sso_issuer = "{issuer}"']
        cluster = stack.enter_context(Cluster("keyway", 2, "console_sso", tls="0", observers=sections))
        members = [node.client_url for node in cluster]
        redirect_uris = [f"{url}/ui/" for url in (*members, proxy, f"http://127.0.0.1:{ctl_port}")]
        run("provider", [program, scripts / "provider.js", issuer_port, *redirect_uris])
        run("proxy", [program, scripts / "proxy.js", proxy_port, *members])
        extend_config(cluster.one, "[[api]]", f'host_names = ["{REMOTE_NAME}"]')
        cluster.start()
        client = cluster.one.client
        for key in (b"/dev/greeting", b"/dev/draft"):
            client.put(key, b"hello")
        client.Auth.RoleAdd(rpc.AuthRoleAddRequest(name="a"))
        permission = {"permType": "READWRITE", "key": b"/dev/", "range_end": prefix_end(b"/dev/")}
        client.Auth.RoleGrantPermission(rpc.AuthRoleGrantPermissionRequest(name="a", perm=permission))
        require_login(client)
        flags = [f"--endpoints={members[0]}", f"--listen=127.0.0.1:{ctl_port}", f"--sso-issuer={issuer}"]
        ctl_url = run("ctl", [paths.KEYWAYCTL, "console", *flags], "#secret=").read_lines()[0]
        context = open_context(browser)
        yield types.SimpleNamespace(
            context=context, node=cluster.one, issuer=issuer, proxy=proxy, ctl_url=ctl_url
        )


@pytest.fixture
def page(site):
    """A tab without a session at the issuer. No script may fail, and no token may appear in a URL."""
    site.context.clear_cookies()
    opened, problems, urls = site.context.new_page(), [], []
    opened.on("pageerror", lambda error: problems.append(error.stack))
    opened.on("request", lambda request: urls.append(request.url))
    yield opened
    opened.close()
    assert problems == []
    assert [url for url in urls if re.search(r"eyJ[\w-]+\.eyJ", url)] == []


def take_shot(page, name):
    if folder := os.environ.get("KEYWAY_TEST_SHOTS"):
        page.screenshot(path=f"{folder}/sso-{name}.png", caret="initial")


def log_in_at_issuer(page, account):
    page.locator("[name=login]").fill(account)
    page.locator("[name=password]").fill("any")
    take_shot(page, "issuer")
    click(page, "Sign-in")
    click(page, "Continue")


def log_in(page, url, account):
    page.goto(url)
    click(page, BUTTON)
    log_in_at_issuer(page, account)


def test_a_login_returns_to_the_view_and_leaves_no_trace(page, site):
    url = f"{site.node.client_url}/ui/#/keys?key=/dev/greeting"
    page.goto(url)
    expect(page.get_by_role("button", name=BUTTON)).to_be_focused()
    take_shot(page, "form")
    with page.expect_request(lambda request: "/ui/?code=" in request.url) as callback:
        click(page, BUTTON)
        log_in_at_issuer(page, "ada")

    expect(page.locator(".code")).to_have_text("hello")
    expect(page.locator(".caller")).to_contain_text("ada")
    take_shot(page, "logged-in")
    assert page.url == url
    history = site.context.new_cdp_session(page).send("Page.getNavigationHistory")["entries"]
    assert [entry["url"] for entry in history if "?code=" in entry["url"]] == []
    assert page.evaluate("localStorage.length + sessionStorage.length + document.cookie.length") == 0

    click(page, "Log out")
    expect(page.get_by_role("link", name="Log out of the issuer too")).to_have_attribute(
        "href", f"{site.issuer}/session/end?client_id=keyway"
    )
    take_shot(page, "logged-out")
    click(page, BUTTON)
    expect(page.locator("[name=password]")).to_be_visible()  # The issuer's session is not reused.

    page.goto(callback.value.url)
    expect(page.get_by_role("alert")).to_contain_text("not started in this tab")
    assert "code=" not in page.url


def test_a_login_works_behind_a_proxy_for_two_members(page, site):
    log_in(page, f"{site.proxy}/ui/#/keys?key=/dev/greeting", "ada")
    expect(page.locator(".code")).to_have_text("hello")
    assert page.url.startswith(site.proxy)


def test_each_refusal_is_explained(page, site):
    page.set_viewport_size({"width": 390, "height": 844})
    page.goto(format_url(site.node))
    click(page, BUTTON)
    page.get_by_role("link", name="Cancel").click()
    expect(page.get_by_role("alert")).to_contain_text(re.compile("access_denied.*was canceled"))
    take_shot(page, "canceled")

    click(page, BUTTON)
    log_in_at_issuer(page, "stranger")
    expect(page.get_by_role("alert")).to_contain_text(re.compile("Keyway refused the token.*no rule"))
    take_shot(page, "refused")

    with page.expect_request(f"{site.issuer}/auth?*") as request:
        click(page, BUTTON)
    expect(page.locator("[name=password]")).to_be_visible()
    state = urllib.parse.parse_qs(urllib.parse.urlsplit(request.value.url).query)["state"][0]
    page.goto(f"{site.node.client_url}/ui/?code=wrong&state={state}")
    expect(page.get_by_role("alert")).to_contain_text("invalid_grant")

    page.goto(format_url(site.node).replace("127.0.0.1", REMOTE_NAME))
    click(page, BUTTON)
    expect(page.get_by_role("alert")).to_contain_text("needs HTTPS")


def test_an_edit_survives_the_expiry_of_the_token(page, site):
    log_in(page, format_url(site.node, key="/dev/draft", tab="edit"), "brief")
    page.locator("textarea").fill("unsaved")
    expect(page.get_by_text("Your session has expired")).to_be_visible()
    take_shot(page, "expired")

    click(page, BUTTON)  # The issuer still has a session, so its window needs no input.
    click(page, "Save")
    expect(page.locator(".code")).to_have_text("unsaved")


def test_a_refresh_token_keeps_the_session(page, site):
    log_in(page, format_url(site.node, key="/dev/greeting"), "renewed")
    for _ in range(2):  # The first token expires before the second renewal.
        page.wait_for_event("request", lambda request: "=refresh_token" in (request.post_data or ""))
    page.get_by_role("treeitem", name="draft").click()
    expect(page.get_by_role("main")).to_contain_text("/dev/draft")
    expect(page.locator(".code")).to_be_visible()
    expect(page.get_by_text("Your session has expired")).to_have_count(0)


def test_keywayctl_console_logs_in_through_a_window_with_a_long_token(page, site):
    page.goto(site.ctl_url)
    with site.context.expect_page() as opened:
        click(page, BUTTON)
    take_shot(page, "waiting")
    log_in_at_issuer(opened.value, "verbose")

    expect(page.locator(".caller")).to_contain_text("verbose")
    assert page.evaluate("localStorage.length + sessionStorage.length") == 0
    if not opened.value.is_closed():
        opened.value.wait_for_event("close")
