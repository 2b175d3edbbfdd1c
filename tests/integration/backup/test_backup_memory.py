# SPDX-License-Identifier: Apache-2.0
"""Reading an encrypted backup needs no memory of its size, and listing histories does not download their backups."""

import os
import pathlib
import re
import shutil
from typing import Any

import pytest

from harness import paths
from harness.continuous_backup import make_section, wait_until_saved
from harness.ctl import run_ctl, run_keywayctl
from harness.online_restore import start_empty
from harness.strict_s3 import StrictStore

pytestmark = pytest.mark.usefixtures("keyway_only")

BACKUP_MIB = 80
LIMIT_MIB = 64
# A sanitizer's shadow memory exceeds any limit.
LIMIT_MEMORY = [] if paths.SANITIZED else ["prlimit", f"--data={LIMIT_MIB << 20}"]


def check_list_reads_little(folder: pathlib.Path, key: str) -> None:
    with StrictStore() as store:
        store.objects = {f"bucket/{path.name}": path.read_bytes() for path in folder.glob("keyway-*")}
        sent_bytes = []

        def respond(request: Any) -> Any:
            response = store.serve(request)
            sent_bytes.append(len(response.body))
            return response

        store.respond = respond
        listed = run_keywayctl("snapshot", "list", "s3://bucket/", key, env=store.environment()).stderr
    earlier = re.search(r"history (\w+) of cluster \w+, \d+ MB to restore, started by bootstrap", listed)
    assert earlier, listed
    assert re.search(r"1 key, [\d.]+ kB to restore, began empty", listed)
    assert f"The likely choice is --history={earlier[1]}," in listed
    assert sum(sent_bytes) < 2 << 20


@pytest.mark.slow
def test_commands_read_a_backup_that_exceeds_their_memory(make_cluster: Any, tmp_path: pathlib.Path) -> None:
    folder = tmp_path / "backups"
    node = make_cluster(1, of="keyway", encryption="1").one
    for number in range(BACKUP_MIB):
        node.client.put(b"large/%d" % number, os.urandom(1 << 20))
    revision = node.client.put(b"small", b"old").header.revision
    node.stop()
    node.cluster.options["observers"] = make_section(folder)
    node.start()
    wait_until_saved(node)
    node.client.put(b"small", b"new")
    (full,) = folder.glob("*.db")
    assert full.stat().st_size > BACKUP_MIB << 20

    key = f"--encryption-key-file={node.cluster.master_key_file}"
    for command in (
        ["snapshot", "status", full],
        ["hashkv", full],
        ["snapshot", "verify", folder],
        ["snapshot", "restore", folder, "--dry-run"],
        ["snapshot", "decrypt", full, tmp_path / "plain.db", "--allow-clear-text"],
        ["snapshot", "save", tmp_path / "next.inc", "--base", full],
        ["rewind", "small", "--from", full, "--revision", revision, "--yes"],
    ):
        run_ctl(node, *command, key, wrapper=LIMIT_MEMORY)
    assert run_ctl(node, "get", "small", "--print-value-only").stdout == "old\n"

    node.stop()
    shutil.rmtree(node.data_dir)
    start_empty(node)
    wait_until_saved(node)
    node.stop()
    check_list_reads_little(folder, key)
