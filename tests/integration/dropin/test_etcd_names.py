# SPDX-License-Identifier: Apache-2.0
"""Under the names etcdctl and etcdutl, keywayctl prints and refuses what those tools do."""

import os
import pty
import subprocess

import pytest

from harness import paths
from harness.background import link_keywayctl


def run(tool, *arguments, stderr=subprocess.PIPE):
    return subprocess.run([tool, *arguments], stdout=subprocess.PIPE, stderr=stderr, text=True, timeout=60)


def test_etcds_tools_ignore_an_invalid_duration_in_the_environment(make_cluster, tmp_path, monkeypatch):
    node = make_cluster(1, tls="0").one
    monkeypatch.setenv("ETCDCTL_DIAL_TIMEOUT", "3")
    assert (
        run(link_keywayctl(tmp_path, "etcdctl"), f"--endpoints={node.endpoint}", "get", "k").returncode == 0
    )


@pytest.mark.parametrize("command", ["status", "restore"])
def test_etcdutl_exits_with_1_for_a_missing_backup(tmp_path, command):
    done = run(link_keywayctl(tmp_path, "etcdutl"), "snapshot", command, tmp_path / "missing")
    assert done.returncode == 1
    assert f"{tmp_path}/missing: No such file or directory" in done.stderr


def test_empty_flag_values_are_refused_unless_keywayctl_has_always_ignored_them(make_cluster, tmp_path):
    node = make_cluster(1, tls="0").one
    etcdctl = link_keywayctl(tmp_path, "etcdctl")
    codes = {"--lease=": 128, "--prev-kv=": 1, "--dial-timeout=": 1, "--max-request-bytes=": 1}
    for tool in (paths.KEYWAYCTL, etcdctl):
        for flag, code in codes.items():
            assert run(tool, f"--endpoints={node.endpoint}", "put", "k", "v", flag).returncode == code, flag
    for flag, code in {"--cert=": 128, "--key=": 128, "--cacert=": 128, "--write-out=": 4}.items():
        assert run(etcdctl, f"--endpoints={node.endpoint}", "put", "k", "v", flag).returncode == code, flag
        assert run(paths.KEYWAYCTL, f"--endpoints={node.endpoint}", "get", "k", flag).returncode == 0, flag
    assert node.client.revision() == 1


@pytest.mark.parametrize(
    ("name", "arguments", "code", "error"),
    [
        ("etcdctl", "put k v --lease=0x10", 128, "bad lease ID"),
        ("etcdctl", "get k --command-timeout=5", 1, "invalid duration"),
        ("etcdctl", "get k --sort-by=MOD", 4, "bad sort target"),
        ("etcdctl", "get k --key=key.pem", 128, "must both be present"),
        ("etcdctl", "make-mirror --max-txn-ops=-1 127.0.0.1:1", 1, "invalid syntax"),
        ("etcdctl", "member add b --peer-urls=http://b:2380,", 1, "empty URL"),
        ("etcdutl", "snapshot status file --timeout=soon", 1, "invalid duration"),
        ("etcdutl", "snapshot restore file --initial-cluster=", 1, "empty string"),
        ("etcdutl", "defrag --data-dir=", 1, "data-dir"),
    ],
)
def test_spellings_that_only_keywayctl_accepts_are_refused(tmp_path, name, arguments, code, error):
    words = [f"--endpoints=unix://{tmp_path}/nobody", *arguments.split()]
    done = run(link_keywayctl(tmp_path, name), *words)
    assert (done.returncode, error in done.stderr) == (code, True), done.stderr
    assert error not in run(paths.KEYWAYCTL, *words).stderr


def test_advice_appears_only_on_a_terminal(tmp_path):
    tool = link_keywayctl(tmp_path, "etcdctl")
    piped = run(tool, "version")
    assert (piped.stdout, piped.stderr) == ("etcdctl version: 3.7.1\nAPI version: 3.7\n", "")
    terminal, device = pty.openpty()
    assert run(tool, "version", stderr=device).stdout == piped.stdout
    assert os.read(terminal, 4096).startswith(b"keywayctl version: ")
    os.close(device)
    os.close(terminal)


def test_member_add_prints_only_variables(make_cluster, tmp_path):
    node = make_cluster(1, tls="0").one
    add = [
        f"--endpoints={node.endpoint}",
        "member",
        "add",
        "b",
        "--learner",
        "--peer-urls=http://127.0.0.1:1",
    ]
    lines = run(link_keywayctl(tmp_path, "etcdctl"), *add, stderr=subprocess.STDOUT).stdout.splitlines()
    names = ["NAME", "INITIAL_CLUSTER", "INITIAL_ADVERTISE_PEER_URLS", "INITIAL_CLUSTER_STATE"]
    assert [line.partition("=")[0] for line in lines[1:]] == ["", *(f"ETCD_{name}" for name in names)]


def test_snapshot_save_prints_the_server_version(make_cluster, tmp_path):
    node = make_cluster(1, tls="0").one
    file = tmp_path / "backup.db"
    done = run(link_keywayctl(tmp_path, "etcdctl"), f"--endpoints={node.endpoint}", "snapshot", "save", file)
    assert done.stdout == f"Snapshot saved at {file}\nServer version 3.7.0\n"
