# SPDX-License-Identifier: Apache-2.0
"""Who somebody is: passwords, and tokens that every member accepts."""

import os
import shutil
import subprocess

import pytest

from harness import paths, pki
from harness.auth import enable_auth, log_in, put, refusal
from harness.client import grpc, rpc
from harness.cluster import wait_until


@pytest.fixture
def etcdctl():
    """That of Debian's package etcd-client, an old one."""
    tool = shutil.which("etcdctl")
    if tool is None:
        pytest.skip("no etcdctl; install the package etcd-client")

    def run(node, *arguments, user=None, code=0):
        command = [tool, f"--endpoints={node.client_url}", "--dial-timeout=60s", "--command-timeout=60s"]
        command += [*(["--user", user] if user else []), *arguments]
        environment = {**os.environ, "ETCDCTL_API": "3"}
        done = subprocess.run(command, capture_output=True, text=True, timeout=150, env=environment)
        assert done.returncode == code, f"{arguments}: {done.returncode}: {done.stdout}{done.stderr}"
        return done.stdout + done.stderr

    return run


def test_etcdctl_manages_users_who_see_what_they_were_granted(make_cluster, etcdctl):
    cluster = make_cluster(1)
    node = cluster.one
    for command in (
        ("user", "add", "root:of root"),
        ("user", "grant-role", "root", "root"),
        ("user", "add", "alice:of alice"),
        ("role", "add", "reader"),
        ("role", "grant-permission", "reader", "read", "a", "c"),
        ("user", "grant-role", "alice", "reader"),
        ("put", "b", "seen"),
        ("put", "d", "hidden"),
        ("auth", "enable"),
    ):
        etcdctl(node, *command)

    assert etcdctl(node, "get", "b", user="alice:of alice") == "b\nseen\n"
    assert "permission denied" in etcdctl(node, "get", "d", user="alice:of alice", code=1)
    assert "permission denied" in etcdctl(node, "put", "b", "1", user="alice:of alice", code=1)
    assert "authentication failed" in etcdctl(node, "get", "b", user="alice:wrong", code=2)
    assert "authentication failed" in etcdctl(node, "get", "b", user="nobody:wrong", code=2)
    if cluster.pki is None:  # Else its certificate says who asks.
        assert "user name is empty" in etcdctl(node, "get", "b", code=1)
    assert etcdctl(node, "user", "list", user="root:of root") == "alice\nroot\n"
    assert "reader" in etcdctl(node, "user", "get", "alice", user="alice:of alice")

    etcdctl(node, "auth", "disable", user="root:of root")
    assert etcdctl(node, "get", "d") == "d\nhidden\n"


def test_token_is_good_on_every_member_until_the_password_changes(make_cluster):
    a, b, c = make_cluster(3)
    enable_auth(a.client)

    token, root = log_in(a, "alice", "of alice"), log_in(b, "root", "of root")
    for node in (a, b, c):
        put(node, token)
        assert refusal(put, node, token, b"b") == "etcdserver: permission denied"
        assert refusal(put, node, "nonsense") == "etcdserver: invalid auth token"
    change = rpc.AuthUserChangePasswordRequest(name="alice", password="new")
    b.client.Auth.UserChangePassword(change, metadata=[("token", root)])

    for node in (a, b, c):
        assert refusal(put, node, token) == "etcdserver: invalid auth token"
    assert "authentication failed" in refusal(log_in, c, "alice", "of alice")
    put(a, log_in(c, "alice", "new"))


def test_certificate_of_a_gateway_is_not_taken_for_its_clients(make_cluster, label):
    """As in CVE-2018-16886: whoever came through a gateway was who the gateway is."""
    client = make_cluster(1, pki=pki.Pki(paths.WORK / f"{label}-pki")).one.client
    enable_auth(client)

    request = rpc.PutRequest(key=b"k", value=b"v")
    client.KV.Put(request)
    with pytest.raises(grpc.RpcError) as error:
        client.KV.Put(request, metadata=[("grpcgateway-accept", "*/*")])
    assert error.value.details() == "etcdserver: user name is empty"


def test_keys_of_jwt_change_without_a_restart(make_cluster, kind, tmp_path):
    if kind == "etcd":
        pytest.skip("etcd reads its keys once")
    key = tmp_path / "secret"
    key.write_text("first")
    options = ['tokens = "jwt"', 'jwt_method = "HS256"', f'jwt_private_key_file = "{key}"']
    a, b, c = make_cluster(3, auth_options=[*options, 'poll_interval = "100ms"'])
    enable_auth(a.client)
    old = log_in(a, "alice", "of alice")

    new_key = tmp_path / "new"
    new_key.write_text("second")
    os.replace(new_key, key)
    for node in (a, b, c):
        wait_until("the new key is taken over", lambda node=node: "jwt_keys_loaded" in node.log())

    new = log_in(b, "alice", "of alice")
    assert new.count(".") == 2 and new != old
    for node in (a, b, c):
        put(node, new)
        with pytest.raises(grpc.RpcError) as error:  # Whoever has the old key could have signed it.
            put(node, old)
        assert error.value.details() == "etcdserver: invalid auth token"
