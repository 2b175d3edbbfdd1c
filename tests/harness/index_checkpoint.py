# SPDX-License-Identifier: Apache-2.0
"""Fills a cluster until it has written an index checkpoint, and reads its state."""

from harness.client import rpc
from harness.cluster import wait_until

CHECKPOINT_OFTEN = ["[index]", "checkpoint_after = 200"]
EVERY_KEY = {"key": b"\0", "range_end": b"\0"}
KEY_COUNT = 3000
LEASE = 77


def make_key(number):
    return b"/registry/events/ns-%02d/pod-%05d" % (number % 7, number)


def make_value(number):
    return b"value of key %05d in the store" % number


def write_keys(client, numbers):
    """Every third key has a lease."""
    for first in range(0, len(numbers), 100):
        puts = [
            rpc.PutRequest(key=make_key(number), value=make_value(number), lease=LEASE * (number % 3 == 0))
            for number in numbers[first : first + 100]
        ]
        client.KV.Txn(rpc.TxnRequest(success=[rpc.RequestOp(request_put=put) for put in puts]))


def wait_for_checkpoint(node, revision):
    wait_until("a checkpoint", lambda: node.metric("keyway_index_checkpoint_revision") >= revision)
    # The response to a hash follows the store's write of all that was applied.
    node.client.put(b"marker", b"")
    node.client.hash_kv(0)


def start_filled(make_cluster, size=1, **options):
    cluster = make_cluster(size, start=False, check="cheap", limits=CHECKPOINT_OFTEN, **options)
    for node in cluster:
        if node.storage == "rocksdb":
            node.storage_options = ['compression = "none"']
    client = cluster.start().leader().client
    client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=LEASE, TTL=3600))
    write_keys(client, range(KEY_COUNT))
    for node in cluster:
        wait_for_checkpoint(node, 10)
    return cluster


def read_state(node, old_revision=10):
    client = node.client
    lease = client.Lease.LeaseTimeToLive(rpc.LeaseTimeToLiveRequest(ID=LEASE, keys=True))
    return {
        "keys": [pair.SerializeToString() for pair in client.KV.Range(rpc.RangeRequest(**EVERY_KEY)).kvs],
        "old count": client.KV.Range(
            rpc.RangeRequest(revision=old_revision, count_only=True, **EVERY_KEY)
        ).count,
        "leased": list(lease.keys),
        "hash": client.hash_kv(0).hash,
    }


def restart(node):
    """Returns the log of the new process."""
    known = len(node.log())
    node.start()
    return node.log()[known:]
