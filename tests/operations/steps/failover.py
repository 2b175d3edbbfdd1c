# SPDX-License-Identifier: Apache-2.0
"""Failovers that lose writes, are interrupted, or are aimed at the wrong site, and the return of the old site."""

import base64
import contextlib
import json
import math
import pathlib
import socket
import tempfile

from harness import paths
from harness.background import Background
from harness.client import rpc
from harness.cluster import free_port
from harness.proxy import CuttingProxy
from operations import checks
from operations.deployment import ABSENCES_S, require_ctl, run_ctl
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
        victim.launch()
    deployment.wait(f"site {command[1]} succeeds", lambda: run_ctl(*command).returncode == 0)


def list_saved_writes(directory):
    """Returns the numbers of the saved transactions. An interrupted command may leave an incomplete line."""
    lines = [line for path in directory.iterdir() for line in path.read_text().split("\n")[:-1]]
    pairs = [json.loads(line)["kv"] for line in lines]
    return {int(base64.b64decode(pair["value"])) for pair in pairs if base64.b64decode(pair["key"]) == HEAD}


def check_wrong_commands(deployment, east, west, random):
    require_refusal("failover", "west", [random.choice(deployment.members)])
    require_refusal("rejoin", "east", east)
    # After an earlier failover these two succeed, but they must never change anything.
    run_ctl(*make_command("failover", "east", west))
    run_ctl(*make_command("rejoin", "west", west))
    wait_for_primary(deployment, east)


@contextlib.contextmanager
def begin_catch_up(deployment, east, west, random):
    """Starts the stopped standby site, which receives only the beginning of a snapshot until the block ends."""
    written = max(node.client.status().raftIndex for node in east)
    # This transaction takes space in the log, and changes nothing.
    padding = rpc.TxnRequest(
        failure=[rpc.RequestOp(request_put=rpc.PutRequest(key=b"unused", value=bytes(30_000)))]
    )

    def is_log_cut():
        east[0].client.KV.Txn(padding)
        return all(node.metric("keyway_log_first_index") > written + 1 for node in east)

    deployment.wait("the primary site cuts its log", is_log_cut, interval=0.01)
    proxies = []
    for node in west:
        node.peer_listen_port = free_port()
        proxies.append(CuttingProxy(node, cut_after=random.randrange(4_000, 20_000), cuts=math.inf))
        proxies[-1].hangs = True
        node.launch()
    try:
        deployment.wait("a transfer hangs", lambda: any(proxy.cut_count for proxy in proxies), interval=0.01)
        deployment.let_run(random.random())
        yield
    finally:
        for node, proxy in zip(west, proxies, strict=True):
            node.kill()
            node.peer_listen_port = node.peer_port
            proxy.listener.shutdown(socket.SHUT_RDWR)
            proxy.close()


def lose_primary_site(deployment, east, west, is_catching_up, random):
    """Returns the last acknowledged write. The standby site has been down for a while, and runs again afterwards."""
    kept = checks.check_state(deployment, west[0])
    for node in west:
        node.stop()
    deployment.avoided = set(west)
    deployment.wait_for_writes(random.choice((0, 10, 30)))
    with begin_catch_up(deployment, east, west, random) if is_catching_up else contextlib.nullcontext():
        for node in east:
            node.kill()
    last = deployment.model.acknowledged
    deployment.model.announce_loss(kept)
    deployment.avoided, deployment.last_saved = set(east), None
    for node in west:
        node.launch()
    return last


def return_old_site(deployment, east, west, random):
    """The old members may have been away for long, and the operator may have removed them."""
    is_removed, seconds = random.random() < 0.4, random.choice(ABSENCES_S)
    deployment.note(f"the old site returns after {seconds} s, removed: {is_removed}")
    if is_removed:
        for node in east:
            require_ctl("member", "remove", node.name, "--endpoints", west[0].endpoint)
        deployment.update_member_lists()
    deployment.let_run(seconds)
    for node in east:
        node.launch()
    for node in east:
        deployment.wait(f"{node.name} is fenced", lambda n=node: n.has_logged("site_fenced"))
        require(not node.is_serving(), f"{node.name} serves although it is fenced")


def rejoin_old_site(deployment, east, lost, random):
    require_refusal("failover", "east", east)
    require_refusal("rejoin", "west", [node for node in deployment.members if node not in east])
    directory = pathlib.Path(tempfile.mkdtemp(prefix="unreplicated-", dir=deployment.directory))
    command = make_command(
        "rejoin", "east", deployment.members, "--output", directory / "writes", "--allow-clear-text"
    )
    run_with_interruption(deployment, command, east, random)
    deployment.wait(
        "all members rejoin", lambda: run_ctl(*command).returncode == 0 and all(n.is_serving() for n in east)
    )
    require(lost <= list_saved_writes(directory), f"not all of the lost writes {sorted(lost)} were saved")


def run_failover(deployment, random, is_catching_up):
    east, west = add_standby_site(deployment)
    check_wrong_commands(deployment, east, west, random)
    last = lose_primary_site(deployment, east, west, is_catching_up, random)
    require_refusal("failover", "east", west)
    run_with_interruption(deployment, make_command("failover", "west", west), west, random)
    deployment.wait_for_writes(3)
    survived = checks.check_state(deployment, west[0]).list_lineage()

    return_old_site(deployment, east, west, random)
    rejoin_old_site(
        deployment, east, {one.number for one in last.list_lineage() if one not in survived}, random
    )
    wait_for_primary(deployment, west)
    deployment.avoided.clear()
    for node in deployment.members:
        checks.check_state(deployment, node)
    dissolve_sites(deployment, east, west)


@operation(weight=1, when=has_spare_machines)
def fail_over(deployment, random):
    run_failover(deployment, random, is_catching_up=False)


@operation(weight=0.7, when=has_spare_machines)
def fail_over_during_catch_up(deployment, random):
    """The standby site must still have a copy, although all its members are receiving a snapshot."""
    options = deployment.cluster.options
    before = dict(options)
    options.update(snapshot_entries=20, raft_options=['log_retention_bytes = "64KiB"'])
    run_failover(deployment, random, is_catching_up=True)
    options.update(snapshot_entries=before["snapshot_entries"], raft_options=[])
