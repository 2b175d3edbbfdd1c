# SPDX-License-Identifier: Apache-2.0
"""Measures stores with millions of Kubernetes-like keys: memory, lists, restarts, and adding a member."""

import base64
import http.client
import json
import statistics
import subprocess
import time
from collections.abc import Callable

from kubernetes_workload import make_cluster, make_command, read_cpu_seconds, read_process_figure

from harness import loadgen
from harness.client import prefix_end, rpc
from harness.cluster import Node, add_member, wait_until

EVENTS = b"/registry/events/"
LEVEL_ROUTE = "/v3/keyway/keys/list"
LEVEL_ENTRIES = 200
SAMPLES = 9


def fill_store(node: Node, keys: int) -> None:
    """Writes values of 500 bytes. A tenth are pods, and the others are events with one lease for 1,000 keys."""
    counts = [f"--pods={keys // 10}", f"--events={keys - keys // 10}"]
    sizes = ["--object-bytes=500", "--event-bytes=500", "--event-ttl=86400"]
    subprocess.run(make_command([node], [*counts, *sizes]), check=True)


def wait_until_idle(node: Node) -> None:
    """Waits for the end of background work, such as store writes."""

    def is_idle() -> bool:
        before = read_cpu_seconds(node.pid)
        time.sleep(1)
        return read_cpu_seconds(node.pid) - before < 0.1

    wait_until(f"{node.name} is idle", is_idle, timeout=600)


def measure_median_ms(action: Callable[[], object]) -> float:
    samples = []
    for _ in range(SAMPLES):
        start = time.monotonic()
        action()
        samples.append((time.monotonic() - start) * 1000)
    return statistics.median(samples)


def measure_first_read_ms(node: Node) -> float:
    """Starts the node, and returns the time until it answers a linearizable read."""
    node.close_client()
    start = time.monotonic()
    node.start()
    # The load generator reconnects every 5 ms, whereas a gRPC channel backs off.
    read = ["--mode", "range", "--order", "fixed", "--value-size", 0, "--count", 1]

    def has_answered() -> bool:
        # A member that is still joining refuses the read.
        report = loadgen.Load(node.endpoint, *read, "--tolerate-errors", "--timeout-ms", 60_000).wait()
        return bool(report["operations"])

    wait_until(f"{node.name} answers a read", has_answered, timeout=300, interval=0.05)
    return (time.monotonic() - start) * 1000


def start_writes(node: Node) -> loadgen.Load:
    """Starts 5,000 puts per second on new keys within the events, and returns after 10,000 of them."""
    shape = ["--mode", "put", "--order", "random", "--key-space", 10**9, "-c", 4, "-m", 50, "--rate", 5000]
    more = [
        "--prefix",
        f"{EVENTS.decode()}ns-00001/",
        "--value-size",
        500,
        "--duration",
        600,
        "--tolerate-errors",
    ]
    revision = node.client.revision()
    load = loadgen.Load(node.endpoint, *shape, *more)
    wait_until("the writes", lambda: node.client.revision() > revision + 10_000)
    return load


def measure_large_store(node: Node) -> dict[str, float]:
    """Measures a filled node that may have run for any time. The lists at an older revision run beside writes."""

    def read(**options: int) -> float:
        request = rpc.RangeRequest(key=EVENTS, range_end=prefix_end(EVENTS), **options)
        return measure_median_ms(lambda: node.client.KV.Range(request, timeout=60))

    wait_until_idle(node)
    rows = {"heap MiB": read_process_figure(node.pid, "status", "RssAnon") / 1024}
    rows |= {"page of 500 ms": read(limit=500), "count ms": read(count_only=True)}
    revision = node.client.revision()
    load = start_writes(node)
    rows["page of 500 at an older revision ms"] = read(limit=500, revision=revision)
    node.kill()
    load.stop()
    rows["restart after kill -9 ms"] = measure_first_read_ms(node)
    wait_until_idle(node)
    node.stop(timeout=120)
    rows["restart after SIGTERM ms"] = measure_first_read_ms(node)
    wait_until_idle(node)
    return rows


def measure_level_ms(node: Node, prefix: bytes) -> float:
    """Returns the time to list the first page of one level, as the console does."""
    connection = http.client.HTTPConnection(node.endpoint)
    body = json.dumps({"prefix": base64.b64encode(prefix).decode(), "limit": LEVEL_ENTRIES})

    def list_level() -> None:
        connection.request("POST", LEVEL_ROUTE, body, {"Content-Type": "application/json"})
        reply = connection.getresponse()
        text = reply.read()
        if reply.status != 200 or b'"entries"' not in text:
            raise RuntimeError(f"listing {prefix!r} returned status {reply.status}: {text[:200]!r}")

    try:
        return measure_median_ms(list_level)
    finally:
        connection.close()


def measure_levels(keys: int) -> dict[str, tuple[float, float]]:
    """Returns the time to open a level with `keys` keys below it, and the time for one with 1,000 keys."""
    with (
        make_cluster("keyway", 1, "bench-level").start() as large,
        make_cluster("keyway", 1, "bench-small").start() as small,
    ):
        fill_store(large.one, keys)
        fill_store(small.one, 1000)
        wait_until_idle(large.one)
        return {
            "top level ms": (
                measure_level_ms(large.one, b"/registry/"),
                measure_level_ms(small.one, b"/registry/"),
            ),
            f"page of {LEVEL_ENTRIES} entries ms": (
                measure_level_ms(large.one, EVENTS),
                measure_level_ms(small.one, EVENTS + b"ns-00000/"),
            ),
        }


def measure_new_member_ms(server: str, keys: int) -> float:
    """Returns the time from the start of a new member until it answers a linearizable read."""
    with make_cluster(server, 3, f"bench-join-{server}").start() as cluster:
        leader = cluster.leader()
        fill_store(leader, keys)
        # A small number of entries after the fill would let the new member catch up from the log.
        loadgen.run(
            leader.endpoint, "--mode", "put", "--order", "fixed", "--count", 12_000, "--value-size", 0
        )
        for node in cluster:
            wait_until_idle(node)
        return measure_first_read_ms(add_member(cluster, "d", learner=False, via=leader))
