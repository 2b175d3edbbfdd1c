# SPDX-License-Identifier: Apache-2.0
"""Uses every page of the web console in headless Chromium, against one cluster of three members.

After each test, the fixture `page` checks that no script failed, that the content security policy was not violated, and
that no request left the page's origin.
"""

import base64
import json
import re
import subprocess

import pytest

from harness import paths, peers
from harness.browser import REMOTE_NAME, extend_config, format_url, launch_chromium, make_console_cluster
from harness.client import prefix_end, rpc
from harness.cluster import DIE_WITH_PARENT, add_member, wait_settled, wait_until
from harness.pages import (
    MARKUP,
    SHOWN_MARKUP,
    click,
    confirm_by_typing,
    expect,
    find_card,
    find_row,
    log_in,
    open_checked_page,
    open_context,
    tab_to,
)
from harness.sample_store import encode_secret, fill_store, put_all

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def browser(kind):
    if kind != "keyway":
        pytest.skip("etcd has no console")
    try:
        with launch_chromium() as launched:
            yield launched
    except peers.Unavailable as reason:
        pytest.skip(str(reason))


@pytest.fixture(scope="module")
def cluster(browser):
    """Member a logs slow requests and takes backups. Member c serves the console in read-only mode."""
    with make_console_cluster("console_pages") as made:
        a, _, c = made
        extend_config(a, "[node]", 'slow_request = "1ms"')
        backup = [f'to = "{made.directory}/backups"', 'members = "all"', 's3_access_key = "id"']
        extend_config(a, "[backup]", *backup, 's3_secret_key = "hidden-option"')
        extend_config(a, "[[api]]", f'host_names = ["{REMOTE_NAME}"]')
        extend_config(c, "[[http]]", "read_only = true")
        made.start()
        fill_store(a.client)
        yield made


@pytest.fixture
def node(cluster):
    return cluster.one


@pytest.fixture(scope="module")
def context(browser):
    return open_context(browser)


@pytest.fixture
def page(context, cluster):
    with open_checked_page(context) as opened:
        yield opened


def read(node, key):
    kvs = node.client.get(key).kvs
    return kvs[0] if kvs else None


def find_value(page):
    return page.locator(".code")


def find_editor(page):
    return page.get_by_role("textbox", name="Value", exact=True)


def wait_for_leader_row(page, cluster):
    """The leader may change at any time."""
    wait_until(
        "the page shows the leader",
        lambda: "Leader" in find_row(page, cluster.leader().client_url).text_content(),
    )


def control(node, *words):
    command = [paths.KEYWAYCTL, f"--endpoints={node.endpoint}", *words]
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout


def test_the_tree_counts_keys_and_pages_through_a_large_level(page, node):
    page.goto(f"{node.client_url}/ui/")
    expect(find_row(page, "/sessions/")).to_contain_text("1,250")
    sessions = page.get_by_role("treeitem", name="sessions/")
    expect(sessions).to_contain_text("1,250")
    sessions.click()
    names = sorted(f"{number * 2654435761 % 2**32:08x}" for number in range(1250))
    expect(page.get_by_role("treeitem", name=names[99])).to_be_attached()
    click(page, "Next 100", "treeitem")
    expect(page.get_by_role("treeitem", name=names[100])).to_be_attached()
    assert page.get_by_role("treeitem").count() < 130

    page.get_by_label("Name starts with").fill(names[-1][:6])
    page.keyboard.press("Enter")
    click(page, names[-1], "link")
    expect(find_value(page)).to_have_text("x" * 120)
    selected = page.get_by_role("treeitem", selected=True)
    expect(selected).to_have_text(names[-1])
    page.reload()
    expect(find_value(page)).to_have_text("x" * 120)
    expect(selected).to_be_in_viewport()
    click(page, "First 100", "treeitem")
    expect(page.get_by_role("treeitem", name=names[0])).to_be_attached()


def test_values_are_shown_in_their_format_and_kubernetes_objects_are_read_only(page, node):
    for key, label, text in [
        ("/config/checkout.json", "JSON", '  "timeout_ms": 4000,'),
        ("/config/gateway.yaml", "YAML", "listen: 8443"),
        ("/config/logo.png", "Binary", "89 50 4e 47"),
        ("/registry/configmaps/shop/settings", "Kubernetes, encrypted", "provider aescbc:v1"),
        ("/registry/pods/shop/web-0", "Kubernetes Pod", "restartPolicy: Always"),
    ]:
        page.goto(format_url(node, key=key))
        expect(page.locator(".facts")).to_contain_text(label)
        expect(page.locator(".value, .state")).to_contain_text([text])
        expect(page.get_by_role("link", name="Edit", exact=True)).to_have_count(
            0 if "Kubernetes" in label else 1
        )
    with page.expect_download() as download:
        click(page, "Download")
    assert download.value.path().read_bytes() == read(node, key.encode()).value
    page.goto(format_url(node, key=key, tab="edit"))
    expect(page.get_by_text("Use kubectl")).to_be_visible()
    page.goto(format_url(node, prefix="/"))
    click(page, "Delete all")
    expect(page.get_by_role("alert")).to_contain_text("Kubernetes objects")


def test_nothing_is_written_under_the_kubernetes_prefix(page, node):
    key = "/registry/pods/default/junk"
    page.goto(format_url(node, prefix="/life/", tab="new"))
    page.get_by_role("textbox", name="Key").fill(key)
    click(page, "Create key")
    expect(page.get_by_role("alert")).to_contain_text("may write under /registry/")
    assert read(node, key.encode()) is None

    put_all(node.client, [(key, b"first")])
    put_all(node.client, [(key, b"second")])
    for parameters in ({"prefix": "/registry/pods/", "tab": "new"}, {"key": key, "tab": "edit"}):
        page.goto(format_url(node, **parameters))
        expect(page.get_by_text("may write under /registry/")).to_be_visible()
    page.goto(format_url(node, key=key))
    click(page, "History", "link")
    page.get_by_role("button").filter(has_text="Version 1").click()
    expect(page.get_by_role("main")).to_contain_text("first")
    expect(page.locator(".button", has_text=re.compile("Edit|Restore"))).to_have_count(0)
    click(page, "Delete")
    click(page, "Delete key")
    expect(page.locator(".versions")).to_contain_text("Deleted")


def test_a_large_value_is_shown_in_portions(page, node):
    node.client.put(b"/large", b"\xff" * 1_000_000)
    page.goto(format_url(node, key="/large"))
    expect(page.locator(".line")).to_have_count(685)
    page.get_by_text("Show more").click()
    expect(page.locator(".line").nth(685)).to_contain_text(f"{685 * 16:06x}  ff ff")


def test_search_finds_keys_and_values_and_skips_secrets(page, node):
    node.client.put(b"/vault/searched", b"frozen until further notice")
    page.goto(format_url(node, find="GATEWAY"))
    expect(find_row(page, "/config/gateway.yaml").locator("mark")).to_have_text("gateway")
    page.get_by_label("Search in").select_option("values")
    page.get_by_role("searchbox").fill("frozen until")
    click(page, "Search")
    expect(find_row(page, "/config/motd")).to_be_visible()
    expect(page.get_by_text(re.compile("Found 1 in .* complete"))).to_be_visible()
    click(page, "Include them", "link")
    expect(find_row(page, "/vault/searched")).to_be_visible()
    assert "further notice" not in page.content()

    page.goto(format_url(node, find="/sessions/"))
    click(page, "Continue")
    expect(page.get_by_text(re.compile("Found 200 in .* More keys remain"))).to_be_visible()


def test_a_key_is_created_followed_live_deleted_and_restored(page, node):
    page.goto(format_url(node, prefix="/life/", tab="new"))
    page.get_by_role("textbox", name="Key").fill("/config/motd")
    find_editor(page).fill("first")
    click(page, "Create key")
    expect(page.get_by_role("alert")).to_contain_text("already exists")
    page.get_by_role("textbox", name="Key").fill("/life/key")
    click(page, "Create key")
    expect(find_value(page)).to_have_text("first")

    node.client.put(b"/life/key", b"second")
    expect(find_value(page)).to_have_text("second")
    click(page, "History", "link")
    expect(page.locator("del")).to_have_text("first")
    expect(page.locator("ins")).to_have_text("second")
    click(page, "Delete")
    click(page, "Delete key")
    expect(page.locator(".versions")).to_contain_text("Deleted")
    assert read(node, b"/life/key") is None

    page.goto(format_url(node, key="/life/key"))
    click(page, "Show history", "link")
    page.get_by_role("button").filter(has_text="Version 1").click()
    click(page, "Restore this version")
    click(page, "Restore")
    expect(page.locator(".versions")).to_contain_text("Current")
    assert read(node, b"/life/key").value == b"first"


def test_an_edit_that_conflicts_is_not_saved_until_the_user_overwrites(page, node):
    node.client.put(b"/edit/conflict", b"original")
    page.goto(format_url(node, key="/edit/conflict", tab="edit"))
    find_editor(page).fill("mine")
    node.client.put(b"/edit/conflict", b"theirs")
    click(page, "Save")
    expect(page.get_by_role("alert")).to_contain_text("Conflict")
    expect(page.locator("ins")).to_have_text("theirs")
    assert read(node, b"/edit/conflict").value == b"theirs"

    with page.expect_event("dialog") as question:
        page.once("dialog", lambda dialog: dialog.dismiss())
        click(page, "Cluster", "link")
    assert "unsaved" in question.value.message
    expect(find_editor(page)).to_have_value("mine")

    node.client.put(b"/edit/conflict", b"theirs again")
    click(page, "Overwrite with my value")
    expect(page.locator("ins")).to_have_text("theirs again")
    click(page, "Overwrite with my value")
    expect(find_value(page)).to_have_text("mine")
    assert read(node, b"/edit/conflict").value == b"mine"


def test_an_edit_keeps_the_other_bytes_and_the_lease(page, node):
    lease = node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=3600)).ID
    for number, value in enumerate(
        [b"\xef\xbb\xbfa\r\nb\r\n", b"\na\r\nb\rc\n", b"\xff\x00\\x41\xc3\xa9\xed\xb2\x80"]
    ):
        key = b"/edit/bytes\xff%d" % number
        node.client.KV.Put(rpc.PutRequest(key=key, value=value, lease=lease))
        page.goto(format_url(node, key=key, tab="edit"))
        find_editor(page).press("Control+End")
        page.keyboard.type("!")
        page.keyboard.press("Control+Enter")
        expect(page.get_by_role("link", name="Edit", exact=True)).to_be_visible()
        assert (read(node, key).value, read(node, key).lease) == (value + b"!", lease)


def test_deleting_a_prefix_needs_its_name_and_spares_keys_written_meanwhile(page, node):
    put_all(node.client, [("/doomed/a", b""), ("/doomed/b", b""), ("/doomed0", b"")])
    page.goto(format_url(node, prefix="/doomed/"))
    click(page, "Delete all")
    expect(page.get_by_role("dialog")).to_contain_text("/doomed/b")
    node.client.put(b"/doomed/c", b"")
    confirm_by_typing(page, "/doomed/", "Delete 2 keys")
    expect(page.get_by_role("alert")).to_contain_text("nothing was deleted")
    click(page, "Cancel")
    click(page, "Delete all")
    confirm_by_typing(page, "/doomed/", "Delete 3 keys")
    expect(page.get_by_text("No keys here")).to_be_visible()
    assert read(node, b"/doomed/a") is None and read(node, b"/doomed0")


def test_secrets_stay_masked_in_every_view(page, node):
    def assert_masked():
        expect(page.get_by_role("button", name="Reveal").last).to_be_visible()
        assert "hunter" not in page.content() and page.locator("textarea, .code").count() == 0

    first = node.client.put(b"/vault/key", b"hunter1").header.revision
    page.goto(format_url(node, key="/vault/key"))
    assert_masked()
    click(page, "Reveal")
    expect(find_value(page)).to_have_text("hunter1")
    node.client.put(b"/vault/key", b"hunter2")
    assert_masked()
    page.goto(format_url(node, key="/vault/key", tab="edit"))
    expect(page.get_by_role("link", name="History")).to_have_count(0)
    assert_masked()
    page.goto(format_url(node, key="/vault/key", tab="history", rev=first))
    click(page, "Whole value")
    assert_masked()
    click(page, "Restore this version")
    expect(page.get_by_role("dialog")).to_be_visible()
    assert_masked()

    page.goto(format_url(node, prefix="/vault/", tab="changes"))
    expect(page.get_by_text("Live", exact=True)).to_be_visible()
    node.client.put(b"/vault/key", b"hunter3")
    expect(find_row(page, "/vault/key")).to_contain_text("Updated")
    assert "hunter" not in page.content()

    node.client.put(b"/other-cluster/secrets/db", encode_secret("db", "hunter4"))
    page.goto(format_url(node, key="/other-cluster/secrets/db"))
    assert_masked()
    click(page, "Reveal")
    expect(find_value(page)).to_contain_text(base64.b64encode(b"hunter4").decode())


def test_hostile_keys_values_and_names_are_shown_as_text(page, node):
    names = {
        MARKUP.encode(): SHOWN_MARKUP,
        b"\xff\xfe": r"\xff\xfe",
        rb"\xff\xfe": r"\\xff\\xfe",
        b"a\x00\x1b[31m\n": r"a\x00\x1b[31m\n",
        "invoice\u202etxt.exe".encode(): r"invoice\u{202e}txt.exe",
        b"javascript:alert(1)#?&=%": "javascript:alert(1)#?&=%",
    }
    for name in names:
        node.client.put(b"/hostile/" + name, b"<svg onload=alert(1)>\x1b\xe2\x80\xae " + name.hex().encode())
    page.goto(format_url(node, prefix="/hostile/"))
    for name, shown in names.items():
        click(page, shown, "treeitem")
        expect(find_value(page)).to_have_text(r"<svg onload=alert(1)>\x1b\u{202e} " + name.hex())
    for view, parameters in [("keys", {"find": "<img"}), ("usage", {"prefix": "/hostile/"})]:
        page.goto(format_url(node, view, **parameters))
        expect(find_row(page, SHOWN_MARKUP)).to_be_visible()
        assert page.locator("main img, main script, main a:not([href^='#/'])").count() == 0

    node.client.Auth.RoleAdd(rpc.AuthRoleAddRequest(name=MARKUP))
    control(node, "user", "add", "eve\u202e<b>", "--no-password")
    page.goto(format_url(node, "access"))
    expect(find_row(page, SHOWN_MARKUP)).to_be_visible()
    expect(find_row(page, r"eve\u{202e}<b>")).to_be_visible()
    page.goto(format_url(node, "cluster", member=MARKUP))
    expect(page.get_by_text("No such member")).to_be_visible()


def test_every_page_can_be_used_with_the_keyboard(page, node):
    put_all(node.client, [("~keyboard/key", b"typed")])
    page.goto(format_url(node))
    expect(page.get_by_role("treeitem").last).to_contain_text("~keyboard/")
    tab_to(page.get_by_role("tree"))
    page.keyboard.press("End")
    page.keyboard.press("ArrowRight")
    expect(page.get_by_role("treeitem").last).to_have_text("key")
    page.keyboard.press("ArrowDown")
    page.keyboard.press("Enter")
    tab_to(page.get_by_role("button", name="Delete", exact=True))
    page.keyboard.press("Enter")
    expect(page.get_by_role("button", name="Cancel")).to_be_focused()
    page.keyboard.press("Escape")
    expect(page.get_by_role("button", name="Delete", exact=True)).to_be_focused()
    page.keyboard.press("/")
    page.keyboard.type("motd\n")
    expect(find_row(page, "/config/motd")).to_be_visible()

    for title, role, name in [
        ("Cluster", "link", "a"),
        ("Usage", "link", "Browse these keys"),
        ("Leases", "link", "/services/web/10.0.0.3"),
        ("Users and roles", "button", "Add user"),
        ("Settings", "button", "Reload file"),
        ("Maintenance", "button", "Defragment…"),
    ]:
        tab_to(page.get_by_label("Pages").get_by_role("link", name=title), "Shift+Tab")
        page.keyboard.press("Enter")
        expect(page.get_by_role("heading", level=1)).to_have_text(title)
        tab_to(page.get_by_role(role, name=name, exact=True))


def test_the_theme_is_remembered_and_narrow_pages_do_not_scroll_sideways(page, node):
    page.set_viewport_size({"width": 380, "height": 700})
    page.goto(format_url(node))
    expect(page.locator("body")).to_have_css("background-color", "rgb(246, 247, 249)")
    page.get_by_label("Theme").select_option("dark")
    page.reload()
    expect(page.locator("body")).to_have_css("background-color", "rgb(14, 17, 23)")
    for view in ("keys", "cluster", "usage", "leases", "maintenance"):
        page.goto(format_url(node, view))
        expect(page.locator(f".page-{view} table").first).to_be_visible()
        assert (
            page.evaluate(
                "Math.max(...[...document.querySelectorAll('html, main')].map((e) => e.scrollWidth))"
            )
            <= 380
        ), view
    page.evaluate("localStorage.clear()")


def test_the_cluster_page_shows_members_charts_alarms_and_plugins(page, cluster, node):
    page.goto(format_url(node, "cluster"))
    wait_for_leader_row(page, cluster)
    # A member keeps 32 slow requests, so this one must follow those that load the page.
    put_all(node.client, [(f"/slow/{number}", b"x" * 8000) for number in range(100)])
    expect(find_row(page, "/slow/0").first).to_contain_text("raft")
    expect(page.get_by_text("tolerates 1 failure")).to_be_visible()

    alarm = rpc.AlarmRequest(action="ACTIVATE", memberID=cluster.member_id(node), alarm="NOSPACE")
    node.client.Maintenance.Alarm(alarm)
    expect(page.get_by_role("alert")).to_contain_text("NOSPACE alarm on a")
    expect(find_card(page, "Errors").locator(".chart-legend")).to_contain_text(re.compile(r"server fault\d"))
    for title in ("Requests", "CPU", "Memory", "Connections", "Watches", "Store size"):
        expect(find_card(page, title).locator(".chart-legend")).to_contain_text(re.compile(r"a[\d<]"))
    click(page, "Disarm")
    click(page.get_by_role("dialog"), "Disarm")
    expect(page.get_by_role("dialog")).to_have_count(0)
    assert not node.client.Maintenance.Alarm(rpc.AlarmRequest()).alarms

    click(page, "a", "link")
    page.locator("summary", has_text="[backup]").click()
    expect(find_row(page, "s3_secret_key")).to_contain_text("***")
    assert "hidden-option" not in page.content()


def test_read_replicas_are_not_shown_as_failed_voters(page, node):
    def edit_report(route):
        report = route.fetch().json()
        others = [each for each in report["members"] if each["member"]["ID"] != report["leader"]]
        others[1].update(role="read replica")
        route.fulfill(json=report)

    page.route("**/cluster/inspect", edit_report)
    page.goto(format_url(node, "cluster"))
    expect(page.get_by_text("Read replica", exact=True)).to_be_visible()
    assert not re.search("Unreachable|no quorum", page.content())
    page.unroute_all(behavior="ignoreErrors")


def test_removing_a_member_needs_its_name(page, cluster, node):
    member_id = add_member(cluster, "d").member_id
    del cluster.nodes["d"]
    page.goto(format_url(node, "cluster", member=f"{member_id:016x}"))
    click(page, "Remove member")
    confirm_by_typing(page, f"{member_id:x}", "Remove member")
    expect(page.get_by_text("3 of 3")).to_be_visible()
    assert len(node.client.Cluster.MemberList(rpc.MemberListRequest(linearizable=True)).members) == 3


def test_usage_ranks_prefixes_by_size(page, node):
    put_all(node.client, [("/sized/small/a", b"x" * 102_400), ("/sized/large/a", b"x" * 307_200)])
    put_all(node.client, [("/sized/gone/a", b"x" * 614_400)])
    node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"/sized/gone/a"))
    page.goto(format_url(node, "usage"))
    click(page, "/sized/", "link")
    expect(page.locator("tbody tr")).to_have_text(
        [
            re.compile(row)
            for row in ("gone/.*0 B600 KiB60%", "large/.*300 KiB0 B30%", "small/.*100 KiB0 B10%")
        ]
    )


def test_a_lease_shows_its_keys_and_is_revoked(page, node):
    node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=0xABC, TTL=7200))
    node.client.KV.Put(rpc.PutRequest(key=b"/leased/key", lease=0xABC))
    page.goto(format_url(node, "leases"))
    expect(find_row(page, "/leased/key")).to_contain_text("2 h")
    click(page, "0000000000000abc", "link")
    click(page, "Revoke lease")
    expect(page.get_by_role("dialog")).to_contain_text("/leased/key")
    confirm_by_typing(page, "0000000000000abc", "Revoke lease")
    expect(page.get_by_role("heading", level=1)).to_have_text("Leases")
    assert read(node, b"/leased/key") is None


def test_maintenance_downloads_a_backup_compacts_and_defragments(page, node):
    node.client.put(b"/compacted", b"old")
    revision = node.client.put(b"/compacted", b"new").header.revision
    page.goto(format_url(node, "maintenance"))
    expect(find_row(page, "/backups")).to_contain_text(re.compile("OK.*/backups6 h"))
    click(page, "Download a backup")
    with page.expect_download() as download:
        click(page, "Download")
    status = control(node, "snapshot", "status", download.value.path(), "-w", "json")
    assert json.loads(status)["revision"] == revision

    page.get_by_label("Earlier revisions to keep").fill("0")
    click(page, "Compact…")
    confirm_by_typing(page, str(revision), "Compact")
    expect(page.get_by_text(f"Compacted to revision {revision}")).to_be_visible()
    click(page, "Defragment…")
    click(page, "Defragment")
    expect(page.get_by_text("Defragmentation finished")).to_be_visible()
    page.goto(format_url(node, key="/compacted", tab="history"))
    expect(page.get_by_text("Compaction has removed the older versions")).to_be_visible()


def test_read_only_mode_offers_no_changes(page, cluster):
    for view, parameters, text in [
        ("keys", {"key": "/config/motd"}, "Deployments are frozen"),
        ("keys", {"key": "/config/motd", "tab": "edit"}, "read-only mode, or"),
        ("keys", {"prefix": "/flags/"}, "Modified at revision"),
        ("maintenance", {}, "Oldest revision"),
    ]:
        page.goto(format_url(cluster.nodes["c"], view, **parameters))
        expect(page.get_by_role("main")).to_contain_text(text)
        actions = page.locator(".button", has_text=re.compile("Edit|Delete|New key|Save|Compact|Defragment"))
        expect(actions).to_have_count(0)


def test_keywayctl_console_needs_its_secret_which_leaves_the_address(page, node):
    command = [*DIE_WITH_PARENT, paths.KEYWAYCTL, f"--endpoints={node.endpoint}", "console"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as proxy:
        try:
            url = next(
                found[0] for line in proxy.stdout if (found := re.search(r"http://\S+#secret=\w+", line))
            )
            page.goto(url)
            click(page, "/flags/", "link")
            click(page, "dark-mode", "link")
            expect(page.get_by_text("Live", exact=True)).to_be_visible()
            assert "secret" not in page.url
            page.reload()
            expect(page.get_by_text("This console needs its secret")).to_be_visible()
        finally:
            proxy.terminate()


@pytest.fixture
def users(node):
    """Enables authentication. The user reader may read /config/ and nothing else."""
    for name in ("root", "reader"):
        control(node, "user", "add", f"{name}:{name}-password")
        control(node, "role", "add", name)
        control(node, "user", "grant-role", name, name)
    control(node, "role", "grant-permission", "reader", "read", "/config/", prefix_end(b"/config/").decode())
    control(node, "auth", "enable")
    yield
    control(node, "--user=root:root-password", "auth", "disable")
    for name in ("root", "reader"):
        control(node, "user", "delete", name)
        control(node, "role", "delete", name)


def test_a_user_who_may_read_one_prefix_sees_nothing_else(page, node, users):
    page.goto(format_url(node))
    log_in(page, "reader", "wrong")
    expect(page.get_by_role("alert")).to_contain_text("Authentication failed")
    assert "not encrypted" not in page.content()
    log_in(page, "reader", "reader-password")
    expect(page.locator("tbody tr")).to_have_text([re.compile("^/config/4")])
    expect(page.get_by_role("treeitem", name="motd")).to_be_visible()
    assert not re.search("sessions|registry|New key", page.content())

    click(page, "Live changes", "link")
    expect(page.get_by_text("Live", exact=True)).to_be_visible()
    for key, value in {
        "/flags/dark-mode": "Friday",
        "/config/motd": "Deployments are frozen until Friday.",
    }.items():
        control(node, "--user=root:root-password", "put", key, value)
    expect(page.locator("tbody tr")).to_have_text([re.compile("/config/motd")])

    for view, parameters, text in [
        ("keys", {"key": "/config/motd"}, "Read-only"),
        ("keys", {"key": "/flags/dark-mode"}, "No permission"),
        ("keys", {"find": "Friday"}, "Search keys and values"),
        ("keys", {"find": "Friday", "in": "values"}, "Found 1 in 4 keys"),
        ("usage", {}, "/config/"),
        ("leases", {}, "No permission"),
        ("access", {}, "keys under /config/"),
        ("maintenance", {}, "Only an administrator"),
    ]:
        page.goto(format_url(node, view, **parameters))
        expect(page.get_by_role("main")).to_contain_text(text)
        assert not re.search("sessions|registry|services", page.content())
    assert page.evaluate("localStorage.length + sessionStorage.length + document.cookie.length") == 0
    click(page, "Log out")
    expect(page.get_by_role("heading", name="Log in to Keyway")).to_be_visible()
    assert "/config/" not in page.content()


def test_a_token_logs_in_and_an_edit_survives_its_end(page, node, users):
    token = node.client.Auth.Authenticate(
        rpc.AuthenticateRequest(name="root", password="root-password")
    ).token
    page.goto(format_url(node, "access").replace("127.0.0.1", REMOTE_NAME))
    expect(page.get_by_text("This connection is not encrypted")).to_be_visible()
    click(page, "Use a token instead")
    page.get_by_label("Token").fill(token)
    page.keyboard.press("Enter")
    expect(find_row(page, "keys under /config/")).to_contain_text("reader")

    page.goto(format_url(node, key="/flags/new-search", tab="edit").replace("127.0.0.1", REMOTE_NAME))
    find_editor(page).fill("unsaved")
    for old, new in (("root-password", "other"), ("other", "root-password")):
        token = node.client.Auth.Authenticate(rpc.AuthenticateRequest(name="root", password=old)).token
        change = rpc.AuthUserChangePasswordRequest(name="root", password=new)
        node.client.Auth.UserChangePassword(change, metadata=[("token", token)])
    expect(page.get_by_text("Your session has expired")).to_be_visible()
    log_in(page, "root", "root-password")
    click(page, "Save")
    expect(find_value(page)).to_have_text("unsaved")


def test_open_pages_survive_the_loss_of_the_leader_and_of_their_own_member(page, cluster):
    leader = cluster.leader()
    serving, other = (node for node in cluster if node is not leader)
    serving.client.put(b"/failover", b"before")
    page.goto(format_url(serving, key="/failover"))
    expect(find_value(page)).to_have_text("before")
    try:
        leader.kill()
        wait_until("a write succeeds", lambda: other.client.put(b"/failover", b"after", timeout=2))
        expect(find_value(page)).to_have_text("after")
        click(page, "Cluster", "link")
        expect(find_row(page, leader.client_url)).to_contain_text("Unreachable")
        wait_for_leader_row(page, cluster)
        expect(page.get_by_label("Alarms and findings")).to_contain_text(
            f"Member {leader.name} does not answer"
        )

        page.go_back()
        expect(page.get_by_text("Live", exact=True)).to_be_visible()
        other.kill()
        expect(page.locator(".banner")).to_contain_text("The cluster has no leader")
        page.reload()
        expect(find_value(page)).to_have_text("after")
        expect(page.get_by_role("treeitem", name="failover")).to_be_visible()
        assert control(serving, "ls", "/failover", "--serializable").split()[-1] == "/failover"
        assert control(serving, "find", "failover", "--serializable") == "/failover\n"
        click(page, "Delete")
        click(page, "Delete key")
        expect(page.get_by_role("dialog")).to_contain_text("Nothing was changed, because there is no leader")
        click(page, "Cancel")
        serving.kill()
        expect(page.locator(".banner")).to_contain_text(f"{serving.endpoint} does not respond")
    finally:
        for node in cluster:
            if not node.alive():
                node.close_client()
                node.launch()
        wait_settled(cluster)
    leader.client.put(b"/failover", b"restarted")
    expect(find_value(page)).to_have_text("restarted")
    expect(page.locator(".banner")).to_be_empty()
