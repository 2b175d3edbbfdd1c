# SPDX-License-Identifier: Apache-2.0
"""A member that restarts without a quorum cannot know the current users, so it serves only probes and diagnosis."""

import concurrent.futures
import json

import pytest

from harness.client import grpc, rpc
from harness.cluster import wait_until
from harness.console_api import CONSOLE, send
from harness.ctl import run_ctl

pytestmark = pytest.mark.usefixtures("keyway_only")

SECRET = b"THE-SECRET"
PASSWORD = "--user=leaver:password"


def enable_auth(node):
    for name in ("root", "leaver"):
        run_ctl([node], "user", "add", f"{name}:password")
        run_ctl([node], "user", "grant-role", name, "root")
    run_ctl([node], "auth", "enable")


def list_served(node, token):
    """Returns the kinds of requests for data that the member serves. They wait side by side."""
    client, metadata = node.client, [("token", token)] if token else []
    limits = {"metadata": metadata, "timeout": 4}
    read = rpc.RangeRequest(key=SECRET, serializable=True)
    watch = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=SECRET, start_revision=1))
    headers = {"Authorization": token or "", "Grpc-Timeout": "4S"}

    def ask_console(path, request):
        return send(node.endpoint, f"/ui/api/keyway/{path}", request, headers).status == 200

    calls = {
        "range": lambda: client.KV.Range(read, **limits),
        "txn": lambda: client.KV.Txn(rpc.TxnRequest(success=[rpc.RequestOp(request_range=read)]), **limits),
        "watch": lambda: not next(client.Watch.Watch(iter([watch]), **limits)).canceled,
        "snapshot": lambda: next(client.Maintenance.Snapshot(rpc.SnapshotRequest(), **limits)),
        "hash": lambda: client.Maintenance.HashKV(rpc.HashKVRequest(), **limits),
        "leases": lambda: client.Lease.LeaseLeases(rpc.LeaseLeasesRequest(), **limits),
        "list": lambda: ask_console("keys/list", {"serializable": True}),
        "find": lambda: ask_console("keys/find", {"text": SECRET, "serializable": True}),
        "backup": lambda: ask_console("backup", {}),
        "top": lambda: ask_console("top", {}),
    }

    def is_served(call):
        try:
            return call() is not False
        except grpc.RpcError:
            return False

    with concurrent.futures.ThreadPoolExecutor(len(calls)) as pool:
        return {
            name for name, result in zip(calls, pool.map(is_served, calls.values()), strict=True) if result
        }


@pytest.mark.slow
@pytest.mark.parametrize("change", ["user deleted", "authentication enabled"])
def test_a_member_that_restarts_alone_reveals_no_data_and_can_be_diagnosed(make_cluster, tmp_path, change):
    cluster = make_cluster(3, tls="0", observers=CONSOLE)
    first, second, stale = cluster.leader_first()
    first.client.put(SECRET, SECRET)
    token, login = None, []
    if change == "user deleted":
        enable_auth(first)
        request = rpc.AuthenticateRequest(name="leaver", password="password")
        token, login = stale.client.Auth.Authenticate(request).token, [PASSWORD]
    wait_until("every request is served", lambda: len(list_served(stale, token)) == 10)
    assert stale.stop() == 0
    if change == "user deleted":
        run_ctl([first], "--user=root:password", "user", "delete", "leaver")
    else:
        enable_auth(first)
    first.kill()
    second.kill()

    stale.launch()
    wait_until("the probe passes", lambda: send(stale.endpoint, "/livez", method="GET").status == 200)

    assert "has no leader" in run_ctl([stale], *login, "doctor", code=1).stdout
    for command in (
        ["events"],
        ["settings", "list"],
        ["limit", "list"],
        ["support-bundle", tmp_path / "a.tar"],
    ):
        run_ctl([stale], *login, *command)
    assert list_served(stale, token) == set()
    report = send(stale.endpoint, "/v3/keyway/cluster/inspect", {}, {"Authorization": token or ""}).json
    for page in (report, send(stale.endpoint, "/keyway/plugins", method="GET").json):
        assert "storage-" in json.dumps(page) and str(stale.data_dir / "storage") not in json.dumps(page)

    first.launch()
    read = ("--user=root:password", "get", SECRET.decode(), "--serializable")
    wait_until("the member serves", lambda: run_ctl([stale], *read, code=None).returncode == 0)
    assert list_served(stale, token) == set()
