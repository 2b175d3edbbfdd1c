# SPDX-License-Identifier: Apache-2.0
"""No kind of request and no route reveals or changes a key that the access policy denies.

The caller has the role root, so only the policy stands in its way.
"""

import base64
import http.client
import json
import re
from typing import Any, NamedTuple

import pytest

from harness import paths
from harness.client import grpc, rpc
from harness.console_api import CONSOLE, b64, log_in, require_login, send
from harness.webhook import Service

KEY, VALUE, LEASE, OTHER_LEASE = b"/secret/hidden-name", b"hidden-value", 7, 8
LOCK = b"/secret"  # Its keys are those under /secret/.
ONE: dict[str, Any] = {"key": KEY}
ALL: dict[str, Any] = {"key": b"\0", "range_end": b"\0"}
AROUND: dict[str, Any] = {"key": b"/a", "range_end": b"/z"}
LEADER = {"name": LOCK, "key": KEY, "rev": 2, "lease": LEASE}
NOBODY = {"name": "nobody"}
WITHOUT_ROUTE = {"settings_list"}  # Only plugins can send it, and its reply has only settings.
NOT_ASKED = {"status", "member_list", "auth_status", "cluster_version", "who_am_i", "user_secret"}


class Row(NamedTuple):
    kind: str  # Of KW_REQUEST_KINDS, or "watch".
    route: str
    body: dict[str, Any]
    is_denied: bool


def denied(kind: str, route: str, *bodies: dict[str, Any]) -> list[Row]:
    return [Row(kind, route, body, True) for body in bodies or [{}]]


def harmless(kind: str, route: str, body: dict[str, Any] | None = None) -> list[Row]:
    return [Row(kind, route, body or {}, False)]


def make_transactions() -> list[dict[str, Any]]:
    operations = [{"request_range": ONE}, {"request_put": ONE}, {"request_delete_range": AROUND}]
    flat: list[dict[str, Any]] = [
        {"compare": [ONE | {"target": "VALUE", "value": VALUE}]},
        {"compare": [AROUND]},
    ]
    for branch in ("success", "failure"):
        flat += [{branch: [{"request_range": {"key": b"/open"}}, operation]} for operation in operations]
    return flat + [{"failure": [{"request_txn": {"success": [{"request_txn": txn}]}}]} for txn in flat]


ROWS = [
    *denied("range", "kv/range", ONE, ALL, ONE | {"revision": 2}, ONE | {"serializable": True}),
    *denied(
        "range", "kv/range", AROUND | {"count_only": True}, AROUND | {"keys_only": True}, {"key": b"health"}
    ),
    *harmless("range", "kv/range", {"key": b"/", "range_end": b"/secret/"}),
    *denied(
        "txn", "kv/put", ONE, ONE | {"prev_kv": True}, ONE | {"ignore_value": True, "lease": OTHER_LEASE}
    ),
    *denied("txn", "kv/deleterange", ONE, ALL | {"prev_kv": True}),
    *denied("txn", "kv/txn", *make_transactions()),
    *denied(
        "watch", "watch", *({"create_request": keys | {"start_revision": 1}} for keys in (ONE, ALL, AROUND))
    ),
    *denied("watch", "watch", {"create_request": {"range_end": b"\0", "start_revision": 1}}),
    *denied("compact", "kv/compaction", {"revision": 2}),
    *harmless("lease_grant", "lease/grant", {"TTL": 600}),
    *denied("lease_revoke", "lease/revoke", {"ID": LEASE}),
    *harmless("lease_revoke", "lease/revoke", {"ID": 99}),
    *denied("lease_keep_alive", "lease/keepalive", {"ID": LEASE}),
    *harmless("lease_keep_alive", "lease/keepalive", {"ID": OTHER_LEASE}),
    *denied("lease_time_to_live", "lease/timetolive", {"ID": LEASE, "keys": True}),
    *harmless("lease_time_to_live", "lease/timetolive", {"ID": LEASE}),
    *harmless("lease_list", "lease/leases"),
    *denied("txn", "lock/lock", {"name": LOCK, "lease": OTHER_LEASE}),
    *denied("txn", "lock/unlock", ONE),
    *denied("txn", "election/campaign", {"name": LOCK, "lease": OTHER_LEASE}),
    *denied("txn", "election/proclaim", {"leader": LEADER, "value": b"x"}),
    *denied("txn", "election/resign", {"leader": LEADER}),
    *denied("range", "election/leader", {"name": LOCK}),
    *denied("range", "election/observe", {"name": LOCK}),
    *denied("list_keys", "keyway/keys/list", {}, {"prefix": b"/secret/"}, {"prefix": b"/s", "history": True}),
    *denied("find_keys", "keyway/keys/find", {"text": b"hidden"}, {"prefix": b"/secret/", "text": b"hidden"}),
    *harmless("list_keys", "keyway/keys/list", {"prefix": b"/open", "start": b"/secret/"}),
    *denied("snapshot", "maintenance/snapshot"),
    *denied("hash", "maintenance/hash"),
    *denied("hash_kv", "maintenance/hashkv"),
    *denied("quota_usage", "keyway/quotas/list", {"children_max": 10}),
    *denied("rule_set", "keyway/quotas/set", {"prefix": b"/secret/", "keys_max": 1, "check": True}),
    *harmless("inspect_cluster", "keyway/cluster/inspect"),
    *denied("inspect_cluster", "keyway/top", {}, {"since_ms": -60000}),
    *harmless("inspect_cluster", "keyway/records"),
    *denied(
        "failover", "keyway/site/failover", *({"action": name} for name in ("READ", "REJOIN", "PROMOTE"))
    ),
    *harmless("restore", "keyway/restore"),
    *denied("restore", "keyway/restore", *({"action": action} for action in range(1, 9))),
    *denied("member_add", "cluster/member/add", {"peerURLs": ["no URL"], "isLearner": True}),
    *denied("member_update", "cluster/member/update", {"ID": 1, "peerURLs": ["no URL"]}),
    *harmless("member_list", "cluster/member/list"),
    *harmless("member_remove", "cluster/member/remove", {"ID": 1}),
    *harmless("member_promote", "cluster/member/promote", {"ID": 1}),
    *harmless("member_demote", "keyway/sites/demote", {"ID": 1}),
    *harmless("move_leader", "maintenance/transfer-leadership", {"targetID": 1}),
    *harmless("status", "maintenance/status"),
    *harmless("alarm", "maintenance/alarm", {"action": "DEACTIVATE", "alarm": "NOSPACE"}),
    *harmless("defragment", "maintenance/defragment"),
    *harmless("downgrade", "maintenance/downgrade", {"action": "CANCEL"}),
    *harmless("cluster_version", "keyway/cluster/version"),
    *harmless("finalize_upgrade", "keyway/cluster/finalize"),
    *harmless("who_am_i", "keyway/whoami"),
    *harmless("who_am_i", "keyway/prefixes/own"),
    *harmless("revision_times", "keyway/times", {"revisions": [2]}),
    *harmless("inspect_cluster", "keyway/settings/list"),
    *harmless("setting_set", "keyway/settings/set", {"name": "no.such", "value": "1"}),
    *harmless("setting_reset", "keyway/settings/reset", {"name": "no.such"}),
    *harmless("reload", "keyway/settings/reload"),
    *harmless("rule_list", "keyway/limits/list"),
    *harmless("rule_set", "keyway/limits/set", {"limit": {"selector": {"user": "nobody"}, "block": True}}),
    *harmless("rule_remove", "keyway/limits/remove", {"selector": {"user": "nobody"}}),
    *harmless("rule_remove", "keyway/quotas/remove", {"prefix": b"/open/"}),
    *harmless("rule_list", "keyway/prefixes/list"),
    *harmless("rule_set", "keyway/prefixes/close", {"prefix": b"/moved/"}),
    *harmless("rule_set", "keyway/prefixes/purge", {"prefix": b"/moved/"}),
    *harmless("rule_remove", "keyway/prefixes/reopen", {"prefix": b"/moved/"}),
    *denied("rule_set", "keyway/prefixes/purge", {"prefix": b"/secret/"}, {"prefix": b"/"}),
    *harmless("close_connections", "keyway/connections/close", {"user": "nobody"}),
    *harmless("auth_enable", "auth/enable"),
    *denied("auth_disable", "auth/disable"),
    *harmless("auth_status", "auth/status"),
    *harmless("user_secret", "auth/authenticate", {"name": "admin", "password": "admin"}),
    *harmless("user_add", "auth/user/add", NOBODY | {"options": {"no_password": True}}),
    *harmless("user_get", "auth/user/get", NOBODY),
    *harmless("user_list", "auth/user/list"),
    *harmless("user_change_password", "auth/user/changepw", NOBODY | {"password": "x"}),
    *harmless("role_add", "auth/role/add", NOBODY),
    *harmless("role_grant_permission", "auth/role/grant", NOBODY | {"perm": ALL}),
    *harmless("user_grant_role", "auth/user/grant", {"user": "nobody", "role": "nobody"}),
    *harmless("role_get", "auth/role/get", {"role": "nobody"}),
    *harmless("role_list", "auth/role/list"),
    *harmless("user_revoke_role", "auth/user/revoke", NOBODY | {"role": "nobody"}),
    *harmless("role_revoke_permission", "auth/role/revoke", {"role": "nobody"} | ALL),
    *harmless("role_delete", "auth/role/delete", {"role": "nobody"}),
    *harmless("user_delete", "auth/user/delete", NOBODY),
    *harmless("user_secret", "keyway/logout"),  # It comes last, because it ends the token.
]


def list_console_routes() -> dict[str, str]:
    """Returns the gateway's route for each of the console's."""
    methods = (paths.ROOT / "plugins/api-etcd/calls/methods.h").read_text()
    rows = re.findall(r'RPC\((\w+), "([\w.]+)", "/v3/([^"]+)"', methods)
    routes = {f"/{service}/{name}": route for name, service, route in rows}
    site = (paths.ROOT / "lib/console/site.cc").read_text()
    return {name: routes[method] for name, method in re.findall(r'\{"/v3/([^"]+)", "([^"]+)"\}', site)}


def test_every_request_kind_and_route_has_a_row() -> None:
    kinds = re.findall(
        r'KIND\(KW_REQ_\w+, \d+, "(\w+)"', (paths.ROOT / "sdk/include/keyway/kernel.h").read_text()
    )
    assert {row.kind for row in ROWS} | WITHOUT_ROUTE == {*kinds, "watch"}
    methods = (paths.ROOT / "plugins/api-etcd/calls/methods.h").read_text()
    routes = dict(re.findall(r'RPC\((\w+), "[\w.]+", "([^"]*)"', methods))
    assert [name for name, route in routes.items() if not route] == ["RangeStream"]
    assert {f"/v3/{row.route}" for row in ROWS} == set(routes.values()) - {""}
    assert set(list_console_routes().values()) <= {row.route for row in ROWS}


def deny_the_secrets(asked: dict[str, Any]) -> bool:
    for access in asked["accesses"]:
        key, end = base64.b64decode(access["key_base64"]), base64.b64decode(access["range_end_base64"])
        if (
            key == b"health"
            or key.startswith(b"/secret/")
            or (key < b"/secret/" and (end == b"\0" or end > b"/secret/"))
        ):
            return False
    return bool(asked["operation"] != "auth_disable")


def read_first_message(endpoint: str, path: str, body: dict[str, Any], headers: dict[str, str]) -> str:
    connection = http.client.HTTPConnection(endpoint, timeout=60)
    try:
        connection.request("POST", path, json.dumps(body, default=b64), headers)
        return connection.getresponse().readline().decode(errors="replace")
    finally:
        connection.close()


def reveals_the_secret(text: str) -> bool:
    return "hidden-" in text or b"hidden-".hex() in text or b64(KEY) in text or b64(VALUE) in text


@pytest.mark.slow
def test_no_request_reveals_or_changes_a_denied_key(make_cluster: Any, kind: str) -> None:
    if kind == "etcd":
        pytest.skip("about Keyway's plugins")
    with Service(lambda _: True) as service:
        node = make_cluster(
            1, tls="0", observers=[*CONSOLE, *service.make_section("admission", timeout="5s", cache_ttl="0s")]
        ).one
        client = node.client
        for lease in (LEASE, OTHER_LEASE):
            client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=lease, TTL=3600))
        client.KV.Put(rpc.PutRequest(key=KEY, value=VALUE, lease=LEASE))
        client.Auth.UserAdd(rpc.AuthUserAddRequest(name="admin", password="admin"))
        client.Auth.UserGrantRole(rpc.AuthUserGrantRoleRequest(user="admin", role="root"))
        require_login(client)
        admin, root = log_in(client, "admin"), log_in(client, "root")
        before = send(node.endpoint, "/v3/kv/range", ALL, root).json
        assert reveals_the_secret(read_first_message(node.endpoint, "/v3/kv/range", ONE, admin))
        service.handler = deny_the_secrets

        faults = []
        console = list_console_routes()
        for row in ROWS:
            for path in [
                f"/v3/{row.route}",
                *(f"/ui/api/{name}" for name in console if console[name] == row.route),
            ]:
                service.requests.clear()
                text = read_first_message(node.endpoint, path, row.body, admin)
                is_asked = any(asked["operation"] == row.kind for asked in service.inputs)
                if ("permission denied" in text) != row.is_denied or reveals_the_secret(text):
                    faults.append((path, row, text[:200]))
                elif is_asked == (row.kind in NOT_ASKED):
                    faults.append((path, row, text[:200], list(service.inputs)))
        assert faults == []
        admin = log_in(client, "admin")
        service.handler = lambda _: False
        assert send(node.endpoint, "/v3/keyway/records", {}, admin).status == 403, (
            "the plain view needs a decision too"
        )
        service.handler = deny_the_secrets

        with pytest.raises(grpc.RpcError) as refusal:
            list(
                client.KV.RangeStream(
                    rpc.RangeRequest(**ALL), metadata=[("authorization", admin["Authorization"])]
                )
            )
        assert refusal.value.code() == grpc.StatusCode.PERMISSION_DENIED
        for path in ("/metrics", "/debug/vars", "/keyway/plugins", "/health"):
            assert not reveals_the_secret(send(node.endpoint, path, None, admin, "GET").body.decode())
        after = send(node.endpoint, "/v3/kv/range", ALL, root).json
        assert (after["kvs"], after["header"]["revision"]) == (before["kvs"], before["header"]["revision"])
        assert send(node.endpoint, "/v3/kv/range", ALL | {"revision": 1}, root).status == 200, (
            "it is not compacted"
        )
