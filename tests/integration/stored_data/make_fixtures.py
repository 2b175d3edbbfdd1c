#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Makes the stored data sets and backups of one format with the binaries of the release that wrote it.

    build/venv/bin/python tests/integration/stored_data/make_fixtures.py FORMAT BUILD_DIRECTORY [CLUSTER_VERSION [MINOR]]

Format 1 is commit 3d2d571, and format 2 is commit 9c961b27. Run this once for each new format. Give CLUSTER_VERSION for
a cluster version that keeps the store format, and MINOR for a release 0.MINOR that keeps both. Do not replace existing
files: they stand for data that users have.
"""

import itertools
import json
import pathlib
import shutil
import subprocess
import sys
import tarfile
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))

from harness.client import Client, grpc, rpc  # noqa: E402
from harness.cluster import wait_until  # noqa: E402
from harness.console_api import send  # noqa: E402
from harness.recovery import read_history  # noqa: E402
from harness.stored_data import (  # noqa: E402
    FIXTURES,
    StoredCluster,
    hash_contents,
    list_closed_prefixes,
    list_limits,
    list_members,
)

COMPACT_REVISION = 290


def put_op(key: bytes, value: bytes = b"", **fields: Any) -> Any:
    return rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=value, **fields))


def write_early(client: Client) -> None:
    """Writes enough entries to truncate the log, and waits until the store holds them."""
    for lease in (1, 2, -3):
        client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=lease, TTL=100000 + lease))
        client.KV.Put(rpc.PutRequest(key=b"leased/%d" % lease, value=b"1", lease=lease))
    for number in range(300):
        client.put(b"key/%02d" % (number % 40), b"value %d" % number)
    client.put(b"empty", b"")
    client.put(bytes(range(256)), bytes(range(256)) * 40)
    client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"key/00", range_end=b"key/05"))
    client.KV.Compact(rpc.CompactionRequest(revision=100, physical=True))


def change_members(cluster: StoredCluster, node: Any, demotes: bool = False) -> None:
    client = node.client
    request = rpc.MemberAddRequest(peerURLs=[f"http://{cluster.network}.9:19380"], isLearner=True)
    added = wait_until("a learner is added", lambda: client.Cluster.MemberAdd(request), interval=0.2)
    if demotes:
        keywayctl = cluster.options["program"].with_name("keywayctl")
        subprocess.run(
            [keywayctl, f"--endpoints={node.endpoint}", "member", "demote", f"{added.member.ID:x}"],
            check=True,
        )
    removal = rpc.MemberRemoveRequest(ID=added.member.ID)
    wait_until("it is removed", lambda: client.Cluster.MemberRemove(removal), interval=0.2)


def write_users(client: Client) -> None:
    client.Auth.RoleAdd(rpc.AuthRoleAddRequest(name="reader"))
    client.Auth.UserAdd(rpc.AuthUserAddRequest(name="alice", password="secret"))
    client.Auth.UserGrantRole(rpc.AuthUserGrantRoleRequest(user="alice", role="reader"))


def change_setting(cluster: StoredCluster, endpoint: str, *arguments: str) -> None:
    keywayctl = cluster.options["program"].with_name("keywayctl")
    subprocess.run([keywayctl, f"--endpoints={endpoint}", "settings", *arguments], check=True)


def write_early_settings(cluster: StoredCluster, endpoint: str) -> None:
    change_setting(cluster, endpoint, "set", "limits.quota_bytes", "3GiB")
    change_setting(cluster, endpoint, "set", "limits.txn_ops_max", "64")
    change_setting(cluster, endpoint, "set", "node.slow_request", "1m")


def write_late_settings(cluster: StoredCluster, endpoint: str) -> dict[str, str]:
    """Returns the resulting settings."""
    change_setting(cluster, endpoint, "set", "limits.quota_bytes", "5GiB")
    change_setting(cluster, endpoint, "reset", "node.slow_request")
    return {"limits.quota_bytes": "5GiB", "limits.txn_ops_max": "64"}


def use_cluster_version_6(cluster: StoredCluster, node: Any) -> dict[str, str]:
    """Blocks a client, and writes a value that earlier releases cannot replicate. Returns the new setting."""
    keywayctl = cluster.options["program"].with_name("keywayctl")
    block = ["limit", "set", "--for-user=mallory", "--block", "--yes"]
    subprocess.run([keywayctl, f"--endpoints={node.endpoint}", *block], check=True)
    change_setting(cluster, node.endpoint, "set", "limits.request_bytes_max", "5MiB")
    wait_until("a large request is accepted", lambda: node.client.put(b"large", b"v" * (4 << 20) + b"alue"))
    return {"limits.request_bytes_max": "5MiB"}


def close_prefixes(cluster: StoredCluster, node: Any) -> None:
    """Closes three prefixes. All members must be running, because the command waits for them."""
    prefixes = ("closed/", "purged/", "reopened/")
    for prefix in prefixes:
        node.client.put(f"{prefix}key".encode(), b"1")
    if cluster.options["cluster_version"] >= 9:  # The purge revokes this lease.
        node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=9, TTL=100000))
        node.client.KV.Put(rpc.PutRequest(key=b"purged/lock", lease=9))
    keywayctl = cluster.options["program"].with_name("keywayctl")
    subprocess.run([keywayctl, f"--endpoints={node.endpoint}", "prefix", "close", *prefixes], check=True)


def purge_and_reopen(node: Any) -> dict[str, Any]:
    """Returns the remaining rules. Unlike the commands, these requests wait for no stopped member."""
    for action, prefix in (("purge", b"purged/"), ("reopen", b"reopened/")):
        assert send(node.endpoint, f"/v3/keyway/prefixes/{action}", {"prefix": prefix}).status == 200
    return {"closed_prefixes": list_closed_prefixes(node)}


def describe_rules(node: Any) -> dict[str, Any]:
    return {"history": read_history(node), "limits": list_limits(node)}


def write_late(client: Client) -> None:
    """Sends every kind of write. After kill -9, only the log holds these."""
    client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=4, TTL=200000))
    client.KV.Put(rpc.PutRequest(key=b"key/10", ignore_value=True, lease=4))
    client.KV.Put(rpc.PutRequest(key=b"leased/1", value=b"2", ignore_lease=True))
    client.Lease.LeaseRevoke(rpc.LeaseRevokeRequest(ID=2))
    is_current = rpc.Compare(key=b"key/11", target=rpc.Compare.VALUE, value=b"value 291")
    delete = rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=b"key/20", range_end=b"key/23"))
    read = rpc.RequestOp(request_range=rpc.RangeRequest(key=b"key/", range_end=b"key0", limit=2))
    nested = rpc.RequestOp(
        request_txn=rpc.TxnRequest(compare=[is_current], success=[put_op(b"nested", b"1")])
    )
    assert client.KV.Txn(rpc.TxnRequest(compare=[is_current], success=[delete, read, nested])).succeeded
    unknown_target = rpc.Compare(key=b"key/12", target=200)
    client.KV.Txn(
        rpc.TxnRequest(compare=[unknown_target], success=[put_op(b"then")], failure=[put_op(b"else")])
    )
    client.KV.Compact(rpc.CompactionRequest(revision=COMPACT_REVISION))
    client.put(b"last", b"acknowledged")


def describe(client: Client, store_format: int) -> dict[str, Any]:
    revision = client.revision()
    return {
        "revision": revision,
        "compact_revision": COMPACT_REVISION,
        "sha256": hash_contents(client, revision, COMPACT_REVISION),
        "members": list_members(client),
        "users": ["alice"] if store_format >= 2 else [],
    }


def pack(paths: dict[str, pathlib.Path], archive_path: pathlib.Path) -> None:
    def strip_owner(info: tarfile.TarInfo) -> tarfile.TarInfo:
        info.uid = info.gid = info.mtime = 0
        info.uname = info.gname = ""
        return info

    with tarfile.open(archive_path, "w:xz", format=tarfile.GNU_FORMAT) as archive:
        for name, path in paths.items():
            archive.add(path, name, filter=strip_owner)


def make_data_set(cluster: StoredCluster, store_format: int, is_killed: bool) -> dict[str, Any]:
    """Leaves the cluster stopped. The members of a killed cluster are at three different indexes."""
    leader = cluster.start().leader()
    followers = cluster.followers()
    client = leader.client
    change_members(cluster, leader)
    if store_format >= 2:
        write_users(client)
    if store_format >= 5:
        write_early_settings(cluster, leader.endpoint)
    has_closed_prefixes = cluster.options["cluster_version"] >= 8
    if has_closed_prefixes:
        close_prefixes(cluster, leader)
    if is_killed and followers and leader.storage == "rocksdb":
        followers.pop().kill()  # It will need a snapshot.
    write_early(client)
    if is_killed and len(followers) == 2:
        followers.pop().kill()  # It will catch up from the log.
    client.hash_kv(0)  # The store is up to date afterwards.
    settings = write_late_settings(cluster, leader.endpoint) if store_format >= 5 else {}
    if store_format >= 6:
        change_members(cluster, leader, demotes=True)
    rules = {}
    if cluster.options["cluster_version"] >= 6:
        settings |= use_cluster_version_6(cluster, leader)
        rules = describe_rules(leader)
    write_late(client)
    if has_closed_prefixes:
        # The compaction writes the store. Once that has ended, only the log holds the next second's writes.
        wait_until("the compaction", lambda: client.hash_kv(0).compact_revision == COMPACT_REVISION)
        rules |= purge_and_reopen(leader)
    record = {**describe(client, store_format), "settings": settings, **rules}
    if not is_killed:
        record["hash_kv"] = client.hash_kv(record["revision"]).hash if store_format >= 2 else None
        assert [node.stop() for node in (*followers, leader)] == [0] * len(cluster.nodes)
        return record
    if followers:
        followers.pop().kill()
        try:
            client.put(b"uncommitted", b"1", timeout=0.2)
        except grpc.RpcError:
            record["has_uncommitted_put"] = True
    leader.kill()
    return record


def fork_history(node: Any, keywayctl: pathlib.Path) -> None:
    """Recovers the member and then restores it, so that its history has two ancestors."""
    read_history(node)
    node.stop()
    subprocess.run([keywayctl, "member", "recover", "--data-dir", node.data_dir, "--yes"], check=True)
    node.start()
    backup = node.cluster.directory / "parent.db"
    subprocess.run([keywayctl, f"--endpoints={node.endpoint}", "snapshot", "save", backup], check=True)
    node.stop()
    shutil.rmtree(node.data_dir)
    keep = ["--keep-revisions"] if node.cluster.options["cluster_version"] >= 9 else []
    restore = [keywayctl, "snapshot", "restore", backup, "--config", node.config_path, *keep]
    subprocess.run(restore, check=True)
    node.start()


def make_backups(
    cluster: StoredCluster, store_format: int, keywayctl: pathlib.Path, archive_path: pathlib.Path
) -> dict[str, Any]:
    node = cluster.start().one
    files = {name: cluster.directory / name for name in ("full.db", "next.inc")}
    save = [str(keywayctl), f"--endpoints={node.endpoint}", "snapshot", "save"]
    write_users(node.client)
    has_history = cluster.options["cluster_version"] >= 6
    if has_history:
        fork_history(node, keywayctl)
    write_early(node.client)
    if store_format >= 5:
        write_early_settings(cluster, node.endpoint)
    has_closed_prefixes = cluster.options["cluster_version"] >= 8
    if has_closed_prefixes:
        close_prefixes(cluster, node)
    subprocess.run([*save, str(files["full.db"])], check=True)
    prefix_rules = purge_and_reopen(node) if has_closed_prefixes else {}
    settings = use_cluster_version_6(cluster, node) if has_history else {}
    write_late(node.client)
    record = describe(node.client, 2) | (describe_rules(node) if has_history else {}) | prefix_rules
    record["settings"] = settings | (write_late_settings(cluster, node.endpoint) if store_format >= 5 else {})
    record["hash_kv"] = node.client.hash_kv(record["revision"]).hash
    subprocess.run([*save, str(files["next.inc"]), "--base", str(files["full.db"])], check=True)
    pack(files, archive_path)
    del record["members"]
    return record


def main() -> None:
    store_format, build = int(sys.argv[1]), pathlib.Path(sys.argv[2]).resolve()
    cluster_version = int(sys.argv[3]) if len(sys.argv) > 3 else 0
    minor = int(sys.argv[4]) if len(sys.argv) > 4 else 0
    parts = {"format": store_format, "cluster": cluster_version, "release0": minor}
    folder = FIXTURES / "_".join(f"{name}{number}" for name, number in parts.items() if number)
    folder.mkdir()
    program = build / "bin" / "keywayd"
    records = {}
    release = {"program": program, "cluster_version": cluster_version}
    options = {**release, "index_checkpoint_after": 20 if store_format >= 4 else 0}
    if store_format >= 6:
        options["site_options"] = 'site = "east"\nleader_priority = -5'
    variants = itertools.product(("lmdb", "rocksdb"), ("clean", "killed"), (1, 3))
    for number, (storage, stop, size) in enumerate(variants):
        name = f"{storage}-{stop}-{size}"
        network = f"127.{100 + store_format + 10 * minor}.{8 * cluster_version + number}"
        with StoredCluster(size, "stored-data", network, storage=storage, **options) as cluster:
            record = make_data_set(cluster, store_format, stop == "killed")
            pack({f"{node.name}/data": node.data_dir for node in cluster}, folder / f"{name}.tar.xz")
        records[name] = {"size": size, "storage": storage, "network": network, **record}
    if store_format >= 2:  # Format 1 had no backups.
        with StoredCluster(1, "stored-data", "127.100.0", **release) as cluster:
            records["backups"] = make_backups(
                cluster, store_format, build / "bin" / "keywayctl", folder / "backups.tar.xz"
            )
    (folder / "recorded.json").write_text(json.dumps(records, indent=2) + "\n")


if __name__ == "__main__":
    main()
