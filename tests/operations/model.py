# SPDX-License-Identifier: Apache-2.0
"""The model of the store: a tree of all transactions that the test has sent.

Each transaction stores its own number in the key HEAD, on the condition that HEAD still names its parent. The value
of HEAD therefore determines the whole state and history of a store, even after timeouts, restores and recoveries.
"""

import dataclasses
import random
import threading

from harness.client import kv, rpc

HEAD = b"head"
KEY_COUNT = 200
# The other clients of the soak test write keys with this prefix, which the model ignores.
CHURN_PREFIX = b"apps/"
# Revisions are consecutive, except that a restore or a recovery may skip at least this many.
REVISION_JUMP = 1_000_000


class Violation(AssertionError):
    """The product broke a rule."""


def require(condition, message):
    if not condition:
        raise Violation(message)


@dataclasses.dataclass(eq=False, repr=False)
class Write:
    """One transaction. A value of None is a deletion. The revision is None until a response has shown it."""

    number: int
    parent: Write | None
    changes: list[tuple[bytes, bytes | None]]
    revision: int | None = None
    pairs: dict = dataclasses.field(default_factory=dict)  # Without a parent: the store after this write.

    def __repr__(self):
        return f"write {self.number} (revision {self.revision})"

    def list_lineage(self):
        """Returns the writes that lead to this one, from the oldest known one to this write itself."""
        writes = [self]
        while writes[-1].parent:
            writes.append(writes[-1].parent)
        return writes[::-1]

    def replay(self):
        """Returns the pairs of the store after this write by key, and all events that led there."""
        oldest, *later = self.list_lineage()
        pairs, events = dict(oldest.pairs), []
        for write in later:
            for key, value in write.changes:
                old = pairs.pop(key, None)
                pair = kv.KeyValue(key=key, mod_revision=write.revision)
                if value is not None:
                    pair.value = value
                    pair.create_revision = old.create_revision if old else write.revision
                    pair.version = old.version + 1 if old else 1
                    pairs[key] = pair
                    events.append(kv.Event(type=kv.Event.PUT, kv=pair))
                elif old:
                    events.append(kv.Event(type=kv.Event.DELETE, kv=pair))
        return pairs, events

    def make_request(self):
        if self.parent.number:
            compare = rpc.Compare(key=HEAD, target=rpc.Compare.VALUE, value=b"%d" % self.parent.number)
        else:
            compare = rpc.Compare(key=HEAD, target=rpc.Compare.VERSION, version=0)
        changes = [
            rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=key))
            if value is None
            else rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=value))
            for key, value in self.changes
        ]
        read_head = rpc.RequestOp(request_range=rpc.RangeRequest(key=HEAD))
        return rpc.TxnRequest(compare=[compare], success=changes, failure=[read_head])


class Model:
    """`acknowledged` is the write that the cluster must contain. Only an announced loss moves it back."""

    def __init__(self, seed):
        self._random = random.Random(f"{seed}/writes")
        self._writes = {0: Write(0, None, [], revision=1)}
        self._next_number = 1
        self.is_only_writer = True
        self._restored_after = 0  # The newest write that was sent before the last restore.
        self._lock = threading.Lock()  # It is held during a write, so that no announcement overtakes one.
        self.acknowledged = self._writes[0]
        self.acknowledged_count = 0
        self.settings = {}  # The cluster settings, by name.
        self._earlier_settings = []
        self._settings_since = 0  # The first write that was sent with these settings in force.

    def write(self, node):
        """Sends the next write to a member of the cluster, and returns the member's head."""
        with self._lock:
            head = self._send(node, self.acknowledged)
            self.check_contains(head, self.acknowledged, node.name)
            self.acknowledged = head
            self.acknowledged_count += 1
            return head

    def write_aside(self, node, parent):
        """Sends a write whose loss is announced in advance, and returns the node's head."""
        with self._lock:
            return self._send(node, parent)

    def announce_loss(self, kept):
        """Allows the loss of any write after `kept`."""
        with self._lock:
            self.acknowledged = kept

    def announce_restore(self, kept):
        """Demands the loss of every write after `kept`."""
        with self._lock:
            self.acknowledged = kept
            self._restored_after = self._next_number - 1

    def announce_settings(self, settings):
        """Demands these settings of the cluster, and of every backup that has a later write."""
        with self._lock:
            self._earlier_settings.append(self.settings)
            self.settings, self._settings_since = settings, self._next_number

    def forget_before(self, write):
        """Frees the history before an acknowledged write. An older state is a violation from now on."""
        with self._lock:
            write.pairs, write.parent = write.replay()[0], None
            self._writes = {number: each for number, each in self._writes.items() if number >= write.number}

    def check_settings(self, settings, head, source):
        is_earlier = head.number < self._settings_since and settings in self._earlier_settings
        require(
            settings == self.settings or is_earlier,
            f"{source} has the settings {settings}, not {self.settings}",
        )

    def identify(self, pairs, source):
        """Returns the write that HEAD names among these pairs."""
        pair = next((pair for pair in pairs if pair.key == HEAD), None)
        if pair is None:
            require(0 in self._writes, f"{source} has no head")
            return self._writes[0]
        is_known = pair.value.isdigit() and int(pair.value) in self._writes
        require(is_known, f"{source} has a head that is outdated or was never written: {pair.value!r}")
        return self._note_revision(self._writes[int(pair.value)], pair.mod_revision, source)

    def check_contains(self, head, acknowledged, source):
        lineage = head.list_lineage()
        require(acknowledged in lineage, f"{source} lacks the acknowledged {acknowledged}: it ends at {head}")
        for write in lineage[lineage.index(acknowledged) + 1 :]:
            require(write.number > self._restored_after, f"{source} has {write}, which the backup lacks")

    def _send(self, node, parent):
        number = self._next_number
        self._next_number += 1
        changes = [(HEAD, b"%d" % number)]
        for key in self._random.sample(range(KEY_COUNT), self._random.randint(1, 4)):
            value = (b"%d." % number).ljust(self._random.randint(10, 400), b"v")
            changes.append((b"key/%03d" % key, None if self._random.random() < 0.15 else value))
        self._random.shuffle(changes)
        write = Write(number, parent, changes)
        self._writes[number] = write
        reply = node.client.KV.Txn(write.make_request(), timeout=3)
        if reply.succeeded:
            return self._note_revision(write, reply.header.revision, node.name)
        return self.identify(reply.responses[0].response_range.kvs, node.name)

    def _note_revision(self, write, revision, source):
        if write.revision is not None:
            require(write.revision == revision, f"{source} has {write} at revision {revision}")
            return write
        distance = revision - write.parent.revision
        is_valid = (distance == 1 or distance > REVISION_JUMP) if self.is_only_writer else distance > 0
        require(is_valid, f"{source} has {write} at revision {revision}, after {write.parent}")
        write.revision = revision
        return write
