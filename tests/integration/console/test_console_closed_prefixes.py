# SPDX-License-Identifier: Apache-2.0
"""The console shows closed prefixes and their clients to an administrator, and the refusal to any other user."""

from collections.abc import Iterator
from typing import Any

import pytest

from harness import peers
from harness.browser import format_url, launch_chromium
from harness.cluster import Cluster
from harness.console_api import CONSOLE, add_reader, require_login
from harness.ctl import run_ctl
from harness.pages import (
    MARKUP,
    SHOWN_MARKUP,
    click,
    expect,
    find_card,
    find_row,
    log_in,
    open_checked_page,
    open_context,
)

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("keyway_only")]

ROOT = "--user=root:root"


@pytest.fixture
def page() -> Iterator[Any]:
    try:
        with launch_chromium() as browser, open_checked_page(open_context(browser)) as opened:
            yield opened
    except peers.Unavailable as reason:
        pytest.skip(str(reason))


@pytest.fixture
def node(label: str) -> Iterator[Any]:
    with Cluster("keyway", 1, label, tls="0", observers=CONSOLE) as cluster:
        cluster.start()
        for key in ("/moved/a", "/moved/b", "/open/a", f"/{MARKUP}/a"):
            cluster.one.client.put(key.encode(), b"the value")
        add_reader(cluster.one.client, "reader", b"/moved/")
        require_login(cluster.one.client)
        run_ctl(cluster.one, ROOT, "prefix", "close", "/moved/", f"/{MARKUP}/")
        run_ctl(cluster.one, ROOT, "prefix", "purge", "--no-copy", "--yes", f"/{MARKUP}/")
        yield cluster.one


def test_closed_prefixes_and_their_clients_are_shown(page: Any, node: Any) -> None:
    page.goto(format_url(node, key="/moved/a"))
    log_in(page, "reader", "reader")
    expect(page.locator(".detail")).to_contain_text("Prefix is closed")
    page.goto(format_url(node, prefix="/moved/", tab="changes"))
    expect(page.locator(".tabs")).to_contain_text("No live updates. Prefix is closed")
    page.goto(format_url(node, "usage"))
    expect(find_row(page, "/moved/")).to_have_count(1)
    expect(find_card(page, "Closed prefixes")).to_have_count(0)

    page.reload()
    log_in(page, "root", "root")
    card = find_card(page, "Closed prefixes")
    expect(find_row(card, SHOWN_MARKUP)).to_contain_text("PurgedNone")
    expect(card.get_by_role("button")).to_have_count(0)
    run_ctl(node, "--user=reader:reader", "get", "/moved/a", code=None)
    row = find_row(card, "/moved/")
    expect(row).to_contain_text("ClosedIn usereader at 127.0.0.1")
    expect(row.get_by_role("cell").last).to_have_text("2")
    click(page, "Cluster", role="link")
    expect(page.get_by_label("Alarms and findings")).to_contain_text(
        "closed prefix /moved/ to user reader at"
    )

    page.goto(format_url(node, key="/moved/a"))
    expect(page.get_by_role("treeitem").filter(has_text="Closed")).to_contain_text("moved/")
    expect(page.locator(".detail")).to_contain_text("The prefix /moved/ was closed at revision 5.")
    run_ctl(node, ROOT, "prefix", "reopen", "--yes", "/moved/")
    expect(page.locator(".detail")).to_contain_text("the value")
    expect(page.locator(".detail")).not_to_contain_text("was closed")
