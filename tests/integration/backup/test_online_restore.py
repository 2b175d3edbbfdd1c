# SPDX-License-Identifier: Apache-2.0
"""`keywayctl restore` returns a running cluster to a backup."""

import json
import random
import re
import shlex
import subprocess
import threading
import urllib.request

import pytest

from harness import peers
from harness.auth import enable_auth, log_in, put, refusal
from harness.auto import probe
from harness.backups import put_all
from harness.client import grpc, rpc
from harness.cluster import start_together, wait_until
from harness.continuous_backup import make_section, wait_until_saved
from harness.ctl import ctl, run_ctl
from harness.doctor import wait_for_doctor
from harness.fault_matrix.scene import add_lines
from harness.online_restore import (
    claim_lock,
    read_keys,
    read_refusal,
    renew_lease,
    restore_online,
    restore_until,
)

pytestmark = pytest.mark.usefixtures("keyway_only")

CLOSED = "etcdserver: server stopped: a restore is under way"


def save(node, file, *flags):
    run_ctl(node, "snapshot", "save", file, *flags)
    return file


def spoil(client):
    client.put(b"k/0000", b"wrong")
    client.put(b"added", b"wrong")
    client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"k/05", range_end=b"k/06"))


def run_undo(nodes, output, *flags):
    restore_online(
        nodes, *shlex.split(re.search(r"To undo it, run: keywayctl restore (.*)", output)[1]), *flags
    )


def test_keys_users_and_rules_return_and_only_the_differences_are_written(make_cluster, tmp_path):
    cluster = make_cluster(3)
    leader, follower, absent = cluster.leader_first()
    put_all(leader.client)
    run_ctl(leader, "settings", "set", "limits.txn_ops_max", "200")
    run_ctl(leader, "quota", "set", "k/", "--keys=5000")
    file, wanted = save(leader, tmp_path / "good.db"), read_keys(leader)
    spoil(leader.client)
    run_ctl(leader, "settings", "set", "limits.txn_ops_max", "300")
    run_ctl(leader, "quota", "remove", "k/", "--yes")
    leader.client.Auth.UserDelete(rpc.AuthUserDeleteRequest(name="alice"))
    leader.client.Auth.RoleAdd(rpc.AuthRoleAddRequest(name="later"))
    spoiled, before, untouched = (
        read_keys(leader),
        leader.client.status().header,
        leader.client.get(b"large").kvs[0],
    )
    absent.kill()

    preview = run_ctl(follower, "restore", file, "--dry-run").stdout
    assert "100 to create, 1 to change, 1 to delete" in preview
    assert {
        "create user alice",
        "delete role later",
        "change setting limits.txn_ops_max",
        "delete added",
    } <= {" ".join(line.split()) for line in preview.splitlines()}
    assert "Add --yes" in run_ctl(follower, "restore", file, code=1).stderr
    assert read_keys(leader) == spoiled

    output = restore_online(follower, file, cwd=tmp_path)
    absent.start()
    assert all(read_keys(node) == wanted for node in cluster)
    after = follower.client.get(b"large")
    assert after.kvs[0] == untouched and after.header.cluster_id == before.cluster_id
    assert "compacted" in refusal(
        leader.client.KV.Range, rpc.RangeRequest(key=b"k", revision=after.header.revision - 1)
    )
    assert (
        "alice" in run_ctl(absent, "user", "list").stdout
        and "later" not in run_ctl(absent, "role", "list").stdout
    )
    assert re.search(r"txn_ops_max\W+200", run_ctl(absent, "settings", "list").stdout)
    assert "5000" in run_ctl(absent, "quota", "list").stdout.replace(",", "")
    assert "already has this state" in restore_online(follower, file)

    for node in cluster:  # The restored versions must survive the replay of the log.
        node.kill()
    start_together(cluster)
    cluster.hashes_agree()
    assert read_keys(leader) == wanted
    run_undo(cluster, output)
    assert read_keys(absent) == spoiled
    assert not any("cluster_conflict" in node.log() for node in cluster)


def test_an_unfinished_restore_hides_all_keys_until_it_is_repeated_or_aborted(make_cluster, tmp_path):
    node = make_cluster(1, tls="0").one
    put_all(node.client)
    file, wanted = save(node, tmp_path / "good.db"), read_keys(node)
    spoil(node.client)
    lease = claim_lock(node, b"lock", 600)
    spoiled, other = read_keys(node), save(node, tmp_path / "other.db")
    for way_on in ("abort", "repeat"):
        with restore_until("write", node, tmp_path, file):
            pass
        node.kill()
        node.launch()
        wait_until("the member has started", lambda: node.metric('keyway_cluster_closed{reason="restore"}'))
        assert CLOSED in read_refusal(node.client.get, b"added")
        assert CLOSED in read_refusal(node.client.get, b"added", serializable=True)
        assert CLOSED in read_refusal(node.client.put, b"k", b"v")
        assert CLOSED in read_refusal(renew_lease, node, lease)
        assert (
            CLOSED
            in run_ctl(node, "snapshot", "save", tmp_path / "half.db", "--allow-stale", code=None).stderr
        )
        assert (probe(node, "/readyz"), probe(node, "/health"), probe(node, "/livez")) == (503, 503, 200)
        said = " ".join(wait_for_doctor(node, "a restore has not finished").split())
        assert f"keywayctl restore {file}" in said and "keywayctl restore --abort" in said
        assert "another backup is unfinished" in restore_online(node, other, code=1)
        if way_on == "abort":
            run_ctl(node, "restore", "--abort")
            assert read_keys(node) == spoiled and renew_lease(node, lease) == 600
    restore_online(node, file)
    assert read_keys(node) == wanted | {
        key: pair for key, pair in spoiled.items() if key.startswith(b"lock/")
    }
    assert "the last one is complete" in run_ctl(node, "restore", "--abort", code=1).stderr
    assert probe(node, "/readyz") == 200


def test_a_stopped_member_with_a_part_of_a_restore_is_not_exported(make_cluster, tmp_path):
    node = make_cluster(1, tls="0", encryption="0").one
    file = save(node, tmp_path / "empty.db")
    node.client.put(b"k", b"v")
    with restore_until("write", node, tmp_path, file):
        node.stop()
    assert "part of a restore" in ctl("export", tmp_path / "half.db", "--config", node.config_path, code=1)


def test_writes_after_the_preview_are_replaced_and_kept_for_the_undo(make_cluster, tmp_path):
    node = make_cluster(1, tls="0").one
    put_all(node.client)
    file, wanted = save(node, tmp_path / "good.db"), read_keys(node)
    spoil(node.client)
    undo = f"--undo-file={tmp_path / 'undo.db'}"
    with restore_until("freeze", node, tmp_path, file, undo, applies_step=False) as suspension:
        node.client.put(b"k/0500", b"planned as a creation")
        node.client.put(b"k/0900", b"not planned")
        node.client.put(b"late", b"not planned")
        for key in (b"added", b"k/0000", b"k/0901"):
            node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=key))
        last = read_keys(node)
        suspension.deliver()
        assert CLOSED in read_refusal(node.client.put, b"k", b"v") and read_keys(node) == last
        assert "is unhealthy" in run_ctl(node, "endpoint", "health", "--command-timeout=1s", code=1).stderr
        assert suspension.resume() == 0
        output = suspension.command.out.read_text()
    assert read_keys(node) == wanted
    run_undo(node, output)
    assert read_keys(node) == last


def test_an_interrupt_before_the_first_write_opens_the_cluster_again(make_cluster, tmp_path):
    node = make_cluster(1, tls="0").one
    file = save(node, tmp_path / "empty.db")
    revision = node.client.put(b"k", b"v").header.revision
    with restore_until("freeze", node, tmp_path, file) as suspension:
        suspension.command.process.terminate()
        assert suspension.resume() != 0
        assert "the cluster is open again" in suspension.command.err.read_text()
    assert node.client.put(b"k", b"w").header.revision == revision + 1


def test_a_released_lock_does_not_return_and_a_held_one_stays_until_its_session_has_ended(
    make_cluster, tmp_path
):
    node = make_cluster(1).one
    released = claim_lock(node, b"released", 600)
    node.client.KV.Put(rpc.PutRequest(key=b"presence", lease=released))
    file = save(node, tmp_path / "good.db")
    node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"a", range_end=b"z"))
    held = claim_lock(node, b"held", 600)
    restore_online(node, file)
    assert set(read_keys(node)) == {b"held/%x" % held, b"presence"}
    node.kill()
    node.start()
    assert renew_lease(node, released) == renew_lease(node, held) == 0
    # kube-apiserver reuses a lease for a minute.
    node.client.KV.Put(rpc.PutRequest(key=b"event", lease=held))
    assert renew_lease(node, claim_lock(node, b"released", 600)) == 600


def test_a_lock_of_another_history_returns_and_new_claims_wait(make_cluster, label, tmp_path):
    source = make_cluster(1, name=f"{label}-source", encryption="0").one
    held = claim_lock(source, b"held", 600)
    node = make_cluster(1).one
    node.client.put(b"early", b"a client has reconnected")
    source.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=9000))  # It has no keys, so it does not return.
    assert "Longest lease TTL: 600 s" in restore_online(node, save(source, tmp_path / "good.db"))
    assert set(read_keys(node)) == {b"held/%x" % held} and renew_lease(node, held) == 0
    with pytest.raises(grpc.RpcError, match="(?i)deadline"):
        claim_lock(node, b"taken after the backup", 600, timeout=0.5)
    run_ctl(node, "lease", "revoke", f"{held:x}")
    assert b"held/%x" % held not in read_keys(node)


def test_an_abort_ends_the_sessions_of_those_who_waited_for_a_lock(make_cluster, tmp_path):
    node = make_cluster(1, tls="0").one
    file = save(node, tmp_path / "empty.db")
    holder, waiter, other = (claim_lock(node, name, 600) for name in (b"lock", b"lock", b"other"))
    with restore_until("start", node, tmp_path, file):
        pass
    run_ctl(node, "restore", "--abort")
    assert [renew_lease(node, lease) for lease in (holder, waiter, other)] == [600, 0, 600]


def test_differences_in_leased_keys_alone_are_restored(make_cluster, tmp_path):
    node = make_cluster(1).one
    lease = node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=600)).ID
    node.client.KV.Put(rpc.PutRequest(key=b"k", value=b"good", lease=lease))
    file = save(node, tmp_path / "good.db")
    node.client.KV.Put(rpc.PutRequest(key=b"added", lease=lease))
    assert "Restored" in restore_online(node, file) and renew_lease(node, lease) == 0
    node.client.KV.Put(rpc.PutRequest(key=b"k", value=b"bad", lease=lease))
    restore_online(node, file)
    assert node.client.get(b"k").kvs[0].value == b"good"


def test_the_undo_file_replaces_no_other_file(make_cluster, tmp_path):
    node = make_cluster(1).one
    file = save(node, tmp_path / "good.db")
    content = file.read_bytes()
    node.client.put(b"k", b"v")
    assert "does not exist yet" in restore_online(node, file, f"--undo-file={file}", code=1)
    assert file.read_bytes() == content and node.client.put(b"k", b"w")


@pytest.mark.slow
def test_the_undo_names_the_directory_of_the_last_leader(make_cluster, tmp_path):
    cluster = make_cluster(3, start=False, tls="0", encryption="0")
    for node in cluster:
        add_lines(node, *make_section(tmp_path / node.name))
    first, second, _ = cluster.start().leader_first()
    file = save(first, tmp_path / "empty.db")
    first.client.put(b"early", b"v")
    with restore_until("freeze", first, tmp_path, file, "--undo-file=", applies_step=False) as suspension:
        cluster.move_leader(second)
        second.client.put(b"late", b"v")
        second.client.Auth.RoleAdd(rpc.AuthRoleAddRequest(name="last"))
        assert suspension.resume() == 0
        output = suspension.command.out.read_text()
    run_undo(cluster, output)
    assert set(read_keys(first)) == {b"early", b"late"} and "last" in run_ctl(first, "role", "list").stdout


def test_a_watch_of_the_gateway_ends_with_its_response(make_cluster, tmp_path):
    """Patroni 3 ignores a cancellation, and would never see another change."""
    node = make_cluster(1, tls="0").one
    file = save(node, tmp_path / "empty.db")
    node.client.put(b"k", b"v")
    body = b'{"create_request": {"key": "aw=="}}'
    with urllib.request.urlopen(f"{node.client_url}/v3/watch", body, timeout=30) as response:
        assert json.loads(response.readline())["result"]["created"]
        restore_online(node, file)
        assert json.loads(response.read())["result"]["canceled"]


def test_a_watch_ends_as_compacted_without_an_event(make_cluster, tmp_path):
    node = make_cluster(1).one
    file = save(node, tmp_path / "empty.db")
    node.client.put(b"k", b"v")
    ended = threading.Event()

    def send_requests():
        yield rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"k"))
        ended.wait()

    stream = node.client.Watch.Watch(send_requests())
    assert next(stream).created
    restore_online(node, file)
    last = next(stream)
    ended.set()
    assert last.canceled and last.compact_revision and not last.events


def test_authentication_is_never_disabled_and_root_keeps_its_password(make_cluster, tmp_path):
    node = make_cluster(1, tls="0").one
    without_users = save(node, tmp_path / "open.db")
    enable_auth(node.client)
    file = save(node, tmp_path / "good.db", "--user=root:of root")
    alice = log_in(node, "alice", "of alice")
    put(node, alice)
    run_ctl(node, "--user=root:of root", "user", "passwd", "root", "--interactive=false", input="new\n")
    assert "permission denied" in restore_online(node, file, "--user=alice:of alice", code=None)
    restore_online(node, file, "--user=root:new")
    put(node, alice)
    with pytest.raises(grpc.RpcError, match="permission denied"):
        node.client.KV.Range(
            rpc.RangeRequest(key=b"a1"), metadata=[("token", alice), ("keyway-restore", "1")]
        )

    assert "Authentication stays enabled" in restore_online(node, without_users, "--user=root:new")
    assert "user name is empty" in refusal(node.client.get, b"a1")
    assert "invalid auth token" in refusal(put, node, alice)
    run_ctl(node, "--user=root:new", "auth", "disable")
    assert "enable  authentication" in restore_online(node, file)
    assert "user name is empty" in refusal(node.client.get, b"a1")
    put(node, log_in(node, "alice", "of alice"))


@pytest.mark.slow
def test_a_continuous_backup_gives_the_undo_and_goes_on_without_a_gap(make_cluster, tmp_path):
    to = tmp_path / "backups"
    cluster = make_cluster(3, limits=make_section(to, upload_every="2s"), encryption="1", tls="1")
    leader, keys = cluster.leader(), f"--encryption-key-file={cluster.master_key_file}"
    put_all(leader.client)
    revision, wanted = wait_until_saved(leader), read_keys(leader)
    spoil(leader.client)
    spoiled = read_keys(leader)
    output = restore_online(cluster, to, f"--revision={revision}", keys, cwd=tmp_path)
    assert read_keys(leader) == wanted and not list(tmp_path.glob("*.db"))
    newest = wait_until_saved(leader)
    assert json.loads(ctl("snapshot", "restore", to, "--dry-run", "-w", "json", keys))["revision"] == newest
    ctl("snapshot", "verify", to, keys)
    run_undo(cluster, output, keys)
    assert read_keys(leader) == spoiled
    assert not any(re.search("backup_gap|backup_forked", node.log()) for node in cluster)


def test_limits_are_checked_before_the_cluster_is_closed(make_cluster, label, tmp_path):
    source = make_cluster(1, encryption="0").one
    for number in range(12):
        source.client.put(b"large/%d" % number, bytes([number]) * 1_400_000)
    file = save(source, tmp_path / "large.db")
    limits = ["[limits]", 'quota_bytes = "16MiB"', 'request_bytes_max = "1MiB"']
    node = make_cluster(1, name=f"{label}-small", limits=limits).one
    revision = node.client.put(b"k", b"v").header.revision
    assert "settings set limits.request_bytes_max 2MiB" in restore_online(node, file, code=1)
    run_ctl(node, "settings", "set", "limits.request_bytes_max", "2MiB")
    assert "refuse writes with NOSPACE" in restore_online(node, file, code=1)
    assert node.client.revision() == revision
    assert "not from this cluster's history" in restore_online(node, file, "--skip-quota-check")
    assert read_keys(node) == read_keys(source)


@pytest.mark.parametrize("storage", ["lmdb", "rocksdb"])
def test_replacing_most_of_the_quota_raises_no_alarm(make_cluster, tmp_path, storage):
    node = make_cluster(1, storage=storage, encryption="0", limits=["[limits]", 'quota_bytes = "48MiB"']).one

    def fill(prefix):
        for number in range(300):
            node.client.put(b"%s/%d" % (prefix, number), random.randbytes(100_000))

    fill(b"old")
    file = save(node, tmp_path / "good.db")
    node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"old/", range_end=b"old0"))
    node.client.KV.Compact(rpc.CompactionRequest(revision=node.client.revision(), physical=True))
    run_ctl(node, "defrag")
    fill(b"new")
    restore_online(node, file)

    def has_shrunk():
        node.client.put(b"k", b"v")
        return node.client.status().dbSizeInUse < 40 << 20

    wait_until("the replaced keys are gone", has_shrunk, interval=0.05)
    assert "alarm_raised" not in node.log()


@pytest.mark.slow
def test_a_backup_of_etcd_is_restored(make_cluster, label, need, tmp_path):
    need(peers.etcd)
    etcd = make_cluster(1, of="etcd", name=f"{label}-etcd", tls="0").one
    put_all(etcd.client)
    file = tmp_path / "etcd.db"
    subprocess.run(
        [need(peers.etcdctl), f"--endpoints={etcd.endpoint}", "snapshot", "save", file], check=True
    )
    assert "snapshot restore" in restore_online(etcd, file, code=1)
    node = make_cluster(1).one
    restore_online(node, file, cwd=tmp_path)
    assert read_keys(node) == read_keys(etcd)
    assert node.client.revision() > etcd.client.revision() + 1_000_000_000
    assert renew_lease(node, 0x7000000000000001) == 0
