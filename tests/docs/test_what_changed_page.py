# SPDX-License-Identifier: Apache-2.0
"""Follows the page about `keywayctl diff` and `keywayctl history`, and compares the output that it shows."""

import re
import shlex
from pathlib import Path
from typing import Any

import pytest
from page import Page

from harness.client import rpc
from harness.cluster import wait_until
from harness.ctl import run_ctl
from harness.manual import read_blocks
from harness.rewind import compact_after_backup, make_backup_section, read_clock

PAGE = "docs/operate/what-changed.md"


def list_lines(text: str) -> list[str]:
    return [re.sub(r"\d{4}-\S+Z *", "TIME ", line).strip() for line in text.strip().splitlines()]


@pytest.mark.slow
def test_every_command_of_the_page_about_changes_prints_what_it_shows(make_cluster: Any, tmp_path: Path) -> None:
    node = make_cluster(1, of="keyway", encryption="0", observers=make_backup_section(tmp_path)).one
    wait_until("the first backup", lambda: node.metric("keyway_backup_saved_revision") > 0)
    page, shown = Page(PAGE, lines_only=True), [list_lines(block) for block in read_blocks(PAGE, "text")]
    node.client.put(b"/app/config", b'{"limits":{"replicas":4}}')
    node.client.put(b"/app/old", b"1")
    node.client.put(b"/app/same", b"1")
    time = read_clock()
    node.client.put(b"/app/config", b'{"limits":{"replicas":6}}')
    node.client.put(b"/app/new", b"1")
    node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"/app/old"))

    def run(start: str) -> list[str]:
        command = page.take(start).replace("1h", time).replace("/var/backups/keyway", str(tmp_path))
        return list_lines(run_ctl(node, *shlex.split(command)[1:]).stdout)

    assert run("keywayctl diff") == shown[0]
    assert run("keywayctl diff")[1:-1] == shown[1]
    assert run("keywayctl history") == shown[2]
    compact_after_backup(node)
    assert run("keywayctl diff")[1:] == shown[0][1:]
    assert run("keywayctl history") == shown[2]
    page.check_all_were_taken()
