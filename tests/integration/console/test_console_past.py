# SPDX-License-Identifier: Apache-2.0
"""Diagnoses a cluster in headless Chromium: after an incident, with many findings, and without a quorum."""

import re
import time

import grpc
import pytest

from harness import peers
from harness.browser import format_url, launch_chromium, make_console_cluster
from harness.client import rpc
from harness.cluster import wait_until
from harness.console_api import add_reader, b64, require_login, send
from harness.console_api import log_in as fetch_authorization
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
    tab_to,
)

pytestmark = pytest.mark.slow

FLOODER = "batch<b>"
VERIFIED = {"name": "reads", "state": "verified", "promise": "Reads work."}
UNCHECKED = {"name": "backup", "state": "could_not_run", "promise": "Backups work.", "detail": "None yet."}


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
def cluster(context):
    with make_console_cluster("console_past") as made:
        made.start()
        add_reader(made.one.client, FLOODER, b"/jobs/")
        require_login(made.one.client)
        yield made


@pytest.fixture
def page(context, cluster):
    with open_checked_page(context) as opened:
        yield opened
        opened.unroute_all(behavior="ignoreErrors")


def open_as_root(page, node, view, **parameters):
    page.goto(format_url(node, view, **parameters))
    log_in(page, "root", "root")


def authorize(node, user):
    return wait_until(f"{user} logs in", lambda: fetch_authorization(node.client, user))


def find_leader(cluster):
    """Reads the metrics, which need no login."""

    def find():
        return next((node for node in cluster if node.alive() and node.metric("etcd_server_is_leader")), None)

    return wait_until("a member leads", find)


def make_metadata(node, user):
    return [("token", authorize(node, user)["Authorization"].removeprefix("Bearer "))]


def flood_until_recorded(node):
    """Floods with reads, whose speed does not depend on the disk."""
    root, metadata = authorize(node, "root"), make_metadata(node, FLOODER)

    def is_recorded():
        for _ in range(200):
            node.client.KV.Range(rpc.RangeRequest(key=b"/jobs/queue/1", serializable=True), metadata=metadata)
        users = send(node.endpoint, "/v3/keyway/top", {"since_ms": -3_600_000}, root).json.get("users", [])
        return users and users[0].get("name") == b64(FLOODER.encode())

    wait_until("the flood is recorded", is_recorded, interval=0.5)


def edit_responses(page, path, edit):
    def respond(route):
        body = route.fetch().json()
        edit(body)
        route.fulfill(json=body)

    page.route(f"**/api/keyway/{path}", respond)


def test_a_page_opened_afterwards_shows_the_killed_leader_and_the_flooding_client(page, cluster):
    leader = find_leader(cluster)
    serving = next(node for node in cluster if node is not leader)
    killed_ms = time.time() * 1000
    leader.kill()
    find_leader(cluster)
    leader.close_client()
    leader.launch()
    authorize(leader, "root")
    flood_until_recorded(serving)

    open_as_root(page, serving, "cluster")
    events = page.get_by_role("list", name="Events").get_by_role("listitem")
    crash = events.filter(has_text=re.compile(f"{leader.name}: started .* without a clean shutdown")).first
    loss = events.filter(has_text=f"lost the leader, member {leader.name}").first
    expect(crash).to_be_visible()
    lost_ms = loss.locator("time").evaluate("time => Date.parse(time.dateTime)")
    assert killed_ms <= lost_ms <= time.time() * 1000
    expect(find_card(page, "Requests").locator(".mark.bad").first).to_be_attached()
    incidents = page.get_by_role("list", name="Incidents")
    expect(incidents).to_contain_text(f"Member {leader.name} was down after a crash")
    expect(page.locator(".strip").nth(list(cluster).index(leader)).locator(".is-down").first).to_be_visible()
    clients = find_card(page, "Top clients")
    expect(clients.locator("tbody tr").first).to_contain_text(f"user {FLOODER}")
    expect(clients).to_contain_text("prefix /jobs/queue/")
    expect(find_row(page, leader.client_url).locator("[data-label=Uptime]")).to_have_text(re.compile(r"^\d"))

    tab_to(crash.get_by_role("link"))
    page.keyboard.press("Enter")
    expect(page).to_have_url(re.compile("from=.*&to="))
    expect(crash).to_be_visible()
    page.get_by_label("Period", exact=True).select_option("6h")
    expect(page).to_have_url(re.compile("last=6h$"))
    click(page, "All clients of this period", "link")
    expect(page.get_by_label("Period", exact=True)).to_have_value("6h")
    expect(find_card(page, "Users").locator("tbody tr").first).to_contain_text(FLOODER)


def test_a_period_is_dragged_typed_and_restored_from_the_url(page, cluster):
    open_as_root(
        page, cluster.one, "cluster", **{"from": "2020-01-01T00:00:00Z", "to": "2020-01-01T10:00:00Z"}
    )
    expect(find_card(page, "Events")).to_contain_text("No election, restart, alarm or change was recorded")
    expect(page.get_by_label("Period", exact=True)).to_have_value("current")
    expect(page.get_by_label("Alarms and findings")).to_be_visible()
    plot = find_card(page, "Requests").get_by_role("img")
    plot.drag_to(plot, source_position={"x": 60, "y": 40}, target_position={"x": 120, "y": 40})
    expect(page).to_have_url(re.compile("from=2020-01-01T0[1-4].*&to=2020-01-01T0[3-7]"))

    page.get_by_label("Period", exact=True).select_option("other")
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("From").fill("2021-06-15T12:00")
    click(dialog, "Show")
    expect(dialog).to_contain_text("must start before it ends")
    dialog.get_by_label("To", exact=True).fill("2021-06-15T13:00")
    click(dialog, "Show")
    expect(page.get_by_label("Period", exact=True)).to_contain_text(
        "2021-06-15 12:00:00 to 2021-06-15 13:00:00"
    )
    page.go_back()
    expect(page.get_by_label("Period", exact=True)).to_contain_text("2020-01-01")


def test_missing_records_are_explained(page, cluster):
    def drop_records(body):
        body["members"][0] = {"ID": "1", "name": "old", "error": MARKUP}

    edit_responses(page, "records", drop_records)
    open_as_root(page, cluster.one, "cluster")
    expect(page.locator(".past .notice")).to_contain_text(f"No record from old: {MARKUP}")
    expect(find_card(page, "Requests")).to_be_visible()

    page.route(
        "**/keyway/records",
        lambda route: route.fulfill(status=500, json={"code": 13, "message": "unreadable"}),
    )
    page.get_by_label("Period", exact=True).select_option("5m")
    expect(page.locator(".past .notice")).to_contain_text("Unreadable")
    expect(find_card(page, "Requests")).to_be_hidden()
    expect(find_card(page, "Members")).to_be_visible()


def test_ten_findings_leave_the_timeline_on_the_screen_and_only_verified_is_healthy(page, cluster):
    finding = {
        "finding": f"is slow {MARKUP} " * 5,
        "advice": "Run `keywayctl top`. Then wait. " * 20,
        "client": MARKUP,
    }
    finding |= {"severity": "critical", "since_ms": "1600000000000"}
    findings = [finding | {"member": f"m{number}", "name": f"cause_{number}"} for number in range(10)]
    shown = {"findings": findings, "checks": [VERIFIED, UNCHECKED]}
    edit_responses(page, "cluster/inspect", lambda body: body.update(shown))
    warning = {"name": "new", "level": "warn", "text": MARKUP, "members": ["a"]}
    edit_responses(
        page, "records", lambda body: body.update(events=[warning | {"time_ms": body["until_ms"]}])
    )
    page.set_viewport_size({"width": 1440, "height": 900})
    open_as_root(page, cluster.one, "cluster")
    card, badge = page.get_by_label("Alarms and findings"), page.locator(".sidebar .health")
    expect(card.locator("summary").first).to_contain_text(f"Client {SHOWN_MARKUP} · Run keywayctl top.")
    expect(card.locator("summary").first).to_contain_text("since 2020-09-1")
    expect(badge).to_have_text("Critical")
    incidents = page.get_by_role("list", name="Incidents")
    expect(incidents).to_contain_text(MARKUP)
    expect(incidents.get_by_role("listitem").first).to_be_in_viewport(ratio=1)

    for text in ("7 more", "Member m9", "1 not checked, 1 verified"):
        tab_to(card.locator("summary", has_text=text))
        page.keyboard.press("Enter")
    shown["findings"] = findings[1:]
    expect(card).to_contain_text("9 findings")
    expect(card.locator(".finding").last.get_by_text("cause_9")).to_be_visible()
    expect(card.get_by_text("None yet.")).to_be_visible()

    for checks, text in [
        ([VERIFIED, UNCHECKED], "Not verified"),
        ([VERIFIED], "Healthy"),
        ([], "Not verified"),
    ]:
        shown.update(findings=[], checks=checks)
        expect(badge).to_have_text(text)


def test_a_policy_s_denial_shows_its_reason_and_allowed_prefixes_open(page, cluster):
    def list_keys(route):
        if route.request.post_data_json.get("prefix") == b64(b"/app/"):
            return route.fulfill(json={"entries": [{"key": b64(b"/app/allowed"), "count": "1"}]})
        return route.fulfill(
            status=403, json={"code": 7, "message": "etcdserver: permission denied: ask security"}
        )

    page.route("**/keyway/keys/list", list_keys)
    open_as_root(page, cluster.one, "keys")
    expect(page.get_by_label("Selection")).to_contain_text(
        "An access policy denies this view. Permission denied: ask security."
    )
    page.get_by_label("Open a prefix that you may read").fill("/app/")
    page.keyboard.press("Enter")
    expect(page.get_by_role("treeitem")).to_have_text(["/", "app/", "allowed"])


def test_idle_watches_are_ranked_and_their_connection_is_closed(page, cluster):
    holder, serving, _ = cluster
    create = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"/jobs/idle"))
    stream = holder.client.Watch.Watch(
        iter([create] * 40), metadata=make_metadata(holder, FLOODER), timeout=300
    )
    assert all(next(stream).created for _ in range(40))

    open_as_root(page, serving, "clients")
    page.get_by_label("Rank by").select_option(label="Watches")
    expect(find_row(page, FLOODER).locator("[data-label=Watches]")).to_have_text("40")
    click(page, f"Disconnect: {FLOODER}")
    click(page.get_by_role("dialog"), "Close connections")
    with pytest.raises(grpc.RpcError) as ended:
        next(stream)
    assert ended.value.code() == grpc.StatusCode.UNAVAILABLE
    holder.close_client()


def test_a_password_logs_in_without_a_quorum_and_the_page_names_the_cause(page, cluster):
    serving, *others = cluster
    for node in others:
        node.kill()
    try:
        page.goto(format_url(serving, "cluster"))
        log_in(page, "root", "wrong")
        expect(page.get_by_role("alert")).to_contain_text("Authentication failed")
        log_in(page, "root", "root")
        findings = page.locator(".finding")
        expect(findings.first).to_contain_text("no_quorum")
        expect(findings.filter(has_text="member_down")).to_have_count(2)
        expect(page.locator(".sidebar .health")).to_have_text("No leader")
        expect(find_card(page, "Memory").locator(".chart-legend")).to_contain_text(re.compile(r"a\d"))
        expect(page.locator(".past .notice")).to_contain_text(re.compile("No record from [bc], [bc]: "))
    finally:
        for node in others:
            node.close_client()
            node.launch()
        for node in cluster:
            authorize(node, "root")
