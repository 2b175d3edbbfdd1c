# SPDX-License-Identifier: Apache-2.0
"""A member or a migrated cluster that has missed a change of settings does not pass for current."""

import pytest

from harness import oidc
from harness.client import grpc, rpc
from harness.cluster import wait_until
from harness.oidc_users import (
    DENIED,
    STATIC,
    enable_auth,
    put,
    static_section,
)
from harness.versions import run_ctl

pytestmark = pytest.mark.usefixtures("keyway_only")


@pytest.fixture
def key(tmp_path):
    return oidc.Key(tmp_path, "first")


def test_a_restarted_member_does_not_use_a_revoked_rule(make_cluster, key, tmp_path):
    cluster = make_cluster(3, start=False, tls="0")
    for node in cluster:
        lines = [*node.auth_section(), *static_section(tmp_path, key, group_roles=["dev=a"])]
        node.auth_section = lambda lines=lines: lines
    cluster.start()
    leader = cluster.leader()
    stale, other = (node for node in cluster if node is not leader)
    enable_auth(leader)
    token = key.issue(STATIC)
    wait_until("the token works", lambda: put(stale, token) == "OK")
    stale.stop()
    run_ctl(leader.endpoint, "--user=root:secret", "settings", "set", "auth-oidc.group_roles", '["dev=b"]')
    leader.kill()
    other.kill()

    stale.launch()
    with pytest.raises(grpc.RpcError) as refused:
        request = rpc.PutRequest(key=b"a1")
        stale.client.KV.Put(request, metadata=[("token", token)], wait_for_ready=True, timeout=30)
    assert refused.value.code() == grpc.StatusCode.UNAVAILABLE
    assert "identity rules" in refused.value.details()

    leader.launch()
    wait_until("the new rule is in force", lambda: put(stale, token, b"b1") == "OK")
    assert put(stale, token) == DENIED


def test_finishing_a_migration_names_the_settings_that_differ(make_cluster, label):
    source = make_cluster(1, of="keyway", tls="0").one
    target = make_cluster(1, of="keyway", tls="0", start=False, name=f"{label}-new").one
    source.client.put(b"key", b"value")
    backup = source.directory / "backup"
    run_ctl(source.endpoint, "snapshot", "save", backup)
    target.directory.mkdir(parents=True)
    run_ctl(
        source.endpoint, "snapshot", "restore", backup, "--keep-revisions", "--config", target.command()[-1]
    )
    target.start()
    finish = ["migrate", "--from", source.endpoint, "--finish"]

    run_ctl(source.endpoint, "settings", "set", "limits.txn_ops_max", "9")
    output = run_ctl(target.endpoint, *finish)
    assert "limits.txn_ops_max" in output
    assert "both clusters are the same" not in output

    run_ctl(target.endpoint, "settings", "set", "limits.txn_ops_max", "9")
    assert "both clusters are the same" in run_ctl(target.endpoint, *finish)
