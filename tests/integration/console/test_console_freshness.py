# SPDX-License-Identifier: Apache-2.0
"""The console shows no stale data as current, recovers from lost responses, and ends its token at a logout."""

import re
import subprocess
from collections.abc import Iterator
from typing import Any

import pytest

from harness import peers
from harness.browser import format_url, launch_chromium
from harness.cluster import Cluster, wait_until
from harness.console_api import CONSOLE, add_reader, require_login, send
from harness.console_api import log_in as fetch_authorization
from harness.ctl import make_ctl_command, run_ctl
from harness.pages import click, expect, find_card, find_row, log_in, open_checked_page, open_context

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def context(kind: str) -> Iterator[Any]:
    if kind != "keyway":
        pytest.skip("etcd has no console")
    try:
        with launch_chromium() as browser:
            yield open_context(browser)
    except peers.Unavailable as reason:
        pytest.skip(str(reason))


@pytest.fixture(scope="module")
def node() -> Iterator[Any]:
    with Cluster("keyway", 1, "console_freshness", tls="0", observers=CONSOLE) as cluster:
        client = cluster.start().one.client
        for key in ("/first/a", "/second/a", "/menu/café"):
            client.put(key.encode(), b"the value")
        add_reader(client, "reader", b"/first/", b"/second/")
        require_login(client)
        yield cluster.one


@pytest.fixture
def page(context: Any) -> Iterator[Any]:
    with open_checked_page(context) as opened:
        yield opened


def control(node: Any, *words: str) -> str:
    return str(run_ctl(node, "--user=root:root", *words).stdout)


def open_as_root(page: Any, url: str) -> None:
    page.goto(url)
    log_in(page, "root", "root")


def lose_next_response(page: Any, path: str) -> None:
    def lose(route: Any) -> None:
        assert route.fetch().ok
        route.abort()

    page.route(f"**/api/{path}", lose, times=1)


def test_a_search_tells_its_age_and_can_be_repeated(page: Any, node: Any) -> None:
    open_as_root(page, format_url(node))
    page.get_by_label("Search", exact=True).fill("needle")
    click(page, "Search")
    expect(page.get_by_role("heading", name="No matches")).to_be_visible()
    age = page.get_by_text("The store has changed since then")
    expect(age).to_be_hidden()
    control(node, "put", "/needle", "1")
    expect(age).to_be_visible()
    click(page, "Search")
    expect(find_row(page, "/needle")).to_be_visible()
    expect(age).to_be_hidden()

    page.goto(format_url(node, find="CAFÉ"))
    expect(page.locator(".detail")).to_contain_text("ignoring the case of A to Z")
    click(page, "Search for café", "link")
    expect(find_row(page, "/menu/café")).to_be_visible()


def test_an_open_page_follows_the_users_roles(page: Any, node: Any) -> None:
    page.goto(format_url(node, key="/second/a"))
    log_in(page, "reader", "reader")
    detail, folder = page.locator(".detail"), page.get_by_role("treeitem", name="second/")
    expect(detail).to_contain_text("the value")
    control(node, "user", "revoke-role", "reader", "reader-1")
    expect(detail).to_contain_text("No permission")
    expect(page.get_by_role("treeitem", name="first/")).to_be_visible()
    expect(folder).to_have_count(0)
    click(page, "All keys", "link")
    expect(page.locator("tbody tr")).to_have_count(1)
    control(node, "user", "grant-role", "reader", "reader-1")
    expect(find_row(page, "/second/")).to_be_visible()
    expect(folder).to_be_visible()


def test_quotas_usage_and_users_follow_other_clients(page: Any, node: Any) -> None:
    quota = {"prefix": b"/tenant/", "keys_max": 2}
    assert (
        send(node.endpoint, "/v3/keyway/quotas/set", quota, fetch_authorization(node.client, "root")).status
        == 200
    )
    open_as_root(page, format_url(node, "usage", prefix="/tenant/"))
    expect(find_card(page, "Quotas")).to_contain_text("0 of 2")
    for name in ("one", "two"):
        control(node, "put", f"/tenant/{name}", "1")
    expect(find_card(page, "Quotas")).to_contain_text("2 of 2")
    expect(find_row(page, "two")).to_be_visible()

    click(page, "Users and roles", "link")
    expect(find_card(page, "Roles")).to_be_visible()
    control(node, "role", "add", "newcomer")
    expect(find_card(page, "Roles")).to_contain_text("newcomer")


def test_a_part_that_cannot_be_renewed_is_marked(page: Any, node: Any) -> None:
    open_as_root(page, format_url(node, "settings"))
    expect(find_card(page, "Live options")).to_be_visible()
    error = {"code": 14, "message": 'cannot read "a`b`". Run `keywayctl doctor`'}
    page.route("**/api/keyway/settings/list", lambda route: route.fulfill(status=503, json=error))
    notice = page.locator(".notice", has_text="out of date")
    expect(notice).to_contain_text('Cannot read "a`b`". Run keywayctl doctor.')
    expect(notice.locator("code")).to_have_text("keywayctl doctor")
    page.unroute("**/api/keyway/settings/list")
    expect(notice).to_have_count(0)


@pytest.mark.parametrize("second", ["first", "edited again"])
def test_a_save_whose_response_was_lost_is_no_conflict(page: Any, node: Any, second: str) -> None:
    control(node, "put", "/lost", "original")
    open_as_root(page, format_url(node, key="/lost", tab="edit"))
    editor = page.get_by_role("textbox", name="Value", exact=True)
    editor.fill("first")
    lose_next_response(page, "kv/txn")
    click(page, "Save")
    expect(page.get_by_role("alert")).to_contain_text("may or may not have been applied")
    editor.fill(second)
    click(page, "Save")
    expect(page.locator(".toast")).to_have_text("Saved")
    assert control(node, "get", "/lost", "--print-value-only") == f"{second}\n"

    click(page, "Delete")
    lose_next_response(page, "kv/txn")
    click(page, "Delete key")
    expect(page.get_by_role("alert")).to_contain_text("may or may not have been applied")
    click(page, "Delete key")
    expect(page.locator(".toast")).to_have_text("The key is already deleted")


def test_a_future_revision_and_an_empty_prefix_are_explained(page: Any, node: Any) -> None:
    open_as_root(page, format_url(node, prefix="/empty/", tab="rewind", rev=999999))
    expect(page.locator(".detail .notice")).to_have_text(
        re.compile(r"^Revision 999999 does not exist yet\. [^.]*\.$")
    )
    click(page, "Delete all")
    expect(page.get_by_role("alert")).to_contain_text("nothing to delete")
    click(page, "Contents", "link")
    expect(page.get_by_text("No keys here")).to_be_visible()
    expect(page.get_by_role("button", name="Delete all")).to_have_count(0)


def log_in_and_out(page: Any, node: Any, url: str) -> None:
    """The first attempt to log out does not reach the member."""
    other = fetch_authorization(node.client, "root")
    with page.expect_request(lambda request: "authorization" in request.headers) as sent:
        open_as_root(page, url)
    own = {"Authorization": sent.value.headers["authorization"]}
    page.route("**/api/keyway/logout", lambda route: route.abort(), times=1)
    click(page, "Log out")
    expect(page.get_by_role("heading", name="The token may still be valid")).to_be_visible()
    assert send(node.endpoint, "/v3/kv/range", {"key": b"/first/a"}, own).status == 200
    click(page, "Try again")
    expect(page.get_by_text("The token is no longer valid")).to_be_visible()
    assert send(node.endpoint, "/v3/kv/range", {"key": b"/first/a"}, own).status == 401
    assert send(node.endpoint, "/v3/kv/range", {"key": b"/first/a"}, other).status == 200


def test_a_logout_ends_the_token(page: Any, node: Any) -> None:
    log_in_and_out(page, node, format_url(node))


def test_a_logout_ends_the_token_behind_a_read_only_keywayctl_console(page: Any, node: Any) -> None:
    command = make_ctl_command(node, "console", "--read-only")
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as proxy:
        try:
            url = next(line.strip() for line in proxy.stdout or [] if "#secret=" in line)
            log_in_and_out(page, node, url)
            secret = {"Keyway-Console-Secret": url.split("=")[1]}
            assert send(url.split("/")[2], "/ui/api/keyway/logout", {}, secret).status == 400
        finally:
            proxy.terminate()


def test_no_health_is_shown_while_the_member_is_down(page: Any, node: Any) -> None:
    open_as_root(page, format_url(node, "cluster"))
    main = page.get_by_role("main")
    expect(main).to_contain_text("1 of 1")
    node.kill()
    try:
        expect(page.locator(".sidebar .health")).to_have_text("Disconnected")
        expect(main).not_to_contain_text(re.compile("1 of 1|Nothing is wrong|No findings|serves this page"))
        click(page, "Maintenance", "link")
        expect(main).to_contain_text("The request failed")
        expect(page.get_by_text("Current revision")).to_be_hidden()
    finally:
        node.close_client()
        node.launch()
    expect(page.get_by_text("Current revision")).to_be_visible()
    wait_until("a login succeeds", lambda: fetch_authorization(node.client, "root"))
