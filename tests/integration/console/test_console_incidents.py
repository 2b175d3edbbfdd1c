# SPDX-License-Identifier: Apache-2.0
"""Handles incidents in headless Chromium: a runaway client, a deleted prefix, and the state of backups and sites."""

import concurrent.futures
import contextlib
import datetime
import re
import threading

import pytest

from harness import peers
from harness.browser import extend_config, format_url, launch_chromium
from harness.client import prefix_end, rpc
from harness.cluster import Cluster
from harness.console_api import CONSOLE, b64, send
from harness.pages import (
    MARKUP,
    SHOWN_MARKUP,
    click,
    confirm_by_typing,
    expect,
    find_row,
    open_checked_page,
    open_context,
)

pytestmark = pytest.mark.slow

DATE_AND_TIME = re.compile(r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d")


@pytest.fixture(scope="module")
def context(kind):
    if kind != "keyway":
        pytest.skip("etcd has no console")
    try:
        with launch_chromium() as browser:
            yield open_context(browser)
    except peers.Unavailable as reason:
        pytest.skip(str(reason))


@pytest.fixture(scope="module")
def node(context):
    with Cluster("keyway", 1, "console_incidents", tls="0", observers=CONSOLE) as cluster:
        (member,) = cluster
        extend_config(member, "[cluster]", 'site = "east"')
        extend_config(member, "[backup]", f'to = "{cluster.directory}/backups"', "continuous = true")
        cluster.start()
        yield member


@pytest.fixture
def page(context, node):
    with open_checked_page(context) as opened:
        yield opened


def delete_prefix(node, prefix):
    node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=prefix, range_end=prefix_end(prefix)))


def read_values(node, prefix):
    reply = node.client.KV.Range(rpc.RangeRequest(key=prefix, range_end=prefix_end(prefix)))
    return {kv.key: kv.value for kv in reply.kvs}


def list_limits(node):
    return send(node.endpoint, "/v3/keyway/limits/list", {}).json.get("limits", [])


@contextlib.contextmanager
def keep_writing(node, key):
    """The ranking of clients covers only the last few seconds."""
    done = threading.Event()

    def write():
        while not done.wait(0.02):
            node.client.put(key, b"v")

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        writer = pool.submit(write)
        try:
            yield
        finally:
            done.set()
    writer.result()


def test_a_heavy_prefix_is_found_limited_and_released(page, node):
    prefix = "/noisy/<b>\\/"
    page.goto(format_url(node, "clients"))
    with keep_writing(node, f"{prefix}key".encode()):
        click(page, "Limit: /noisy/<b>\\\\/")
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Requests per second").fill("50")
    dialog.get_by_label("Bytes per second").fill("lots")
    click(dialog, "Save")
    expect(dialog).to_contain_text("is not a size")
    dialog.get_by_label("Bytes per second").fill("2MiB")
    dialog.get_by_label("Expires").select_option(label="In an hour")
    click(dialog, "Save")
    expect(find_row(page, "prefix /noisy/")).to_contain_text("2 MiB")
    (first,) = list_limits(node)
    assert (first["requests_per_second"], first["bytes_per_second"]) == ("50", str(2 << 20))

    click(page, "Change: prefix /noisy/<b>\\\\/")
    dialog.get_by_label("Priority").select_option(label="Low")
    click(dialog, "Save")
    expect(find_row(page, "prefix /noisy/")).to_contain_text("Low")
    (second,) = list_limits(node)
    for field in ("selector", "bytes_per_second", "expires_ms"):
        assert second[field] == first[field]

    click(page, "Change: prefix /noisy/<b>\\\\/")
    dialog.get_by_label("Bytes per second").fill("2")
    click(dialog, "Save")
    expect(dialog).to_contain_text("2 is ambiguous")
    dialog.get_by_label("Bytes per second").fill("2MiB")
    dialog.get_by_label("Block these requests entirely").check()
    click(dialog, "Save")
    expect(dialog).to_contain_text("blocks the prefix for all clients")
    assert list_limits(node)[0]["bytes_per_second"] == first["bytes_per_second"]
    click(dialog, "Save anyway")
    expect(find_row(page, "prefix /noisy/")).to_contain_text("Blocked")

    click(page, "Remove: prefix /noisy/<b>\\\\/")
    click(dialog, "Remove limit")
    expect(page.get_by_text("No client is limited")).to_be_visible()
    assert list_limits(node) == []


def test_a_deleted_prefix_comes_back(page, node):
    values = {b"/undo/%03d" % number: b"%d" % number for number in range(250)}
    values[f"/undo/!{MARKUP}".encode()] = b"\xff"
    puts = [rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=value)) for key, value in values.items()]
    for start in range(0, len(puts), 100):
        node.client.KV.Txn(rpc.TxnRequest(success=puts[start : start + 100]))
    lease = node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=600)).ID
    node.client.KV.Put(rpc.PutRequest(key=b"/undo/leased", lease=lease))
    delete_prefix(node, b"/undo/")
    node.client.Lease.LeaseRevoke(rpc.LeaseRevokeRequest(ID=lease))
    node.client.put(b"/undo/newer", b"stays")

    page.goto(format_url(node, prefix="/undo/", tab="deleted"))
    expect(find_row(page, SHOWN_MARKUP)).to_contain_text(DATE_AND_TIME)
    page.get_by_role("link", name="Preview undo").click()
    expect(page.locator(".notice", has_text="lease has ended")).to_contain_text("/undo/leased")
    click(page, "Rewind")
    node.client.put(b"/undo/007", b"concurrent")
    revision = node.client.revision()
    click(page.get_by_role("dialog"), "Rewind 251 keys")

    expect(page.locator(".notice", has_text="changed after the preview")).to_contain_text("/undo/007")
    assert read_values(node, b"/undo/") == values | {b"/undo/007": b"concurrent", b"/undo/newer": b"stays"}
    assert (
        node.client.revision() - revision == 9
    )  # Six parts of the batch with the conflict, and three whole batches.


def test_a_rewind_spares_leased_keys_and_later_deletions(page, node):
    for name in (b"config", b"contested", b"leader", b"overtaken"):
        node.client.put(b"/held/" + name, b"old")
    revision = node.client.revision()
    lease = node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=600)).ID
    for key in (b"/held/leader", b"/held/lock"):
        node.client.KV.Put(rpc.PutRequest(key=key, value=b"held", lease=lease))
    for key in (b"/held/config", b"/held/contested", b"/held/overtaken"):
        delete_prefix(node, key)

    def write_and_delete(key):
        node.client.put(key, b"theirs")
        delete_prefix(node, key)

    def overtake(route):
        if b64(b"/held/overtaken") in route.request.post_data and "request_put" in route.request.post_data:
            write_and_delete(b"/held/overtaken")
        route.continue_()

    page.goto(format_url(node, prefix="/held/", tab="rewind", rev=revision))
    expect(page.locator(".notice", has_text="live lease").locator("li")).to_have_count(2)
    click(page, "Rewind")
    write_and_delete(b"/held/contested")
    page.route("**/kv/txn", overtake)
    click(page.get_by_role("dialog"), "Rewind 3 keys")

    conflicts = page.locator(".notice", has_text="changed after the preview").locator("li")
    expect(conflicts).to_have_text(["/held/contested", "/held/overtaken"])
    skipped = page.locator(".notice", has_text="were skipped, because they have a live lease").locator("li")
    expect(skipped).to_have_text(["/held/leader", "/held/lock"])

    page.goto(format_url(node, key="/held/leader", tab="history", rev=revision))
    click(page, "Restore this version")
    click(page.get_by_role("dialog"), "Restore")
    expect(page.get_by_role("dialog")).to_contain_text("live lease")
    expected = {b"/held/config": b"old", b"/held/leader": b"held", b"/held/lock": b"held"}
    assert read_values(node, b"/held/") == expected


def test_a_prefix_returns_to_a_time(page, node):
    node.client.put(b"/timed/changed", b"old")
    node.client.put(b"/timed/same", b"same")
    page.goto(format_url(node, key="/timed/same", tab="history"))
    expect(page.get_by_label("Versions")).to_contain_text(DATE_AND_TIME)
    time = datetime.datetime.now(datetime.UTC).isoformat(timespec="milliseconds")
    page.goto(format_url(node, prefix="/timed/", tab="rewind"))
    expect(page.get_by_text("Choose a time or a revision")).to_be_visible()
    node.client.put(b"/timed/changed", b"new")
    node.client.put(b"/timed/added", b"new")

    page.goto(format_url(node, prefix="/timed/", tab="rewind", time=time))
    expect(find_row(page, "/timed/added")).to_contain_text("Delete")
    click(page, "Rewind")
    confirm_by_typing(page, "/timed/", "Rewind 2 keys")
    expect(page.get_by_text("Nothing to rewind")).to_be_visible()
    assert read_values(node, b"/timed/") == {b"/timed/changed": b"old", b"/timed/same": b"same"}

    page.get_by_role("link", name="Preview its undo").click()
    expect(find_row(page, "/timed/added")).to_contain_text("Create")
    expect(find_row(page, "/timed/changed")).to_contain_text("Change")


def test_the_command_is_shown_where_the_console_cannot_rewind(page, node):
    node.client.put(b"/registry/pods/a b/web", b"{}")
    revision = node.client.revision()
    delete_prefix(node, b"/registry/")
    page.goto(format_url(node, prefix="/registry/pods/a b/", tab="rewind", rev=revision))
    command = f"keywayctl rewind --revision {revision} -- $'/registry/pods/a\\x20b/'"
    expect(page.locator(".notice code")).to_have_text(command)
    expect(page.get_by_role("button", name="Rewind")).to_have_count(0)

    node.client.KV.Compact(rpc.CompactionRequest(revision=revision + 1))
    click(page, "Preview")
    expect(page.locator(".notice code")).to_contain_text("--from FOLDER_OR_URL")


def test_a_quota_is_added_changed_and_removed(page, node):
    def list_quotas():
        quotas = send(node.endpoint, "/v3/keyway/quotas/list", {}).json.get("quotas", [])
        return [quota for quota in quotas if quota["prefix"] == b64(b"/tenant/<b>\xff/")]

    name = "quota of each child of /tenant/<b>\\xff/"
    page.goto(format_url(node, "usage", prefix=b"/tenant/<b>\xff/"))
    dialog = page.get_by_role("dialog")
    click(page, "Add a quota")
    dialog.get_by_label("Limit each child").check()
    click(dialog, "Save")
    expect(dialog).to_contain_text("Enter a number of keys, a size or both")
    dialog.get_by_label("Size").fill("8")
    click(dialog, "Save")
    expect(dialog).to_contain_text("8 is ambiguous")
    assert list_quotas() == []
    dialog.get_by_label("Size").fill("1.5 MiB")
    click(dialog, "Save")
    expect(find_row(page, "Each child")).to_contain_text("0 B of 1.5 MiB")

    click(page, "Add a quota")
    dialog.get_by_label("Limit each child").check()
    dialog.get_by_label("Keys", exact=True).fill("500")
    click(dialog, "Save")
    expect(dialog).to_contain_text("exists already")
    click(dialog, "Cancel")
    click(page, f"Change: {name}")
    dialog.get_by_label("Keys", exact=True).fill("500")
    click(dialog, "Save")
    expect(find_row(page, "Each child")).to_contain_text("0 of 500")
    (quota,) = list_quotas()
    assert (quota["each_child"], quota["keys_max"], quota["bytes_max"]) == (True, "500", str(3 << 19))

    click(page, f"Remove: {name}")
    click(dialog, "Remove quota")
    expect(page.get_by_text("No quota limits these keys")).to_be_visible()
    assert list_quotas() == []


def test_quotas_backups_and_sites_are_shown(page, node):
    node.client.put(b"/capped/a", b"v")
    assert send(node.endpoint, "/v3/keyway/quotas/set", {"prefix": b"/capped/", "keys_max": 4}).status == 200
    page.goto(format_url(node, "usage"))
    expect(find_row(page, "1 of 4")).to_contain_text("/capped/")
    page.goto(format_url(node, "maintenance"))
    expect(page.locator(".page-maintenance")).to_contain_text(
        f"every change is in the destination. The newest restorable revision is {node.client.revision():,}."
    )
    page.goto(format_url(node, "cluster"))
    expect(find_row(page, "Primary")).to_contain_text("east")
