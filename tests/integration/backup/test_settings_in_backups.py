# SPDX-License-Identifier: Apache-2.0
"""Cluster settings survive backups and every way of rebuilding a member from its data."""

import subprocess

import pytest

from harness import peers
from harness.auto import make_auto_cluster, wait_for_voters
from harness.cluster import wait_until
from harness.stored_data import unpack
from harness.versions import NEWEST_VERSION, read_settings, read_versions, run_ctl

SETTINGS = {"limits.quota_bytes": "8GiB", "limits.txn_ops_max": "7"}


@pytest.fixture
def node(make_cluster):
    """The quota has its final value only in the last change."""
    node = make_cluster(1, of="keyway").one
    node.client.put(b"key", b"value")
    run_ctl(node.endpoint, "settings", "set", "limits.quota_bytes", "3GiB")
    run_ctl(node.endpoint, "settings", "set", "limits.txn_ops_max", "7")
    return node


def raise_quota(node):
    run_ctl(node.endpoint, "settings", "set", "limits.quota_bytes", "8GiB")


def assert_in_force(node):
    node.start()
    assert node.client.get(b"key").kvs[0].value == b"value"
    wait_until("the quota applies", lambda: node.metric("etcd_server_quota_backend_bytes") == 8 << 30)
    assert read_settings(node.endpoint) == SETTINGS


@pytest.mark.parametrize("source", ["full", "incremental", "export"])
def test_a_restored_cluster_has_the_settings(node, source, make_cluster, label, tmp_path):
    files = [tmp_path / "last"]
    if source == "incremental":
        files.insert(0, tmp_path / "base")
        run_ctl(node.endpoint, "settings", "set", "node.slow_request", "1m")
        run_ctl(node.endpoint, "snapshot", "save", files[0])
        run_ctl(node.endpoint, "settings", "reset", "node.slow_request")
    raise_quota(node)
    if source == "export":
        node.kill()
        run_ctl(node.endpoint, "export", files[-1], "--data-dir", node.data_dir)
    else:
        run_ctl(node.endpoint, "snapshot", "save", files[-1], *(f"--base={base}" for base in files[:-1]))

    restored = make_cluster(1, of="keyway", start=False, name=f"{label}-restored").one
    restored.directory.mkdir(parents=True)
    restored.write_certificates()
    run_ctl(node.endpoint, "snapshot", "restore", *files, "--config", restored.command()[-1])

    assert_in_force(restored)


@pytest.mark.parametrize("way", ["recover", "force_new_cluster", "defrag"])
def test_a_rebuilt_member_has_the_settings(node, way):
    raise_quota(node)
    node.kill()
    if way == "recover":
        run_ctl(node.endpoint, "member", "recover", "--config", node.config_path, "--yes")
    elif way == "defrag":
        run_ctl(node.endpoint, "defrag", "--data-dir", node.data_dir)
    else:
        node.cluster_options = ["force_new_cluster = true"]

    assert_in_force(node)


@pytest.mark.slow
def test_an_automatic_cluster_from_an_older_backup_accepts_settings_at_once(make_cluster, tmp_path):
    unpack("format4/backups", tmp_path)
    options = [f'restore_from = ["{tmp_path / "full.db"}"]']
    cluster = make_auto_cluster(make_cluster, 3, cluster_options=options).start()
    wait_for_voters(*cluster)
    node = cluster.leader()

    wait_until("the finalization", lambda: read_versions(node.endpoint)["cluster_version"] == NEWEST_VERSION)

    raise_quota(node)
    wait_until("the quota applies", lambda: node.metric("etcd_server_quota_backend_bytes") == 8 << 30)


@pytest.mark.slow
def test_etcdutl_restores_a_backup_with_settings_and_keeps_them(node, need, make_cluster, label, tmp_path):
    raise_quota(node)
    run_ctl(node.endpoint, "snapshot", "save", tmp_path / "backup.db")
    restore = [need(peers.etcdutl), "snapshot", "restore", tmp_path / "backup.db"]
    subprocess.run([*restore, "--data-dir", tmp_path / "etcd"], check=True, capture_output=True, timeout=60)

    imported = make_cluster(1, of="keyway", start=False, name=f"{label}-imported").one
    imported.directory.mkdir(parents=True)
    imported.write_certificates()
    run_ctl(node.endpoint, "import", tmp_path / "etcd", "--config", imported.command()[-1])

    assert_in_force(imported)
