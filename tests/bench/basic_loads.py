# SPDX-License-Identifier: Apache-2.0
"""The groups that keyway-loadgen drives: put, range, cold, watch and failover."""

import concurrent.futures
import time
from typing import Any

import machine
from first_read import wait_for_first_read
from results import Figures
from servers import make_cluster

from harness import loadgen
from harness.client import rpc
from harness.cluster import Node, wait_until

VALUE_BYTES = 256
PUTS_PER_TRANSACTION = 125  # Both servers allow 128.
THOUSAND_IN_FLIGHT = ("--connections", 100, "--streams", 10)


def run_load(node: Node, mode: str, *arguments: object) -> dict[str, Any]:
    """A failed request raises RuntimeError."""
    report: dict[str, Any] = loadgen.run(
        node.endpoint, "--mode", mode, "--value-size", VALUE_BYTES, *arguments
    )
    return report


def read_randomly(node: Node, keys: int, seconds: int) -> float:
    """Returns the linearizable reads per second. The time counts from the first read."""
    arguments = ["--order", "random", "--key-space", keys, "--duration", seconds]
    return float(run_load(node, "range", *THOUSAND_IN_FLIGHT, *arguments)["operations_per_second"])


def measure_put(server: str, keys: int, seconds: int) -> list[Figures]:
    with make_cluster(server, 1) as cluster:
        node = cluster.start().one
        arguments = ["--order", "random", "--key-space", keys, "--duration", seconds, "--warmup", seconds / 5]
        alone = run_load(node, "put", *arguments)
        loaded = run_load(node, "put", *THOUSAND_IN_FLIGHT, *arguments)
    figures = {
        "alone_mean_ms": alone["latency_us"]["mean"] / 1000,
        "per_second": loaded["operations_per_second"],
        "p99_ms": loaded["latency_us"]["p99"] / 1000,
    }
    return [figures]


def measure_range(server: str, keys: int, seconds: int) -> list[Figures]:
    with make_cluster(server, 1) as cluster:
        node = cluster.start().one
        run_load(node, "put", *THOUSAND_IN_FLIGHT, "--order", "sequential", "--count", keys)
        return [{"per_second": read_randomly(node, keys, seconds)}]


def fill_in_transactions(node: Node, keys: int) -> None:
    """Writes the keys that keyway-loadgen reads. With single puts, etcd would need minutes for a million."""
    service = node.client.KV

    def write_batch(first: int) -> None:
        request = rpc.TxnRequest()
        for number in range(first, min(keys, first + PUTS_PER_TRANSACTION)):
            put = request.success.add().request_put
            put.key, put.value = b"bench/%010d" % number, (b"%d" % number).ljust(VALUE_BYTES, b"v")
        service.Txn(request, timeout=60)

    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        list(pool.map(write_batch, range(0, keys, PUTS_PER_TRANSACTION)))


def restart(node: Node, evicts_files: bool) -> float:
    """Returns the seconds from the start of the process to its first linearizable read."""
    node.close_client()
    node.stop(timeout=120)
    if evicts_files:
        machine.evict_from_page_cache(node.data_dir)
    start = time.monotonic()
    node.launch()
    # A gRPC client that is refused waits before it connects again, which would count as the server's time.
    wait_until("the client port", lambda: node.connect().close() is None, timeout=300)
    wait_for_first_read(node, 300)
    return time.monotonic() - start


def measure_cold(server: str, keys: int, seconds: int, restarts: int) -> list[Figures]:
    samples = []
    with make_cluster(server, 1) as cluster:
        node = cluster.start().one
        fill_in_transactions(node, keys)
        for _ in range(restarts):
            restart(node, evicts_files=False)
            figures = {"per_second": read_randomly(node, keys, seconds)}
            figures["evicted_restart_s"] = restart(node, evicts_files=True)
            figures["evicted_per_second"] = read_randomly(node, keys, seconds)
            samples.append(figures)
    return samples


def measure_watch(server: str, watchers: int, seconds: int) -> list[Figures]:
    with make_cluster(server, 1) as cluster:
        node = cluster.start().one
        arguments = ["--watchers", watchers, "--watch-streams", 10, "--streams", 16]
        steady = run_load(node, "watch", *arguments, "--rate", 100, "--count", 100 * seconds)
        burst = run_load(node, "watch", *arguments, "--count", 1000 * seconds)
    return [{"lag_p99_ms": steady["lag_us"]["p99"] / 1000, "events_per_second": burst["events_per_second"]}]


def measure_failover(server: str, kills: int) -> list[Figures]:
    samples = []
    with make_cluster(server, 3) as cluster:
        cluster.start()
        for _ in range(kills):
            leader, followers = cluster.leader(), cluster.followers()
            load = loadgen.Load(
                ",".join(node.endpoint for node in followers),
                *["--mode", "put", "--connections", 4, "--rate", 500, "--order", "random"],
                *["--timeout-ms", 5000, "--tolerate-errors", "--duration", 120, "--gap-ms", 1],
            )
            loadgen.under_way(followers[0], writes=100)
            leader.kill()
            cluster.leader()  # This waits for the election.
            wait_until("a read after the failover", followers[0].client.revision)
            loadgen.under_way(followers[0], writes=20)
            report = load.stop()
            if report["exit_code"] != 0:
                raise RuntimeError(f"keyway-loadgen failed: {report}")
            samples.append({"pause_ms": max(gap["length"] for gap in report["gaps_ms"])})
            leader.close_client()
            leader.start()
            cluster.hashes_agree()
    return samples
