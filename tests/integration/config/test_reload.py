# SPDX-License-Identifier: Apache-2.0
"""SIGHUP reads the configuration file again. test_cluster_settings.py tests the commands."""

import signal
import socket
import subprocess

import pytest

from harness import paths
from harness.auto import wait_for_log
from harness.client import grpc
from harness.cluster import wait_until
from harness.settings import read_settings, read_values
from harness.versions import run_ctl

AUDIT = '[[observer]]\nplugin = "audit-file"\n'


@pytest.fixture
def node(make_cluster):
    """A member that has not started."""
    return make_cluster(1, start=False, of="keyway", tls="0").one


def reload(node, text):
    """Writes the file, sends SIGHUP, and returns the log of the reload."""
    start = len(node.log())
    node.config_path.write_text(text)
    node.signal(signal.SIGHUP)
    wait_until(
        "the reload ends",
        lambda: any(event in node.log()[start:] for event in ("config_reloaded", "config_reload_failed")),
    )
    return node.log()[start:]


def with_node_option(node, line):
    return node.config().replace("[node]\n", f"[node]\n{line}\n")


def list_pending(node):
    return read_settings(node)["members"][0].get("pending_restart", [])


def test_live_options_apply_and_other_changes_wait_until_they_are_reverted(node):
    node.start()
    text = with_node_option(node, 'log_level = "debug"').replace(node.cluster.token, "a-new-secret")
    text += '[limits]\nquota_bytes = "8GiB"\nrequest_bytes_max = "3MiB"\n[cache]\nbytes = "1GiB"\n'
    log = reload(node, text)
    assert "setting_changed name=limits.quota_bytes old=2GiB new=8GiB source=file" in log
    assert "restart_required name=cache.bytes old=256MiB new=1GiB" in log
    assert "restart_required name=cluster.token" in log
    assert "a-new-secret" not in log
    assert node.cluster.token not in log
    assert "setting_in_force" in log
    assert list_pending(node) == ["cluster.token", "cache.bytes"]
    assert node.client.status().dbSizeQuota == 8 << 30
    wait_until("the metric", lambda: node.metric("etcd_server_quota_backend_bytes") == 8 << 30)
    node.client.put(b"large", bytes(2500 << 10))

    log = reload(node, node.config())
    assert "setting_in_force" not in log
    assert "restart_required" not in log
    assert list_pending(node) == []
    with pytest.raises(grpc.RpcError, match="request is too large"):
        node.client.put(b"large", bytes(1600 << 10))


def test_the_debug_level_logs_requests_until_it_is_turned_off(node):
    node.start()
    reload(node, with_node_option(node, 'log_level = "debug"\nslow_request = "0s"'))
    node.client.put(b"key", b"a private value")
    wait_for_log(node, "request_finished kind=put")
    assert "a private value" not in node.log()

    reload(node, node.config())
    node.client.put(b"key", b"another value")
    node.stop()
    assert node.log().count("request_finished kind=put") == 1


def test_a_bad_file_changes_nothing(node):
    node.cluster.options["observers"] = [AUDIT]
    node.start()
    good = node.config() + '[limits]\nquota_bytes = "8GiB"\n'
    last_line = good.count("\n") + 1
    for text, error in [
        (good + "txn_ops_max = 0\n", f"keyway.toml:{last_line}:15: limits.txn_ops_max: expected an integer"),
        (good + "[oops\n", f"keyway.toml:{last_line}:"),
        (good.replace(AUDIT, AUDIT + 'log = ["wirtes"]\n'), "observer.log: expected"),
        (good + '[[metrics]]\nplugin = "absent"\n', "absent.so"),
        ("", "the section [node] is missing"),
    ]:
        reload(node, text)
        assert error in read_settings(node)["members"][0]["reload_error"]
        assert node.client.status().dbSizeQuota == 2 << 30

    reload(node, good.replace(AUDIT, AUDIT + 'log = ["reads"]\n'))
    assert "reload_error" not in read_settings(node)["members"][0]
    assert read_values(node, "audit-file.log") == {"a": ('["reads"]', "file")}
    node.client.get(b"key")
    audit_log = node.data_dir / "observer" / "audit.log"
    wait_until("the read is audited", lambda: '"key"' in audit_log.read_text())


def test_a_cluster_setting_overrides_the_flag_which_overrides_the_file(node):
    command = node.command
    node.command = lambda: [*command(), "--log-level=info"]
    node.start()
    log = reload(node, with_node_option(node, 'log_level = "error"'))
    assert "the flag --log-level overrides it" in log
    assert read_values(node, "node.log_level") == {"a": ("info", "flag")}

    run_ctl(node.endpoint, "settings", "set", "node.log_level", "debug")
    wait_for_log(node, "setting_in_force")
    run_ctl(node.endpoint, "settings", "set", "limits.txn_ops_max", "7")
    log = reload(node, node.config() + "[limits]\ntxn_ops_max = 9\n")
    assert "limits.txn_ops_max changed in the file, but a cluster setting overrides it" in log
    run_ctl(node.endpoint, "settings", "reset", "limits.txn_ops_max")
    assert read_values(node, "limits.txn_ops_max") == {"a": ("9", "file")}


def test_plugins_have_the_clusters_settings_before_clients_are_served(node, tmp_path):
    node.cluster.options["observers"] = [AUDIT, "[backup]", f'to = "{tmp_path}"']
    node.start()
    assert "wirtes" in run_ctl(node.endpoint, "settings", "set", "audit-file.log", '["wirtes"]', code=1)
    run_ctl(node.endpoint, "settings", "set", "audit-file.log", '["reads"]')
    run_ctl(node.endpoint, "settings", "set", "backup.keep", "500")
    node.stop()
    start = len(node.log())
    node.start()
    before_clients = node.log()[start:].partition("api_listening")[0]
    assert "name=audit-file.log" in before_clients
    assert "setting_changed name=backup.keep old=28 new=500 source=cluster" in before_clients


def test_the_service_manager_hears_of_a_reload(node):
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        name = f"keyway-reload-{node.client_port}"
        manager.settimeout(30)
        manager.bind(f"\0{name}")
        node.wrapper = ["env", f"NOTIFY_SOCKET=@{name}"]
        node.launch()
        assert manager.recv(4096).startswith(b"READY=1\n")
        node.signal(signal.SIGHUP)
        assert manager.recv(4096).startswith(b"RELOADING=1\nMONOTONIC_USEC=")
        assert manager.recv(4096) == b"READY=1"


def test_a_node_of_the_etcd_launcher_says_what_a_reload_does_not_read(make_cluster):
    node = make_cluster(1, start=False, of="drop-in", tls="0").one
    command = node.command
    node.command = lambda: [word for word in command() if not word.startswith("--log-level")]
    node.wrapper = ["env", "KEYWAY_IGNORE_CLUSTER_SETTINGS=true"]
    node.start()
    assert "cluster_settings_ignored" in node.log()
    node.signal(signal.SIGHUP)
    wait_for_log(node, "config_reloaded")
    wait_for_log(node, "--config-file need a restart")
    assert "restart_required" not in node.log()
    assert read_values(node, "node.log_level") == {"a": ("info", "default")}


def test_a_malformed_ignore_variable_is_refused():
    command = [paths.KEYWAYD, "--config", "keyway.toml"]
    environment = {"KEYWAY_IGNORE_CLUSTER_SETTINGS": "maybe"}
    ended = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=30, check=False)
    assert ended.returncode == 2
    assert 'expected true or false, got "maybe"' in ended.stderr
