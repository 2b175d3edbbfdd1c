# SPDX-License-Identifier: Apache-2.0
"""Measures a light client beside three floods, with and without a rate limit, and the cost of 1,000 rules.

All clients are anonymous and come from the loopback address, so only their connections tell them apart.
"""

import base64
import dataclasses
import json
import time
import urllib.request
from collections.abc import Callable
from typing import Any

from harness import loadgen

LIGHT = ["--mode", "put", "--rate", 200, "--prefix", "light/", "--value-size", 256]
LIGHT_SECONDS = 4
FLOOD_PREFIX = "flood/"
LIST_KEYS = 20_000
RULES = 1000
UNREACHED_LIMIT = 10**12
BASELINE_ATTEMPTS = 5
CALM_P99_PER_MEDIAN_MAX = 4


@dataclasses.dataclass(frozen=True)
class Flood:
    name: str
    arguments: str
    keys: int = 0  # The flood needs this many keys under FLOOD_PREFIX.

    def start(self, node: Any, *arguments: object) -> loadgen.Load:
        return loadgen.Load(node.endpoint, *self.arguments.split(), "--prefix", FLOOD_PREFIX, *arguments)


FLOODS = [
    Flood("small puts", "--mode put -c 200 -m 50 --order random --key-space 10000 --value-size 256"),
    Flood("lists", f"--mode list -c 40 -m 1 --list-limit {LIST_KEYS} --value-size 256", LIST_KEYS),
    # This one comes last, because deleting its data stalls the disk for seconds.
    Flood("1 MB puts", "--mode put -c 100 -m 1 --order random --key-space 100 --value-size 1000000"),
]


def post(node: Any, route: str, body: dict[str, Any]) -> None:
    with urllib.request.urlopen(f"{node.client_url}/v3/keyway/{route}", json.dumps(body).encode()) as reply:
        reply.read()


def encode_prefix(prefix: str) -> str:
    return base64.b64encode(prefix.encode()).decode()


def set_limit(node: Any, prefix: str, requests_per_second: int) -> None:
    limit = {"selector": {"prefix": encode_prefix(prefix)}, "requests_per_second": requests_per_second}
    post(node, "limits/set", {"limit": limit})


def add_rules(node: Any, prefix: str) -> None:
    """Adds RULES quotas and rate limits in equal parts. One of each covers `prefix`, and none is ever reached."""
    for each in [prefix, *(f"tenant-{number}/" for number in range(1, RULES // 2))]:
        post(node, "quotas/set", {"prefix": encode_prefix(each), "keys_max": UNREACHED_LIMIT})
        set_limit(node, each, UNREACHED_LIMIT // 1000)


def check_report(report: dict[str, Any]) -> dict[str, Any]:
    if report["exit_code"] != 0:
        raise RuntimeError(f"keyway-loadgen failed: {report}")
    return report


def measure_light(node: Any) -> tuple[float, float]:
    """Returns the light client's median and p99 in milliseconds."""
    latency_us = loadgen.run(node.endpoint, *LIGHT, "--warmup", 0.5, "--duration", LIGHT_SECONDS)[
        "latency_us"
    ]
    return latency_us["p50"] / 1000, latency_us["p99"] / 1000


def find_calm_p99(measure: Callable[[], tuple[float, float]]) -> float | None:
    """Returns the lowest p99 of at least two measurements, or None if the disk stalled in all of them.

    A stall raises the p99 but not the median. A baseline that includes one would let any result pass.
    """
    results = [measure()]
    for _ in range(BASELINE_ATTEMPTS - 1):
        results.append(measure())
        median_ms, p99_ms = min(result[0] for result in results), min(result[1] for result in results)
        if p99_ms <= CALM_P99_PER_MEDIAN_MAX * median_ms:
            return p99_ms
    return None


def measure_flood_alone(node: Any, flood: Flood) -> float:
    """Returns the flood's requests per second."""
    report = check_report(flood.start(node, "--warmup", 0.5, "--duration", 2).wait())
    return float(report["operations_per_second"])


def measure_beside(node: Any, flood: Flood) -> tuple[float, float, float]:
    """Returns the light client's median and p99 in milliseconds, and the flood's requests per second."""
    load = flood.start(node, "--warmup", 0, "--duration", 600)
    try:
        time.sleep(1)  # The flood opens its connections and fills the node's queues.
        median_ms, p99_ms = measure_light(node)
    finally:
        report = load.stop()
    return median_ms, p99_ms, check_report(report)["operations_per_second"]
