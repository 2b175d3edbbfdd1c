# SPDX-License-Identifier: Apache-2.0
"""Kubernetes service accounts as Keyway's clients, with a real kube-apiserver as the issuer and etcd's own etcdctl."""

import contextlib
import subprocess

import pytest

from harness import oidc, peers, pki
from harness.cluster import DIE_WITH_PARENT, free_port, wait_until


def run(*command, code=0):
    done = subprocess.run(list(map(str, command)), capture_output=True, text=True, timeout=60, check=False)
    if (done.returncode == 0) != (code == 0):
        raise ValueError(f"exit code {done.returncode}: {done.stdout}{done.stderr}")
    return done.stdout.strip() if code == 0 else done.stderr


@contextlib.contextmanager
def run_api_server(programs, store, folder, authority):
    """Yields the issuer's URL and a kubectl function. Discovery needs a service account's token, as in a real cluster."""
    port, key, certificate = free_port(), folder / "accounts.key", authority.issue("api-server")
    url = f"https://127.0.0.1:{port}"
    run("openssl", "genrsa", "-out", key, "2048")
    (folder / "tokens.csv").write_text("secret,admin,admin,system:masters\n")
    command = [
        programs / "kube-apiserver", f"--secure-port={port}", "--bind-address=127.0.0.1",
        "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none", f"--etcd-servers={store.client_url}",
        f"--tls-cert-file={certificate.cert}", f"--tls-private-key-file={certificate.key}",
        f"--token-auth-file={folder}/tokens.csv", "--authorization-mode=RBAC", f"--service-account-issuer={url}",
        f"--service-account-key-file={key}", f"--service-account-signing-key-file={key}",
        "--service-cluster-ip-range=10.0.0.0/24",
    ]  # fmt: skip
    if files := store.cluster.client_files:
        command += [
            f"--etcd-cafile={files.ca}",
            f"--etcd-certfile={files.own.cert}",
            f"--etcd-keyfile={files.own.key}",
        ]

    def kubectl(*arguments):
        connection = [f"--server={url}", f"--certificate-authority={authority.cert}", "--token=secret"]
        return run(
            programs / "kubectl", "--kubeconfig=/dev/null", f"--cache-dir={folder}", *connection, *arguments
        )

    with (folder / "kube-apiserver.log").open("wb") as log:
        process = subprocess.Popen([*DIE_WITH_PARENT, *command], stdout=log, stderr=subprocess.STDOUT)
    try:
        wait_until("the API server is ready", lambda: kubectl("get", "--raw", "/readyz") == "ok", 300, 1)
        yield url, kubectl
    finally:
        process.kill()
        process.wait()


@pytest.mark.slow
def test_a_service_account_reads_its_own_prefix_and_nothing_else(kind, make_cluster, need, tmp_path, label):
    if kind == "etcd":
        pytest.skip("about Keyway")
    programs, etcdctl = need(peers.control_plane), need(peers.etcdctl)
    authority, store = pki.Authority(tmp_path, "kubernetes"), make_cluster(1, name=f"{label}-store").one
    with run_api_server(programs, store, tmp_path, authority) as (issuer, kubectl):
        kubectl("create", "namespace", "shop")
        for account in ("web", "batch"):
            kubectl("-n", "shop", "create", "serviceaccount", account)
        web, batch = (
            kubectl("-n", "shop", "create", "token", name, "--audience=keyway") for name in ("web", "batch")
        )
        for_kubernetes = kubectl("-n", "shop", "create", "token", "web")
        (tmp_path / "bearer").write_text(for_kubernetes)
        section = oidc.make_section(
            issuer,
            ca_file=authority.cert,
            bearer_token_file=tmp_path / "bearer",
            name_roles=["system:serviceaccount:shop:web=web"],
            group_roles=["system:serviceaccounts:shop=shop"],
        )
        node = make_cluster(1, observers=section).one
        wait_until("the issuer's keys", lambda: "oidc_keys_loaded" in node.log())

    def ctl(*arguments, code=0):
        files = node.cluster.client_files
        tls = files.ctl_arguments() if files else []
        return run(
            etcdctl,
            f"--endpoints={node.client_url}",
            "--dial-timeout=60s",
            "--command-timeout=60s",
            *tls,
            *arguments,
            code=code,
        )

    for name in ("web", "shop", "other"):
        ctl("put", f"/{name}/key", name)
        ctl("role", "add", name)
        ctl("role", "grant-permission", name, "read", f"/{name}/", "--prefix")
    for user, role in (("root", "root"), ("alice", "other")):
        ctl("user", "add", f"{user}:secret")
        ctl("user", "grant-role", user, role)
    ctl("auth", "enable")

    for login in (f"--auth-jwt-token={web}", f"--user=root:{web}"):
        assert ctl(login, "get", "/web/", "--prefix") == "/web/key\nweb"
        assert ctl(login, "get", "/shop/key", "--print-value-only") == "shop"
        for request in ("get /other/key", "get / --prefix", "put /web/key 1", "user list"):
            assert "permission denied" in ctl(login, *request.split(), code=1)
    assert "permission denied" in ctl(f"--auth-jwt-token={batch}", "get", "/web/key", code=1)
    assert "not in `audiences`" in ctl(f"--auth-jwt-token={for_kubernetes}", "get", "/web/key", code=1)
    assert ctl("--user=alice:secret", "get", "/other/key", "--print-value-only") == "other"
    assert "permission denied" in ctl("--user=alice:secret", "get", "/web/key", code=1)
