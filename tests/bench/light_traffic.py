# SPDX-License-Identifier: Apache-2.0
"""The light traffic beside an operator's tasks, and the values that fill its store."""

import collections
import concurrent.futures
import dataclasses
import io
import itertools
import os
import threading
import time
from collections.abc import Mapping

from results import Figures

from harness.client import grpc, open_channel, rpc
from harness.cluster import Node, wait_until

VALUE_BYTES = 10_000
VALUES_PER_MEGABYTE = 1_000_000 // VALUE_BYTES
# Both servers keep 5,000 log entries, which etcd holds in memory. Large transactions would inflate its heap.
TRANSACTION_BYTES = 50_000
VALUES_PER_TRANSACTION_MAX = 128
FILL_THREADS = 16
PUTS_PER_SECOND = 90
PUT_TIMEOUT_S = 120


def write_values(node: Node, prefix: bytes, count: int, value_bytes: int = VALUE_BYTES) -> int:
    """Writes incompressible values, which keyway-loadgen cannot do. Returns the store's revision."""
    step = min(max(1, TRANSACTION_BYTES // value_bytes), VALUES_PER_TRANSACTION_MAX)
    service, firsts = node.client.KV, itertools.count(0, step)

    def write_batches() -> None:
        while (first := next(firsts)) < count:
            request, values = rpc.TxnRequest(), io.BytesIO(os.urandom(step * value_bytes))
            for number in range(first, min(count, first + step)):
                put = request.success.add().request_put
                put.key, put.value = b"%s%010d" % (prefix, number), values.read(value_bytes)
            # A disk stall can make etcd time out. The transaction is then repeated.
            wait_until("a write of the fill", lambda request=request: service.Txn(request, timeout=60))

    with concurrent.futures.ThreadPoolExecutor(FILL_THREADS) as pool:
        for writer in [pool.submit(write_batches) for _ in range(FILL_THREADS)]:
            writer.result()
    return int(node.client.revision())


def summarize_writes(counts_by_ms: Mapping[float, int], failed: int) -> Figures:
    total = sum(counts_by_ms.values())
    figures: Figures = {"writes": total, "failed": failed}
    slower = 0
    for latency_ms in sorted(filter(counts_by_ms.get, counts_by_ms), reverse=True):
        figures.setdefault("write_max_ms", latency_ms)
        slower += counts_by_ms[latency_ms]
        if 100 * slower > total:
            return figures | {"write_p99_ms": latency_ms}
    return figures


@dataclasses.dataclass
class Put:
    planned: float
    latency_ms: float | None = None  # It is set when the put succeeds or fails.
    has_failed: bool = False


class LightTraffic:
    """One client sends small puts on a fixed schedule, without waiting for earlier responses.

    Latency counts from the planned time, so a stall counts for every put that it delays. While the member is down,
    new puts wait for it.
    """

    def __init__(self, node: Node, megabytes: int, value_bytes: int = VALUE_BYTES) -> None:
        self.node = node
        self.value_bytes = value_bytes
        self.values = megabytes * 10**6 // value_bytes
        self.channel = open_channel(node.endpoint, node.cluster.client_files)
        self.puts: list[Put] = []
        self.is_over = threading.Event()
        self.sender = threading.Thread(target=self.send_until_over)

    def fill(self) -> None:
        write_values(self.node, b"values/", self.values, self.value_bytes)

    def start(self) -> None:
        self.sender.start()

    def make_history(self) -> int:
        """Overwrites a quarter of the values. Returns the revision at which a compaction discards the old ones."""
        return write_values(self.node, b"values/", self.values // 4, self.value_bytes)

    def send_until_over(self) -> None:
        method = self.channel.unary_unary("/etcdserverpb.KV/Put")
        start = time.monotonic()
        for number in itertools.count():
            put = Put(start + number / PUTS_PER_SECOND)
            if self.is_over.wait(put.planned - time.monotonic()):
                return
            request = rpc.PutRequest(key=b"light/%03d" % (number % 1000), value=b"v" * 100)
            call = method.future(request.SerializeToString(), timeout=PUT_TIMEOUT_S, wait_for_ready=True)
            call.add_done_callback(lambda call, put=put: self.note_response(put, call))
            self.puts.append(put)

    @staticmethod
    def note_response(put: Put, call: grpc.Future) -> None:
        put.has_failed = call.code() != grpc.StatusCode.OK
        put.latency_ms = (time.monotonic() - put.planned) * 1000

    def settle(self) -> None:
        """Each put has its own time, so earlier ones never count for a task."""

    def summarize(self, start: float, end: float) -> Figures:
        """Waits for the puts that were planned between these times, and the next one."""
        wait_until("the next put", lambda: self.puts and self.puts[-1].planned >= end)
        puts = [put for put in self.puts if start <= put.planned <= end + 1 / PUTS_PER_SECOND]
        wait_until("the puts", lambda: all(put.latency_ms for put in puts), 2 * PUT_TIMEOUT_S)
        counts = collections.Counter(put.latency_ms or 0 for put in puts)
        return summarize_writes(counts, sum(put.has_failed for put in puts))

    def verify(self) -> None:
        """This client does not read, so it has nothing to check."""

    def stop(self) -> None:
        self.is_over.set()
        if self.sender.is_alive():
            self.sender.join()
        self.channel.close()
