# SPDX-License-Identifier: Apache-2.0
"""Sends random requests, and records what the cluster has promised in its responses."""

import contextlib
import random
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any, NamedTuple

from harness.client import grpc
from harness.cluster import wait_until
from harness.etcd_oracle.members import Member, OracleCluster
from harness.etcd_oracle.requests import (
    WEIGHTS,
    Request,
    make_request,
    remove_disputed_parts,
    remove_failing_ranges,
)

CLIENTS = 4
UNKNOWN_RESULTS = {
    grpc.StatusCode.UNAVAILABLE,
    grpc.StatusCode.DEADLINE_EXCEEDED,
    grpc.StatusCode.CANCELLED,
    grpc.StatusCode.INTERNAL,
    grpc.StatusCode.UNKNOWN,
}


class Write(NamedTuple):
    revision: int
    key: bytes
    is_deletion: bool
    value: bytes | None  # None stands for a put that kept the value.


def list_writes(kind: str, request: Any, response: Any, revision: int) -> Iterator[Write]:
    """`kind` is the name of the operation in a transaction."""
    if kind == "put":
        yield Write(revision, request.key, False, None if request.ignore_value else request.value)
    elif kind == "delete_range":
        yield from (Write(revision, pair.key, True, b"") for pair in response.prev_kvs)
    elif kind == "txn":
        branch = request.success if response.succeeded else request.failure
        for operation, result in zip(branch, response.responses, strict=True):
            inner = operation.WhichOneof("request").removeprefix("request_")
            yield from list_writes(
                inner, getattr(operation, f"request_{inner}"), getattr(result, f"response_{inner}"), revision
            )


class Traffic:
    """Its methods may be called from several threads."""

    def __init__(self, cluster: OracleCluster, rng: random.Random) -> None:
        self.cluster, self.rng = cluster, rng
        # Some kinds make etcd flush its database. Without them, more entries are only in the WAL.
        self.weights = {
            kind: weight for kind, weight in WEIGHTS.items() if kind == "put" or rng.random() < 0.8
        }
        self.has_disputed_parts = rng.random() < 0.3
        self.lock = threading.Lock()
        self.writes: list[Write] = []
        self.revision = 1
        self.term = 0
        self.answered = 0
        self.unknown_services: set[str] = set()  # A request to each of these had an unknown result.

    def send(self, member: Member, request: Request) -> bool:
        """Returns whether the request is known to have succeeded or failed."""
        try:
            response = member.call(*request)
        except grpc.RpcError as error:
            with self.lock:
                if error.code() in UNKNOWN_RESULTS:
                    self.unknown_services.add(request.method.partition(".")[0])
                    return False
                self.answered += 1
            return True
        kind = {"KV.Put": "put", "KV.DeleteRange": "delete_range", "KV.Txn": "txn"}.get(request.method, "")
        with self.lock:
            self.answered += 1
            self.writes += list_writes(kind, request.message, response, response.header.revision)
            self.revision = max(self.revision, response.header.revision)
            self.term = max(self.term, response.header.raft_term)
        return True

    def send_until(self, is_over: threading.Event, rng: random.Random) -> None:
        while not is_over.is_set():
            kind = rng.choices(list(self.weights), list(self.weights.values()))[0]
            running = [member for member in self.cluster.voters if member.alive()]
            request = make_request(rng, kind, self.revision)
            if self.cluster.options["release"] != "3.7":
                remove_failing_ranges(request)
            if not self.has_disputed_parts:
                remove_disputed_parts(request)
            if not running or not self.send(rng.choice(running), request):
                is_over.wait(0.02)  # The cluster is down, and nothing tells when it is back.

    @contextlib.contextmanager
    def run(self) -> Iterator[None]:
        """The clients send requests until the end of the block. The set of members must not change meanwhile."""
        is_over = threading.Event()
        with ThreadPoolExecutor(CLIENTS) as pool:
            generators = [random.Random(self.rng.random()) for _ in range(CLIENTS)]
            clients = [pool.submit(self.send_until, is_over, rng) for rng in generators]
            try:
                yield
            finally:
                is_over.set()
            for client in clients:
                client.result()

    def wait_for_responses(self, count: int) -> None:
        target = self.answered + count
        wait_until(f"{count} responses", lambda: self.answered >= target, interval=0.002)

    def send_some(self, count: int) -> None:
        with self.run():
            self.wait_for_responses(count)
