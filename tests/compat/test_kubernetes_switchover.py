# SPDX-License-Identifier: Apache-2.0
"""A real kube-apiserver keeps its watches through a switchover."""

import re

import pytest

from harness import peers
from harness.background import Background
from harness.control_plane import (
    ControlPlane,
    on_keyway_by_itself,  # noqa: F401
)
from harness.ctl import run_ctl
from harness.sites import TwoSites

# The API server counts each time that a watch cache has to list again.
RELISTS = re.compile(r"(?m)^apiserver_watch_cache_initializations_total\S* \S+$")


@pytest.mark.slow
def test_the_api_server_keeps_its_watches_through_switchovers(need, label, tmp_path):
    programs = need(peers.control_plane)
    watch = [
        programs / "kubectl",
        f"--kubeconfig={tmp_path}/kubeconfig",
        "get",
        "configmaps",
        "--watch",
        "-o",
        "name",
    ]
    with TwoSites(label, tls="1") as sites, ControlPlane(programs, sites.start(), tmp_path) as plane:
        plane.ctl("create", "configmap", "before")
        with Background(tmp_path / "watch", watch) as watching:
            watching.wait_for("configmap/before")
            relists = set(RELISTS.findall(plane.ctl("get", "--raw", "/metrics")))

            for site in ("west", "east"):
                run_ctl(sites, "site", "switchover", site)
                plane.ctl("create", "configmap", site)
                watching.wait_for(f"configmap/{site}")

            assert relists and relists <= set(RELISTS.findall(plane.ctl("get", "--raw", "/metrics")))
            assert watching.read_lines().count("configmap/before") == 1
