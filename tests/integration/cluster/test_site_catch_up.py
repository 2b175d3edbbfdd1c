# SPDX-License-Identifier: Apache-2.0
"""A standby site keeps a usable copy while it catches up by a snapshot: docs/operate/catch-up.md."""

import os
from typing import Any

import pytest

from harness import disk
from harness.cluster import outrun, wait_until
from harness.ctl import run_ctl
from harness.doctor import wait_for_doctor
from harness.sites import TwoSites, read_sites

SHORT_LOG = {
    "snapshot_entries": 5,
    "raft_options": ["log_retention_bytes = 0"],
    "log_options": ['segment_bytes = "256KiB"'],
}


def fall_behind(east: Any, west: Any) -> int:
    """Leaves `west` stopped, with the key "kept" and behind the leader's log. Returns its revision."""
    revision: int = east.client.put(b"kept", b"1").header.revision
    west.client.get(b"kept")
    assert west.stop() == 0
    west.close_client()
    for number in range(30):
        east.client.put(b"large%d" % number, os.urandom(100_000))
    outrun(east)
    return revision


@pytest.mark.slow
@pytest.mark.parametrize(("storage", "encryption"), [("lmdb", "0"), ("rocksdb", "1")])
def test_a_member_that_is_killed_during_a_transfer_has_its_old_copy(
    label: str, storage: str, encryption: str
) -> None:
    with TwoSites(label, east=1, west=1, storage=storage, encryption=encryption, **SHORT_LOG) as sites:
        east, west = sites.start().east[0], sites.west[0]
        revision = fall_behind(east, west)
        sites.link.bytes_per_s = 400_000
        west.launch()
        wait_until("the transfer has begun", lambda: "snapshot_install_started" in west.log())
        sites.link.cut()
        west.kill()
        west.launch()
        wait_until("west has its data", lambda: west.client.status().header.revision == revision)

        sites.link.bytes_per_s = 0
        sites.link.heal()
        wait_until("west has caught up", lambda: west.client.get(b"large29", serializable=True).count == 1)
        sites.hashes_agree()


@pytest.mark.slow
@pytest.mark.skipif(not disk.is_possible(), reason="needs root, to mount a disk")
def test_the_last_copy_on_a_small_disk_waits_for_the_operator(label: str) -> None:
    # A report may take one election timeout. On the slow link, its query waits a second behind the socket's buffer.
    with TwoSites(label, east=1, west=1, election_ms=3000, **SHORT_LOG) as sites:
        east, west = sites.east[0], sites.west[0]
        small = disk.Disk(west)
        try:
            sites.start()
            assert "is waiting" in run_ctl([west], "site", "catch-up", "west", "--yes").stdout
            revision = fall_behind(east, west)
            space = os.statvfs(small.folder)
            with (small.folder / "rest").open("wb") as file:
                os.posix_fallocate(file.fileno(), 0, space.f_bavail * space.f_frsize - (14 << 20))
            west.launch()
            wait_until("west waits", lambda: west.metric("keyway_snapshot_awaits_space") == 1)
            wait_until("west logs the advice", lambda: "keywayctl site catch-up west" in west.log())
            waiting = f"{revision} (awaits disk space)"
            wait_until(
                "east knows", lambda: waiting in run_ctl([east], "site", "status").stdout, interval=0.2
            )
            wait_for_doctor(east, "cannot hold a snapshot")
            assert "--yes" in run_ctl([east], "site", "catch-up", "west", code=1).stderr
            assert west.client.get(b"kept", serializable=True).count == 1

            sites.link.bytes_per_s = 200_000
            assert "Result: changed" in run_ctl([east], "site", "catch-up", "west", "--yes").stdout
            wait_until("west has no data", lambda: read_sites(east)["west"]["members"][0]["partial"])
            assert "Result: unchanged" in run_ctl([east], "site", "catch-up", "west", "--yes").stdout
            status = read_sites(east)
            assert status["west"]["lag_revisions"] == status["east"]["revision"]
            sites.link.bytes_per_s = 0
            wait_until("west has caught up", lambda: read_sites(east)["west"]["lag_revisions"] == 0)
            sites.hashes_agree()
        finally:
            west.close()
            small.close()
