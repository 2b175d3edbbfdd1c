# SPDX-License-Identifier: Apache-2.0
"""Takes backups, and checks each one by restoring it on the spare machine."""

import dataclasses
import functools
import json
import pathlib

from operations import checks, settings
from operations.deployment import require_ctl, run_ctl
from operations.model import REVISION_JUMP, Violation, Write, require

FOLDERS = ("backups", "with space", "100%", "a#b?c", "ünïcode")


@dataclasses.dataclass
class Backup:
    files: list[pathlib.Path]  # A full backup, and then its incremental backups.
    head: Write
    revision: int
    first_revision: int  # The history before this revision is compacted.
    is_encrypted: bool
    settings: dict[str, str]


@functools.cache
def read_status(deployment, file):
    return json.loads(require_ctl("snapshot", "status", file, "-w", "json", *deployment.key_flags))


def restore(node, files, *flags):
    return run_ctl("snapshot", "restore", *files, "--config", node.write_config(), *flags)


def check_backup(deployment, chains):
    """Checks that one of these chains, which all end in the same file, restores the state at its revision."""
    spare, refusal = deployment.spare, "it has no base"
    for files in chains:
        spare.lose_disk()
        result = restore(spare, files, "--keep-revisions")
        if result.returncode == 0:
            break
        refusal = result.stderr
    else:
        raise Violation(f"a backup that reported success cannot be restored: {refusal}")
    source = f"the restored backup {files[-1].name}"
    status = read_status(deployment, files[-1])
    revision = max(status["revision"], 1)  # As in etcd, the status of a backup without keys has revision 0.
    reply = checks.read_all(deployment, spare.launch())
    head = checks.check_pairs(deployment.model, reply, source)
    is_complete = revision == head.revision or revision >= head.revision + REVISION_JUMP
    require(is_complete, f"{source} ends at {head}, but the file has revision {revision}")
    require(
        reply.header.revision == revision, f"{source} has revision {reply.header.revision}, not {revision}"
    )
    first_revision = checks.check_history(deployment, spare, head, source)
    restored = settings.read_cluster_settings(deployment, spare)
    deployment.model.check_settings(restored, head, source)
    spare.kill()
    is_encrypted = "master_key" in read_status(deployment, files[0])
    deployment.backups.append(Backup(files, head, revision, first_revision, is_encrypted, restored))
    return deployment.backups[-1]


def try_backup(deployment, node, random, base=None):
    """Runs `snapshot save`. Returns the checked backup, or None if the command fails."""
    folder = base.files[0].parent if base else deployment.directory / random.choice(FOLDERS)
    folder.mkdir(exist_ok=True)
    file = folder / f"{len(deployment.backups)}.{'inc' if base else 'db'}"
    flags = ["--base", base.files[-1]] if base else []
    result = run_ctl("snapshot", "save", file, "--endpoints", node.endpoint, *flags, *deployment.key_flags)
    if result.returncode != 0:
        deployment.note(f"snapshot save on {node.name} fails: {result.stderr.strip()}")
        return None
    return check_backup(deployment, [[*(base.files if base else []), file]])


def take_backup(deployment, random, base=None):
    """Takes a backup that must succeed, and must contain all that its source has served."""
    node = random.choice(deployment.members)
    served = checks.check_state(deployment, node)
    backup = deployment.wait("a backup", lambda: try_backup(deployment, node, random, base), interval=1)
    deployment.model.check_contains(backup.head, served, "the backup")
    deployment.last_saved = backup
    return backup


def list_scheduled(deployment):
    """Returns the files of the schedule, oldest first."""
    files = [file for suffix in ("db", "seg") for file in deployment.schedule_directory.glob(f"*.{suffix}")]
    return sorted(files, key=lambda file: file.stat().st_mtime_ns)


def find_chain(file, files):
    """Returns the files that lead to a segment. Its name has the IDs of the step before it and of its own."""
    if file.suffix == ".db":
        return [file]
    previous = file.name.split("-")[5]
    for each in files:
        if each.name.split("-")[2 if each.suffix == ".db" else 6] == previous:
            return [*find_chain(each, files), file]
    raise Violation(f"the backup before {file.name} is missing")


def check_scheduled(deployment):
    """Checks the newest scheduled backup, and with it the chain that it continues."""
    files = list_scheduled(deployment) if deployment.schedule_directory else []
    if files and all(backup.files[-1] != files[-1] for backup in deployment.backups):
        check_backup(deployment, [find_chain(files[-1], files)])
