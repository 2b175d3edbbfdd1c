# SPDX-License-Identifier: Apache-2.0
"""Cases in which [cluster] state = "auto" must not create a second cluster, or an unprotected one."""

import subprocess

import pytest

from harness import paths
from harness.auto import add_auto_nodes, make_auto_cluster, wait_for_log, wait_for_voters
from harness.client import grpc
from harness.cluster import add_member, free_port, wait_until
from harness.versions import run_ctl


@pytest.mark.slow
def test_removed_node_that_lists_only_itself_does_not_bootstrap_again(make_cluster):
    cluster = make_auto_cluster(make_cluster, 1).start()
    a = cluster.one
    (b,) = add_auto_nodes(cluster, "b")
    wait_for_voters(a, b.launch())
    run_ctl(cluster.endpoints, "member", "prune", "--keep=b")
    wait_for_log(a, "removed_member_idle")
    with pytest.raises(grpc.RpcError, match="server stopped"):
        a.client.get(b"key")
    assert a.stop() == 0

    wait_for_log(a.launch(), "removed_data_set_aside")
    for node in (b, a):
        node.kill()
    a.launch()

    def count_bootstraps():
        return a.log().count("cluster_bootstrapped")

    wait_until(
        "a decision", lambda: "this node was removed from a cluster" in a.log() or count_bootstraps() > 1
    )
    assert count_bootstraps() == 1


def test_prune_moves_on_from_an_endpoint_that_is_a_learner(make_cluster):
    cluster = make_cluster(1, of="keyway")
    learner = add_member(cluster, "b").start()
    endpoints = f"{learner.endpoint},{cluster.one.endpoint}"
    assert "removed from cluster" in run_ctl(endpoints, "member", "prune", "--keep=a", "--timeout=90s")


@pytest.mark.slow
def test_backup_with_authentication_disabled_is_not_restored_under_initial_auth(
    make_cluster, label, tmp_path
):
    source = make_cluster(1, of="keyway", name=f"{label}-source", tls="0").one
    run_ctl(source.endpoint, "user", "add", "root:old")
    run_ctl(source.endpoint, "snapshot", "save", tmp_path / "backup.db")
    (tmp_path / "password").write_text("new")
    options = [
        f'restore_from = ["{tmp_path / "backup.db"}"]',
        f'initial_root_password_file = "{tmp_path / "password"}"',
    ]
    node, other = make_auto_cluster(make_cluster, 2, tls="0", cluster_options=options)
    other.launch()
    assert node.launch().wait_exit() == 1
    assert "would not protect the restored cluster" in node.log()


@pytest.mark.parametrize("token", ["etcd-cluster", "etcd-cluster-1"])
@pytest.mark.parametrize(
    "flags", ["--peer-auto-tls", "--peer-cert-file=peer.pem --peer-key-file=key.pem --peer-client-cert-auth"]
)
def test_certificates_that_anyone_can_get_need_a_secret_token(tmp_path, token, flags):
    peer_url, client_url = f"https://127.0.0.1:{free_port()}", f"http://127.0.0.1:{free_port()}"
    command = [
        paths.BUILD / "bin" / "etcd",
        "--initial-cluster-state=auto",
        f"--initial-cluster-token={token}",
        f"--listen-peer-urls={peer_url}",
        f"--initial-advertise-peer-urls={peer_url}",
        f"--listen-client-urls={client_url}",
        f"--advertise-client-urls={client_url}",
        *flags.split(),
    ]
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=90, check=False)
    assert result.returncode != 0
    assert "would let anyone join the cluster" in result.stderr
