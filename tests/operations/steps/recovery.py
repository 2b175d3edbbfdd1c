# SPDX-License-Identifier: Apache-2.0
"""`member recover` and force_new_cluster, used rightly and by mistake."""

import contextlib

from harness.client import grpc
from operations import checks
from operations.deployment import ABSENCES_S, require_ctl
from operations.diagnosis import check_split
from operations.model import REVISION_JUMP, require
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
    deployment.wait_for_voters([survivor.launch()])
    if is_forced:
        survivor.cluster_options = []
        survivor.stop()
        survivor.launch()
    deployment.wait_for_writes(5)
    if others and keeps_old_data:
        deployment.let_run(random.choice(ABSENCES_S))
    for count, node in enumerate(others, 1):
        node.launch()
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


def recover_alone(deployment, node):
    """Makes this stopped member a cluster of its own, and returns the revision that the recovery has given it."""
    deployment.avoided = set(deployment.members)
    require_ctl("member", "recover", "--config", node.write_config(), "--yes", "--force")
    deployment.wait_for_voters([node.launch()])
    return checks.read_all(deployment, node).header.revision


@operation(weight=1, when=lambda deployment: len(deployment.members) >= 3)
def recover_twice(deployment, random):
    """The first recovered member is lost too, and another survivor is recovered that knows nothing of it."""
    first, second = random.sample(deployment.members, 2)
    others = [node for node in deployment.members if node is not second]
    kept = min(
        (checks.check_state(deployment, node) for node in (first, second)), key=lambda write: write.number
    )
    for node in deployment.members:
        node.kill()
    deployment.model.announce_loss(kept)
    deployment.update_member_lists()
    deployment.last_saved = None
    first_revision = recover_alone(deployment, first)
    first.lose_disk()
    second_revision = recover_alone(deployment, second)
    require(
        abs(first_revision - second_revision) > REVISION_JUMP,
        f"two recoveries continue at the revisions {first_revision} and {second_revision}",
    )
    deployment.avoided = set(others)
    deployment.wait_for_writes(5)
    for count, node in enumerate(
        others, 1
    ):  # Those with data are of the original history, and must give it up.
        node.launch()
        deployment.wait_for_voters([second, *others[:count]])


def outlast_stray_member(deployment, stray, head, random):
    """The majority must keep its data through further faults. Afterwards, the stray member is emptied."""
    majority = [node for node in deployment.members if node is not stray]
    check_split(deployment, stray)
    for _ in range(random.choice((0, 10))):
        with contextlib.suppress(grpc.RpcError):
            head = deployment.model.write_aside(stray, head)
    deployment.wait_for_writes(5)
    for _ in range(random.randint(1, 2)):
        interrupt(deployment, random.sample(majority, random.randint(1, len(majority))), random)
        deployment.wait_for_writes(5)
    for node in majority:
        checks.check_state(deployment, node)
    stray.lose_disk()
    stray.cluster_options = []
    deployment.update_member_lists([stray])
    deployment.last_saved = None
    stray.launch()


def stop_stray_member(deployment, random):
    """Returns a stopped member, which the writer avoids, and a write that it has."""
    stray = random.choice(deployment.members)
    deployment.note(f"on {stray.name}")
    deployment.avoided = {stray}
    head = checks.check_state(deployment, stray)
    stray.stop()
    return stray, head


@operation(weight=2, when=lambda deployment: len(deployment.members) >= 3)
def force_beside_majority(deployment, random):
    """The forced member may refuse to start, or serve alone."""
    stray, head = stop_stray_member(deployment, random)
    stray.cluster_options = FORCE
    stray.launch(may_exit=True)
    deployment.wait(f"{stray.name} serves or exits", lambda: not stray.alive() or stray.is_serving())
    outlast_stray_member(deployment, stray, head, random)


@operation(weight=0.5, when=lambda deployment: len(deployment.members) >= 3)
def recover_beside_majority(deployment, random):
    """The operator overrides the command's refusal. Every member must then report the second cluster."""
    for node in deployment.members:
        deployment.restart(
            node
        )  # This ends the alarm of an earlier step, and limits has_logged() to this one.
    stray, head = stop_stray_member(deployment, random)
    require_ctl("member", "recover", "--config", stray.write_config(), "--yes", "--force")
    deployment.wait_settled(stray.launch())
    for node in deployment.members:
        deployment.wait(f"{node.name} reports the conflict", lambda n=node: n.has_logged("cluster_conflict"))
    outlast_stray_member(deployment, stray, head, random)
