# SPDX-License-Identifier: Apache-2.0
"""Failovers that lose writes, are interrupted, or are aimed at the wrong site, and the return of the old site."""

import base64
import json

from harness import paths
from harness.background import Background
from operations import checks
from operations.deployment import run_ctl
from operations.model import HEAD, require
from operations.registry import operation
from operations.steps.sites import add_standby_site, dissolve_sites, has_spare_machines, wait_for_primary


def make_command(verb, site, nodes, *flags):
    return ("site", verb, site, "--yes", "--endpoints", ",".join(node.endpoint for node in nodes), *flags)


def require_refusal(verb, site, nodes, *flags):
    require(
        run_ctl(*make_command(verb, site, nodes, *flags)).returncode != 0, f"site {verb} {site} was accepted"
    )


def run_with_interruption(deployment, command, victims, random):
    """Kills the command and perhaps a member at a random moment, and then repeats the command until it succeeds."""
    with Background(deployment.directory / command[1], [paths.KEYWAYCTL, *map(str, command)]):
        deployment.let_run(random.random() * 0.5)
    if victim := random.choice([None, *victims]):
        victim.kill()
        victim.start()
    deployment.wait(f"site {command[1]} succeeds", lambda: run_ctl(*command).returncode == 0)


def list_saved_writes(directory):
    """Returns the numbers of the saved transactions. An interrupted command may leave an incomplete line."""
    lines = [line for path in directory.iterdir() for line in path.read_text().split("\n")[:-1]]
    pairs = [json.loads(line)["kv"] for line in lines]
    return {int(base64.b64decode(pair["value"])) for pair in pairs if base64.b64decode(pair["key"]) == HEAD}


@operation(weight=1, when=has_spare_machines)
def fail_over(deployment, random):
    east, west = add_standby_site(deployment)
    require_refusal("failover", "west", [random.choice(deployment.members)])
    require_refusal("rejoin", "east", east)
    # After an earlier failover these two succeed, but they must never change anything.
    run_ctl(*make_command("failover", "east", west))
    run_ctl(*make_command("rejoin", "west", west))
    wait_for_primary(deployment, east)

    kept = checks.check_state(deployment, west[0])
    for node in west:
        node.stop()
    deployment.wait_for_writes(random.choice((0, 10, 30)))
    for node in east:
        node.kill()
    last = deployment.model.acknowledged
    deployment.model.announce_loss(kept)
    deployment.avoided, deployment.last_saved = set(east), None
    for node in west:
        node.start()
    require_refusal("failover", "east", west)
    run_with_interruption(deployment, make_command("failover", "west", west), west, random)
    deployment.wait_for_writes(3)
    survived = checks.check_state(deployment, west[0]).list_lineage()

    for node in east:
        node.start()
    for node in east:
        deployment.wait(f"{node.name} is fenced", lambda n=node: n.has_logged("site_fenced"))
        require(not node.is_serving(), f"{node.name} serves although it is fenced")
    require_refusal("failover", "east", east)
    require_refusal("rejoin", "west", west)
    directory = deployment.directory / f"unreplicated-{last.number}"
    directory.mkdir(exist_ok=True)
    command = make_command("rejoin", "east", west, "--output", directory / "writes")
    run_with_interruption(deployment, command, east, random)
    deployment.wait(
        "all members rejoin", lambda: run_ctl(*command).returncode == 0 and all(n.is_serving() for n in east)
    )
    lost = {write.number for write in last.list_lineage() if write not in survived}
    require(lost <= list_saved_writes(directory), f"not all of the lost writes {sorted(lost)} were saved")

    wait_for_primary(deployment, west)
    deployment.avoided.clear()
    for node in deployment.members:
        checks.check_state(deployment, node)
    dissolve_sites(deployment, east, west)
