# SPDX-License-Identifier: Apache-2.0
"""Restarts, lost disks and damaged blocks."""

import contextlib

from harness.client import grpc, rpc
from operations import backups, checks, lmdb_damage
from operations.deployment import run_ctl
from operations.diagnosis import check_doctor
from operations.model import REVISION_JUMP, require
from operations.registry import operation
from operations.steps.restore import choose_backup, restore_members


def interrupt(deployment, nodes, random, is_only_fault=False):
    """Stops, kills or freezes these nodes for a while."""
    how, seconds = random.choice(("stop", "kill", "pause")), random.choice((0, 1, 3, 3))
    deployment.note(f"{how} {[node.name for node in nodes]} for {seconds} s")
    for node in nodes:
        getattr(node, how)()
    deployment.let_run(seconds)
    # A diagnosis would lengthen a short interruption, and needs a member that answers.
    if is_only_fault and seconds >= 3 and len(nodes) < len(deployment.members):
        check_doctor(deployment, down=nodes)
    for node in nodes:
        node.resume() if how == "pause" else node.launch()


@operation()
def interrupt_members(deployment, random):
    members = deployment.members
    interrupt(deployment, random.sample(members, random.randint(1, len(members))), random, is_only_fault=True)


@operation(when=lambda deployment: len(deployment.members) >= 3)
def lose_minority_disks(deployment, random):
    # A node that lists only itself is the subject of lose_listed_disks.
    candidates = [node for node in deployment.members if len(node.initial_members) > 1]
    nodes = random.sample(candidates, random.randint(1, len(deployment.members) // 2))
    deployment.note(f"emptying {[node.name for node in nodes]}")
    for node in nodes:
        node.lose_disk()
    for node in nodes:
        node.launch()


@operation(weight=1.5, when=lambda deployment: deployment.has_checkpoints and deployment.storage == "lmdb")
def damage_index_checkpoint(deployment, random):
    """The checkpoint is derived data, so the member must keep running without any help."""
    node = random.choice(deployment.members)
    node.stop()
    deployment.note(lmdb_damage.damage_table(node, lmdb_damage.INDEX_TABLE, random) or "no checkpoint yet")
    deployment.wait_settled(node.launch())
    deployment.wait_for_writes(40)  # These writes make the member update its checkpoint.


def probe_damaged_member(deployment, node, head, random):
    """Any request to the member may fail, but none may succeed with a gap."""

    def read():  # Serializable reads are exempt: they serve what is left, so that it can be saved.
        with contextlib.suppress(grpc.RpcError):
            reply = node.client.KV.Range(rpc.RangeRequest(**checks.EVERYTHING), timeout=3)
            checks.check_pairs(deployment.model, reply, f"the damaged {node.name}")

    probes = [
        read,
        lambda: checks.check_watch(node, head, f"the damaged {node.name}", may_cancel=True),
        lambda: backups.try_backup(deployment, node, random),
    ]
    random.shuffle(probes)
    deployment.wait(f"{node.name} listens or exits", lambda: not node.alive() or node.client.status())
    for probe in probes:
        probe()


def check_salvage(deployment, node, head):
    """`member recover` may refuse damaged data. If it succeeds and anything is lost, the revision must jump."""
    node.stop()
    result = run_ctl("member", "recover", "--config", node.write_config(), "--yes")
    deployment.note(f"member recover exits with {result.returncode}")
    if result.returncode != 0:
        return
    # The model cannot describe a salvaged store, so that store gets no writes and no scheduled backups.
    node.schedule_directory = None
    reply = checks.read_all(deployment, node.launch())
    node.schedule_directory = deployment.schedule_directory
    pairs, events = head.replay()
    written = {(event.kv.key, event.kv.mod_revision, event.kv.value) for event in events}
    for pair in reply.kvs:
        require((pair.key, pair.mod_revision, pair.value) in written, f"salvaged but unwritten: {pair.key}")
    is_intact = {pair.key: pair for pair in reply.kvs} == pairs
    has_jumped = reply.header.revision >= head.revision + REVISION_JUMP
    require(is_intact or has_jumped, "member recover lost writes, but the revision does not show it")


@operation(weight=2, when=lambda deployment: deployment.storage == "lmdb")
def damage_records(deployment, random):
    """Damages a member, uses it, and then replaces it. A single node is restored from a backup."""
    node = random.choice(deployment.members)
    backup = choose_backup(deployment, random) if len(deployment.members) == 1 else None
    is_salvaged = random.random() < 0.5 and backup
    if is_salvaged:
        deployment.pause_writes(node)
    head = checks.check_state(deployment, node)
    node.stop()
    deployment.note(lmdb_damage.damage_table(node, lmdb_damage.RECORDS_TABLE, random))
    probe_damaged_member(deployment, node.launch(may_exit=True), head, random)
    if is_salvaged:
        check_salvage(deployment, node, head)
    node.lose_disk()
    backups.check_scheduled(deployment)
    if backup:
        restore_members(deployment, backup, random)
    else:
        deployment.update_member_lists([node])
        node.launch()
