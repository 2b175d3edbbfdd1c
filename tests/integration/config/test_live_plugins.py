# SPDX-License-Identifier: Apache-2.0
"""The live options of the shipped plugins: the backup schedule, the audit filter, OIDC rules and the request limit."""

import json
import signal

import pytest

from harness import oidc, paths
from harness.backup_schedule import list_backups, section
from harness.client import grpc, rpc
from harness.cluster import wait_until
from harness.oidc_users import (
    DENIED,
    STATIC,
    enable_auth,
    outcome,
    put,
    static_section,
)
from harness.versions import run_ctl

pytestmark = pytest.mark.usefixtures("keyway_only")


@pytest.fixture
def key(tmp_path):
    return oidc.Key(tmp_path, "first")


def set_setting(node, name, value, *flags, code=0):
    return run_ctl(node.endpoint, *flags, "settings", "set", name, value, code=code)


def test_the_backup_schedule_and_retention_change(make_cluster, tmp_path):
    to = tmp_path / "backups"
    node = make_cluster(1, tls="0", observers=section(to, every="24h", keep=100)).one

    (first,) = wait_until("the first backup", lambda: list_backups(to))
    set_setting(node, "backup.every", "1s")
    wait_until("a backup on the new schedule", lambda: len(list_backups(to)) > 1)
    assert first in list_backups(to) and "backup_retention_shortened" in node.log()
    set_setting(node, "backup.keep", "1")
    wait_until("older backups are deleted", lambda: first not in list_backups(to))

    for name in ("backup.s3_secret_key", "backup.to"):
        assert name in set_setting(node, name, "x", code=1)


def test_every_change_of_the_audit_filter_is_recorded(make_cluster):
    node = make_cluster(
        1, tls="0", observers=["[[observer]]", 'plugin = "audit-file"', 'log = ["writes"]']
    ).one

    def find(kind):
        text = (node.data_dir / "observer/audit.log").read_text()
        lines = [json.loads(line) for line in text.split("\n")[:-1]]
        return [line for line in lines if line["kind"] == kind]

    node.client.put(b"before", b"1")
    wait_until("the first write is recorded", lambda: find("put"))
    node.config_path.write_text(node.config().replace('log = ["writes"]', "log = []"))
    node.signal(signal.SIGHUP)
    wait_until("the reload is recorded", lambda: find("audit_filter_changed"))
    node.client.put(b"unlogged", b"1")
    assert "wirtes" in set_setting(node, "audit-file.log", '["wirtes"]', code=1)
    wait_until("the refusal is recorded", lambda: find("setting_set"))
    set_setting(node, "audit-file.log", '["writes", "reads"]')
    wait_until("the setting is applied", lambda: len(find("audit_filter_changed")) == 2)
    node.client.put(b"after", b"1")
    wait_until("the last write is recorded", lambda: ["after"] in [line["writes"] for line in find("put")])

    changes = [(line["old"], line["new"]) for line in find("audit_filter_changed")]
    assert changes == [(["writes"], []), ([], ["reads", "writes"])]
    assert [line["writes"] for line in find("put")] == [["before"], ["after"]]
    assert [(line["setting"], line["code"], line.get("value")) for line in find("setting_set")] == [
        ("audit-file.log", "INVALID_ARGUMENT", None),
        ("audit-file.log", "OK", '["writes", "reads"]'),
    ]


def open_watch(node, token, watched):
    create = [rpc.WatchRequest(create_request={"key": watched})]
    watch = node.client.Watch.Watch(iter(create), metadata=[("token", token)], timeout=60 * paths.SLOWNESS)
    assert not next(watch).canceled
    return watch


def test_new_oidc_rules_reach_cached_tokens_and_open_watches(make_cluster, key, tmp_path):
    cluster = make_cluster(1, start=False, tls="0")
    lines = [*cluster.one.auth_section(), *static_section(tmp_path, key, group_roles=["dev=a", "ops=b"])]
    cluster.one.auth_section = lambda: lines
    node = enable_auth(cluster.start().one)
    dev, ops = key.issue(STATIC, sub="ada", team="x"), key.issue(STATIC, sub="eve", groups=["ops"])
    dev_watch, ops_watch = open_watch(node, dev, b"a1"), open_watch(node, ops, b"b1")

    set_setting(node, "auth-oidc.group_roles", '["dev=b", "ops=b"]', "--user=root:secret")

    with pytest.raises(grpc.RpcError) as ended:
        next(dev_watch)
    assert ended.value.code() == grpc.StatusCode.UNAUTHENTICATED
    assert [put(node, dev, b"a1"), put(node, dev, b"b1")] == [DENIED, "OK"]
    assert next(ops_watch).events[0].kv.key == b"b1"  # Its roles are the same.

    set_setting(node, "auth-oidc.required_claims", '["team=x"]', "--user=root:secret")

    with pytest.raises(grpc.RpcError) as ended:
        next(ops_watch)
    assert ended.value.code() == grpc.StatusCode.UNAUTHENTICATED
    assert "team" in put(node, ops, b"b1")
    assert put(node, dev, b"b1") == "OK"
    for name in ("auth-oidc.issuer", "auth-oidc.jwks_file", "auth-oidc.bearer_token_file"):
        assert name in set_setting(node, name, "x", "--user=root:secret", code=1)


def restart_with_sections(node, sections):
    node.stop()
    node.auth_section = lambda: sections
    starts = node.log().count("ready to serve")
    node.launch()
    wait_until("the node is ready", lambda: node.log().count("ready to serve") > starts)


def test_oidc_rules_follow_their_issuer(make_cluster, key, tmp_path):
    cluster = make_cluster(1, start=False, tls="0")
    base, partner = cluster.one.auth_section(), "https://partner.example.com"
    first = static_section(tmp_path, key, group_roles=["dev=b"])
    second = static_section(tmp_path, key, issuer=partner, group_roles=["dev=b"])
    cluster.one.auth_section = lambda: [*base, *first, *second]
    node = enable_auth(cluster.start().one)
    set_setting(node, "auth-oidc.group_roles", '["dev=a"]', "--user=root:secret")
    set_setting(node, "auth-oidc-2.group_roles", '["ops=b"]', "--user=root:secret")
    revoked, kept = key.issue(partner), key.issue(partner, groups=["ops"])

    for sections in ([*second, *first], second):
        restart_with_sections(node, [*base, *sections])
        wait_until("the issuer's setting applies", lambda: put(node, kept, b"b1") == "OK")
        assert "no rule" in put(node, revoked, b"b1")
        assert put(node, kept, b"a1") == DENIED

    set_setting(node, "auth-oidc.group_roles", '["ops=a"]', "--user=root:secret")
    wait_until("the new value applies", lambda: put(node, kept, b"a1") == "OK")
    run_ctl(node.endpoint, "--user=root:secret", "settings", "reset", "auth-oidc.group_roles")
    wait_until("the file's rules apply", lambda: put(node, revoked, b"b1") == "OK")

    # Neither command has touched the setting of the other issuer.
    restart_with_sections(node, [*base, *first])
    wait_until("the other setting applies", lambda: put(node, key.issue(STATIC), b"a1") == "OK")


@pytest.mark.parametrize("remedy", [["reset"], ["set", '["dev=b"]']])
def test_a_renamed_issuer_admits_nobody_until_its_setting_is_renewed(make_cluster, key, tmp_path, remedy):
    cluster = make_cluster(1, start=False, tls="0")
    base, renamed = cluster.one.auth_section(), "https://renamed.example.com"
    cluster.one.auth_section = lambda: [*base, *static_section(tmp_path, key, group_roles=["dev=b"])]
    node = enable_auth(cluster.start().one)
    set_setting(node, "auth-oidc.group_roles", '["ops=b"]', "--user=root:secret")

    restart_with_sections(
        node, [*base, *static_section(tmp_path, key, issuer=renamed, group_roles=["dev=b"])]
    )

    def is_suspended():
        result = put(node, key.issue(renamed), b"b1")
        assert result != "OK"
        return "cannot apply a cluster setting" in result

    wait_until("the refusal", is_suspended, interval=0.002)
    listed = run_ctl(node.endpoint, "--user=root:secret", "settings", "list")
    assert "former.auth-oidc.group_roles" in listed and "refuses" in listed
    run_ctl(node.endpoint, "--user=root:secret", "settings", remedy[0], "auth-oidc.group_roles", *remedy[1:])
    wait_until("the issuer is accepted", lambda: put(node, key.issue(renamed), b"b1") == "OK")


def test_refusals_leak_no_secret_and_no_control_character(make_cluster):
    node = make_cluster(1, tls="0", observers=["[[observer]]", 'plugin = "audit-file"']).one
    log = node.data_dir / "observer/audit.log"
    set_setting(node, "cluster.token=SECRET", "x", code=1)
    wait_until("the refusal is recorded", lambda: '"cluster.token"' in log.read_text())
    assert "SECRET" not in log.read_text()
    refusal = set_setting(node, "audit-file.log", '["\\u001b[2J\\u009b"]', code=1)
    assert "\x1b" not in refusal and "\x9b" not in refusal


def test_the_client_port_follows_the_request_limit(make_cluster):
    node = make_cluster(1, tls="0").one
    value = bytes(2500 << 10)
    assert "larger than max" in outcome(node.client.put, b"k", value)

    set_setting(node, "limits.request_bytes_max", "3MiB")
    wait_until("the large write is accepted", lambda: outcome(node.client.put, b"k", value) == "OK")

    set_setting(node, "limits.request_bytes_max", "1KiB")
    wait_until(
        "the port refuses to read it", lambda: "larger than max" in outcome(node.client.put, b"k", value)
    )
