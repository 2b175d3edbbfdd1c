# SPDX-License-Identifier: Apache-2.0
"""The servers that the benchmark compares."""

import collections
import os
import re
import subprocess
import urllib.request
from typing import Any

from harness import peers
from harness.client import grpc
from harness.cluster import Cluster, Node
from harness.defaults import DefaultCluster

# Each server's differences from the default settings.
OPTIONS: dict[str, dict[str, Any]] = {
    "keyway": {},
    "rocksdb": {"storage": "rocksdb"},
    "zstd": {"sections": {"[transport]": {"plugin": "transport-tcp", "compression": "zstd"}}},
    "etcd": {},
}
# These errors end one measurement, but not the benchmark.
RUN_ERRORS = (
    RuntimeError,
    OSError,
    AssertionError,
    subprocess.SubprocessError,
    grpc.RpcError,
    peers.Unavailable,
)
KEPT_VARIABLES = ("KEYWAY_BUILD", "KEYWAY_TEST_ETCD", "KEYWAY_KEEP_DATA")


def clear_environment() -> None:
    """Removes the variables that would change the settings of a server or of the harness."""
    for name in list(os.environ):
        if re.match(r"KEYWAY|ETCD|GO(GC|MAXPROCS|MEMLIMIT)$", name) and name not in KEPT_VARIABLES:
            del os.environ[name]


def make_cluster(server: str, members: int, suffix: str = "", **options: Any) -> Cluster:
    kind = "etcd" if server == "etcd" else "keyway"
    return DefaultCluster(kind, members, f"bench-{server}{suffix}", **(OPTIONS[server] | options))


def read_metrics(node: Node) -> dict[str, float]:
    """Returns each metric's sum over its labels. A metric that the member does not export reads as 0."""
    files = node.cluster.client_files
    metrics: dict[str, float] = collections.defaultdict(float)
    url = f"{node.client_url}/metrics"
    with urllib.request.urlopen(url, timeout=10, context=files.context() if files else None) as reply:
        for name, value in re.findall(r"^(\w+)(?:\{.*\})? (\S+)", reply.read().decode(), re.MULTILINE):
            metrics[name] += float(value)
    return metrics
