# SPDX-License-Identifier: Apache-2.0
"""Runs `keywayctl restore`, and stops it at a chosen step."""

import contextlib
import pathlib
from collections.abc import Iterator
from typing import Any

from harness import paths
from harness.background import Background
from harness.client import grpc, rpc
from harness.cluster import wait_settled, wait_until
from harness.ctl import run_ctl
from harness.suspension import Suspension

# The index is the KW_RESTORE_ constant. The first two change nothing.
STEPS = (None, None, "start-empty", "witness", "freeze", "start", "write", "finish", "abort")


def name_restore_step(_node: Any, method: str, request: bytes) -> str | None:
    return STEPS[request[1]] if method == "RestoreStep" and request.startswith(b"\x08") else None


def restore_online(nodes: Any, *arguments: object, **options: Any) -> str:
    """Returns both outputs. The current state is not saved unless the arguments or a continuous backup do that."""
    undo = [] if "cwd" in options else ["--undo-file=none"]
    done = run_ctl(nodes, "restore", "--yes", "--command-timeout=60s", *undo, *arguments, **options)
    return str(done.stdout + done.stderr)


@contextlib.contextmanager
def restore_until(
    step: str, node: Any, folder: pathlib.Path, *arguments: object, applies_step: bool = True
) -> Iterator[Suspension]:
    """Suspends a restore at its first request of that step. The command is killed at the end of the block."""
    with Suspension(name_restore_step, step, keeps_request=not applies_step) as suspension:
        words = [paths.KEYWAYCTL, f"--endpoints={suspension.add_proxy(node)}", "--command-timeout=60s"]
        words += ["restore", "--yes", "--undo-file=none", *arguments]
        with Background(folder / "restore", [str(word) for word in words]) as command:
            suspension.wait_until_suspended(command)
            yield suspension


def start_empty(*nodes: Any) -> None:
    """Starts a new cluster beside earlier backups, with the operator's statement."""
    for node in nodes:
        node.launch()
    wait_until(
        "the cluster opens", lambda: run_ctl(nodes, "restore", "--start-empty", code=None).returncode == 0
    )
    wait_settled(nodes)


def read_keys(node: Any) -> dict[bytes, tuple[bytes, int, int, int]]:
    """Returns all that a restore brings back of each key."""
    pairs = node.client.KV.Range(rpc.RangeRequest(key=b"\0", range_end=b"\0")).kvs
    return {pair.key: (pair.value, pair.create_revision, pair.version, pair.lease) for pair in pairs}


def read_refusal(call: Any, *arguments: Any, **options: Any) -> str:
    """Returns the message of a call that must fail as unavailable, or an empty text if it succeeds."""
    try:
        call(*arguments, **options)
    except grpc.RpcError as error:
        assert error.code() == grpc.StatusCode.UNAVAILABLE, error
        return str(error.details())
    return ""


def renew_lease(node: Any, lease: int) -> int:
    """Returns the new TTL, which is 0 if the session has ended."""
    return int(next(node.client.Lease.LeaseKeepAlive(iter([rpc.LeaseKeepAliveRequest(ID=lease)]))).TTL)


def claim_lock(node: Any, name: bytes, ttl_s: int, timeout: float = 30) -> int:
    """Puts the key of etcd's lock recipe under a new lease, and returns that lease."""
    lease: int = node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=ttl_s)).ID
    request, key = rpc.TxnRequest(), b"%s/%x" % (name, lease)
    request.compare.add(key=key, target="CREATE", create_revision=0)
    request.success.add(request_put=rpc.PutRequest(key=key, lease=lease))
    assert node.client.KV.Txn(request, timeout=timeout).succeeded
    return lease
