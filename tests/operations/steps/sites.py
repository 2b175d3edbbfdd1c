# SPDX-License-Identifier: Apache-2.0
"""A standby site, and switchovers that are interrupted, reversed or aimed at the wrong site."""

import json

from harness import paths
from harness.background import Background
from operations import checks
from operations.deployment import require_ctl, run_ctl
from operations.model import require
from operations.registry import operation


def has_spare_machines(deployment):
    return len(deployment.members) < len(deployment.machines)


def wait_for_primary(deployment, primary):
    """Waits until every member knows exactly these nodes as the voters, and all others as standbys."""
    expected = {node.name: node not in primary for node in deployment.members}

    def read_standbys(node):
        sites = json.loads(run_ctl("site", "status", "-w", "json", "--endpoints", node.endpoint).stdout)[
            "sites"
        ]
        return {
            one["name"]: one["role"] == "standby" for site in sites for one in site["members"] if site["name"]
        }

    for node in deployment.members:
        deployment.wait(
            f"{node.name} has the standbys {expected}", lambda n=node: read_standbys(n) == expected
        )
        deployment.wait_settled(node)


def add_standby_site(deployment):
    """Names the members' site east, and adds two machines as the site west. Returns the nodes of both."""
    east = list(deployment.members)
    west = deployment.machines[len(east) : len(east) + 2]
    deployment.update_member_lists()
    for node in east:
        node.cluster_options = ['site = "east"']
        deployment.restart(node)
    deployment.members = east + west
    deployment.update_member_lists(west)
    for node in west:
        node.cluster_options = ['site = "west"', "join_only = true"]
        node.launch()
    wait_for_primary(deployment, east)
    return east, west


def switch_over(deployment, site, via):
    """The command refuses while a member that has just restarted is not ready, so it is repeated."""
    command = ("site", "switchover", site, "--endpoints", via.endpoint)
    deployment.wait(f"the switchover to {site} succeeds", lambda: run_ctl(*command).returncode == 0)


def dissolve_sites(deployment, east, west):
    """Makes east primary, removes west, and takes the site names away."""
    switch_over(deployment, "east", east[0])
    deployment.members = east
    for node in west:
        node.lose_disk()
        require_ctl("member", "remove", node.name, "--endpoints", east[0].endpoint)
    for node in (*east, *west):
        node.cluster_options = []
    for node in east:
        deployment.restart(node)


def try_wrong_sites(deployment, east, west, random):
    via = ("--endpoints", random.choice(east).endpoint)
    require(
        "already primary" in require_ctl("site", "switchover", "east", *via),
        "the primary site was switched to",
    )
    require(run_ctl("site", "switchover", "north", *via).returncode != 0, "an unknown site was accepted")
    stopped = random.choice(west)
    stopped.kill()
    require(run_ctl("site", "switchover", "west", *via).returncode != 0, "an incomplete site was accepted")
    stopped.launch()
    wait_for_primary(deployment, east)


@operation(weight=1, when=has_spare_machines)
def switch_sites(deployment, random):
    east, west = add_standby_site(deployment)
    try_wrong_sites(deployment, east, west, random)
    step_count = random.randrange(1, len(deployment.members))
    victim, via = random.choice([None, *deployment.members]), random.choice(deployment.members)
    site, primary = random.choice((("west", west), ("west", west), ("east", east)))
    deployment.note(
        f"interrupting after {step_count} steps, killing {victim and victim.name}, ending at {site}"
    )
    command = [paths.KEYWAYCTL, "site", "switchover", "west", "--endpoints", via.endpoint]
    with Background(deployment.directory / "switchover", command) as running:
        deployment.wait(
            "the switchover advances",
            lambda: len(running.read_lines()) >= step_count or running.process.poll() is not None,
            interval=0.001,
        )
    if victim:
        victim.kill()
        victim.launch()
    switch_over(deployment, site, random.choice(deployment.members))
    wait_for_primary(deployment, primary)
    deployment.wait_for_writes(3)
    for node in deployment.members:
        checks.check_state(deployment, node)
    dissolve_sites(deployment, east, west)
