# SPDX-License-Identifier: Apache-2.0
"""Runs clusters on the data sets in tests/integration/stored_data/replay, which make_replay_fixtures.py describes."""

import hashlib
from typing import Any

from harness import paths
from harness.client import rpc
from harness.cluster import Cluster, EtcdNode
from harness.console_api import send
from harness.sites import TwoSites
from harness.stored_data import EVERY_KEY, PEER_PORT, StoredCluster, list_members, unpack

# The loopback network of each data set that has TCP peers.
NETWORKS = {
    name: f"127.99.{number}"
    for number, name in enumerate(("version1", "learners", "quota", "alarm", "launcher", "migration"))
}
FAILOVERS = ("failover", "failover_then_recovery")
LOG_ENTRIES_KEPT = 5000  # No member of a data set needs a snapshot.


class LauncherNode(EtcdNode):
    """A member that is started with etcd's flags."""

    cluster: LauncherCluster

    def __init__(self, cluster: LauncherCluster, name: str) -> None:
        super().__init__(cluster, name)
        self.peer_port = PEER_PORT

    @property
    def peer_host(self) -> str:
        return f"{self.cluster.network}.{self.number}"

    def program(self) -> Any:
        return (self.cluster.options.get("program") or paths.KEYWAYD).with_name("keyway-etcd")


class LauncherCluster(StoredCluster):
    KINDS = {"keyway": LauncherNode}


def make_empty_cluster(name: str, label: str, **options: Any) -> Cluster:
    """Returns the stopped members of a data set, without their data. Its last member is the one whose store lags."""
    cluster: Cluster
    if name in FAILOVERS:
        checks = [f'digest_interval = "{options.pop("digest_interval", "0s")}"']
        cluster = TwoSites(label, east=1, storage="lmdb", encryption="0", check_options=checks, **options)
    elif name == "launcher":
        flags = ["--log-level=info"]
        cluster = LauncherCluster(2, label, NETWORKS[name], etcd_flags=flags, **options)
    else:
        size = 1 if name == "migration" else 3
        cluster = StoredCluster(
            size, label, NETWORKS[name], storage="lmdb", log_entries_kept=LOG_ENTRIES_KEPT, **options
        )
    cluster.token = "stored-data"
    return cluster


def open_data_set(name: str, label: str, **options: Any) -> Cluster:
    """Returns the stopped cluster of a data set."""
    cluster = make_empty_cluster(name, label, **options)
    unpack(f"replay/{name}", cluster.directory)
    return cluster


def list_survivors(cluster: Cluster) -> list[Any]:
    """Returns all members, except those of a site that has failed."""
    return cluster.west if isinstance(cluster, TwoSites) else list(cluster)


def _call_gateway(node: Any, path: str) -> dict[str, Any]:
    """Returns no fields if the release lacks the route."""
    reply = send(node.endpoint, path, {})
    assert reply.status in (200, 404), reply
    return dict(reply.json) if reply.status == 200 else {}


def describe_state(node: Any) -> dict[str, Any]:
    """Returns the replicated state that a client can read from this member, in a form that every release shares."""
    client = node.client
    reply = client.KV.Range(rpc.RangeRequest(**EVERY_KEY))
    members = client.Cluster.MemberList(rpc.MemberListRequest(linearizable=True)).members
    alarms = client.Maintenance.Alarm(rpc.AlarmRequest()).alarms
    quotas = _call_gateway(node, "/v3/keyway/quotas/list").get("quotas", [])
    failover = _call_gateway(node, "/v3/keyway/site/failover")
    return {
        "revision": reply.header.revision,
        "keys": {
            pair.key.decode(): f"{pair.create_revision} {pair.mod_revision} {pair.version} {pair.lease} "
            + hashlib.sha256(pair.value).hexdigest()[:16]
            for pair in reply.kvs
        },
        "hash_kv": client.hash_kv(reply.header.revision).hash,
        "leases": sorted(lease.ID for lease in client.Lease.LeaseLeases(rpc.LeaseLeasesRequest()).leases),
        "roles": list(client.Auth.RoleList(rpc.AuthRoleListRequest()).roles),
        "members": list_members(client),
        "learners": sorted(f"{member.ID:x}" for member in members if member.isLearner),
        "alarms": sorted(f"{alarm.memberID:x} {rpc.AlarmType.Name(alarm.alarm)}" for alarm in alarms),
        "quotas": [{field: rule.get(field) for field in ("prefix", "keys_max", "keys")} for rule in quotas],
        "failover": {field: failover.get(field) for field in ("epoch", "fork_revision")},
    }
