# SPDX-License-Identifier: Apache-2.0
"""Watches follow the revision after a progress request: docs/concepts/consistency.md."""

import contextlib
import queue

from harness.client import rpc
from harness.cluster import wait_until
from harness.ctl import ctl


class Stream:
    """A stream with watches of the key `quiet`, whose IDs count from 0."""

    def __init__(self, node, *progress_notify):
        self.node, self.requests = node, queue.SimpleQueue()
        self.responses = node.client.Watch.Watch(iter(self.requests.get, None), timeout=120)
        for notify in progress_notify:
            create = rpc.WatchCreateRequest(key=b"quiet", progress_notify=notify)
            self.requests.put(rpc.WatchRequest(create_request=create))
            assert next(self.responses).created
        self.count = len(progress_notify)

    def close(self):
        self.requests.put(None)
        self.responses.cancel()

    def request_progress(self):
        self.requests.put(rpc.WatchRequest(progress_request=rpc.WatchProgressRequest()))
        assert next(self.responses).watch_id == -1

    def read_notified_watches(self):
        """Reads up to the events of the latest write of `quiet`."""
        notified, event_count = set(), 0
        while event_count < self.count:
            response = next(self.responses)
            event_count += len(response.events)
            if not response.events:
                notified.add(response.watch_id)
        return notified


def write_after_a_request(asking, *others):
    """Returns the notified watches of each stream."""
    asking.request_progress()
    asking.node.client.put(b"busy", b"")
    asking.node.client.put(b"quiet", b"")
    return [stream.read_notified_watches() for stream in (asking, *others)]


def test_only_a_watch_that_asked_follows_and_a_live_setting_ends_that(make_cluster):
    node = make_cluster(1, of="keyway").one
    with (
        contextlib.closing(Stream(node, False, True)) as asking,
        contextlib.closing(Stream(node, True)) as silent,
    ):

        def follows():
            notified, unasked = write_after_a_request(asking, silent)
            assert notified <= {1}
            assert not unasked
            return notified == {1}

        # A round proves nothing if its write takes longer than the period of 120 ms.
        assert any(follows() for _ in range(200))

        ctl("settings", "set", "node.follow_progress", "false", node=node)

        wait_until("the end of the last period", lambda: not follows())
        assert not any(follows() for _ in range(20))
