# SPDX-License-Identifier: Apache-2.0
"""Known secrets for the tests of encryption at rest, and the search for them."""

import hashlib
import os
import pathlib

from harness.client import Client, rpc
from harness.cluster import KeywayNode

SECRETS = [b"secret-key", b"secret-value", b"secret-user", b"secret-role", b"secret-range"]
# Small segments keep the searches fast, and are recycled early.
SMALL_SEGMENTS = ['segment_bytes = "64KiB"']


def write_secrets(client: Client, batch: int = 0) -> None:
    """Writes known keys, values, a lease, a user and a role, and compacts some of the history."""
    lease = client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=3600)).ID
    for version in range(4):
        puts = [
            rpc.PutRequest(
                key=b"secret-key/%d/%d" % (batch, n), value=b"secret-value" * 20, lease=lease * (n % 2)
            )
            for n in range(100)
        ]
        client.KV.Txn(rpc.TxnRequest(success=[rpc.RequestOp(request_put=put) for put in puts]))
        if version == 2:
            client.KV.Compact(rpc.CompactionRequest(revision=client.revision(), physical=True))
    client.put(b"secret-key/large", b"secret-value" * 100_000)
    client.Auth.UserAdd(rpc.AuthUserAddRequest(name=f"secret-user-{batch}", password="password"))
    client.Auth.RoleAdd(rpc.AuthRoleAddRequest(name=f"secret-role-{batch}"))
    grant = rpc.AuthRoleGrantPermissionRequest(name=f"secret-role-{batch}")
    grant.perm.key = b"secret-range"
    client.Auth.RoleGrantPermission(grant)


def read_all(client: Client) -> list[object]:
    """Returns the keys, users and roles."""
    return [
        *client.KV.Range(rpc.RangeRequest(key=b"\0", range_end=b"\0")).kvs,
        *client.Auth.UserList(rpc.AuthUserListRequest()).users,
        *client.Auth.RoleList(rpc.AuthRoleListRequest()).roles,
    ]


def read_files(directory: pathlib.Path) -> dict[str, bytes]:
    return {str(path): path.read_bytes() for path in directory.rglob("*") if path.is_file()}


def find_secrets(files: dict[str, bytes]) -> set[bytes]:
    assert files, "there is nothing to search"
    return {secret for content in files.values() for secret in SECRETS if secret in content}


def fingerprint(directory: pathlib.Path) -> dict[str, tuple[int, str]]:
    """Returns the modification time and the hash of everything in a directory."""
    return {
        str(path): (
            path.stat().st_mtime_ns,
            hashlib.sha256(path.read_bytes()).hexdigest() if path.is_file() else "",
        )
        for path in directory.rglob("*")
    }


def new_key() -> str:
    return os.urandom(32).hex() + "\n"


def set_mode(node: KeywayNode, mode: str) -> None:
    """Sets [encryption] for the next start: encrypt, decrypt, or off for no section."""
    lines = [f'key_file = "{node.cluster.master_key_file}"', f'mode = "{mode}"']
    node.encryption = [] if mode == "off" else lines


def start_and_fail(node: KeywayNode, status: int) -> str:
    """Starts a node that must exit with `status`, and returns what it has logged."""
    logged = len(node.log()) if node.log_path.exists() else 0
    assert node.launch().wait_exit() == status, node.log()[logged:]
    return str(node.log()[logged:]).partition("\n")[2]


def make_stopped_node(make_cluster, mode="encrypt", **options):
    """Returns a stopped member that holds the secrets, and what it served."""
    node = make_cluster(1, start=False, tls="0", log_options=SMALL_SEGMENTS, **options).one
    set_mode(node, mode)
    node.start()
    write_secrets(node.client)
    contents = read_all(node.client)
    node.client.hash_kv()  # This waits for the store. A stop may leave the last writes in the log alone.
    assert node.stop() == 0
    return node, contents


def restart(node):
    """Starts a stopped member, and returns what it serves."""
    node.close_client()
    node.start()
    return read_all(node.client)
