# SPDX-License-Identifier: Apache-2.0
"""The group `consistent-reads`: a real kube-apiserver reads an unchanging type, while the store is busy.

Such a read takes the store's revision, and waits until the type's watch cache has reached it. Without events of that
type, only a progress notification ends the wait.
"""

import http.client
import json
import math
import re
import statistics
import time
from collections.abc import Sequence

import tables
from api_server import CONFIG_MAPS, DATA, connect, time_request
from cluster_loads import forbid_elections, send_puts_meanwhile
from results import Figures, Results
from servers import make_cluster

from harness import peers
from harness.cluster import Cluster, Node, wait_until
from harness.control_plane import ControlPlane

GROUP = "consistent-reads"
OBJECTS = 10
ENDPOINTS = {1: "one endpoint", 3: "three endpoints"}
# Each read has a title, a path, and the number of ConfigMaps that it must return.
READS = {"get": ("GET", f"{CONFIG_MAPS}/quiet-0", 1), "list": ("list", CONFIG_MAPS, OBJECTS)}
WARMUP_S = 0.5
RATE_SHARE_MIN = 0.9
CACHED_READS = re.compile(
    r'^apiserver_watch_cache_consistent_read_total\{fallback="false",.*resource="configmaps",success="true"\} (\S+)',
    re.MULTILINE,
)


def count_cached_reads(api: http.client.HTTPConnection) -> int:
    """Returns the number of consistent reads of ConfigMaps that the watch cache has served."""
    return sum(int(float(count)) for count in CACHED_READS.findall(time_request(api, "GET", "/metrics")[1]))


def time_reads(api: http.client.HTTPConnection, read: str, seconds: float) -> list[float]:
    """Reads one request at a time, and returns the latencies in milliseconds."""
    _, path, objects = READS[read]
    latencies_ms, end = [], time.monotonic() + seconds
    while time.monotonic() < end:
        latency_ms, text = time_request(api, "GET", path)
        document = json.loads(text)
        if [item.get("data") for item in document.get("items", [document])] != [DATA] * objects:
            raise RuntimeError(f"GET {path} did not return its {objects} ConfigMaps: {text[:200]}")
        latencies_ms.append(latency_ms)
    return latencies_ms


def summarize_latencies(latencies_ms: Sequence[float]) -> Figures:
    p99_ms = sorted(latencies_ms)[math.ceil(0.99 * len(latencies_ms)) - 1]
    return {"mean_ms": statistics.mean(latencies_ms), "p99_ms": p99_ms, "reads": len(latencies_ms)}


def sample_reads(api: http.client.HTTPConnection, node: Node, read: str, rate: int, seconds: int) -> Figures:
    """Raises RuntimeError if the reads bypassed the cache or the writes fell behind, since either shortens the wait."""
    cached_reads = count_cached_reads(api)
    revision, start = node.client.revision(), time.monotonic()
    latencies_ms = time_reads(api, read, seconds)
    writes_per_second = (node.client.revision() - revision) / (time.monotonic() - start)
    cached_reads = count_cached_reads(api) - cached_reads
    if cached_reads < len(latencies_ms):
        raise RuntimeError(
            f"the watch cache served only {cached_reads} of {len(latencies_ms)} reads. See the API server's log."
        )
    if writes_per_second < RATE_SHARE_MIN * rate:
        raise RuntimeError(
            f"the store took {writes_per_second:.0f} writes a second instead of {rate}. "
            "Measure again on an idle machine."
        )
    return summarize_latencies(latencies_ms) | {"writes_per_second": writes_per_second}


def create_objects(plane: ControlPlane) -> None:
    with connect(plane) as api:
        for number in range(OBJECTS):
            body = json.dumps({"metadata": {"name": f"quiet-{number}"}, "data": DATA})
            time_request(api, "POST", CONFIG_MAPS, body)


def sample_api_server(
    plane: ControlPlane, cluster: Cluster, rate: int, seconds: int, samples: int
) -> list[Figures]:
    """Returns figures named READ.FIGURE."""
    taken: list[Figures] = [{} for _ in range(samples)]
    leader = cluster.leader()
    with connect(plane) as api, forbid_elections(cluster), send_puts_meanwhile(cluster, rate):
        # The API server reads from the store until it has learned that the members answer progress requests.
        wait_until(
            "the cache serves reads", lambda: time_reads(api, "get", WARMUP_S) and count_cached_reads(api)
        )
        for sample in taken:
            for read in READS:
                figures = sample_reads(api, leader, read, rate, seconds)
                sample.update({f"{read}.{name}": value for name, value in figures.items()})
    return taken


def measure_consistent_reads(server: str, rate: int, seconds: int, samples: int) -> list[Figures]:
    """Returns figures named ENDPOINTS.READ.FIGURE. The single endpoint is a follower."""
    programs = peers.control_plane()
    with make_cluster(server, 3) as cluster:
        leader, follower, _ = cluster.start().leader_first()
        with ControlPlane(programs, [follower], cluster.log_directory, has_controllers=False) as plane:
            cluster.move_leader(leader)  # The load of the API server's start may have caused an election.
            create_objects(plane)
            taken = {1: sample_api_server(plane, cluster, rate, seconds, samples)}
            plane.restart_api_server(cluster)
            taken[3] = sample_api_server(plane, cluster, rate, seconds, samples)
    return [
        {
            f"{endpoints}.{name}": value
            for endpoints in taken
            for name, value in taken[endpoints][index].items()
        }
        for index in range(samples)
    ]


def list_rows() -> list[tables.Row]:
    rows = []
    for endpoints, condition in ENDPOINTS.items():
        for read, (name, _, _) in READS.items():
            title = f"Consistent {name} beside {{rate}} writes/s, {condition}: mean, ms"
            rows.append(tables.Row(GROUP, f"{endpoints}.{read}.mean_ms", title))
            rows.append(tables.Row(GROUP, f"{endpoints}.{read}.p99_ms", "The same: p99, ms"))
    return rows


def format_consistent_reads(results: Results) -> list[str]:
    return tables.format_rows(results, list_rows())
