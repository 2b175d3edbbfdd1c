# SPDX-License-Identifier: Apache-2.0
"""Runs clusters on the data that earlier releases wrote (tests/integration/stored_data)."""

import hashlib
import json
import pathlib
import tarfile
from typing import Any

from harness import paths
from harness.client import ACCEPT_CLOSED, Client, rpc
from harness.cluster import Cluster, KeywayNode
from harness.ctl import run_ctl

FIXTURES = paths.ROOT / "tests" / "integration" / "stored_data"
EVERY_KEY = {"key": b"\0", "range_end": b"\0"}
# The peer URLs are part of the stored data. Each data set has a loopback network of its own, so they run in parallel.
PEER_PORT = 19380


class StoredNode(KeywayNode):
    """A node with a configuration that every release accepts."""

    cluster: StoredCluster

    def __init__(self, cluster: StoredCluster, name: str) -> None:
        super().__init__(cluster, name)
        self.peer_port = PEER_PORT

    @property
    def peer_host(self) -> str:
        return f"{self.cluster.network}.{self.number}"

    def config(self) -> str:
        members = "\n".join(f'{name} = "{node.peer_url}"' for name, node in self.cluster.nodes.items())
        listen_url = (
            self.peer_url if len(self.cluster.nodes) > 1 else f"http://127.0.0.1:{self.peer_listen_port}"
        )
        after = self.cluster.options.get("index_checkpoint_after")
        index = f"[index]\ncheckpoint_after = {after}\n" if after else ""
        metrics = (
            '[[metrics]]\nplugin = "metrics-prometheus"\n' if self.cluster.options.get("metrics") else ""
        )
        section = (
            f'[backup]\nto = "{self.cluster.directory}/backups"\ncontinuous = true\nupload_every = "100ms"\n'
        )
        backup = section if self.cluster.options.get("backup") else ""
        return f"""
[node]
name = "{self.name}"
data_dir = "{self.data_dir}"
[cluster]
token = "stored-data"
{self.cluster.options.get("site_options", "")}
[cluster.members]
{members}
[raft]
heartbeat_interval = "50ms"
election_timeout = "500ms"
log_entries_kept = {self.cluster.options.get("log_entries_kept", 20)}
[storage]
plugin = "storage-{self.storage}"
[log]
segment_bytes = "64KiB"
[transport]
plugin = "transport-tcp"
listen_urls = ["{listen_url}"]
[[api]]
plugin = "api-etcd"
listen = ["{self.client_url}"]
[check]
level = "full"
digest_interval = "{self.cluster.options.get("digest_interval", "0s")}"
{index}{metrics}{backup}{self.cluster.options.get("sections", "")}"""


class StoredCluster(Cluster):
    """A cluster whose members listen for peers at NETWORK.1, NETWORK.2 and so on."""

    KINDS = {"keyway": StoredNode}

    def __init__(self, size: int, label: str, network: str, **options: Any) -> None:
        self.network = network
        super().__init__("keyway", size, label, tls="0", **options)


def read_record(name: str) -> dict[str, Any]:
    """Returns what was recorded when the data set `name` (such as format1/lmdb-killed-3) was made."""
    folder, _, stem = name.partition("/")
    records: dict[str, dict[str, Any]] = json.loads((FIXTURES / folder / "recorded.json").read_text())
    return records[stem]


def unpack(name: str, directory: pathlib.Path) -> None:
    with tarfile.open(FIXTURES / f"{name}.tar.xz") as archive:
        archive.extraction_filter = getattr(tarfile, "data_filter", None)
        archive.extractall(directory)


def open_stored(name: str, label: str, **options: Any) -> StoredCluster:
    """Returns the stopped cluster of a data set."""
    record = read_record(name)
    cluster = StoredCluster(record["size"], label, record["network"], storage=record["storage"], **options)
    unpack(name, cluster.directory)
    return cluster


def hash_contents(client: Client, revision: int, compact_revision: int) -> str:
    """Hashes the keys at two revisions, the events between them, and the leases.

    Unlike HashKV, whose definition changed after format 1, the result depends only on what a client can read.
    """
    parts: list[bytes] = []
    for at in (compact_revision, revision):
        pairs = client.KV.Range(rpc.RangeRequest(revision=at, **EVERY_KEY), metadata=ACCEPT_CLOSED).kvs
        parts += [pair.SerializeToString() for pair in pairs]
    create = rpc.WatchCreateRequest(start_revision=compact_revision + 1, **EVERY_KEY)
    requests = iter([rpc.WatchRequest(create_request=create)])
    stream = client.Watch.Watch(requests, timeout=30, metadata=ACCEPT_CLOSED)
    for reply in stream:
        assert not reply.canceled, reply
        parts += [event.SerializeToString() for event in reply.events if event.kv.mod_revision <= revision]
        if reply.events and reply.events[-1].kv.mod_revision >= revision:
            break
    stream.cancel()
    for lease in sorted(one.ID for one in client.Lease.LeaseLeases(rpc.LeaseLeasesRequest()).leases):
        reply = client.Lease.LeaseTimeToLive(rpc.LeaseTimeToLiveRequest(ID=lease, keys=True))
        parts += [b"lease %d %d" % (lease, reply.grantedTTL), *sorted(reply.keys)]
    return hashlib.sha256(b"".join(b"%d:%s" % (len(part), part) for part in parts)).hexdigest()


def list_members(client: Client) -> list[str]:
    reply = client.Cluster.MemberList(rpc.MemberListRequest())
    return sorted(
        f"{reply.header.cluster_id:x} {one.ID:x} {one.name} {one.peerURLs[0]}" for one in reply.members
    )


def list_limits(node: KeywayNode) -> str:
    return str(run_ctl(node, "limit", "list", "-w", "simple").stdout)


def list_closed_prefixes(node: KeywayNode) -> list[dict[str, Any]]:
    """Leaves out the refused clients, which are not stored."""
    rules = json.loads(run_ctl(node, "prefix", "list", "-w", "json").stdout)["prefixes"]
    return [{field: rule[field] for field in ("prefix", "state", "revision", "keys")} for rule in rules]
