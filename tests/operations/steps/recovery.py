# SPDX-License-Identifier: Apache-2.0
"""`member recover` and force_new_cluster, used rightly and by mistake."""

import contextlib

from harness.client import grpc
from operations import checks
from operations.deployment import require_ctl, run_ctl
from operations.model import require
from operations.registry import operation
from operations.steps.faults import interrupt

FORCE = ["force_new_cluster = true"]


def recover_from_survivor(deployment, survivor, kept, random):
    """Follows the manual after a lost majority. The survivor is known to have the write `kept`."""
    others = [node for node in deployment.members if node is not survivor]
    is_forced, keeps_old_data = random.random() < 0.5, random.random() < 0.4
    deployment.note(f"{'force_new_cluster' if is_forced else 'member recover'} on {survivor.name}")
    survivor.stop()
    for node in others:
        node.kill() if keeps_old_data and not is_forced else node.lose_disk()
    if others:
        deployment.model.announce_loss(kept)
    deployment.update_member_lists()
    deployment.last_saved = None
    deployment.avoided = set(others)
    if is_forced:
        survivor.cluster_options = FORCE
    else:
        require_ctl("member", "recover", "--config", survivor.write_config(), "--yes")
    deployment.wait_for_voters([survivor.start()])
    if is_forced:
        survivor.cluster_options = []
        survivor.stop()
        survivor.start()
    deployment.wait_for_writes(5)
    for count, node in enumerate(others, 1):
        node.start()
        deployment.wait_for_voters([survivor, *others[:count]])


@operation(weight=2)
def lose_majority(deployment, random):
    """The survivor may have been down while the others acknowledged writes and took backups."""
    survivor = random.choice(deployment.members)
    kept = checks.check_state(deployment, survivor)
    survivor.stop()
    if len(deployment.members) > 1:
        deployment.wait_for_writes(random.choice((0, 10, 50, 50)))
    recover_from_survivor(deployment, survivor, kept, random)


@operation(weight=2, when=lambda deployment: len(deployment.members) >= 3)
def force_beside_majority(deployment, random):
    """The forced member may refuse or serve alone. The majority must keep its data through further faults."""
    forced = random.choice(deployment.members)
    majority = [node for node in deployment.members if node is not forced]
    deployment.note(f"forcing {forced.name}")
    deployment.avoided = {forced}
    head = checks.check_state(deployment, forced)
    forced.stop()
    forced.cluster_options = FORCE
    forced.start(may_exit=True)
    deployment.wait(f"{forced.name} serves or exits", lambda: not forced.alive() or forced.is_serving())
    for _ in range(random.choice((0, 10))):
        with contextlib.suppress(grpc.RpcError):
            head = deployment.model.write_aside(forced, head)
    deployment.wait_for_writes(5)
    for _ in range(random.randint(1, 2)):
        interrupt(deployment, random.sample(majority, random.randint(1, len(majority))), random)
        deployment.wait_for_writes(5)
    for node in majority:
        checks.check_state(deployment, node)
    forced.lose_disk()
    forced.cluster_options = []
    deployment.update_member_lists([forced])
    deployment.last_saved = None
    forced.start()


@operation(weight=0.5, when=lambda deployment: len(deployment.members) >= 3)
def recover_running_member(deployment, random):
    node = random.choice(deployment.members)
    result = run_ctl("member", "recover", "--config", node.config_path, "--yes")
    require(result.returncode != 0, f"member recover changed {node.name} while it was running")
