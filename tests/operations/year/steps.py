# SPDX-License-Identifier: Apache-2.0
"""The procedures of the year, in their order. Each starts with a healthy cluster, and must leave one."""

import json
import re
import shutil
import time

from harness import manual
from harness.client import grpc, rpc
from harness.ctl import run_ctl, run_keywayctl
from operations import backups, checks
from operations.diagnosis import check_doctor
from operations.model import CHURN_PREFIX, Write, require
from operations.year import checks as year_checks
from operations.year.deployment import YearDeployment, find_command

BACKUP = "docs/operate/backup.md"
COMPACTION = "docs/operate/compaction.md"
ENGINES = "docs/operate/storage-engines.md#Change a member's engine"
RECOVERY = "docs/operate/offline-recovery.md#Recover from a lost majority"
RESTORE = "docs/operate/offline-recovery.md#Restore a backup"
TLS = "docs/operate/tls.md"
CONFIG_FLAG = "--config /etc/keyway/keyway.toml"


def read_settings(section: str) -> str:
    return str(manual.read_blocks(section, "toml")[0])


def compact(deployment: YearDeployment) -> None:
    deployment.run("\n".join(manual.read_commands(f"{COMPACTION}#Compact by hand")))


def wait_for_backup(deployment: YearDeployment) -> Write:
    """Returns the newest acknowledged write, as soon as the continuous backup has it."""
    write = deployment.model.acknowledged

    def is_saved() -> bool:
        listed = run_keywayctl(
            "snapshot", "list", deployment.backup_directory, "--ranges", "-w", "json", code=None
        )
        return any(each.get("toRevision", 0) >= write.revision for each in json.loads(listed.stdout))

    deployment.wait(f"the backup has {write}", is_saved, interval=0.3)
    return write


def write_the_past(deployment: YearDeployment) -> None:
    client = deployment.members[0].client
    for key, value in year_checks.PAST.items():
        client.put(key, b"overwritten")
        client.put(key, value)
    client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=year_checks.LEASE_ID, TTL=86400))
    client.KV.Put(rpc.PutRequest(key=year_checks.LEASED_KEY, lease=year_checks.LEASE_ID))
    deployment.run(f"keywayctl settings set {year_checks.SETTING} {year_checks.SETTING_VALUE}")
    compact(deployment)


def turn_encryption_on(deployment: YearDeployment) -> None:
    deployment.add_master_key()
    deployment.share_settings(read_settings("docs/operate/encryption.md#Turn encryption on"))
    check_doctor(deployment, faults=[("restart_pending", node.name) for node in deployment.members])
    deployment.restart_members()


def turn_audit_log_and_backups_on(deployment: YearDeployment) -> None:
    audit = read_settings("docs/operate/audit-and-tracing.md#Enable the audit log")
    backup = read_settings(f"{BACKUP}#Turn on continuous backup")
    deployment.share_settings(f'{audit}dir = "/var/lib/keyway-audit"\n{backup}')
    deployment.restart_members()
    deployment.has_audit_log = True
    wait_for_backup(deployment)


def renew_certificates(deployment: YearDeployment) -> None:
    deployment.change_certificates(find_command(f"{TLS}#Renew certificates", "keywayctl"))


def revoke_a_client(deployment: YearDeployment) -> None:
    deployment.run("keywayctl cluster add-client guest; cp -r keyway-cluster/clients/guest guest")
    command = "keywayctl --cert guest/cert.pem --key guest/key.pem member list"
    deployment.run(command)
    deployment.change_certificates("keywayctl cluster revoke guest")
    deployment.wait("the members refuse the guest", lambda: deployment.admin.run(command).returncode != 0)


def rotate_the_cas(deployment: YearDeployment) -> None:
    for command in manual.read_commands(f"{TLS}#Rotate the CAs"):
        deployment.change_certificates(command)
        deployment.wait_for_writes(3)


def rotate_the_master_key(deployment: YearDeployment) -> None:
    deployment.add_master_key()
    deployment.install(deployment.members)
    deployment.restart_members()
    for node in deployment.members:
        require(node.has_logged("master_key_rotated"), f"{node.name} has not rotated its master key")


def rehearse_restores(deployment: YearDeployment) -> None:
    """Restores the continuous backup, and backups that were saved by hand, on another machine."""
    saved, key_flags = wait_for_backup(deployment), " ".join(map(str, deployment.key_flags))
    deployment.run(f"keywayctl snapshot verify /var/backups/keyway {key_flags}")
    deployment.run(f"keywayctl snapshot save full.db {key_flags}")
    deployment.wait_for_writes(5)
    later = deployment.model.acknowledged
    deployment.run(f"{find_command(BACKUP, 'keywayctl snapshot save monday.inc')} {key_flags}")
    by_hand = [deployment.directory / name for name in ("full.db", "monday.inc")]
    for files, write in (([deployment.backup_directory], saved), (by_hand, later)):
        result = backups.restore(deployment.spare, files, "--keep-revisions")
        require(result.returncode == 0, f"the drill failed: {result.stderr}")
        reply = checks.read_all(deployment, deployment.spare.launch())
        head = checks.check_pairs(deployment.model, reply, "the drill")
        deployment.model.check_contains(head, write, "the drill")
        year_checks.check_past(deployment.spare)
        deployment.spare.lose_disk()


def rewind_deleted_keys(deployment: YearDeployment) -> None:
    """The compaction leaves the backup as the only source."""
    prefix, revision = year_checks.PAST_PREFIX.decode(), wait_for_backup(deployment).revision
    deployment.run(f"keywayctl del {prefix} --prefix")
    compact(deployment)
    deployment.run_on(
        deployment.members[0],
        f"keywayctl rewind {prefix} --revision {revision} --from /var/backups/keyway --yes"
        " --encryption-key-file /etc/keyway/master.key",
    )


def change_an_engine(deployment: YearDeployment) -> None:
    node = deployment.members[0]
    node.stop()
    rewrite = find_command(ENGINES, "keywayctl store rewrite")
    deployment.run_on(node, f"{rewrite} --encryption-key-file /etc/keyway/master.key")
    section = read_settings(ENGINES).replace("/var/lib/keyway", str(node.data_dir))
    node.config_path.write_text(f"{node.config()}\n{section}")
    deployment.start_members([node])
    deployment.run_on(node, find_command(ENGINES, "rm "))


def clear_the_nospace_alarm(deployment: YearDeployment) -> None:
    """The recipe alone must end the outage, so the low quota stays until the next step."""
    client, prefix = deployment.members[0].client, CHURN_PREFIX + b"runaway/"
    deployment.run("keywayctl settings set limits.quota_bytes 32MiB")

    def is_full() -> bool:
        try:
            client.put(prefix + b"%d" % time.monotonic_ns(), bytes(500_000))
        except grpc.RpcError as error:
            return "database space exceeded" in error.details()
        return False

    deployment.wait("the store is full", is_full, interval=0.01)
    confirm, find, disarm, put = manual.read_commands(f"{COMPACTION}#Clear the NOSPACE alarm")
    deployment.wait("the alarm is listed", lambda: "NOSPACE" in deployment.run(confirm))
    deployment.run(find)
    deployment.run(f"keywayctl del {prefix.decode()} --prefix")
    compact(deployment)
    deployment.run(disarm)
    deployment.run(put.replace("greeting", f"{CHURN_PREFIX.decode()}greeting"))


def defragment(deployment: YearDeployment) -> None:
    deployment.run(find_command(f"{COMPACTION}#Defragment", "keywayctl defrag"))
    deployment.run("keywayctl settings reset limits.quota_bytes")


def replace_a_machine(deployment: YearDeployment) -> None:
    node = deployment.members[2]
    node.kill()
    shutil.rmtree(node.directory)
    deployment.wait_for_writes(5)
    deployment.install([node])
    deployment.start_members([node])


def grow_to_five(deployment: YearDeployment) -> None:
    added = deployment.machines[3:5]
    deployment.run(f"keywayctl cluster add-host {' '.join(node.name for node in added)}")
    deployment.install(deployment.members + added)
    deployment.members = deployment.members + added
    deployment.start_members(added)


def shrink_to_three(deployment: YearDeployment) -> None:
    kept, removed = deployment.members[:3], deployment.members[3:]
    deployment.run(f"keywayctl member prune --keep={','.join(node.name for node in kept)}")
    deployment.members = kept
    for node in removed:
        node.lose_disk()
    deployment.change_certificates("; ".join(f"keywayctl cluster revoke {node.name}" for node in removed))


def recover_from_a_lost_majority(deployment: YearDeployment) -> None:
    """The survivor is the member with the other engine."""
    survivor, *lost = deployment.members
    kept = checks.check_state(deployment, survivor)
    for node in lost:
        node.lose_disk()
    survivor.stop()
    deployment.model.announce_loss(kept)
    deployment.avoided = set(lost)
    for command in manual.read_commands(RECOVERY):
        if "--data-dir" in command:
            flags = "--encrypt" if " export " in command else "--yes"
            deployment.run_on(survivor, f"{re.sub('--data-dir [^ ]+', CONFIG_FLAG, command)} {flags}")
    require(any(deployment.export_directory.iterdir()), "the survivor was not exported")
    for count, node in enumerate(deployment.members, 1):
        node.launch()
        deployment.wait_for_voters(deployment.members[:count])


def add_a_standby_site(deployment: YearDeployment) -> None:
    """The member with its own [storage] section must get its site too."""
    west = deployment.machines[5:]
    names = " ".join(node.name for node in west)
    deployment.run(f"keywayctl cluster add-host {names} --site west --primary-site east")
    deployment.install(deployment.members)
    for node in deployment.members:
        require('site = "east"' in node.config(), f"{node.name} has not got its site")
    deployment.restart_members()
    deployment.install(west)
    deployment.members, deployment.standbys = deployment.members + west, set(west)
    deployment.start_members(west)


def switch_over(deployment: YearDeployment) -> None:
    site = "west" if deployment.members[-1] in deployment.standbys else "east"
    deployment.run(f"keywayctl site switchover {site} --dry-run")
    deployment.run(f"keywayctl site switchover {site}")
    deployment.standbys = set(deployment.members) - deployment.standbys
    deployment.wait_for_voters(deployment.members)
    deployment.run(f"keywayctl cluster update --primary-site {site}")
    deployment.install(deployment.members)
    deployment.restart_members()


def fail_over_and_rejoin(deployment: YearDeployment) -> None:
    """The site west is lost while it is primary, and later returns with its data."""
    east, west = deployment.members[:3], deployment.members[3:]
    kept = deployment.model.acknowledged
    for node in east:
        checks.check_state(deployment, node)
    for node in west:
        node.kill()
    deployment.model.announce_loss(kept)
    deployment.avoided, deployment.standbys = set(west), set(west)
    endpoints = ",".join(node.client_url for node in east)
    deployment.run(f"keywayctl site failover east --endpoints {endpoints} --yes")
    deployment.wait_for_writes(5)
    for node in west:
        node.launch()
    for node in west:
        deployment.wait(f"{node.name} is fenced", lambda node=node: node.has_logged("site_fenced"))
    deployment.run(f"keywayctl site rejoin west --endpoints {endpoints} --yes --allow-clear-text")
    deployment.wait_for_voters(deployment.members)
    deployment.run("keywayctl cluster update --primary-site east")
    deployment.install(deployment.members)
    deployment.restart_members()


def restore_both_sites(deployment: YearDeployment, flags: str) -> None:
    """Restores the voters, which are stopped, and then lets the standbys join empty."""
    voters = [node for node in deployment.members if node not in deployment.standbys]
    preview, restore = (each for each in manual.read_commands(RESTORE) if "snapshot restore" in each)
    deployment.run_on(voters[0], f"{preview} {flags}")
    for node in voters:
        deployment.run_on(node, f"{restore} {flags}")
    for node in voters:
        node.launch()
    deployment.wait_for_voters(voters)
    for node in deployment.standbys:
        node.lose_disk()
    deployment.start_members(deployment.standbys)


def restore_to_a_time(deployment: YearDeployment) -> None:
    """A deliberate rollback must keep each write before the time, and drop each write after it."""
    deployment.pause_writes(deployment.members[0])
    kept, moment = wait_for_backup(deployment), time.time()
    deployment.let_run(1)
    deployment.avoided = set()
    deployment.wait_for_writes(10)
    wait_for_backup(deployment)
    for node in deployment.members:
        node.stop()
    deployment.model.announce_restore(kept)
    restore_both_sites(deployment, f"--time @{moment:.3f}")


def restore_after_an_empty_start(deployment: YearDeployment) -> None:
    """All disks are lost, and the operator lets the empty cluster start, which writes to the same backup destination."""
    voters = [node for node in deployment.members if node not in deployment.standbys]
    (group,) = json.loads(run_ctl(voters[0], "cluster", "history", "-w", "json").stdout)
    kept = wait_for_backup(deployment)
    deployment.avoided = set(deployment.members)
    for node in deployment.members:
        node.lose_disk()
    deployment.model.announce_loss(kept)
    for node in voters:
        node.launch()
    deployment.wait(
        "the operator opens the waiting cluster",
        lambda: "starts empty" in run_ctl(voters, "restore", "--start-empty", code=None).stdout,
        interval=0.5,
    )
    deployment.wait(
        "doctor reports the empty start",
        lambda: "cluster_began_empty" in run_ctl(voters, "doctor", "-w", "json", code=None).stdout,
        interval=0.5,
    )
    flag = f"--history={group['histories'][0]['history_id']}"
    listed = backups.restore(voters[0], [deployment.backup_directory], "--dry-run").stderr
    require(f"The likely choice is {flag}," in listed, f"the preview does not suggest {flag}: {listed}")
    for node in voters:
        node.stop()
    restore_both_sites(deployment, flag)


STEPS = (
    write_the_past,
    turn_encryption_on,
    turn_audit_log_and_backups_on,
    renew_certificates,
    revoke_a_client,
    rotate_the_cas,
    rotate_the_master_key,
    rehearse_restores,
    rewind_deleted_keys,
    change_an_engine,
    clear_the_nospace_alarm,
    defragment,
    replace_a_machine,
    grow_to_five,
    shrink_to_three,
    recover_from_a_lost_majority,
    add_a_standby_site,
    switch_over,
    fail_over_and_rejoin,
    restore_to_a_time,
    restore_after_an_empty_start,
    rehearse_restores,
)
