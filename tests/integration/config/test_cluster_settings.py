# SPDX-License-Identifier: Apache-2.0
"""Cluster settings and reloads, as operators use them: `keywayctl settings`, `reload`, `doctor` and the unit."""

import json
import os
import re
import shlex
import subprocess
import tarfile

import pytest

from harness import paths, peers
from harness.client import grpc, rpc
from harness.cluster import add_member, wait_settled, wait_until
from harness.console_api import add_reader, log_in, require_login, send
from harness.ctl import ctl_at as ctl
from harness.doctor import wait_for_doctor
from harness.settings import read_settings, read_values
from harness.versions import run_ctl

QUOTA = "limits.quota_bytes"
ROOT = "--user=root:root"


@pytest.fixture
def start(make_cluster):
    def start_cluster(size, **options):
        cluster = make_cluster(size, of="keyway", tls="0", **options)
        wait_settled(cluster)
        return cluster

    return start_cluster


def wait_for_value(cluster, name, value, source):
    expected = {node.name: (value, source) for node in cluster}
    wait_until(f"{name} is {value}", lambda: read_values(cluster.one, name) == expected)


def append_to_file(node, *lines):
    node.config_path.write_text(node.config() + "\n".join(lines) + "\n")


def is_full(node):
    try:
        node.client.put(os.urandom(8).hex().encode(), os.urandom(256 << 10))
    except grpc.RpcError as error:
        if error.details() != "etcdserver: mvcc: database space exceeded":
            raise
        return True
    return False


def test_one_command_raises_a_full_quota_and_a_later_member_has_it(start):
    cluster = start(3, limits=["[limits]", 'quota_bytes = "2MiB"'])
    node, pids = cluster.followers()[0], cluster.pids
    wait_until("the quota is full", lambda: is_full(node))
    wait_until("the alarm", lambda: "NOSPACE" in ctl(node, "alarm", "list"))
    wait_for_doctor(node, "keywayctl settings set limits.quota_bytes")

    ctl(node, "settings", "set", QUOTA, "8GiB")
    wait_for_value(cluster, QUOTA, "8GiB", "cluster")
    ctl(node, "alarm", "disarm")

    wait_settled(cluster)  # Each member has then applied the end of the alarm.
    for member in cluster:
        assert not is_full(member)
        assert member.client.status().dbSizeQuota == 8 << 30
    assert cluster.pids == pids
    late = add_member(cluster, "d").start()
    wait_for_value(cluster, QUOTA, "8GiB", "cluster")
    assert late.client.status().dbSizeQuota == 8 << 30
    row = "limits.quota_bytes, 8GiB, cluster, all\n"
    wait_until("all members report", lambda: row in ctl(late, "settings", "list", "-w", "simple"))
    assert ctl(node, "alarm", "list") == ""


def test_limits_apply_at_once_and_bad_input_changes_nothing(start):
    node = start(1).one
    large = b"v" * (2560 << 10)
    with pytest.raises(grpc.RpcError):
        node.client.put(b"large", large)
    ctl(node, "settings", "set", "limits.request_bytes_max", '"3MiB"')
    wait_until("the limit is raised", lambda: node.client.put(b"large", large))
    assert "uses its own configuration" in ctl(node, "settings", "reset", "limits.request_bytes_max")
    with pytest.raises(grpc.RpcError):
        node.client.put(b"large", large)

    index = node.client.status().raftIndex
    for name, value in [
        (QUOTA, "lots"),
        (QUOTA, "-5"),
        (QUOTA, ""),
        ("cache.bytes", "1GiB"),
        ("no.such", "1"),
    ]:
        error = ctl(node, "settings", "set", name, value, code=1)
        assert name in error
        assert "rpc error" not in error
    assert "put -- before the name" in ctl(node, "settings", "set", QUOTA, "-x", code=1)
    assert QUOTA in ctl(node, "settings", "set", "--", QUOTA, "-x", code=1)
    assert "a name and one value" in ctl(node, "settings", "set", QUOTA, "8", "GiB", code=128)
    assert node.client.status().raftIndex == index

    listed = json.loads(ctl(node, "settings", "list", "-w", "json"))["settings"]
    assert not any(each.get("is_set") for each in listed)
    # Completion offers only the options that every node has, whatever its plugins.
    common = [each["name"] for each in listed if not each["name"].startswith(("transport.", "api-etcd."))]
    assert ctl(node, "__complete", "--", "settings", "set", "").split() == common


def test_only_root_changes_settings_and_the_audit_log_records_it(start):
    node = start(1, observers=["[[observer]]", 'plugin = "audit-file"']).one
    add_reader(node.client, "alice", b"/app/")
    require_login(node.client)
    for command in (["settings", "set", QUOTA, "1GiB"], ["settings", "reset", QUOTA], ["reload"]):
        assert "needs the role root" in ctl(node, "--user=alice:alice", *command, code=1)
    assert send(node.endpoint, "/v3/keyway/settings/list", {}).status == 400

    ctl(node, ROOT, "settings", "set", QUOTA, "8GiB")
    root = log_in(node.client, "root")
    change = {"name": "audit-file.log", "value": '["denied", "reads"]'}
    assert send(node.endpoint, "/v3/keyway/settings/set", change, root).status == 200

    row = 'audit-file.log, ["denied", "reads"], cluster, all'
    wait_until("the filter applies", lambda: row in ctl(node, ROOT, "settings", "list", "-w", "simple"))
    seen = read_settings(node, log_in(node.client, "alice"))["settings"]
    assert seen[QUOTA]["cluster_value"] == "8GiB"
    assert seen["audit-file.log"]["is_hidden"]
    assert not {"cluster_value", "value", "file_value"} & set(
        re.findall(r"'(\w+)':", str(seen["audit-file.log"]))
    )

    def find_record():
        lines = (node.data_dir / "observer" / "audit.log").read_text().splitlines()
        return [record for record in map(json.loads, lines) if record.get("value") == "8GiB"]

    (record,) = wait_until("the audit record", find_record)
    assert (record["user"], record["setting"]) == ("root", QUOTA)


def test_settings_survive_restarts_and_restores_and_can_be_ignored(start, make_cluster, label, tmp_path):
    node = start(1).one
    ctl(node, "settings", "set", QUOTA, "8GiB")
    ctl(node, "snapshot", "save", tmp_path / "backup.db")
    node.kill()
    node.start()
    assert node.client.status().dbSizeQuota == 8 << 30

    ctl(node, "support-bundle", tmp_path / "bundle.tar")
    with tarfile.open(tmp_path / "bundle.tar") as bundle:
        (name,) = [name for name in bundle.getnames() if name.endswith("/settings.json")]
        assert b'"cluster_value": "8GiB"' in bundle.extractfile(name).read()

    node.stop()
    node.wrapper = ["env", "KEYWAY_IGNORE_CLUSTER_SETTINGS=true"]
    node.start()
    assert node.client.status().dbSizeQuota == 0
    wait_for_doctor(node, "a ignores the cluster's settings")
    listed = ctl(node, "settings", "list", "-w", "simple")
    assert "limits.quota_bytes, 8GiB, cluster, none\nlimits.quota_bytes, 0, flag, all\n" in listed
    ctl(node, "settings", "reset", QUOTA)
    assert not read_settings(node)["settings"][QUOTA].get("is_set")

    restored = make_cluster(1, start=False, of="keyway", tls="0", name=f"{label}-restored").one
    restored.directory.mkdir(parents=True)
    append_to_file(restored)
    ctl(restored, "snapshot", "restore", tmp_path / "backup.db", "--config", restored.config_path)
    restored.start()
    assert read_values(restored, QUOTA) == {"a": ("8GiB", "cluster")}


@pytest.mark.slow
def test_reload_reports_each_member_and_both_commands_work_without_a_leader(start):
    a, b, c = start(3)
    append_to_file(a, "[limits]", "txn_ops_max = 7", "[cache]", 'bytes = "128MiB"')
    append_to_file(b, "[limits]", "txn_ops_max = 9", 'quota_bytes = "lots"')

    assert ctl(a, "reload") == (
        f"Reloaded {a.endpoint}.\n    Applied: limits.txn_ops_max\n    Waiting for a restart: cache.bytes\n"
        "    Warning: Clients expect 128 operations in a transaction. A limit of 7 refuses their larger transactions.\n"
        "Result: changed\n"
    )
    error = ctl(a, "reload", "--cluster", code=1)
    assert error.count("cannot reload") == 1
    assert b.endpoint in error
    assert "quota_bytes" in error
    assert ctl(c, "reload") == f"Reloaded {c.endpoint}. No option changed.\nResult: unchanged\n"
    values = {"a": ("7", "file"), "b": ("128", "default"), "c": ("128", "default")}
    wait_until("all members report", lambda: read_values(c, "limits.txn_ops_max") == values)

    def inspect():
        findings = send(c.endpoint, "/v3/keyway/cluster/inspect", {}).json["findings"]
        return "\n".join(f"{each['member']} {each['finding']}" for each in findings)

    for finding in (
        "a has changed options that wait for a restart: cache.bytes",
        "b failed to reload its configuration file",
        "cluster has members that differ in limits.txn_ops_max",
    ):
        wait_for_doctor(c, finding)
        wait_until(finding, lambda finding=finding: finding in inspect())

    b.kill()
    c.kill()
    wait_until("no leader", lambda: a.client.Maintenance.Status(rpc.StatusRequest()).leader == 0)
    listed = ctl(a, "settings", "list")
    assert re.search(r"limits.txn_ops_max +│ 7 +│ file +│ a ", listed)
    assert "b is not listed: unreachable" in listed
    append_to_file(a)
    (answer,) = json.loads(ctl(a, "reload", "-w", "json"))["endpoints"]
    assert answer["reload"]["applied"] == ["limits.txn_ops_max"]
    assert "pending_restart" not in answer["reload"]


def test_the_units_reload_command_applies_a_good_file_and_fails_on_a_bad_one(start):
    cluster = start(1)
    node = cluster.one
    unit = (paths.ROOT / "packaging/debian/keyway.service").read_text()
    (line,) = re.findall(r"(?m)^ExecReload=(.*)$", unit)
    line = line.replace("/usr/bin/keywayd", str(paths.KEYWAYD))
    command = shlex.split(line.replace("/etc/keyway/keyway.toml", str(node.config_path)))

    def reload():
        environment = {"MAINPID": str(node.pid)}
        return subprocess.run(
            command, env=environment, capture_output=True, text=True, timeout=60, check=False
        )

    append_to_file(node, "[limits]", 'quota_bytes = "lots"')
    failed = reload()
    assert failed.returncode != 0
    assert "quota_bytes" in failed.stderr

    append_to_file(node, "[limits]", 'quota_bytes = "4GiB"')
    done = reload()
    assert (done.returncode, done.stdout) == (0, "")
    wait_for_value(cluster, QUOTA, "4GiB", "file")


def test_etcd_is_named_as_the_cause_and_skipped_among_the_endpoints(start, make_cluster, need, label):
    need(peers.etcd)
    etcd = make_cluster(1, of="etcd", tls="0", name=f"{label}-etcd").one
    for command in (["settings", "list"], ["settings", "set", QUOTA, "8GiB"], ["reload"]):
        assert "the server is etcd or an older release" in ctl(etcd, *command, code=1)
    assert QUOTA in run_ctl(f"{etcd.endpoint},{start(1).one.endpoint}", "settings", "list")
