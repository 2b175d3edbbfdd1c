# SPDX-License-Identifier: Apache-2.0
"""Clients that write through one member and read through another at once, to find responses that go back in time."""

import concurrent.futures
import contextlib
import itertools
import threading
from collections.abc import Iterator

from harness.client import Client, grpc
from harness.cluster import Cluster, wait_until


@contextlib.contextmanager
def forbid_stale_reads(cluster: Cluster) -> Iterator[None]:
    """Runs a client for each ordered pair of members. Requests may fail, but every client must complete a check.

    All clients use one key. No response may be older than any response that arrived before its request began.
    """
    key, lock, is_over = b"stale-reads", threading.Lock(), threading.Event()
    newest, checked = 0, set()
    clients: dict[str, Client] = {node.name: node.client for node in cluster}

    def write_then_read(writer: str, reader: str) -> None:
        nonlocal newest
        floor = newest
        written = clients[writer].put(key, b"", timeout=10).header.revision
        assert written > floor, f"{writer} wrote revision {written} after a client had seen {floor}"
        with lock:
            floor = newest = max(newest, written)
        read = max((pair.mod_revision for pair in clients[reader].get(key, timeout=10).kvs), default=0)
        assert read >= floor, f"{reader} read revision {read} after a client had seen {floor}"
        with lock:
            newest = max(newest, read)
        checked.add((writer, reader))

    def run_client(writer: str, reader: str) -> None:
        while not is_over.wait(0.01):
            with contextlib.suppress(grpc.RpcError):
                write_then_read(writer, reader)

    pairs = list(itertools.permutations(clients, 2))
    with concurrent.futures.ThreadPoolExecutor(len(pairs)) as pool:
        runs = [pool.submit(run_client, *pair) for pair in pairs]
        try:
            yield
            checked.clear()
            wait_until(
                "a check by each client", lambda: len(checked) == len(pairs) or any(r.done() for r in runs)
            )
        finally:
            is_over.set()
            for run in runs:
                run.result()
