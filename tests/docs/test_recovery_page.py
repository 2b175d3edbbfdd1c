# SPDX-License-Identifier: Apache-2.0
"""Runs the commands of docs/operate/disaster-recovery.md against running members."""

import pathlib
from typing import Any

import pytest
from page import Page
from setups import OFFLINE_PAGE, OFFLINE_RESTORE, RECOVERY_PAGE

from harness.auto import lose_disk, make_auto_cluster, wait_for_log
from harness.cluster import wait_settled
from harness.continuous_backup import make_section, wait_until_saved
from harness.ctl import run_ctl
from harness.online_restore import read_refusal, restore_until

pytestmark = pytest.mark.usefixtures("keyway_only")


def test_every_command_of_the_page_about_an_outage_works(make_cluster: Any, tmp_path: pathlib.Path) -> None:
    page, folder, file = Page(RECOVERY_PAGE, lines_only=True), tmp_path / "backups", tmp_path / "good.db"
    cluster = make_auto_cluster(make_cluster, 3, limits=make_section(folder), encryption="0").start()
    survivor, *lost = cluster

    def run(start: str, *flags: str, answer: str = "", **values: object) -> str:
        words = page.take(start, **values).split()[1:]
        return str(run_ctl(survivor, *words, *flags, input=answer, cwd=tmp_path).stdout)

    def read_color() -> bytes:
        return bytes(survivor.client.get(b"color").kvs[0].value)

    survivor.client.put(b"color", b"blue")
    run_ctl(survivor, "snapshot", "save", file)
    for node in lost:
        lose_disk(node)
    assert "The cluster serves again" in run("keywayctl cluster recover", answer="b,c\n")
    assert read_color() == b"blue"

    survivor.client.put(b"color", b"red")
    with restore_until("write", survivor, tmp_path, file):
        assert "a restore is under way" in read_refusal(read_color)
    run("keywayctl restore --abort")
    assert read_color() == b"red"
    assert "To undo it, run" in run("keywayctl restore SOURCE", "--yes", SOURCE=file)
    assert read_color() == b"blue"

    wait_until_saved(survivor)
    lose_disk(survivor)
    for node in cluster:
        node.launch()
    wait_for_log(survivor, "that this cluster lacks")
    assert "starts empty" in run("keywayctl restore --start-empty")
    wait_settled(cluster)
    assert not survivor.client.get(b"color").kvs
    # test_operations_page.py runs the rest.
    assert page.left == Page(f"{RECOVERY_PAGE}#Two clusters", lines_only=True).left


def test_each_offline_command_is_in_a_section_that_a_test_follows() -> None:
    """test_backup_page.py follows the first section, and test_operations_page.py the other two."""
    sections = (f"{OFFLINE_PAGE}#Recover from {what}" for what in ("a lost majority", "damaged data"))
    followed = Page(OFFLINE_RESTORE, *sections, lines_only=True).left
    shown = Page(OFFLINE_PAGE, lines_only=True).left

    assert {command for command in shown if not command.startswith(("kubectl ", "helm "))} == set(followed)
