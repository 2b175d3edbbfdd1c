# SPDX-License-Identifier: Apache-2.0
"""Files and settings that are not in force, or differ between members."""

from harness import oidc
from harness.ctl import run_ctl
from harness.fault_matrix.row import Expected, Steps, row
from harness.fault_matrix.scene import Scene, add_lines, edit_config, restart
from harness.oidc_users import static_section
from harness.webhook import Service


@row("reload_failed")
def invalid_file(scene: Scene) -> Steps:
    node = scene.start(1).one
    add_lines(node, "[limits]", 'quota_bytes = "lots"')
    run_ctl(node, "reload", code=1)
    finding = yield Expected(node.name, "failed to reload its configuration file: .*quota_bytes")
    edit_config(node, None)
    scene.follow(finding, "reload")


@row("restart_pending")
def option_that_needs_a_restart(scene: Scene) -> Steps:
    node = scene.start(1).one
    add_lines(node, "[cache]", 'bytes = "128MiB"')
    scene.run_ctl("reload")
    finding = yield Expected(node.name, "wait for a restart: cache.bytes")
    scene.expect_advice(finding, "Restart the member")
    restart(node)


@row("settings_ignored")
def ignored_cluster_settings(scene: Scene) -> Steps:
    node = scene.start(1).one
    node.wrapper = ["env", "KEYWAY_IGNORE_CLUSTER_SETTINGS=true"]
    restart(node)
    finding = yield Expected(node.name, "ignores the cluster's settings")
    scene.expect_advice(finding, "KEYWAY_IGNORE_CLUSTER_SETTINGS")
    node.wrapper = []
    restart(node)


@row("setting_not_applied")
def setting_for_a_removed_issuer(scene: Scene) -> Steps:
    node = scene.make_cluster(1).one
    node.directory.mkdir()
    key = oidc.Key(node.directory, "key")
    add_lines(node, *static_section(node.directory, key))
    scene.start()
    scene.run_ctl("settings", "set", "auth-oidc.group_roles", '["dev=b"]')
    add_lines(node, *static_section(node.directory, key, issuer="https://other.invalid"))
    restart(node)
    finding = yield Expected(node.name, "cannot apply the setting former.auth-oidc.group_roles")
    scene.follow(finding, "settings reset former.auth-oidc.group_roles")


@row("settings_differ")
def files_that_differ(scene: Scene) -> Steps:
    node = scene.start(3).one
    add_lines(node, "[limits]", "txn_ops_max = 500")
    run_ctl(node, "reload")
    finding = yield Expected("cluster", r"differ in limits.txn_ops_max \(.*500: a\)")
    scene.follow(finding, "settings set limits.txn_ops_max", VALUE="500")


@row("versions_differ")
def other_api_version(scene: Scene) -> Steps:
    node = scene.start(3).one
    edit_config(
        node, lambda text: text.replace('plugin = "api-etcd"', 'plugin = "api-etcd"\netcd_version = "3.6.4"')
    )
    restart(node)
    yield Expected("cluster", r"differ in etcd's API \(3.6.4: a;")
    edit_config(node, None)
    restart(node)


@row("limits_unenforced")
def disabled_rate_limiter(scene: Scene) -> Steps:
    node = scene.start(1).one
    scene.run_ctl("limit", "set", "--prefix=/blue/", "--requests=100")
    add_lines(node, "[[admission]]", 'plugin = "rate-limit"', "enabled = false")
    restart(node)
    finding = yield Expected(node.name, "does not enforce the cluster's rate limits")
    scene.expect_advice(finding, "enable the plugin rate-limit")
    edit_config(node, None)
    restart(node)


@row("settings_differ")
def member_without_the_policy(scene: Scene) -> Steps:
    a, b, c = cluster = scene.make_cluster(3)
    policy = scene.enter_context(Service(lambda _: True)).make_section("admission", timeout="5s")
    add_lines(a, *policy)
    add_lines(b, *policy, "[index]", "checkpoint_after = 7")
    cluster.start()
    finding = yield Expected("cluster", r"differ in admission.webhook \(loaded: . .; not loaded: c\)")
    scene.wait_for_diagnosis(
        "the other difference is a note", lambda found: "index.checkpoint_after" in str(found.notes)
    )
    scene.expect_advice(finding, "restart")
    add_lines(c, *policy)
    restart(c)
