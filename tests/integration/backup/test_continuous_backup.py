# SPDX-License-Identifier: Apache-2.0
"""The uploading side of a continuous backup: chains, the compaction hold, merges and retention."""

import os
import re
import shutil
import subprocess
import threading

import pytest

from harness import stored_data
from harness.backups import hash_at, restore
from harness.client import rpc
from harness.cluster import start_together, wait_until
from harness.continuous_backup import make_section, set_clock_after, wait_until_saved
from harness.ctl import ctl
from harness.doctor import wait_for_doctor
from harness.encryption import find_secrets, new_key, read_all, write_secrets
from harness.faults import FaultyCluster
from harness.strict_s3 import StrictStore, error, secret_of

pytestmark = pytest.mark.usefixtures("keyway_only")


@pytest.fixture
def to(tmp_path):
    return tmp_path / "backups"


@pytest.fixture
def restore_copy(make_cluster, label):
    """Restores a destination into a new member, and starts it."""
    copies = []

    def run(source, *arguments, key=None, **options):
        name = f"{label}-copy{len(copies)}"
        cluster = make_cluster(1, start=False, name=name, tls="0", encryption="1" if key else "0")
        if key:
            shutil.copyfile(key, cluster.master_key_file)
        copies.append(cluster.one)
        restore(cluster.one, source, *arguments, "--keep-revisions", **options)
        cluster.one.start()
        return cluster.one

    return run


def list_bases(to):
    return sorted(path.name for path in to.glob("*.db"))


def list_finished_files(to):
    return sorted(path.name for path in to.iterdir() if path.suffix != ".part")


def compact_all(node, physical=False):
    """Writes versions that the compaction removes, and compacts at the newest revision."""
    for number in range(5):
        revision = node.client.put(b"overwritten", b"%d" % number).header.revision
    node.client.KV.Compact(rpc.CompactionRequest(revision=revision, physical=physical))
    return revision


def read_state(node):
    leases = node.client.Lease.LeaseLeases(rpc.LeaseLeasesRequest()).leases
    return read_all(node.client), sorted(lease.ID for lease in leases), hash_at(node, 0)


class Bucket(StrictStore):
    to = "s3://bucket/folder"

    def make_section(self):
        keys = ['s3_access_key = "static"', f's3_secret_key = "{secret_of("static")}"']
        return make_section(self.to, f's3_endpoint = "{self.url}"', *keys)

    def block(self):
        self.respond = lambda _: error(403, "AccessDenied")

    def unblock(self):
        self.respond = self.serve

    def count_bases(self):
        return sum(name.endswith(".db") for name in list(self.objects))


@pytest.fixture
def bucket():
    with Bucket() as store:
        yield store


@pytest.mark.slow
def test_an_encrypted_chain_survives_compaction_and_a_crash(bucket, make_cluster, restore_copy):
    node = make_cluster(1, tls="0", encryption="1", observers=bucket.make_section()).one
    wait_until_saved(node)
    write_secrets(node.client)
    node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=7, TTL=3600))
    wait_until_saved(node)

    bucket.block()
    node.client.Lease.LeaseRevoke(rpc.LeaseRevokeRequest(ID=7))
    node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"secret-key/0/1", range_end=b"secret-key/0/2"))
    compacted = compact_all(node, physical=True)
    held_hash = hash_at(node, compacted)
    wait_until("the lag is measured", lambda: node.metric("keyway_backup_unsaved_revisions") == 6)
    wait_until("the lag has an age", lambda: node.metric("keyway_backup_unsaved_seconds") >= 2)
    node.kill()
    node.start()
    wait_until("the upload fails", lambda: node.metric("keyway_backup_last_failure_timestamp_seconds"))
    bucket.unblock()
    wait_until_saved(node)

    assert bucket.count_bases() == 1 and "backup_gap" not in node.log()
    assert find_secrets(dict(bucket.objects)) == set()
    assert node.metric("keyway_backup_unsaved_revisions") == 0
    copy = restore_copy(bucket.to, env=bucket.environment(), key=node.cluster.master_key_file)
    assert read_state(copy) == read_state(node)
    assert hash_at(copy, compacted) == held_hash


def test_an_idle_cluster_uploads_nothing_even_after_a_restart(make_cluster, to):
    node = make_cluster(1, tls="0", observers=make_section(to)).one
    wait_until_saved(node)
    names = list_finished_files(to)

    node.stop()
    node.start()
    first = wait_until("it has resumed", lambda: node.metric("keyway_backup_last_success_timestamp_seconds"))
    wait_until(
        "it has looked again", lambda: node.metric("keyway_backup_last_success_timestamp_seconds") > first
    )

    assert list_finished_files(to) == names
    wait_for_doctor(node, "0 revisions and the changes of the last 0 s would be lost")


@pytest.mark.parametrize("size", [1, pytest.param(3, marks=pytest.mark.slow)])
def test_a_graceful_stop_uploads_the_last_writes(size, make_cluster, to, restore_copy):
    # The leader must not step down between the first signal and its own.
    cluster = make_cluster(size, tls="0", election_ms=4000, observers=make_section(to, upload_every="1h"))
    wait_until("a chain has started", lambda: any("backup_chain_started" in node.log() for node in cluster))
    cluster.one.client.put(b"last", b"write")
    expected, leader = read_state(cluster.one), cluster.leader()

    for node in cluster:
        node.process.terminate()

    assert [node.wait_exit() for node in cluster] == [0] * size
    assert read_state(restore_copy(to)) == expected
    assert "backup_last_upload_failed" not in leader.log()


@pytest.mark.slow
@pytest.mark.parametrize("is_cut", [False, True], ids=["acknowledgement_arrives", "acknowledgement_is_lost"])
def test_the_last_upload_has_a_distant_followers_write_or_warns(is_cut, label, to, restore_copy):
    options = {"election_ms": 4000, "observers": make_section(to, upload_every="1h")}
    with FaultyCluster("keyway", label, has_links=True, **options) as cluster:
        leader, follower = cluster.start().leader(), cluster.followers()[0]
        wait_until("a chain has started", lambda: "backup_chain_started" in leader.log())
        cluster.set_round_trip(0.6)
        follower.client.put(b"last", b"write")

        with cluster.cut(leader, cluster if is_cut else []):
            for node in cluster:
                node.process.terminate()
            assert [node.wait_exit() for node in cluster] == [0] * 3

        has_warned = "backup_last_upload_failed" in leader.log()
    has_write = bool(restore_copy(to).client.get(b"last").kvs)
    assert has_write != has_warned
    assert has_write or is_cut


@pytest.mark.slow
def test_a_leader_that_stops_after_its_followers_warns_of_unsaved_writes(make_cluster, to):
    cluster = make_cluster(3, tls="0", election_ms=2000, observers=make_section(to, upload_every="1h"))
    leader, followers = cluster.leader(), cluster.followers()
    wait_until("a chain has started", lambda: "backup_chain_started" in leader.log())
    leader.client.put(b"last", b"write")
    for node in followers:
        node.kill()
    wait_until("it steps down", lambda: "leadership_lost" in leader.log())

    assert leader.stop() == 0
    assert "backup_last_upload_failed" in leader.log()


@pytest.mark.slow
def test_a_destination_that_hangs_does_not_prevent_a_stop(bucket, make_cluster):
    node = make_cluster(1, tls="0", observers=bucket.make_section()).one
    wait_until_saved(node)
    has_stopped = threading.Event()
    bucket.respond = lambda _: has_stopped.wait() and error(503, "SlowDown")
    node.client.put(b"last", b"write")

    try:
        assert node.stop() == 0
    finally:
        has_stopped.set()

    assert "backup_last_upload_failed" in node.log()


@pytest.mark.slow
def test_a_new_leader_continues_the_chain_in_a_bucket_that_was_down(bucket, make_cluster, restore_copy):
    cluster = make_cluster(3, tls="0", observers=bucket.make_section())
    saved = wait_until_saved(cluster.leader())
    # Any member may lead next.
    wait_until(
        "all know of the upload",
        lambda: all(node.metric("keyway_backup_saved_revision") == saved for node in cluster),
        interval=0.2,
    )
    base_count = bucket.count_bases()
    bucket.block()
    compact_all(cluster.one)
    wait_for_doctor(cluster.one, "behind with the continuous backup: 5 revisions")
    old = cluster.leader()
    old.kill()
    bucket.unblock()
    new = cluster.leader(30)
    wait_until_saved(new)

    assert bucket.count_bases() == base_count
    assert read_state(restore_copy(bucket.to, env=bucket.environment())) == read_state(new)
    # A follower frees the space too, once it has learned of the upload.
    follower = next(node for node in cluster if node not in (old, new))
    wait_until("the follower compacts", lambda: "finished scheduled compaction" in follower.log())


@pytest.mark.slow
def test_beyond_the_budget_a_gap_is_reported_and_a_new_chain_starts(make_cluster, to, restore_copy):
    node = make_cluster(1, tls="0", observers=make_section(to, 'hold_time_max = "1s"')).one
    wait_until_saved(node)
    away = to.rename(to.with_name("away"))

    compact_all(node)

    wait_until("the gap is reported", lambda: node.metric("keyway_backup_last_gap_timestamp_seconds"))
    wait_until(
        "the gap is logged", lambda: "backup_hold_released" in node.log() and "backup_gap" in node.log()
    )
    # The member makes a new directory once it has no chain to continue.
    wait_until_saved(node)
    for path in away.iterdir():
        path.rename(to / path.name)
    assert len(list_bases(to)) == 2
    assert read_state(restore_copy(to)) == read_state(node)


@pytest.mark.slow
def test_a_store_that_was_rolled_back_starts_its_own_chain(bucket, make_cluster, tmp_path, restore_copy):
    node = make_cluster(1, tls="0", observers=bucket.make_section()).one
    wait_until_saved(node)
    node.stop()
    shutil.copytree(node.data_dir, tmp_path / "earlier")
    node.start()
    node.client.put(b"key", b"lost")
    wait_until_saved(node)
    node.stop()
    shutil.rmtree(node.data_dir)
    shutil.copytree(tmp_path / "earlier", node.data_dir)

    # The other history passes the chain's end, with the same last revision, before it sees the destination.
    bucket.block()
    node.start()
    for key, value in [(b"key", b"kept"), (b"saved", b""), *[(b"more", b"")] * 9]:
        node.client.put(key, value)
    bucket.unblock()
    wait_until_saved(node)

    assert bucket.count_bases() == 2 and "differ at revision" in node.log()
    assert "--history" in ctl("snapshot", "restore", bucket.to, "--dry-run", env=bucket.environment(), code=3)
    own = wait_until("the warning", lambda: re.search(r"own_history\W+(\w+)", node.log()))[1]
    assert read_state(restore_copy(bucket.to, f"--history={own}", env=bucket.environment())) == read_state(
        node
    )


@pytest.mark.slow
def test_small_files_are_merged_and_a_lost_file_is_replaced(make_cluster, to, restore_copy):
    node = make_cluster(1, tls="0", observers=make_section(to)).one
    for _ in range(20):
        wait_until_saved(node)
    wait_until("16 files have become one", lambda: len(list(to.glob("*.seg"))) <= 8)

    max(to.glob("*.seg"), key=lambda path: int(path.stem.rpartition("-")[2])).unlink()  # The largest.
    node.client.put(b"after", b"the loss")

    wait_until("the loss is noticed", lambda: "backup_gap" in node.log())
    wait_until("a second chain starts", lambda: len(list_bases(to)) == 2)
    wait_until_saved(node)
    assert read_state(restore_copy(to)) == read_state(node)


@pytest.mark.slow
def test_old_chains_expire_and_other_files_stay(make_cluster, to, restore_copy):
    node = make_cluster(1, tls="0", observers=make_section(to)).one
    wait_until_saved(node)
    first = list_bases(to)[0]
    cluster_id = first.split("-")[1]
    others = [
        "notes.txt",
        first + ".copy",
        first.replace(cluster_id, "0" * 16),
        f"keyway-{cluster_id}-20200101T000000Z-0123456789abcdef-1.db",
    ]
    for name in others:
        shutil.copy(to / first, to / name)

    ctl("settings", "set", "backup.retention", "2s", node=node)
    wait_until("the first chain expires", lambda: wait_until_saved(node) and not (to / first).exists())
    wait_until("its segments expire", lambda: not list(to.glob(f"*-{first.split('-')[2]}-*.seg")))
    expected = read_state(node)
    node.stop()  # No chain may expire during the restore.

    assert all((to / name).exists() for name in others)
    assert "backup_gap" not in node.log()
    assert read_state(restore_copy(to, f"--cluster-id={cluster_id}")) == expected


@pytest.mark.slow
def test_old_chains_expire_while_a_full_bucket_prevents_a_new_chain(bucket, make_cluster):
    options = ['every = "1s"', 'retention = "1h"', 'hold_time_max = "1s"']
    node = make_cluster(1, tls="0", observers=bucket.make_section() + options).one
    wait_until("there are three chains", lambda: wait_until_saved(node) and bucket.count_bases() >= 3)
    bucket.respond = lambda call: error(403, "QuotaExceeded") if call.method == "PUT" else bucket.serve(call)
    compact_all(node)
    wait_until("the chain has ended", lambda: "backup_gap" in node.log())

    ctl("settings", "set", "backup.retention", "1s", node=node)

    wait_until("a chain expires", lambda: "backup_chain_expired" in node.log())
    node.kill()  # The next chain must not expire during the verification.
    assert ctl("snapshot", "verify", bucket.to, env=bucket.environment())


@pytest.mark.parametrize("form", ["clear", "encrypted"])
@pytest.mark.parametrize("segment_format", [1, 2])
def test_chains_of_every_format_are_restored(segment_format, form, tmp_path, restore_copy):
    stored_data.unpack(f"continuous{segment_format}/chains", tmp_path)
    record = stored_data.read_record(f"continuous{segment_format}/{form}")

    copy = restore_copy(tmp_path / form, key=tmp_path / "encrypted.key" if form == "encrypted" else None)

    assert (
        stored_data.hash_contents(copy.client, record["revision"], record["compact_revision"])
        == record["hash"]
    )


@pytest.mark.slow
def test_one_chain_outlasts_repeated_kills_while_records_are_held(bucket, make_cluster, restore_copy):
    # A start from an index checkpoint has to find the held records again.
    options = {"limits": ["[index]", "checkpoint_after = 20"], "observers": bucket.make_section()}
    cluster = make_cluster(3, tls="0", **options)
    wait_until_saved(cluster.leader())
    base_count = bucket.count_bases()
    for turn in range(4):
        leader = cluster.leader(30)
        bucket.block()
        for number in range(40):
            leader.client.put(b"key/%d" % (number % 7), b"%d" % turn)
        leader.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"key/2", range_end=b"key/5"))
        compact_all(leader)
        cluster.hashes_agree()
        victims = list(cluster) if turn % 2 else [leader]
        for node in victims:
            node.kill()
        start_together(victims)
        if turn != 1:
            bucket.unblock()
            wait_until_saved(cluster.leader(30))

    assert bucket.count_bases() == base_count
    assert read_state(restore_copy(bucket.to, env=bucket.environment())) == read_state(cluster.leader())
    for node in cluster:
        assert not re.search("backup_gap|backup_hold_released|state_digests_differ", node.log())


@pytest.mark.slow
def test_with_all_members_each_has_its_own_chain(make_cluster, to, restore_copy):
    cluster = make_cluster(3, tls="0", observers=make_section(to, 'members = "all"'))
    compact_all(cluster.leader())
    revision = cluster.leader().client.put(b"last", b"").header.revision

    wait_until(
        "all have it",
        lambda: all(node.metric("keyway_backup_saved_revision") == revision for node in cluster),
    )

    assert len({name.split("-")[4] for name in list_bases(to)}) == len(list_bases(to)) == 3
    assert read_state(restore_copy(to)) == read_state(cluster.leader())


def test_a_destination_of_release_0_4_continues_without_a_gap(label, restore_copy):
    options = {"storage": "lmdb", "metrics": True, "backup": True}
    with stored_data.StoredCluster(1, label, "127.0.0", **options) as cluster:
        stored_data.unpack("continuous1/upgrade", cluster.directory)
        to, node = cluster.directory / "backups", cluster.one
        bases = list_bases(to)
        set_clock_after(node, bases[0])
        node.start()
        compact_all(node)
        wait_until_saved(node)
        ctl("cluster", "finalize", node=node)
        wait_until("the chain names its history", lambda: wait_until_saved(node) and list(to.glob("*.label")))

        assert list_bases(to) == bases and not re.search("backup_gap|backup_is_full", node.log())
        assert read_state(restore_copy(to)) == read_state(node)
        assert restore_copy(to, "--revision=3").client.get(b"key").kvs[0].value == b"saved by 0.4"


@pytest.mark.slow
def test_a_key_rotation_leaves_no_gap(make_cluster, to, restore_copy):
    node = make_cluster(1, tls="0", encryption="1", observers=make_section(to, upload_every="1h")).one
    wait_until("a chain has started", lambda: "backup_chain_started" in node.log())
    revision = node.client.put(b"key", b"before the rotation").header.revision
    compact_all(node)
    node.kill()
    key_file = node.cluster.master_key_file
    key_file.write_text(new_key() + key_file.read_text())

    node.start()

    wait_until("a second chain has started", lambda: node.log().count("backup_chain_started") == 2)
    assert "backup_gap" not in node.log()
    copy = restore_copy(to, f"--revision={revision}", key=key_file)
    assert [pair.key for pair in copy.client.get(b"key").kvs] == [b"key"]


@pytest.mark.slow
def test_a_hung_mount_stops_only_the_backup(make_cluster, to):
    to.mkdir()
    if not os.access("/dev/fuse", os.W_OK) or os.geteuid() != 0:
        pytest.skip("needs root and /dev/fuse")
    # The checking host would wait for each hung thread after the stop of each plugin.
    node = make_cluster(1, tls="0", check="cheap", observers=make_section(to / "keyway")).one
    wait_until_saved(node)
    with open("/dev/fuse", "r+b", buffering=0) as device:  # Nothing serves this file system.
        options = f"fd={device.fileno()},rootmode=40000,user_id=0,group_id=0"
        command = ["mount", "-i", "-t", "fuse", "-o", options, "hung", to]
        if subprocess.run(command, pass_fds=[device.fileno()], check=False).returncode != 0:
            pytest.skip("cannot mount a FUSE file system")
        try:
            for hours in (2, 3):
                node.client.put(b"key", b"value")
                ctl("settings", "set", "backup.hold_time_max", f"{hours}h", node=node)
                wait_until("the lag grows", lambda: node.metric("keyway_backup_unsaved_seconds"))
                assert node.stop() == 0
                node.start()
        finally:
            device.close()
            subprocess.run(["umount", "-l", "-c", to], check=True)
    wait_until_saved(node)
