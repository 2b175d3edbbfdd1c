# SPDX-License-Identifier: Apache-2.0
"""Restores after the loss of all disks."""

import json

from harness import encryption
from operations import backups, checks
from operations.model import REVISION_JUMP, require
from operations.registry import operation

# The events of a restore_from after which a fault may strike.
RESTORE_EVENTS = (
    "restore_started",
    "restore_finished",
    "joined_cluster",
    "joined_cluster",
    "applied snapshot",
)


def choose_backup(deployment, random):
    """Returns a new backup, or one of those that the run has checked."""
    is_new, position = random.random() < 0.5, random.random()
    if is_new or not deployment.backups:
        return backups.take_backup(deployment, random)
    return deployment.backups[int(position * len(deployment.backups))]


def lose_everything(deployment, backup, random):
    """Empties all members, and announces the restore. Returns the restore's flags and the resulting revision."""
    for node in deployment.members:
        node.lose_disk()
    deployment.update_member_lists()
    deployment.last_saved = None
    head, revision, flags = backup.head, backup.revision, []
    is_earlier, is_bumped = random.random() < 0.25, random.random() < 0.4
    if is_earlier and head.parent and head.parent.revision >= backup.first_revision and head.parent.parent:
        head, revision = head.parent, head.parent.revision
        flags.append(f"--revision={revision}")
    if is_bumped:
        revision += REVISION_JUMP
        flags += [f"--bump-revision={REVISION_JUMP}", "--mark-compacted"]
    else:
        flags.append("--keep-revisions")
    deployment.note(f"restoring {backup.files[-1].name} ({len(backup.files)} files) {' '.join(flags)}")
    deployment.model.announce_restore(head)
    deployment.model.announce_settings(backup.settings)
    return flags, revision


def check_revision(deployment, revision):
    found = checks.read_all(deployment, deployment.members[0]).header.revision
    require(found >= revision, f"the restored cluster has revision {found}, and not at least {revision}")


def truncate_copy(deployment, backup):
    """Returns the backup's files, with an incomplete copy in place of the last one."""
    content = backup.files[-1].read_bytes()
    copy = deployment.directory / "truncated"
    copy.write_bytes(content[: len(content) // 2])
    return [*backup.files[:-1], copy]


def restore_members(deployment, backup, random):
    """Restores the backup by hand, on all members or on one, possibly after a failed attempt."""
    nodes = random.choice((deployment.members, [random.choice(deployment.members)]))
    is_mistaken = random.random() < 0.4
    flags, revision = lose_everything(deployment, backup, random)
    deployment.note(f"on {[node.name for node in nodes]}, after a failed attempt: {is_mistaken}")
    if is_mistaken:
        result = backups.restore(nodes[0], truncate_copy(deployment, backup), *flags)
        require(result.returncode != 0, "a truncated backup was restored")
    for node in nodes:
        result = backups.restore(node, backup.files, *flags)
        require(result.returncode == 0, f"the restore on {node.name} failed: {result.stderr}")
    for node in random.sample(deployment.members, len(deployment.members)):
        node.launch()
    check_revision(deployment, revision)


@operation(weight=1.5)
def restore_by_hand(deployment, random):
    restore_members(deployment, choose_backup(deployment, random), random)


def configure_restore(deployment, files, flags):
    paths = json.dumps([str(file) for file in files], ensure_ascii=False)
    for node in deployment.members:
        node.cluster_options = [f"restore_from = {paths}", f"restore_flags = {json.dumps(flags)}"]


def start_failing_restore(deployment):
    for node in deployment.members:
        node.launch(may_exit=True)
    deployment.wait("the restore fails", lambda: not all(node.alive() for node in deployment.members))
    for node in deployment.members:
        node.stop()


def interrupt_restore(deployment, random):
    """Kills the restoring member or another one after some event of the restore, and may empty its disk."""
    members = deployment.members
    event = random.choice(RESTORE_EVENTS)
    victim, loses_disk = random.choice((members[0], random.choice(members))), random.random() < 0.7
    deployment.note(f"{victim.name} is killed after {event}, and loses its disk: {loses_disk}")
    deployment.wait(event, lambda: any(node.has_logged(event) for node in members), interval=0.002)
    victim.lose_disk() if loses_disk else victim.kill()
    victim.launch()


@operation(weight=2)
def restore_from(deployment, random):
    mistake, is_interrupted = random.choice((None, "key", "key", "file")), random.random() < 0.6
    backup = choose_backup(deployment, random)
    flags, revision = lose_everything(deployment, backup, random)
    if mistake == "file":
        deployment.note("the first attempt has a truncated file")
        configure_restore(deployment, truncate_copy(deployment, backup), flags)
        start_failing_restore(deployment)
    configure_restore(deployment, backup.files, flags)
    if mistake == "key" and backup.is_encrypted:
        deployment.note("the first attempt has a wrong master key")
        with deployment.use_key(encryption.new_key(), deployment.members):
            start_failing_restore(deployment)
    for node in deployment.members:
        node.launch()
    if is_interrupted and len(deployment.members) > 1:
        interrupt_restore(deployment, random)
    deployment.wait_for_voters(deployment.members)
    check_revision(deployment, revision)
    for node in deployment.members:
        node.cluster_options = []
