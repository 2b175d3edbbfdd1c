# SPDX-License-Identifier: Apache-2.0
"""Continuous backup under compaction, leader kills and a destination that comes and goes."""

import contextlib
import dataclasses
import json
import os
import time
import unittest.mock

from harness.client import grpc, rpc
from harness.continuous_backup import IntermittentStore
from operations import backups, checks, settings
from operations.deployment import require_ctl, run_ctl
from operations.model import require
from operations.registry import operation

RESTORE_COUNT = 5
# The uploader notes the time of a write when it applies it, which may be after another member has acknowledged it.
APPLY_DELAY_S = 3


@dataclasses.dataclass
class Moment:
    time: float
    acknowledged: int  # This revision was acknowledged before that time.
    acknowledged_next: int  # A write that was sent after that time has a higher revision than this one.


class History:
    """What the source had: its hash at every revision, and its revision at many times."""

    def __init__(self, deployment):
        self.deployment = deployment
        self.moments = []
        self.hashes = {}  # The HashKV response of each revision.
        self.compacted = deployment.model.acknowledged.revision
        compact(deployment, deployment.members[0], self.compacted)

    def let_write(self, count):
        for _ in range(count):
            before, now = self.deployment.model.acknowledged.revision, time.time()
            self.deployment.wait_for_writes(1)
            self.moments.append(Moment(now, before, self.deployment.model.acknowledged.revision))

    def hash_and_compact(self, node):
        """A hash depends on the compaction revision, so it is read before the next compaction."""
        # On a busy machine, the writer would add revisions faster than they are hashed.
        self.deployment.avoided = set(self.deployment.members)
        newest = self.deployment.model.acknowledged.revision
        for revision in range(self.compacted, newest):
            self.hashes[revision] = self.deployment.wait(
                "a hash", lambda at=revision: node.client.hash_kv(at)
            )
        self.deployment.avoided = set()
        compact(self.deployment, node, newest)
        self.compacted = newest

    def find_oldest_revision(self, moment):
        """Returns a revision that a restore to this moment must contain."""
        earlier = [each.acknowledged for each in self.moments if each.time <= moment.time - APPLY_DELAY_S]
        return max(earlier, default=1) - 1


def compact(deployment, node, revision):
    def is_compacted():
        try:
            return node.client.KV.Compact(rpc.CompactionRequest(revision=revision))
        except grpc.RpcError as error:  # An attempt that timed out may have succeeded.
            return error.code() == grpc.StatusCode.OUT_OF_RANGE

    deployment.wait("the compaction", is_compacted)


@contextlib.contextmanager
def back_up_continuously(deployment, store):
    def reconfigure(section, schedule_directory):
        deployment.cluster.options["observers"] = section
        for node in deployment.members:
            node.schedule_directory = schedule_directory
            deployment.restart(node)

    with unittest.mock.patch.dict(os.environ, store.environment):
        reconfigure(store.make_backup_section(), None)
        yield
    reconfigure([], deployment.schedule_directory)


def wait_until_saved(deployment, store):
    revision = deployment.model.acknowledged.revision

    def is_saved():
        listed = run_ctl("snapshot", "list", store.url, "--ranges", "-w", "json")
        return any(each.get("toRevision", 0) >= revision for each in json.loads(listed.stdout))

    deployment.wait(f"revision {revision} is in the backup", is_saved, interval=0.3)


def kill_leader(deployment):
    def find_leader():
        statuses = {node: node.client.status() for node in deployment.members}
        return next(
            (node for node, status in statuses.items() if status.leader == status.header.member_id), None
        )

    leader = deployment.wait("a leader", find_leader)
    leader.kill()
    if len(deployment.members) >= 3:
        deployment.wait_for_writes(2)
    deployment.wait_settled(leader.launch())


def check_restore(deployment, store, history, moment):
    spare, source = deployment.spare, f"the restore to {moment.time:.3f}"
    spare.lose_disk()
    result = backups.restore(spare, [store.url], f"--time=@{moment.time:.6f}", "--keep-revisions")
    require(result.returncode == 0, f"{source} failed: {result.stderr}")
    reply = checks.read_all(deployment, spare.launch())
    head, revision = checks.check_pairs(deployment.model, reply, source), reply.header.revision
    oldest = history.find_oldest_revision(moment)
    require(
        oldest <= revision <= moment.acknowledged_next,
        f"{source} has revision {revision}, not that of {moment}",
    )
    checks.check_history(deployment, spare, head, source)
    deployment.model.check_settings(settings.read_cluster_settings(deployment, spare), head, source)
    expected = history.hashes[revision]
    compact(deployment, spare, expected.compact_revision)
    found = deployment.wait("the hash", lambda: spare.client.hash_kv(revision))
    require(
        (found.hash, found.compact_revision) == (expected.hash, expected.compact_revision),
        f"{source} has another hash than the source at revision {revision}: {found} instead of {expected}",
    )
    spare.kill()


@operation(weight=0.7)
def restore_to_random_times(deployment, random):
    with IntermittentStore() as store, back_up_continuously(deployment, store):
        history = History(deployment)
        deployment.wait_for_writes(2)
        wait_until_saved(deployment, store)
        deployment.wait_for_writes(2)
        for _ in range(random.randint(5, 8)):
            store.is_down, is_killed = random.random() < 0.35, random.random() < 0.4
            deployment.note(f"the destination is down: {store.is_down}, the leader is killed: {is_killed}")
            history.let_write(random.randint(5, 20))
            if is_killed:
                kill_leader(deployment)
            history.let_write(random.randint(5, 20))
            history.hash_and_compact(random.choice(deployment.members))
        store.is_down = False
        deployment.wait_for_writes(2)
        history.hash_and_compact(deployment.members[0])
        wait_until_saved(deployment, store)
        ranges = json.loads(require_ctl("snapshot", "verify", store.url, "-w", "json", *deployment.key_flags))
        require(len(ranges) == 1, f"the backup has a gap: {ranges}")
        for moment in random.sample(history.moments, RESTORE_COUNT):
            check_restore(deployment, store, history, moment)
