# SPDX-License-Identifier: Apache-2.0
"""Backups that are not written, cannot be restored, or do not expire."""

import re
import shutil
import threading
from collections.abc import Callable
from typing import Any

from harness.client import rpc
from harness.cluster import wait_until
from harness.continuous_backup import make_section, wait_until_saved
from harness.fault_matrix.row import Expected, Steps, row
from harness.fault_matrix.scene import Scene, add_lines, put, restart
from harness.mock_http import Request
from harness.online_restore import restore_online, restore_until, start_empty
from harness.strict_s3 import StrictStore, error, secret_of


def list_access_options(store: StrictStore) -> list[str]:
    return [
        f's3_endpoint = "{store.url}"',
        's3_access_key = "static"',
        f's3_secret_key = "{secret_of("static")}"',
    ]


def start_with_bucket(scene: Scene, is_continuous: bool, *lines: str) -> tuple[Any, StrictStore]:
    store, to = scene.enter_context(StrictStore()), "s3://bucket/folder"
    section = make_section(to) if is_continuous else ["[backup]", f'to = "{to}"', 'every = "1s"']
    return scene.start(1, limits=[*section, *list_access_options(store), *lines]).one, store


def deny(store: StrictStore, is_denied: Callable[[Request], bool]) -> None:
    store.respond = lambda request: error(403, "AccessDenied") if is_denied(request) else store.serve(request)


@row("backup_failing")
def bucket_denies_scheduled_backups(scene: Scene) -> Steps:
    node, store = start_with_bucket(scene, False)
    deny(store, lambda _: True)
    scene.keep_writing(node, 0.5)
    finding = yield Expected(node.name, "fails to take its scheduled backup")
    scene.expect_advice(finding, "backup_failed")
    assert "AccessDenied" in node.log().partition("backup_failed")[2]
    store.respond = store.serve


@row("backup_failing")
def bucket_denies_continuous_uploads(scene: Scene) -> Steps:
    node, store = start_with_bucket(scene, True)
    wait_until_saved(node)
    deny(store, lambda _: True)
    put(node, b"unsaved")
    finding = yield Expected(node.name, r"behind with the continuous backup: \d+ revisions")
    scene.expect_advice(finding, "backup_failed")
    assert "AccessDenied" in node.log().partition("backup_failed")[2]
    store.respond = store.serve


@row("backup_stale")
def bucket_that_hangs(scene: Scene) -> Steps:
    """No upload fails, but none ends."""
    node, store = start_with_bucket(scene, True)
    wait_until_saved(node)
    is_repaired = threading.Event()
    scene.callback(is_repaired.set)
    store.respond = lambda request: store.serve(request) if is_repaired.wait() else None
    put(node, b"unsaved")
    finding = yield Expected(node.name, "behind with the continuous backup")
    scene.expect_advice(finding, "destination")
    is_repaired.set()


@row("backup_unusable")
def full_backup_lost(scene: Scene) -> Steps:
    """The member would replace the chain by itself, but the bucket takes no new full backup."""
    node, store = start_with_bucket(scene, True)
    wait_until_saved(node)
    deny(store, lambda request: request.method != "GET" and request.path.endswith(".db"))
    for name in [name for name in list(store.objects) if name.endswith(".db")]:
        del store.objects[name]
    scene.keep_writing(node, 0.5)
    finding = yield Expected(node.name, "backup unusable")
    scene.expect_advice(finding, "backup_gap")
    assert "backup_gap" in node.log()
    store.respond = store.serve


@row("backup_not_expiring")
def bucket_denies_deletions(scene: Scene) -> Steps:
    node, store = start_with_bucket(scene, False, "keep = 1")
    deny(store, lambda request: request.method == "DELETE")
    scene.keep_writing(node, 0.5)
    finding = yield Expected(node.name, "cannot delete expired backups")
    scene.expect_advice(finding, "Allow deletions")
    store.respond = store.serve


@row("backup_unattended")
def leader_without_backups(scene: Scene) -> Steps:
    a, b, c = cluster = scene.make_cluster(3)
    section = make_section(cluster.directory / "backups")
    for node in (a, b):
        add_lines(node, *section)
    cluster.start()
    cluster.move_leader(a)
    revision = wait_until_saved(a)
    cluster.move_leader(c)
    put(c, b"unsaved")
    finding = yield Expected("cluster", "on a, b, but the leader has none|on b, a, but the leader has none")
    wait_until("a reports the lag", lambda: a.metric("keyway_backup_unsaved_seconds"))
    wait_until("a reports what is restorable", lambda: a.metric("keyway_backup_saved_revision") >= revision)
    scene.expect_advice(finding, "Add the section")
    add_lines(c, *section)
    restart(c)


@row("backup_destination_differs")
def backups_in_local_folders(scene: Scene) -> Steps:
    cluster = scene.make_cluster(3)
    shared = make_section(cluster.directory / "backups")
    for node in cluster:
        add_lines(node, *shared)
    cluster.start()
    leader = cluster.leader()
    victim = next(node for node in cluster if node is not leader)
    wait_until_saved(leader)
    add_lines(victim, *make_section(victim.directory / "backups"))
    restart(victim)
    finding = yield Expected(victim.name, "does not see the leader's backups")
    scene.expect_advice(finding, "one shared directory")
    add_lines(victim, *shared)
    restart(victim)


def lose_the_disk_beside_the_backups(scene: Scene) -> tuple[Any, str]:
    node = scene.make_cluster(1).one
    folder = scene.cluster.directory / "backups"
    add_lines(node, *make_section(folder))
    scene.start()
    put(node, b"/app/color", b"blue")
    wait_until_saved(node)
    node.kill()
    shutil.rmtree(node.data_dir)
    return node.launch(), str(folder)


@row("new_cluster_waiting")
def lost_disk_beside_the_backups(scene: Scene) -> Steps:
    node, folder = lose_the_disk_beside_the_backups(scene)
    finding = yield Expected("cluster", "earlier data may exist")
    scene.follow(finding, "restore SOURCE", "--yes", SOURCE=folder)
    assert node.client.get(b"/app/color").kvs[0].value == b"blue"


@row("cluster_began_empty")
def empty_start_beside_the_backups(scene: Scene) -> Steps:
    node, folder = lose_the_disk_beside_the_backups(scene)
    scene.run_ctl("restore", "--start-empty")
    finding = yield Expected("cluster", "began empty")
    scene.expect_advice(finding, "keep all backup files", "keywayctl restore FOLDER --dry-run")
    likely = re.findall(r"--history=\w+", restore_online(node, folder, "--dry-run", code=3))[0]
    restore_online(node, folder, likely)
    assert node.client.get(b"/app/color").kvs[0].value == b"blue"


@row("restore_unfinished")
def killed_restore(scene: Scene) -> Steps:
    node = scene.start(1).one
    backup = scene.cluster.directory / "backup.db"
    put(node, b"/app/color", b"blue")
    scene.run_ctl("snapshot", "save", backup)
    put(node, b"/app/color", b"red")
    with restore_until("start", node, scene.cluster.directory, backup):
        pass
    finding = yield Expected("cluster", "a restore has not finished")
    scene.expect_advice(finding, "keywayctl restore --abort")
    scene.follow(finding, "restore /", "--yes")
    assert node.client.get(b"/app/color").kvs[0].value == b"blue"


@row("backup_ambiguous")
def second_history_in_the_destination(scene: Scene) -> Steps:
    """A test cluster was given a copy of the production cluster's [backup] section."""
    node = scene.make_cluster(1).one
    folder = scene.cluster.directory / "backups"
    add_lines(node, *make_section(folder))
    scene.start()
    other = scene.make_cluster(1, name="other", limits=make_section(folder)).one
    start_empty(other)
    prefix = f"keyway-{other.client.status().header.cluster_id:016x}-"
    wait_until_saved(other)
    other.kill()
    scene.keep_writing(node, 0.5)
    finding = yield Expected(node.name, "shares its backup destination with another history")
    scene.follow(finding, "snapshot list", FOLDER=str(folder))
    for file in folder.glob(f"{prefix}*"):
        file.rename(other.directory / file.name)


@row("not_checked")
def first_backup_unfinished(scene: Scene) -> Steps:
    store = scene.enter_context(StrictStore())
    node = scene.make_cluster(
        1, limits=["[backup]", 'to = "s3://bucket/folder"', *list_access_options(store)]
    ).one
    is_repaired = threading.Event()
    scene.callback(is_repaired.set)
    store.respond = lambda request: (
        store.serve(request) if request.method == "GET" or is_repaired.wait() else None
    )
    node.launch()
    finding = yield Expected("cluster", "has not finished or found a backup yet")
    scene.wait_for_diagnosis("a check could not run", lambda found: found.checks["backup"] == "could_not_run")
    scene.expect_advice(finding, "backup_taken")
    is_repaired.set()


@row("way_back_lost")
def migration_without_its_trial(scene: Scene) -> Steps:
    """This lease marks a migration whose trial should keep etcd current."""
    node, lease = scene.start(1).one, 0x6B77809000000000
    node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=lease, TTL=3600))
    finding = yield Expected("cluster", "no current way back")
    scene.expect_advice(finding, "migrate end")
    scene.run_ctl("lease", "revoke", f"{lease:x}")
