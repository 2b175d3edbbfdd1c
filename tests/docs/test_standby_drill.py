# SPDX-License-Identifier: Apache-2.0
"""Follows docs/operate/standby-drill.md on two sites, and compares the output with the page."""

import os
import re
import subprocess

import pytest

from harness import paths
from harness.cluster import wait_until
from harness.manual import read_steps
from harness.sites import TwoSites, read_sites

PAGE = "docs/operate/standby-drill.md"


def normalize(lines):
    """Leaves out what varies between runs: numbers, column widths, and which member leads."""
    return [re.sub(r"[\d\s.─-]+|leader|follower", "", line) for line in lines]


def follow(sites, section, folder):
    environment = os.environ | {"PATH": f"{paths.KEYWAYCTL.parent}:{os.environ['PATH']}"}
    for name, nodes in (("EAST", sites.east), ("WEST", sites.west)):
        environment[name] = ",".join(node.client_url for node in nodes)
    for step in read_steps(f"{PAGE}#{section}"):
        done = subprocess.run(
            ["bash", "-c", step.command], cwd=folder, env=environment, text=True, timeout=120, check=False,
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
        )  # fmt: skip
        print(f"$ {step.command}\n{done.stdout}", end="")  # With -s, this is the text for the page.
        assert done.returncode == 0, done.stdout
        assert normalize(done.stdout.splitlines()) == normalize(step.output)


@pytest.mark.slow
def test_the_drill_works_as_shown(label, tmp_path):
    with TwoSites(label, round_trip_s=0.08) as sites:
        sites.start()
        follow(sites, "Switch over", tmp_path)
        sites.wait_for_primary("west")
        sites.link.cut()
        follow(sites, "Cut the link", tmp_path)
        for node in sites.west:
            node.kill()
        wait_until("east has no leader", lambda: all(node.client.status().leader == 0 for node in sites.east))
        follow(sites, "Fail over", tmp_path)
        sites.link.heal()
        for node in sites.west:
            node.launch()
        wait_until("west is fenced", lambda: all(node.metric("keyway_site_fenced") for node in sites.west))
        follow(sites, "Return", tmp_path)
        sites.wait_for_primary("east")
        wait_until("west has caught up", lambda: read_sites(sites.west[0])["west"]["lag_revisions"] == 0)
