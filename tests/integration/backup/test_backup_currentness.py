# SPDX-License-Identifier: Apache-2.0
"""Commands that copy or hash data prefer a current member, and say so if they have none."""

import json
import pathlib
from typing import Any

import pytest

from harness import paths
from harness.cluster import add_member, wait_until
from harness.ctl import ctl, run_ctl
from harness.faults import FaultyCluster

pytestmark = [pytest.mark.usefixtures("keyway_only"), pytest.mark.slow]


def test_a_member_that_is_cut_off_is_the_last_choice(label: str, tmp_path: pathlib.Path) -> None:
    base = tmp_path / "base.db"
    commands = [("snapshot", "save"), ("snapshot", "save", "--base", base), ("export",)]

    def save(nodes: list[Any], number: int, *flags: str) -> tuple[int, str]:
        file = tmp_path / f"{len(nodes)}-{number}"
        warning = run_ctl(nodes, *commands[number], file, *flags).stderr
        return json.loads(ctl("snapshot", "status", file, "-w", "json"))["revision"], warning

    with FaultyCluster("keyway", label, has_links=True, encryption="0") as cluster:
        stale, current, _ = cluster.start()
        wait_until("a backup", lambda: run_ctl(stale, "snapshot", "save", base, code=None).returncode == 0)
        old = wait_until("a write", lambda: stale.client.put(b"early", b"")).header.revision
        with cluster.cut(stale, cluster):
            new = wait_until("a write", lambda: current.client.put(b"late", b"", timeout=2)).header.revision
            stale.wait_for_log("member_impaired")

            for number in range(len(commands)):
                assert not save([stale, current], number)[1]
                file = tmp_path / f"2-{number}"
                assert json.loads(ctl("snapshot", "status", file, "-w", "json"))["revision"] >= new

                refusal = run_ctl(stale, *commands[number], tmp_path / "refused", code=1).stderr
                assert "--allow-stale" in refusal and not list(tmp_path.glob("refused*"))
                revision, warning = save([stale], number, "--allow-stale")
                assert revision == old
                assert "may lack acknowledged writes" in warning and f"at revision {old}," in warning
            newer = ("snapshot", "save", tmp_path / "2-0")
            assert "--replace" in run_ctl(stale, *newer, "--allow-stale", code=1).stderr
            (tmp_path / "etcdctl").symlink_to(paths.KEYWAYCTL)
            assert "may lack" in run_ctl(stale, *newer, program=tmp_path / "etcdctl").stderr
            assert f"Its hash is of revision {old}," in run_ctl(stale, "endpoint", "hashkv").stderr
        stale.kill()
        exported = run_ctl(current, "export", tmp_path / "stopped.db", "--data-dir", stale.data_dir)
        assert "a stopped member may be behind" in exported.stderr


def test_a_learner_is_current_until_it_loses_its_leader(make_cluster: Any, tmp_path: pathlib.Path) -> None:
    cluster = make_cluster(1, encryption="0")
    voter = cluster.one
    learner = add_member(cluster, "learner").start()
    revision = voter.client.put(b"key", b"").header.revision

    def save(nodes: list[Any]) -> str:
        return str(run_ctl(nodes, "snapshot", "save", tmp_path / "backup.db", "--allow-stale").stderr)

    wait_until("a backup without a warning", lambda: not save([learner, voter]))
    assert json.loads(ctl("snapshot", "status", tmp_path / "backup.db", "-w", "json"))["revision"] == revision
    wait_until("a backup of the learner alone without a warning", lambda: not save([learner]))

    voter.kill()
    wait_until("a warning", lambda: "may lack acknowledged writes" in save([learner]))
