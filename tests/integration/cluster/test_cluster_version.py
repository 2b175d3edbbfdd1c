# SPDX-License-Identifier: Apache-2.0
"""The cluster version and the identity of a build. test_rolling_upgrade.py adds members of the latest release."""

import re
import subprocess

import pytest

from harness import paths
from harness.client import rpc
from harness.cluster import add_member, wait_settled, wait_until
from harness.doctor import wait_for_doctor
from harness.versions import NEWEST_VERSION, read_versions, run_ctl


@pytest.mark.parametrize(
    ("program", "first_lines"),
    [
        ("keywayd", r"keyway \d+\.\d+\.\d+\n"),
        ("keywayctl", r"keywayctl version: \d+\.\d+\.\d+\nAPI version: 3\.\d+\n"),
        ("etcd", r"etcd Version: 3\.\d+\.\d+\nKeyway Version: \d+\.\d+\.\d+\n"),
    ],
)
def test_version_names_the_commit_the_abi_and_the_formats(program, first_lines):
    done = subprocess.run(
        [paths.BUILD / "bin" / program, "--version"], capture_output=True, text=True, check=True
    )
    details = r"ABI 1\.\d+\ncommit \S+\nformats: store \d+, log \d+, .*\ncluster versions: 1 to \d+\n"
    assert re.fullmatch(first_lines + details, done.stdout), done.stdout


def test_new_cluster_is_finalized_when_it_is_ready(make_cluster):
    node = make_cluster(1, of="keyway", cluster_options=['finalize_after = "0s"']).one
    wait_until("readiness", lambda: "ready to serve client requests" in node.log())
    assert node.log().index("upgrade_finalized") < node.log().index("ready to serve client requests")
    shown = run_ctl(node.endpoint, "cluster", "version")
    assert shown.startswith(f"Cluster version {NEWEST_VERSION}. No upgrade is pending.\n")
    assert "Feature versioned-state: active" in shown
    assert (
        run_ctl(node.endpoint, "cluster", "finalize")
        == f"Cluster version {NEWEST_VERSION}. No upgrade is pending.\nResult: unchanged\n"
    )
    wait_until("the metric", lambda: node.metric("keyway_cluster_version") == NEWEST_VERSION)


def test_one_member_can_hold_the_finalization_for_the_operator(make_cluster):
    """A founder that never starts keeps the cluster at version 8, and a member that joined makes it an upgrade."""
    cluster = make_cluster(3, of="keyway", start=False, cluster_options=['finalize_after = "1ms"'])
    a, b, c = cluster
    wait_settled([a.launch(), b.launch()])
    waiting = "It waits for: c (unreachable)."
    wait_until("only c is missing", lambda: waiting in run_ctl(a.endpoint, "cluster", "version"))
    assert "member c is unreachable" in run_ctl(a.endpoint, "cluster", "finalize", code=1)

    learner = add_member(cluster, "d")
    learner.cluster_options = ['finalize_after = "0s"']
    learner.start()
    absent = next(member for member in read_versions(a.endpoint)["members"] if member.get("name") == c.name)
    a.client.Cluster.MemberRemove(rpc.MemberRemoveRequest(ID=int(absent["member_id"], 16)))

    advice = (
        f"Cluster version 8. The upgrade to version {NEWEST_VERSION} is not finalized. "
        "Run `keywayctl cluster finalize`"
    )
    wait_until("the advice", lambda: advice in run_ctl(a.endpoint, "cluster", "version"))
    wait_for_doctor(a, advice)
    assert run_ctl(f"{learner.endpoint},{b.endpoint}", "cluster", "finalize").startswith(
        f"Cluster version {NEWEST_VERSION}."
    )
    wait_until(
        "the learner",
        lambda: read_versions(learner.endpoint, "--serializable")["cluster_version"] == NEWEST_VERSION,
    )


def test_version_survives_recovery(make_cluster):
    node = make_cluster(1, of="keyway", cluster_options=['finalize_after = "0s"']).one
    wait_until(
        "the newest version", lambda: read_versions(node.endpoint)["cluster_version"] == NEWEST_VERSION
    )
    assert node.stop() == 0
    run_ctl(node.endpoint, "member", "recover", "--config", node.config_path, "--yes")
    log_size = len(node.log())
    node.start()
    assert read_versions(node.endpoint)["cluster_version"] == NEWEST_VERSION
    assert "upgrade_finalized" not in node.log()[log_size:]


@pytest.mark.parametrize("source", ["snapshot", "export"])
def test_version_survives_a_backup_although_a_member_is_missing(make_cluster, label, tmp_path, source):
    node = make_cluster(1, of="keyway").one
    wait_until(
        "the newest version", lambda: read_versions(node.endpoint)["cluster_version"] == NEWEST_VERSION
    )
    backup = tmp_path / "backup.db"
    if source == "snapshot":
        run_ctl(node.endpoint, "snapshot", "save", backup)
    else:
        assert node.stop() == 0
        run_ctl(node.endpoint, "export", backup, "--data-dir", node.data_dir)

    restored = make_cluster(3, of="keyway", start=False, name=f"{label}-restored").one
    restored.state = "existing"
    restored.directory.mkdir(parents=True)
    restored.write_certificates()
    restored.command()  # Writes the configuration.
    run_ctl(node.endpoint, "snapshot", "restore", backup, "--config", restored.config_path)
    restored.launch()  # It has no quorum.
    wait_until("its status", restored.client.status)
    assert read_versions(restored.endpoint, "--serializable")["cluster_version"] == NEWEST_VERSION
