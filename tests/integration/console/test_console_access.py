# SPDX-License-Identifier: Apache-2.0
"""The console and its RPCs show and change nothing beyond the caller's rights."""

import hashlib
import json
import subprocess
import time

import pytest

from harness import oidc, paths
from harness.client import grpc, rpc
from harness.console_api import CONSOLE, add_reader, b64, log_in, require_login, send

pytestmark = pytest.mark.usefixtures("keyway_only")


def test_an_imported_permission_for_the_empty_key_shows_no_key(make_cluster, tmp_path):
    """No key is empty, so RoleGrantPermission refuses this permission. A restored snapshot can still contain it."""
    node = make_cluster(1, tls="0").one
    node.client.put(b"/app/1", b"value")
    node.client.put(b"/hidden/1", b"value")
    add_reader(node.client, "alice", b"/app/")
    add_reader(node.client, "bob")
    node.client.Auth.RoleAdd(rpc.AuthRoleAddRequest(name="old"))
    node.client.Auth.RoleGrantPermission(rpc.AuthRoleGrantPermissionRequest(name="old", perm={"key": b"?"}))
    for user in ("alice", "bob"):
        node.client.Auth.UserGrantRole(rpc.AuthUserGrantRoleRequest(user=user, role="old"))
    saved = send(node.endpoint, "/v3/keyway/backup", {}).body[:-32]
    # The key becomes empty, and its length takes two bytes, so that nothing moves in the file.
    granted, emptied = b"old\x12\x03\x12\x01?", b"old\x12\x03\x12\x80\x00"
    assert saved.count(granted) == 1
    saved = saved.replace(granted, emptied)
    (tmp_path / "old.db").write_bytes(saved + hashlib.sha256(saved).digest())
    node.stop()
    node.data_dir.rename(node.data_dir.with_name("replaced"))
    restore = [paths.KEYWAYCTL, "snapshot", "restore", tmp_path / "old.db", "--config", node.config_path]
    subprocess.run(restore, check=True)
    node.start()
    require_login(node.client)
    alice, bob = log_in(node.client, "alice"), log_in(node.client, "bob")

    assert send(node.endpoint, "/v3/keyway/whoami", {}, bob).json["permissions"] == [{}]
    for path, request, key in (
        ("/v3/keyway/keys/list", {}, b"/"),
        ("/v3/keyway/keys/find", {"text": b"value", "target": "VALUES"}, b"/app/1"),
    ):
        reply = send(node.endpoint, path, request, bob)
        assert reply.status == 403, reply.body
        entries = send(node.endpoint, path, request, alice).json["entries"]
        assert [(entry["key"], entry["count"]) for entry in entries] == [(b64(key), "1")]


def test_read_only_console_refuses_grpc_from_its_pages(make_cluster):
    """Over HTTP/2, a page can send a gRPC request with fetch()."""
    node = make_cluster(1, tls="0", observers=[*CONSOLE, "read_only = true"]).one
    put = rpc.PutRequest(key=b"k", value=b"v")

    for header in (("sec-fetch-site", "same-origin"), ("origin", "null")):
        with pytest.raises(grpc.RpcError) as refusal:
            node.client.KV.Put(put, metadata=[header])
        assert refusal.value.code() == grpc.StatusCode.PERMISSION_DENIED
    assert not node.client.get(b"k").kvs

    node.client.KV.Put(put)
    # A gRPC-Web proxy forwards these headers for a page of another origin.
    node.client.KV.Put(put, metadata=[("sec-fetch-site", "cross-site"), ("origin", "https://app.example")])
    assert node.client.get(b"k").kvs[0].version == 2


def test_an_external_user_sees_one_prefix_and_no_mapping_rule(make_cluster, tmp_path):
    key = oidc.Key(tmp_path, "first")
    with oidc.Issuer(key) as issuer:
        section = oidc.make_section(
            issuer.url,
            jwks_url=f"{issuer.url}/keys",
            group_roles=["dev=alice-0", "concealed-group=root"],
            name_roles=["concealed-name=root"],
            name_users=["concealed-name=alice"],
            required_claims=["team=concealed-claim"],
        )
        section += oidc.make_section("https://other.invalid", jwks_url=f"{issuer.url}/other?key=concealed")
        node = make_cluster(1, tls="0", observers=[*section, *CONSOLE]).one
        node.client.put(b"/app/1", b"value")
        node.client.put(b"/hidden/1", b"value")
        add_reader(node.client, "alice", b"/app/")
        require_login(node.client)

        def call(path, request, lifetime_s=3600):
            token = key.issue(issuer.url, team="concealed-claim", exp=time.time() + lifetime_s)
            return send(
                node.endpoint, f"/ui/api/keyway/{path}", request, {"Authorization": f"Bearer {token}"}
            )

        assert [entry["key"] for entry in call("keys/list", {"prefix": b"/"}).json["entries"]] == [
            b64(b"/app/")
        ]
        assert call("keys/find", {"text": b"/"}).json["examined"] == "1"
        assert call("backup", {}).status == 403
        for path in ("keys/list", "keys/find", "whoami", "cluster/inspect", "backup"):
            assert call(path, {"text": b"/"}, lifetime_s=-3600).status == 401
        report = call("cluster/inspect", {}).json["members"][0]
        for inventory in (report, send(node.endpoint, "/keyway/plugins", method="GET").json):
            assert "auth-oidc" in json.dumps(inventory["plugins"])
            assert issuer.url not in json.dumps(inventory["plugins"])
            assert "concealed" not in json.dumps(inventory)
