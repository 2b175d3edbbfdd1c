# SPDX-License-Identifier: Apache-2.0
"""The console marks closed prefixes for every user, works beside them, and shows their clients to an administrator."""

import re
from collections.abc import Iterator
from typing import Any

import pytest

from harness import peers
from harness.browser import format_url, launch_chromium
from harness.client import rpc
from harness.cluster import Cluster
from harness.console_api import CONSOLE, add_reader, b64, require_login, send
from harness.console_api import log_in as fetch_authorization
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
from harness.rewind_cases import CASE_NAMES, CASES, prepare_case

pytestmark = pytest.mark.slow

ROOT = "--user=root:root"
LEASE = 0x77
MEASURE_CONTRAST = """element => {
  const canvas = new OffscreenCanvas(1, 1).getContext("2d");
  const measure = (colors) => {
    for (const color of ["white", ...colors]) {
      canvas.fillStyle = color;
      canvas.fillRect(0, 0, 1, 1);
    }
    const [red, green, blue] = [...canvas.getImageData(0, 0, 1, 1).data].map((byte) =>
      byte <= 10 ? byte / 3294.6 : ((byte / 255 + 0.055) / 1.055) ** 2.4);
    return 0.2126 * red + 0.7152 * green + 0.0722 * blue + 0.05;
  };
  const layers = [];
  for (let at = element; at; at = at.parentElement) layers.unshift(getComputedStyle(at).backgroundColor);
  const ratio = measure(layers) / measure([...layers, getComputedStyle(element).color]);
  return Math.max(ratio, 1 / ratio);
}"""


@pytest.fixture(scope="module")
def context(kind: str) -> Iterator[Any]:
    if kind != "keyway":
        pytest.skip("etcd has no console")
    try:
        with launch_chromium() as browser:
            yield open_context(browser)
    except peers.Unavailable as reason:
        pytest.skip(str(reason))


@pytest.fixture
def page(context: Any) -> Iterator[Any]:
    with open_checked_page(context) as opened:
        yield opened


@pytest.fixture(scope="module")
def open_node() -> Iterator[Any]:
    """A member without authentication."""
    with Cluster("keyway", 1, "console_rewind", tls="0", observers=CONSOLE) as cluster:
        yield cluster.start().one


@pytest.fixture(scope="module")
def node() -> Iterator[Any]:
    """The user "team" may read and write /team/a/, which is closed, and /team/b/."""
    with Cluster("keyway", 1, "console_closed", tls="0", observers=CONSOLE) as cluster:
        client = cluster.start().one.client
        for key in ("/moved/a", "/moved/b", "/open/a", f"/{MARKUP}/a"):
            client.put(key.encode(), b"the value")
        run_ctl(cluster.one, "prefix", "close", "/moved/", f"/{MARKUP}/")
        purge = send(cluster.one.endpoint, "/v3/keyway/prefixes/purge", {"prefix": f"/{MARKUP}/".encode()})
        assert purge.status == 200
        client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=LEASE, TTL=3600))
        for key in (b"/team/a/item", b"/team/b/item"):
            client.KV.Put(rpc.PutRequest(key=key, value=b"the value", lease=LEASE))
        client.put(b"/team/b/gone", b"")
        client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"/team/b/gone"))
        run_ctl(cluster.one, "prefix", "close", "/team/a/")
        add_reader(client, "reader", b"/moved/")
        add_reader(client, "team", b"/team/a/", b"/team/b/")
        for number, prefix in enumerate(("/team/a/", "/team/b/")):
            run_ctl(
                cluster.one, "role", "grant-permission", f"team-{number}", "readwrite", prefix, "--prefix"
            )
        require_login(client)
        yield cluster.one


def list_clients(node: Any, prefix: bytes) -> list[Any]:
    report = send(
        node.endpoint, "/v3/keyway/cluster/inspect", {}, fetch_authorization(node.client, "root")
    ).json
    return next(each for each in report["closed_prefixes"] if each["prefix"] == b64(prefix)).get(
        "clients", []
    )


def find_actions(page: Any) -> Any:
    return page.locator(".detail-header .button")


@pytest.mark.parametrize("case", CASES, ids=CASE_NAMES)
def test_a_rewind_passes_the_shared_cases(page: Any, open_node: Any, case: dict[str, Any]) -> None:
    with prepare_case(open_node, case) as prepared:
        missing = "1" if case.get("missing_only") else ""
        page.goto(
            format_url(
                open_node, prefix=prepared.prefix, tab="rewind", rev=prepared.revision, missing=missing
            )
        )
        click(page, "Rewind")
        for name in case.get("close", [])[:1] + case.get("purge", []):
            expect(page.locator(".notice", has_text="left alone")).to_contain_text(prepared.prefix + name)
        prepared.close_after_preview()
        dialog = page.get_by_role("dialog")
        for field in dialog.get_by_label("to confirm").all():
            field.fill(prepared.prefix)
        dialog.get_by_role("button", name="Rewind").click()
        expect(page.locator(".toast, dialog .notice.bad")).to_contain_text("Rewound")
        expect(page.get_by_role("link", name="Preview its undo")).to_be_visible()


def test_an_administrator_sees_the_clients_of_closed_prefixes(page: Any, node: Any) -> None:
    page.goto(format_url(node, "usage"))
    log_in(page, "reader", "reader")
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

    page.goto(format_url(node, prefix="/moved/"))
    expect(page.locator(".detail")).to_contain_text("The prefix /moved/ was closed at revision 5.")
    badge = page.get_by_role("treeitem", selected=True).locator(".badge")
    expect(badge).to_have_text("Closed")
    for scheme in ("dark", "light"):
        page.emulate_media(color_scheme=scheme)
        assert badge.evaluate(MEASURE_CONTRAST) >= 4.5


def test_a_closed_prefix_does_not_end_the_views_of_its_neighbor(page: Any, node: Any) -> None:
    page.goto(format_url(node, tab="deleted"))
    log_in(page, "team", "team")
    expect(find_row(page, "/team/b/gone")).to_be_visible()
    expect(page.locator(".detail")).to_contain_text("1 deletion since")
    expect(page.locator(".notice", has_text="leaves out")).to_contain_text("/team/a/")
    click(page, "Live changes", "link")
    expect(page.locator(".card", has_text="0 changes received")).to_be_visible()
    expect(page.get_by_text("Live", exact=True)).to_be_visible()
    run_ctl(node, ROOT, "put", "/team/b/live", "1")
    expect(find_row(page, "/team/b/live")).to_contain_text("Created")
    assert list_clients(node, b"/team/a/") == []
    own = send(node.endpoint, "/ui/api/keyway/prefixes/own", {}, fetch_authorization(node.client, "team"))
    assert [rule["prefix"] for rule in own.json["prefixes"]] == [b64(b"/team/a/")]
    assert "prefixes" not in send(node.endpoint, "/ui/api/keyway/prefixes/own", {}).json


@pytest.mark.parametrize("user", ["root", "team"])
def test_closed_keys_are_marked_and_no_action_on_them_is_offered(page: Any, node: Any, user: str) -> None:
    page.goto(format_url(node, prefix="/team/b/"))
    log_in(page, user, user)
    expect(find_actions(page)).to_have_text(["New key", "Delete all"])
    page.goto(format_url(node, prefix="/team/"))
    expect(find_row(page, "a/")).to_contain_text("Closed")
    expect(find_actions(page)).to_have_text(["New key"])
    for tab in ("", "changes", "deleted", "rewind"):
        page.goto(format_url(node, prefix="/team/a/", tab=tab))
        expect(find_row(page, "item")).to_contain_text("Closed")
        expect(find_actions(page)).to_have_count(0)
    page.goto(format_url(node, prefix="/team/a/", tab="new"))
    expect(page.locator(".detail table, .detail form")).to_have_count(0)
    page.goto(format_url(node, find="item"))
    expect(page.locator("tbody tr")).to_have_text([re.compile("a/itemClosed"), re.compile("b/itemKey")])
    page.goto(format_url(node, "leases", id=f"{LEASE:x}"))
    expect(page.locator(".notice", has_text="cannot be revoked")).to_contain_text("/team/a/")
    expect(page.get_by_role("button", name="Revoke lease")).to_have_count(0)
    assert list_clients(node, b"/team/a/") == []


@pytest.mark.parametrize("user", ["root", "team"])
def test_an_open_key_follows_a_close_and_a_reopening(page: Any, node: Any, user: str) -> None:
    prefix = f"/team/b/{user}/"
    run_ctl(node, ROOT, "put", f"{prefix}key", "before")
    page.goto(format_url(node, key=f"{prefix}key"))
    log_in(page, user, user)
    detail = page.locator(".detail")
    expect(detail.get_by_text("Live", exact=True)).to_be_visible()
    run_ctl(node, ROOT, "prefix", "close", prefix)
    expect(detail).to_contain_text("was closed")
    expect(detail).not_to_contain_text("before")
    assert list_clients(node, prefix.encode()) == []
    run_ctl(node, ROOT, "prefix", "reopen", "--yes", prefix)
    run_ctl(node, ROOT, "put", f"{prefix}key", "after")
    expect(detail).to_contain_text("after")
    expect(detail).not_to_contain_text("closed")
