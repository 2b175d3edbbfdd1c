# SPDX-License-Identifier: Apache-2.0
"""Large list pages of several clients beside writes and watches."""

import concurrent.futures
import contextlib

import pytest

from harness.client import Client, prefix_end, rpc
from harness.cluster import wait_until
from harness.watcher import Watcher

KEYS = 40
VALUE_BYTES = 1 << 20


@pytest.mark.slow
def test_pages_of_five_clients_fail_nothing_and_lose_no_event(make_cluster):
    node = make_cluster(1, of="keyway", check="cheap").one
    for i in range(KEYS):
        node.client.put(b"pods/%02d" % i, b"x" * VALUE_BYTES)
    request = rpc.RangeRequest(key=b"pods/", range_end=prefix_end(b"pods/"))

    def list_twice(client):
        return [len(client.KV.Range(request, timeout=120).kvs) for _ in range(2)]

    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(Client(node.endpoint, node.cluster.client_files)) for _ in range(5)]
        watcher = Watcher(node, b"leases/")
        stack.callback(watcher.stop)
        pool = stack.enter_context(concurrent.futures.ThreadPoolExecutor(5))
        lists = [pool.submit(list_twice, client) for client in clients]
        writes = 0
        while writes < 5 or not all(future.done() for future in lists):
            clients[writes % 5].KV.Put(rpc.PutRequest(key=b"leases/a", value=b"v" * 10_000, prev_kv=True))
            writes += 1
            wait_until("the event", lambda writes=writes: len(watcher.seen) == writes)

        assert [future.result() for future in lists] == [[KEYS, KEYS]] * 5
        assert watcher.errors == 0
