# SPDX-License-Identifier: Apache-2.0
"""Backups, and the compaction that interrupts their chains."""

from harness.client import grpc, rpc
from operations import backups
from operations.registry import operation


@operation()
def save_backups(deployment, random):
    """Takes a full backup or continues the last one, and then adds an incremental backup."""
    first = backups.take_backup(deployment, random, random.choice((None, deployment.last_saved)))
    deployment.wait_for_writes(random.randint(0, 10))
    backups.take_backup(deployment, random, first)


@operation()
def save_on_arbitrary_base(deployment, random):
    """The base may be from another cluster, from a lost history or from before a compaction."""
    candidates = [
        each for each in deployment.backups if each.files[0].parent != deployment.schedule_directory
    ]
    base = random.choice(candidates) if candidates else None
    backups.try_backup(deployment, random.choice(deployment.members), random, base)


@operation(when=lambda deployment: deployment.schedule_directory)
def await_scheduled_backup(deployment, _random):
    count = len(backups.list_scheduled(deployment))
    deployment.wait("a scheduled backup", lambda: len(backups.list_scheduled(deployment)) > count)


@operation(weight=0.7)
def compact(deployment, random):
    node = random.choice(deployment.members)
    request = rpc.CompactionRequest(revision=deployment.model.acknowledged.revision - random.randint(0, 2))
    deployment.last_saved = None

    def is_compacted():
        try:
            return node.client.KV.Compact(request)
        except grpc.RpcError as error:  # An attempt that timed out may have succeeded.
            return error.code() == grpc.StatusCode.OUT_OF_RANGE

    deployment.wait("the compaction", is_compacted)
