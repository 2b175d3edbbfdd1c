# SPDX-License-Identifier: Apache-2.0
"""Administers a cluster with authentication in headless Chromium: settings, users, roles, leases, and narrow windows."""

import re
import subprocess

import pytest

from harness import oidc, paths, peers
from harness.browser import extend_config, format_url, launch_chromium
from harness.client import rpc
from harness.cluster import DIE_WITH_PARENT, Cluster
from harness.console_api import CONSOLE, add_reader, require_login
from harness.pages import (
    MARKUP,
    SHOWN_MARKUP,
    click,
    confirm_by_typing,
    expect,
    find_row,
    log_in,
    open_checked_page,
    open_context,
    tab_to,
)

pytestmark = pytest.mark.slow

ISSUER = "https://issuer.test"
LONG = "long" * 18
LOCKOUT = "You may lock yourself out"
# Returns the visible elements that reach beyond the window, or that scroll or clip their content sideways.
FIND_OVERFLOW = """() => [...document.querySelectorAll("html, body *")]
  .filter((each) => each.checkVisibility() && !each.closest("thead, svg, .tree, input, select, textarea"))
  .filter((each) => each.getBoundingClientRect().right > innerWidth + 1 ||
    (getComputedStyle(each).overflowX !== "visible" && each.scrollWidth > each.clientWidth + 1))
  .map((each) => `${each.tagName}.${each.className}`)"""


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
def issuer_key(tmp_path_factory):
    return oidc.Key(tmp_path_factory.mktemp("issuer"), "first")


def fill_store(client):
    """Lease N lasts N hours. Lease 1 has no keys, and lease 2 has three."""
    client.put(b"/config/app.json", b'{"greeting": "hello", "url": "https://%s"}' % LONG.encode())
    client.put(f"/config/{LONG}".encode(), b"\xff" * 40)
    for number in range(1, 31):
        client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=number, TTL=3600 * number))
        keys = {1: [], 2: [b"/locks/a", b"/locks/b", b"/locks/\xff<b>"]}.get(number, [b"/jobs/%d" % number])
        for key in keys:
            client.KV.Put(rpc.PutRequest(key=key, lease=number))
    add_reader(client, "reader", b"/config/")
    add_reader(client, LONG, f"/{LONG}/".encode())
    require_login(client)


@pytest.fixture(scope="module")
def cluster(context, issuer_key, tmp_path_factory):
    """Member b serves a read-only console. Only member a logs slow requests and takes backups."""
    keys = tmp_path_factory.mktemp("keys") / "keys.json"
    keys.write_text(oidc.format_key_set(issuer_key))
    sso = oidc.make_section(ISSUER, jwks_file=keys, group_roles=["admins=root"], name_users=["ada=mapped"])
    with Cluster("keyway", 2, "console_admin", tls="0", observers=[*sso, *CONSOLE]) as made:
        a, b = made
        extend_config(a, "[node]", 'slow_request = "1ms"')
        extend_config(a, "[backup]", f'to = "{made.directory}/backups"', 'members = "all"')
        extend_config(b, "[[http]]", "read_only = true")
        made.start()
        fill_store(a.client)
        yield made


@pytest.fixture
def node(cluster):
    return cluster.nodes["a"]


@pytest.fixture
def page(context, cluster):
    with open_checked_page(context) as opened:
        yield opened


def authenticate(node, name, password):
    return node.client.Auth.Authenticate(rpc.AuthenticateRequest(name=name, password=password)).token


def call_as_root(node, method, **fields):
    request = getattr(rpc, f"Auth{method}Request")(**fields)
    return getattr(node.client.Auth, method)(
        request, metadata=[("token", authenticate(node, "root", "root"))]
    )


def add_administrator(node, name):
    call_as_root(node, "UserAdd", name=name, password=name)
    call_as_root(node, "UserGrantRole", user=name, role="root")


def open_as(page, node, name, view, **parameters):
    page.goto(format_url(node, view, **parameters))
    log_in(page, name, name)


def open_with_token(page, node, token, view):
    page.goto(format_url(node, view))
    click(page, "Use a token instead")
    page.get_by_label("Token").fill(token)
    page.keyboard.press("Enter")


def submit(page, action, fields=()):
    dialog = page.get_by_role("dialog")
    for label, text in dict(fields).items():
        dialog.get_by_label(label).fill(text)
    click(dialog, action)


def change_password(page, user, password):
    click(page, f"Change password: user {user}")
    expect(page.get_by_role("dialog")).to_contain_text("This is your own user")
    submit(page, "Change password", {"New password": password, "Repeat the password": password})
    expect(page.get_by_text("Password changed")).to_be_visible()


def test_a_setting_is_changed_and_reset_with_the_keyboard(page, node):
    open_as(page, node, "root", "settings")
    row = find_row(page, "node.slow_request")
    expect(row).to_contain_text("Members differ")
    expect(row).to_contain_text(re.compile("1ms.*File.*on a"))
    tab_to(page.get_by_role("button", name="Change: node.slow_request"))
    page.keyboard.press("Enter")
    page.keyboard.press("Control+a")
    page.keyboard.type("<b>soon\n")
    expect(page.get_by_role("dialog").get_by_role("alert")).to_contain_text("node.slow_request")
    expect(page.get_by_label("Value")).to_be_focused()
    page.keyboard.press("Control+a")
    page.keyboard.type("7s\n")
    expect(row.get_by_role("cell").nth(1)).to_have_text("7sCluster")
    expect(row).not_to_contain_text("Members differ")

    tab_to(page.get_by_role("button", name="Reset: node.slow_request"), "Shift+Tab")
    page.keyboard.press("Enter")
    expect(page.get_by_role("dialog")).to_contain_text("1ms on a")
    page.keyboard.press("Tab")
    page.keyboard.press("Enter")
    expect(row).to_contain_text(re.compile("1ms.*File.*on a"))


def test_a_reload_reports_a_bad_file_and_changes_that_wait_for_a_restart(page, node):
    original = node.config_path.read_text()
    open_as(page, node, "root", "settings")
    node.config_path.write_text(f"{original}\n[limits]\nquota_bytes = '<b>much'\n")
    click(page, "Reload file")
    submit(page, "Reload")
    expect(page.get_by_role("dialog").get_by_role("alert")).to_contain_text("quota_bytes")
    expect(page.get_by_role("main")).to_contain_text("Member a could not reload its file")

    changed = original.replace('election_timeout = "1000ms"', 'election_timeout = "2s"')
    node.config_path.write_text(f"{changed}\n[limits]\ntxn_ops_max = 77\n")
    submit(page, "Reload")
    expect(page.get_by_role("main")).to_contain_text("Applied: limits.txn_ops_max")
    expect(find_row(page, "limits.txn_ops_max")).to_contain_text(re.compile("77.*File.*on a"))
    expect(page.get_by_role("main")).to_contain_text("wait for a restart: raft.election_timeout")

    node.config_path.write_text(original)
    click(page, "Reload file")
    submit(page, "Reload")
    expect(page.get_by_role("dialog")).to_have_count(0)
    expect(page.get_by_role("main")).not_to_contain_text("has changes that wait")


def test_identity_rules_need_a_confirmation_and_can_end_the_session(page, node, issuer_key):
    name = "auth-oidc.group_roles"
    open_with_token(page, node, issuer_key.issue(ISSUER, sub="grace", groups=["admins"]), "settings")
    click(page, f"Change: {name}")
    expect(page.get_by_role("dialog")).to_contain_text(LOCKOUT)
    page.get_by_label("Value").fill('["<b>others\u202e=root"]')
    confirm_by_typing(page, name, "Save")
    expect(page.get_by_role("heading", name="Log in to Keyway")).to_be_visible()

    log_in(page, "root", "root")
    expect(find_row(page, name)).to_contain_text(re.compile(r"<b>others\\u.*202[eE].*=root"))
    click(page, f"Reset: {name}")
    confirm_by_typing(page, name, "Reset")
    expect(find_row(page, name)).to_contain_text("admins=root")


def test_users_and_roles_with_hostile_names_are_added_changed_and_deleted(page, node):
    user, shown_user = "eve\u202e<b> ", r"eve\u{202e}<b>\x20"
    open_as(page, node, "root", "access")
    click(page, "Add role")
    submit(page, "Add role", {"Name": "reader-0"})
    expect(page.get_by_role("alert")).to_contain_text("already exists")
    submit(page, "Add role", {"Name": MARKUP})
    for right, scope, fields in [
        ("READ", "all", {}),
        ("READWRITE", "prefix", {"Prefix": r"/p\xff"}),
        ("WRITE", "key", {"Key": r"\x00k\\"}),
        ("READ", "range", {"First key": "b", "End, not": "d"}),
    ]:
        click(page, f"Grant permission: role {SHOWN_MARKUP}")
        page.get_by_role("combobox", name="Access").select_option(right)
        page.get_by_role("combobox", name="Scope").select_option(scope)
        if scope == "range":
            submit(page, "Grant", fields | {"End, not": "a"})
            expect(page.get_by_role("alert")).to_contain_text("The range is empty")
        for label, text in fields.items():
            page.get_by_role("textbox", name=label).fill(text)
        submit(page, "Grant")
        expect(page.get_by_role("dialog")).to_have_count(0)

    def list_permissions():
        return {
            (each.permType, each.key, each.range_end)
            for each in call_as_root(node, "RoleGet", role=MARKUP).perm
        }

    kept = {(0, b"\0", b"\0"), (1, b"\0k\\", b""), (0, b"b", b"d")}
    assert list_permissions() == kept | {(2, b"/p\xff", b"/q")}
    click(page, rf"Revoke keys under /p\xff from role {SHOWN_MARKUP}")
    submit(page, "Revoke")
    expect(page.get_by_role("main")).not_to_contain_text(r"/p\xff")
    assert list_permissions() == kept

    click(page, "Add user")
    submit(page, "Add user", {"Name": user, "New password": "secret", "Repeat the password": "other"})
    expect(page.get_by_role("alert")).to_contain_text("passwords differ")
    submit(page, "Add user", {"Repeat the password": "secret"})
    click(page, f"Grant role: user {shown_user}")
    page.get_by_role("combobox", name="Role").select_option(label=SHOWN_MARKUP)
    submit(page, "Grant")
    expect(find_row(page, shown_user)).to_contain_text(SHOWN_MARKUP)
    assert authenticate(node, user, "secret")
    assert call_as_root(node, "UserGet", name=user).roles == [MARKUP]
    click(page, f"Revoke role {SHOWN_MARKUP} from user {shown_user}")
    expect(page.get_by_role("dialog")).not_to_contain_text(LOCKOUT)
    submit(page, "Revoke")
    expect(find_row(page, shown_user)).to_contain_text("None")

    for kind, shown in [("user", shown_user), ("role", SHOWN_MARKUP)]:
        click(page, f"Delete: {kind} {shown}")
        confirm_by_typing(page, shown, f"Delete {kind}")
        expect(find_row(page, shown)).to_have_count(0)
    assert user not in call_as_root(node, "UserList").users
    assert MARKUP not in call_as_root(node, "RoleList").roles
    expect(page.get_by_role("button", name="Delete: user root")).to_be_disabled()


def test_a_user_without_a_password_is_added_and_found_with_the_keyboard(page, node):
    open_as(page, node, "root", "access")
    tab_to(page.get_by_role("button", name="Add user"))
    page.keyboard.press("Enter")
    page.keyboard.type("CORP\\nancy")
    tab_to(page.get_by_role("checkbox"))
    page.keyboard.press("Space")
    tab_to(page.get_by_role("dialog").get_by_role("button", name="Add user"))
    page.keyboard.press("Enter")
    expect(find_row(page, "nancy")).to_be_visible()
    expect(page.get_by_role("button", name="Add user")).to_be_focused()
    tab_to(page.get_by_label("Filter by name"), "Shift+Tab")
    page.keyboard.type("corp")
    expect(page.locator("tbody td:first-child")).to_have_text(["CORP\\\\nancy"])
    assert "CORP\\nancy" in call_as_root(node, "UserList").users


def test_the_session_survives_a_new_password_and_ends_with_its_user(page, node):
    add_administrator(node, "leaver")
    open_as(page, node, "leaver", "access")
    change_password(page, "leaver", "renewed")
    assert authenticate(node, "leaver", "renewed")
    click(page, "Delete: user leaver")
    expect(page.get_by_role("dialog")).to_contain_text(LOCKOUT)
    confirm_by_typing(page, "leaver", "Delete user")
    expect(page.get_by_role("heading", name="Log in to Keyway")).to_be_visible()
    assert "leaver" not in call_as_root(node, "UserList").users


def test_keywayctl_console_survives_a_new_password_and_the_loss_of_root(page, node):
    add_administrator(node, "proxied")
    command = [
        *DIE_WITH_PARENT,
        paths.KEYWAYCTL,
        f"--endpoints={node.endpoint}",
        "--user=proxied:proxied",
        "console",
    ]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as proxy:
        try:
            page.goto(
                next(
                    found[0] for line in proxy.stdout if (found := re.search(r"http://\S+#secret=\w+", line))
                )
            )
            click(page, "Users and roles", "link")
            change_password(page, "proxied", "renewed")
            click(page, "Revoke role root from user proxied")
            expect(page.get_by_role("dialog")).to_contain_text("You are logged in as this user")
            confirm_by_typing(page, "proxied", "Revoke")
            expect(page.get_by_role("main")).to_contain_text("Only an administrator")
        finally:
            proxy.terminate()


def test_an_identity_is_warned_before_its_mapped_user_loses_root(page, node, issuer_key):
    add_administrator(node, "mapped")
    open_with_token(page, node, issuer_key.issue(ISSUER), "access")
    click(page, "Revoke role root from user mapped")
    expect(page.get_by_role("dialog")).to_contain_text(LOCKOUT)
    confirm_by_typing(page, "mapped", "Revoke")
    expect(page.get_by_role("main")).to_contain_text("Only an administrator")
    expect(page.get_by_role("main").get_by_role("button")).to_have_count(0)


@pytest.mark.parametrize(
    ("member", "user", "reason"), [("a", "reader", "Only an administrator"), ("b", "root", "read-only mode")]
)
def test_changes_are_not_offered_without_the_right(page, cluster, member, user, reason):
    open_as(page, cluster.nodes[member], user, "access")
    for title, text in [("Users and roles", "keys under /config/"), ("Settings", "limits.quota_bytes")]:
        click(page, title, "link")
        expect(page.get_by_role("main")).to_contain_text(text)
        expect(page.get_by_role("main")).to_contain_text(reason)
        expect(page.get_by_role("main").get_by_role("button")).to_have_count(0)
    assert ("admins=root" in page.content()) == (user == "root")


def test_leases_are_filtered_and_sorted_across_pages(page, node):
    def expect_leases(*numbers):
        expect(page.locator("tbody td:first-child")).to_have_text([f"{each:016x}" for each in numbers])

    open_as(page, node, "root", "leases", sort="constructor")
    expect_leases(*range(1, 26))
    order, text = page.get_by_label("Sort by"), page.get_by_label("ID or key contains")
    order.select_option(label="Expires last")
    expect_leases(*range(30, 5, -1))
    click(page, "Next", "link")
    expect_leases(5, 4, 3, 2, 1)
    text.fill("/JOBS/3")
    expect_leases(30, 3)
    assert page.url.endswith("#/leases?filter=/JOBS/3&sort=-remaining")
    text.fill(r"\xff<b>")
    expect(find_row(page, r"/locks/\xff<b>")).to_contain_text("and 2 more")
    text.fill("001d")
    expect_leases(29)
    text.fill("\\")
    expect(page.get_by_text("No lease matches")).to_be_visible()
    text.fill("")
    order.select_option(label="Most keys")
    expect_leases(*range(2, 27))
    page.get_by_label("Show").select_option(label="Without keys")
    expect_leases(1)
    click(page, f"{1:016x}", "link")
    expect(page.get_by_text("No key uses this lease")).to_be_visible()
    page.go_back()
    expect_leases(1)


def test_a_member_without_a_backup_of_its_own_is_not_shown_as_ok(page, node):
    def give_b_a_schedule(route):
        report = route.fetch().json()
        b = next(each for each in report["members"] if each["member"]["name"] == "b")
        b["plugins"] = [{"id": "backup", "options": [{"key": "to", "values": ["/standby"]}]}]
        route.fulfill(json=report)

    page.route("**/cluster/inspect", give_b_a_schedule)
    open_as(page, node, "root", "maintenance")
    expect(find_row(page, "/backups")).to_contain_text("OK")
    expect(find_row(page, "/standby")).to_contain_text("Standby")
    page.unroute_all(behavior="ignoreErrors")


def test_nothing_overflows_at_390_pixels(page, node):
    page.set_viewport_size({"width": 390, "height": 667})
    open_as(page, node, "root", "keys", key="/config/app.json")
    expect(page.locator(".line", has_text="greeting")).to_be_in_viewport()
    for view, parameters, text in [
        ("keys", {"key": "/config/app.json"}, "greeting"),
        ("keys", {"key": "/config/app.json", "tab": "history"}, "greeting"),
        ("keys", {"key": f"/config/{LONG}"}, "ff ff"),
        ("keys", {"prefix": "/config/"}, "Modified at revision"),
        ("keys", {"find": "long"}, "Match in"),
        ("cluster", {}, "Quota used"),
        ("cluster", {"last": "5m"}, "All clients of this period"),
        ("usage", {"prefix": "/config/"}, "app.json"),
        ("leases", {}, "Remaining"),
        ("keys", {"prefix": "/config/", "tab": "rewind", "rev": 1}, "Keys to delete"),
        ("keys", {"prefix": "/config/", "tab": "deleted"}, "since the last compaction"),
        ("clients", {}, "No client is limited"),
        ("clients", {"last": "1h"}, "on average"),
        ("clients", {"sort": "CONNECTIONS"}, "Logins/s"),
        ("maintenance", {}, "Last success"),
        ("settings", {}, "limits.quota_bytes"),
        ("access", {}, "keys under /config/"),
    ]:
        page.goto(format_url(node, view, **parameters))
        expect(page.locator(f".page-{view}")).to_contain_text(text)
        assert page.evaluate(FIND_OVERFLOW) == [], (view, parameters)
    for action in (f"Grant role: user {LONG}", f"Delete: role {LONG}-0", "Grant permission: role reader-0"):
        click(page, action)
        expect(page.get_by_role("dialog")).to_be_visible()
        assert page.evaluate(FIND_OVERFLOW) == [], action
        page.keyboard.press("Escape")
