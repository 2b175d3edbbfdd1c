# SPDX-License-Identifier: Apache-2.0
"""The faults and procedures of the soak test, and the checks after each. None restarts the steady member."""

from pathlib import Path
from random import Random

from harness import pki
from harness.client import rpc
from harness.ctl import run_ctl
from operations import backups, checks
from operations.model import Write, require
from operations.soak.deployment import OPTIONS, SoakDeployment
from operations.steps.faults import interrupt


def repeat_ctl(deployment: SoakDeployment, *arguments: object) -> None:
    """Runs keywayctl on the steady member until it succeeds, because an election can interrupt it."""

    def succeeds() -> bool:
        result = run_ctl(deployment.steady, *arguments, code=None)
        if result.returncode != 0:  # The wait reports its last error.
            raise ValueError(result.stderr)
        return True

    deployment.wait(f"keywayctl {arguments[0]} succeeds", succeeds, interval=1)


def interrupt_member(deployment: SoakDeployment, random: Random) -> None:
    interrupt(deployment, [random.choice(deployment.others)], random)


def interrupt_leader(deployment: SoakDeployment, random: Random) -> None:
    node = random.choice(deployment.others)
    deployment.cluster.move_leader(node)
    interrupt(deployment, [node], random)


def interrupt_majority(deployment: SoakDeployment, random: Random) -> None:
    interrupt(deployment, deployment.others, random)


def lose_disk(deployment: SoakDeployment, _random: Random) -> None:
    """One member keeps its disk, so that files which restarts leave behind add up there."""
    deployment.others[-1].lose_disk()
    deployment.others[-1].launch()


def send_snapshot(deployment: SoakDeployment, random: Random) -> None:
    steady, node = deployment.steady, random.choice(deployment.others)
    deployment.cluster.move_leader(steady)
    node.kill()
    index = deployment.wait("the status", steady.client.status).raftIndex
    for _ in range(2 * OPTIONS["snapshot_entries"]):
        deployment.wait("a write succeeds", lambda: deployment.model.write(steady))
    deployment.wait("the log is cut", lambda: steady.metric("keyway_log_first_index") > index + 1, interval=2)
    node.launch()


def reconfigure(deployment: SoakDeployment, random: Random) -> None:
    """The revocation lists would otherwise expire after 30 days."""
    authorities = deployment.cluster.pki
    for name, authority in (("crl.pem", authorities.authority), ("peer-crl.pem", authorities.members)):
        text = authority.list_text()
        for node in (*deployment.members, deployment.spare):
            pki.replace_file(node.tls_dir / name, text)
    deployment.steady.slow_request = f"{random.randint(301, 999)}ms"
    deployment.steady.write_config()
    repeat_ctl(deployment, "reload")
    repeat_ctl(deployment, "settings", "set", "limits.txn_ops_max", random.randint(200, 300))


def check_restore(deployment: SoakDeployment, backup: Path, saved: Write) -> None:
    spare = deployment.spare
    result = backups.restore(spare, [backup], "--keep-revisions")
    require(result.returncode == 0, f"{backup} cannot be restored: {result.stderr}")
    head = checks.check_pairs(deployment.model, checks.read_all(deployment, spare.launch()), backup)
    deployment.model.check_contains(head, saved, backup)
    checks.check_history(deployment, spare, head, backup)
    spare.lose_disk()


def restore_manual_backup(deployment: SoakDeployment, _random: Random) -> None:
    served, file = checks.check_state(deployment, deployment.steady), deployment.directory / "manual.db"
    repeat_ctl(deployment, "snapshot", "save", file)
    check_restore(deployment, file, served)
    file.unlink()


def restore_continuous_backup(deployment: SoakDeployment, _random: Random) -> None:
    write = deployment.model.acknowledged
    deployment.wait(
        f"the backup has {write}",
        lambda: deployment.steady.metric("keyway_backup_saved_revision") >= write.revision,
        interval=2,
    )
    check_restore(deployment, deployment.backup_directory, write)


STEPS = (
    interrupt_member,
    interrupt_leader,
    interrupt_majority,
    lose_disk,
    send_snapshot,
    reconfigure,
    restore_manual_backup,
    restore_continuous_backup,
)


def check_consistency(deployment: SoakDeployment, random: Random) -> None:
    """The hashes also cover the keys that the model ignores. A differing digest of the members raises an alarm."""
    checks.check_cluster(deployment, random)
    client = deployment.steady.client

    def compare_hashes() -> bool:
        revision = client.revision()
        replies = [node.client.hash_kv(revision) for node in deployment.members]
        if len({reply.compact_revision for reply in replies}) > 1:
            return False
        require(len({reply.hash for reply in replies}) == 1, f"the hashes at {revision} differ: {replies}")
        return True

    deployment.wait("all members hash the same revisions", compare_hashes)
    alarms = deployment.wait("the alarms", lambda: client.Maintenance.Alarm(rpc.AlarmRequest())).alarms
    require(not alarms, f"the cluster has alarms: {alarms}")
    counts = {churn: churn.cycle_count for churn in deployment.churns}
    deployment.wait("all clients make progress", lambda: all(c.cycle_count > n for c, n in counts.items()))
