# SPDX-License-Identifier: Apache-2.0
"""Compares what a node serves with the model."""

import contextlib
import threading

from harness import paths
from harness.client import grpc, rpc
from operations.deployment import LIMIT_S
from operations.model import CHURN_PREFIX, require

EVERYTHING = {"key": b"\0", "range_end": b"\0"}


def describe(event):
    return f"{event.kv.key.decode()} at revision {event.kv.mod_revision}"


def check_pairs(model, reply, source):
    """Checks that a response with all keys is exactly the state after one write, and returns that write."""
    head = model.identify(reply.kvs, source)
    expected, _ = head.replay()
    found = {pair.key: pair for pair in reply.kvs if not pair.key.startswith(CHURN_PREFIX)}
    wrong = sorted(key for key in expected.keys() | found.keys() if expected.get(key) != found.get(key))
    require(not wrong, f"{source} ends at {head}, but {len(wrong)} keys are missing or wrong: {wrong[:5]}")
    return head


def read_all(deployment, node):
    request = rpc.RangeRequest(**EVERYTHING)
    return deployment.wait(f"{node.name} serves all keys", lambda: node.client.KV.Range(request))


def check_state(deployment, node):
    """Checks that a member has every acknowledged write and nothing wrong, and returns its newest write."""
    acknowledged = deployment.model.acknowledged
    head = check_pairs(deployment.model, read_all(deployment, node), node.name)
    deployment.model.check_contains(head, acknowledged, node.name)
    return head


@contextlib.contextmanager
def open_watch(node, start, metadata=None):
    """Yields the responses of a watch on all keys. An error of the stream ends the block, but silence is a failure."""
    ended = threading.Event()

    def make_requests():
        yield rpc.WatchRequest(create_request=rpc.WatchCreateRequest(**EVERYTHING, start_revision=start))
        ended.wait()

    stream = node.client.Watch.Watch(make_requests(), metadata=metadata, timeout=LIMIT_S * paths.SLOWNESS)
    try:
        yield stream
    except grpc.RpcError as error:
        require(
            error.code() != grpc.StatusCode.DEADLINE_EXCEEDED, f"a watch on {node.name} has fallen silent"
        )
    finally:
        ended.set()
        stream.cancel()


def check_watch(node, head, source, start=1, may_cancel=False):
    """Watches the history up to `head`. The watch may end early, but it must not skip or change an event.

    Returns the first revision of the node's history if the watch reached `head`, and otherwise None.
    """
    expected = [event for event in head.replay()[1] if event.kv.mod_revision >= start]
    if not expected:
        return start
    with open_watch(node, start) as stream:
        for response in stream:
            if response.compact_revision >= start:
                return check_watch(node, head, source, response.compact_revision + 1, may_cancel)
            if response.canceled:
                require(may_cancel, f"a watch on {source} was canceled: {response.cancel_reason}")
                break
            for event in response.events:
                if event.kv.key.startswith(CHURN_PREFIX):
                    continue
                due = expected.pop(0)
                require(event == due, f"a watch on {source} got {describe(event)}, not {describe(due)}")
                if not expected:
                    return start
    return None


def check_history(deployment, node, head, source):
    """Checks the whole history of a healthy node, and returns its first revision."""
    oldest = head.list_lineage()[0]
    start = oldest.revision + 1 if oldest.number else 1
    return deployment.wait(f"a watch on {source} is complete", lambda: check_watch(node, head, source, start))


def check_cluster(deployment, random):
    """Checks that the members form one cluster, which accepts writes and agrees with the model."""
    deployment.wait_for_voters(deployment.members)
    deployment.avoided.clear()
    deployment.wait_for_writes(3)
    heads = {node: check_state(deployment, node) for node in deployment.members}
    node = random.choice(deployment.members)
    check_history(deployment, node, heads[node], node.name)
    deployment.check_running()
