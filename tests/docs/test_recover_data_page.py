# SPDX-License-Identifier: Apache-2.0
"""Follows the pages on recovering deleted keys and a lost cluster from a continuous backup."""

import os
import shutil
import subprocess
import time

from page import Page

from harness import paths
from harness.client import rpc
from harness.cluster import wait_until
from harness.manual import read_blocks

PAGE = "docs/operate/recover-data.md"
BACKUP_PAGE = "docs/operate/backup.md"
OFFLINE_RESTORE = "docs/operate/offline-recovery.md#Restore a backup"
KEYS = [b"/app/color", b"/registry/namespaces/shop", b"/registry/pods/shop/web"]


def test_every_command_of_the_page_about_recovering_data_works(make_cluster, tmp_path):
    page, folder = Page(PAGE, lines_only=True), tmp_path / "backups"
    section = read_blocks(BACKUP_PAGE, "toml")[0].replace("/var/backups/keyway", str(folder))
    node = make_cluster(
        1, of="keyway", tls="0", encryption="0", observers=[section, 'upload_every = "100ms"']
    ).one
    environment = {**os.environ, "PATH": f"{paths.KEYWAYCTL.parent}:/bin", "ETCDCTL_ENDPOINTS": node.endpoint}

    def wait_until_saved():
        revision = node.client.revision()
        wait_until("the upload", lambda: node.metric("keyway_backup_saved_revision") >= revision)

    def run(start):
        command = page.take(start).replace("/var/backups/keyway", str(folder)).replace("10m", before)
        command = command.replace("/etc/keyway/keyway.toml", str(node.config_path))
        done = subprocess.run(
            command, shell=True, env=environment, input="y\n", capture_output=True, text=True
        )
        assert done.returncode == 0, done.stderr
        return done.stdout

    for key in KEYS:
        node.client.put(key, b"value")
    wait_until_saved()
    before = f"@{time.time():.6f}"
    time.sleep(0.005)  # Times have a resolution of one millisecond.
    node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"/", range_end=b"0"))

    assert run("keywayctl get") == "/app/color\nvalue\n"
    node.client.KV.Compact(rpc.CompactionRequest(revision=node.client.revision()))
    assert "from the backups" in run("keywayctl rewind /app/")
    run("keywayctl rewind /registry/")
    page.check_all_were_taken()
    wait_until_saved()
    node.stop()
    shutil.rmtree(node.data_dir)

    # test_backup_page.py runs the other commands of these pages.
    page = Page(BACKUP_PAGE, OFFLINE_RESTORE, lines_only=True)
    assert "intact" in run("keywayctl snapshot verify")
    assert "continuous" in run("keywayctl snapshot list")
    assert "Keys: 3," in run("keywayctl snapshot restore")
    run("keywayctl snapshot restore")
    node.start()
    assert [pair.key for pair in node.client.prefix(b"/")] == KEYS
