# SPDX-License-Identifier: Apache-2.0
"""After a failover that loses writes, the cache of a real kube-apiserver matches the store without a restart."""

import json

import pytest

from harness import peers
from harness.client import prefix_end, rpc
from harness.cluster import wait_until
from harness.control_plane import (
    ControlPlane,
    on_keyway_by_itself,  # noqa: F401
)
from harness.ctl import run_ctl
from harness.sites import TwoSites

pytestmark = pytest.mark.elections


def read_cache(plane):
    """The API server answers a list with resourceVersion=0 from its watch cache."""
    items = json.loads(plane.ctl("get", "--raw", "/api/v1/namespaces/default/configmaps?resourceVersion=0"))[
        "items"
    ]
    return {item["metadata"]["name"]: int(item["metadata"]["resourceVersion"]) for item in items}


def read_store(node):
    prefix = b"/registry/configmaps/default/"
    pairs = node.client.KV.Range(rpc.RangeRequest(key=prefix, range_end=prefix_end(prefix))).kvs
    return {pair.key.removeprefix(prefix).decode(): pair.mod_revision for pair in pairs}


@pytest.mark.slow
def test_the_watch_cache_matches_the_store_after_a_failover_that_loses_writes(need, label, tmp_path):
    programs = need(peers.control_plane)
    with TwoSites(label, east=1, tls="1") as sites, ControlPlane(programs, sites.start(), tmp_path) as plane:
        for name in ("kept", "deleted"):
            plane.ctl("create", "configmap", name)
        for node in sites.west:
            assert "deleted" in read_store(node)
            node.stop()
        wait_until("the write succeeds", lambda: plane.ctl("create", "configmap", "lost"), interval=0.5)
        plane.ctl("delete", "configmap", "deleted")
        plane.ctl("label", "configmap", "kept", "changed=yes")
        wait_until(
            "the cache has the writes", lambda: read_cache(plane) == read_store(sites.east[0]), interval=0.5
        )
        assert "lost" in read_cache(plane)

        sites.east[0].kill()
        for node in sites.west:
            node.launch()
        wait_until(
            "the failover succeeds",
            lambda: run_ctl(sites.west, "site", "failover", "west", "--yes", code=None).returncode == 0,
            interval=0.5,
        )

        stored = read_store(sites.west[0])
        assert "deleted" in stored and "lost" not in stored
        wait_until("the cache matches", lambda: read_cache(plane) == read_store(sites.west[0]), 120, 0.5)
        plane.ctl("create", "configmap", "after")
        wait_until("the cache follows", lambda: read_cache(plane).get("after", 0) > 10**12, interval=0.5)
        assert plane.processes[0].poll() is None
