# SPDX-License-Identifier: Apache-2.0
"""Incremental backups of a cluster that has reused its ID and its revisions for other data."""

import json
import shutil
import subprocess
import time

import pytest

from harness import peers
from harness.backup_schedule import NAME, bucket_section, chain, list_backups, section
from harness.backups import everything, restore
from harness.client import rpc
from harness.cluster import wait_until
from harness.ctl import ctl
from harness.s3 import WrongStore

pytestmark = pytest.mark.usefixtures("keyway_only")


def wait_for_backup(node, directory):
    """Writes a key, waits for a backup of that revision, and returns its name."""
    before, revision = set(list_backups(directory)), node.client.put(b"marker", b"").header.revision

    def find():
        new = [name for name in list_backups(directory) if name not in before]
        return next((name for name in new if int(NAME.fullmatch(name)[1]) == revision), None)

    return wait_until(f"a backup of revision {revision}", find, interval=0.05)


def restart_from(node, *files):
    """Replaces the node's data. The same files always give the same cluster ID."""
    node.kill()
    node.close_client()
    shutil.rmtree(node.data_dir, ignore_errors=True)
    restore(node, *files, *([] if "--mark-compacted" in files else ["--keep-revisions"]))
    node.start()


def write_history(node, value):
    """All such histories have the same length and the same last revision."""
    node.client.put(b"differs", value)
    node.client.put(b"same", b"same")


@pytest.fixture
def origin(make_cluster, label, tmp_path):
    node = make_cluster(1, name=f"{label}-origin", tls="0").one
    node.client.put(b"shared", b"1")
    ctl("snapshot", "save", tmp_path / "origin.db", "--allow-clear-text", node=node)
    node.stop()
    return tmp_path / "origin.db"


@pytest.mark.parametrize("base", ["full", "incremental"])
def test_keywayctl_refuses_a_base_of_another_history(make_cluster, origin, tmp_path, base):
    node = make_cluster(1, start=False, tls="0", encryption="0").one
    restart_from(node, origin)
    write_history(node, b"lost")
    ctl(
        "snapshot",
        "save",
        tmp_path / "lost",
        *(["--base", origin] if base == "incremental" else []),
        node=node,
    )
    save = ("snapshot", "save", tmp_path / "next.inc", "--base", tmp_path / "lost")
    node.client.KV.Compact(rpc.CompactionRequest(revision=node.client.revision(), physical=True))
    ctl(*save, node=node)
    (tmp_path / "next.inc").unlink()

    restart_from(node, origin)
    write_history(node, b"new")

    assert "Take a full backup" in ctl(*save, node=node, code=1)
    assert not (tmp_path / "next.inc").exists()


@pytest.mark.parametrize("encryption", ["0", "1"])
@pytest.mark.slow
def test_the_schedule_starts_a_new_chain_only_for_another_history(make_cluster, origin, tmp_path, encryption):
    to = tmp_path / "backups"
    schedule = section(to, 'full_every = "1h"', keep=1)
    node = make_cluster(1, start=False, tls="0", encryption=encryption, observers=schedule).one
    restart_from(node, origin)
    node.client.put(b"large", b"x" * 200_000)  # An encrypted backup of this has several chunks.
    write_history(node, b"lost")
    wait_until("a segment", lambda: wait_for_backup(node, to).endswith(".seg"))
    node.stop()
    node.close_client()
    node.start()
    assert wait_for_backup(node, to).endswith(".seg")
    assert "backup_is_full" not in node.log()
    lost, revision = list_backups(to), node.client.revision()

    # The other history reaches the same revision before its first backup.
    node.cluster.options["observers"] = []
    restart_from(node, origin)
    node.client.put(b"large", b"x" * 200_000)
    write_history(node, b"new")
    while node.client.revision() < revision:
        node.client.put(b"marker", b"")
    node.stop()
    node.close_client()
    node.cluster.options["observers"] = schedule
    node.start()
    node.client.put(b"later", b"1")
    wait_for_backup(node, to)
    assert wait_for_backup(node, to).endswith(".seg")
    assert sum(name.endswith(".db") for name in list_backups(to)) == 2 and set(lost) < set(list_backups(to))
    contents = everything(node.client)
    node.stop()

    node.cluster.options["observers"] = []
    restart_from(node, *(to / name for name in chain(list_backups(to))))
    assert everything(node.client) == contents


def test_the_schedule_does_not_extend_a_chain_with_a_missing_file(make_cluster, tmp_path):
    to = tmp_path / "backups"
    node = make_cluster(1, tls="0", observers=section(to, 'full_every = "1h"')).one
    wait_until("a chain of three", lambda: wait_for_backup(node, to) and len(list_backups(to)) >= 3)

    (to / list_backups(to)[1]).unlink()

    wait_until("a full backup", lambda: sum(name.endswith(".db") for name in list_backups(to)) == 2)


def test_backups_of_a_second_cluster_with_the_same_id_do_not_postpone_the_schedule(make_cluster, tmp_path):
    to = tmp_path / "backups"
    node = make_cluster(1, tls="0", observers=section(to, every="2s", keep=1000)).one
    first = wait_until("a backup", lambda: list_backups(to))[0]
    content = (to / first).read_bytes()
    _, cluster, _, _, member, rest = first.split("-", 5)

    def count_own_beside_foreign():
        now = time.strftime("%Y%m%dT%H%M%S.000Z", time.gmtime())
        (to / f"keyway-{cluster}-{time.time_ns():016x}-{now}-{'1' * 16}-{rest}").write_bytes(content)
        return sum(member in name for name in list_backups(to))

    wait_until(f"{node.name} takes more backups", lambda: count_own_beside_foreign() >= 3, interval=0.1)


def test_backups_show_a_bumped_revision(make_cluster, origin, tmp_path):
    node = make_cluster(1, start=False, tls="0", encryption="0").one
    restart_from(node, origin, "--bump-revision=1000", "--mark-compacted")
    full, increment = tmp_path / "bumped.db", tmp_path / "bumped.inc"
    ctl("snapshot", "save", full, node=node)
    assert json.loads(ctl("hashkv", full, "-w", "json"))["hash"] == node.client.hash_kv(0).hash
    node.client.put(b"later", b"1")
    ctl("snapshot", "save", increment, "--base", full, node=node)
    contents = everything(node.client)
    restart_from(node, full, increment)
    assert everything(node.client) == contents

    assert json.loads(ctl("snapshot", "status", full, "-w", "json"))["revision"] == 1002


def test_etcdutl_reads_a_bumped_revision(make_cluster, need, origin, tmp_path):
    node = make_cluster(1, start=False, tls="0", encryption="0").one
    restart_from(node, origin, "--bump-revision=1000", "--mark-compacted")
    ctl("snapshot", "save", tmp_path / "bumped.db", node=node)
    command = [need(peers.etcdutl), "snapshot", "status", tmp_path / "bumped.db", "-w", "json"]

    told = subprocess.run(command, capture_output=True, check=True, timeout=60)

    assert json.loads(told.stdout)["revision"] == 1002


@pytest.mark.parametrize("encryption", ["0", "1"])
@pytest.mark.slow
def test_the_schedule_extends_a_chain_in_a_bucket(make_cluster, encryption):
    with WrongStore() as store:
        schedule = bucket_section(store, 'full_every = "1h"')
        node = make_cluster(1, tls="0", encryption=encryption, observers=schedule).one
        node.client.put(b"large", b"x" * 200_000)

        wait_until(
            "three segments",
            lambda: (
                node.client.put(b"k", b"v") and sum(key.endswith(".seg") for key in list(store.objects)) >= 3
            ),
            interval=0.1,
        )

        node.stop()
        assert "backup_is_full" not in node.log()
