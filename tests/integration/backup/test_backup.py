# SPDX-License-Identifier: Apache-2.0
"""Backups, and the door to etcd in both directions. docs/operate/backup.md has the commands that are run here."""

import json
import os
import pty
import select
import shutil
import signal
import subprocess
import threading
import time
from concurrent import futures

import pytest

from harness import paths, peers
from harness.backups import everything, hash_at, put_all, restore, start_etcd, start_saving
from harness.client import grpc, rpc
from harness.cluster import DIE_WITH_PARENT, wait_until
from harness.ctl import ctl
from harness.migration import FailingProxy, follow
from harness.s3 import BUCKET, WrongStore

pytestmark = pytest.mark.usefixtures("keyway_only")


def test_an_etcd_moves_to_three_members_and_back(make_cluster, need, label, tmp_path):
    need(peers.etcd)
    old = make_cluster(1, of="etcd", name=f"{label}-etcd", tls="0").one
    put_all(old.client)
    revision, pairs = everything(old.client)
    assert "saved at" in ctl("snapshot", "save", tmp_path / "etcd.db", node=old)

    cluster = make_cluster(3, start=False, storage="mixed", tls="0")
    for node in cluster:
        node.state = "existing"
        restore(node, tmp_path / "etcd.db", "--keep-revisions")
    cluster.start()

    for node in cluster:
        assert everything(node.client) == (revision, pairs)
        assert hash_at(node, revision) == hash_at(old, revision)
    client = cluster.one.client
    left = client.Lease.LeaseTimeToLive(rpc.LeaseTimeToLiveRequest(ID=0x7000000000000001, keys=True))
    assert (left.grantedTTL, list(left.keys)) == (3600, [b"leased"])
    # Tokens are signed with a key that is in no backup, and is the same on all members.
    client.Auth.AuthEnable(rpc.AuthEnableRequest())
    login = rpc.AuthenticateRequest(name="root", password="root's")
    token = wait_until("a login", lambda: client.Auth.Authenticate(login).token)
    for node in cluster:
        node.client.KV.Put(rpc.PutRequest(key=b"k", value=b"1"), metadata=[("token", token)])
    client.Auth.AuthDisable(rpc.AuthDisableRequest(), metadata=[("token", token)])

    ctl("export", tmp_path / "keyway.db", node=cluster.one)
    back = start_etcd(make_cluster(1, of="etcd", start=False, name=f"{label}-back", tls="0"), tmp_path / "keyway.db", need)
    assert everything(back.client) == everything(client)
    assert hash_at(back, revision + 3) == hash_at(cluster.one, revision + 3)


def test_the_files_of_a_stopped_etcd_are_imported(make_cluster, need, label):
    need(peers.etcd)
    old = make_cluster(1, of="etcd", name=f"{label}-etcd", tls="0").one
    put_all(old.client)
    before = everything(old.client)
    hashes = hash_at(old, before[0])
    cluster = make_cluster(1, start=False, tls="0")
    assert "in use by a running etcd" in restore(cluster.one, old.data_dir, command=("import",), code=3)
    old.stop()

    restore(cluster.one, old.data_dir, command=("import",))

    node = cluster.start().one
    assert everything(node.client) == before
    assert hash_at(node, before[0]) == hashes


def etcd_with_writes_in_its_log(make_cluster, label):
    """Ten keys that its database does not have yet."""
    old = make_cluster(1, of="etcd", start=False, name=f"{label}-etcd", tls="0").one
    command = old.command()
    old.command = lambda: [*command, "--backend-batch-interval=1h"]
    old.start()
    for number in range(10):
        old.client.put(b"k/%d" % number, b"v")
    return old


def test_import_does_not_lose_what_only_the_log_of_a_crashed_etcd_has(make_cluster, need, label):
    need(peers.etcd)
    old = etcd_with_writes_in_its_log(make_cluster, label)
    before = everything(old.client)
    old.kill()
    target = make_cluster(1, start=False, tls="0").one

    for source in (old.data_dir, old.data_dir / "member/snap/db"):
        said = restore(target, source, command=("import",), code=3)
        assert "lacks the latest writes" in said and "Start that etcd again and stop it cleanly" in said
    assert not target.data_dir.exists()
    old.start()
    old.stop()
    restore(target, old.data_dir, command=("import",))

    target.start()
    assert everything(target.client) == before


# One bit, and everything behind it did not count as written.
def test_import_takes_no_damaged_log_for_a_short_one(make_cluster, need, label):
    need(peers.etcd)
    old = etcd_with_writes_in_its_log(make_cluster, label)
    old.kill()
    target = make_cluster(1, start=False, tls="0").one
    log = next((old.data_dir / "member/wal").glob("*.wal"))
    sound, starts, at = log.read_bytes(), [], 0
    while head := int.from_bytes(sound[at : at + 8], "little"):
        starts.append(at)
        at += 8 + (head & (1 << 56) - 1) + (head >> 56 & 7 if head >> 63 else 0)

    start = starts[-5]
    for name, place, bits in (("kind", 9, 4), ("data", 20, 1), ("length", 3, 64), ("end", 0, sound[start])):
        damaged = bytearray(sound)
        damaged[start + place] ^= bits
        log.write_bytes(damaged)
        said = restore(target, old.data_dir, command=("import",), code=3)
        assert f"is damaged at byte {start}" in said, name
    assert not target.data_dir.exists()
    log.write_bytes(sound)
    assert "lacks the latest writes" in restore(target, old.data_dir, command=("import",), code=3)


@pytest.mark.slow
def test_increments_are_joined_up_to_any_revision(make_cluster, tmp_path, label):
    source = make_cluster(1, tls="0")
    client = source.one.client
    put_all(client)
    files = [tmp_path / name for name in ("full.db", "1.inc", "2.inc")]
    ctl("snapshot", "save", files[0], node=source.one)
    states = [everything(client)]
    for file, base in zip(files[1:], files):
        client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"k/0001"))
        client.put(b"k/0001", file.name.encode())
        ctl("snapshot", "save", file, "--base", base, node=source.one)
        states.append(everything(client))
    assert files[1].stat().st_size < files[0].stat().st_size / 10
    assert json.loads(ctl("snapshot", "status", files[2], "-w", "json"))["after"] == states[1][0]

    for number, (revision, pairs) in enumerate(states):
        cluster = make_cluster(1, start=False, name=f"{label}-{number}", tls="0")
        restore(cluster.one, *files, "--revision", revision, "--keep-revisions")
        node = cluster.start().one
        assert everything(node.client) == (revision, pairs)
        assert hash_at(node, revision) == hash_at(source.one, revision)
        cluster.close()

    bumped = make_cluster(1, start=False, name=f"{label}-bumped", tls="0")
    restore(bumped.one, *files, "--bump-revision", 1000, "--mark-compacted")
    node = bumped.start().one
    assert everything(node.client) == (states[2][0] + 1000, states[2][1])
    create = rpc.WatchCreateRequest(key=b"k", start_revision=states[2][0])
    stream = node.client.Watch.Watch(iter([rpc.WatchRequest(create_request=create)]), timeout=60)
    assert next(reply for reply in stream if reply.canceled).compact_revision == states[2][0] + 1000


def test_keys_of_a_lease_that_has_ended_since_do_not_stay_for_good(make_cluster, tmp_path, label):
    source = make_cluster(1, tls="0").one
    client = source.client
    for lease in (71, 72, 73):
        client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=lease, TTL=3600))
        client.KV.Put(rpc.PutRequest(key=b"lock/%d" % lease, value=b"v", lease=lease))
    client.put(b"lock/73", b"of no lease any more")
    revision, pairs = everything(client)
    client.Lease.LeaseRevoke(rpc.LeaseRevokeRequest(ID=71))
    client.Lease.LeaseRevoke(rpc.LeaseRevokeRequest(ID=73))
    ctl("snapshot", "save", tmp_path / "saved.db", node=source)

    cluster = make_cluster(1, start=False, name=f"{label}-restored", tls="0")
    restore(cluster.one, tmp_path / "saved.db", "--revision", revision, "--keep-revisions")

    restored = cluster.start().one.client
    assert everything(restored) == (revision, pairs)
    left = {lease: restored.Lease.LeaseTimeToLive(rpc.LeaseTimeToLiveRequest(ID=lease, keys=True)) for lease in (71, 72, 73)}
    assert (left[71].grantedTTL, list(left[71].keys)) == (60, [b"lock/71"])
    assert (left[72].grantedTTL, left[73].TTL) == (3600, -1)


def test_what_does_not_fit_is_refused_and_nothing_is_written(make_cluster, tmp_path, label):
    node = make_cluster(1, tls="0").one
    other = make_cluster(1, name=f"{label}-other", tls="0").one
    for client in (node.client, other.client):
        for number in range(50):
            client.put(b"k/%d" % number, os.urandom(500))
    full, increment = tmp_path / "full.db", tmp_path / "1.inc"
    ctl("snapshot", "save", full, node=node)
    node.client.put(b"k", b"1")
    ctl("snapshot", "save", increment, "--base", full, node=node)
    ctl("snapshot", "save", tmp_path / "other.db", node=other)
    bytes_of = full.read_bytes()
    damaged = bytearray(bytes_of)
    damaged[20_000] ^= 1
    for name, content in {"cut": bytes_of[:-4096], "damaged": damaged, "text": b"hello" * 1000,
                          "database": bytes_of[:-32], "empty": b""}.items():  # fmt: skip
        (tmp_path / name).write_bytes(content)

    target = make_cluster(1, start=False, name=f"{label}-target", tls="0").one
    for files, why in {
        ("cut",): "checksum does not match its contents",
        ("damaged",): "checksum does not match its contents",
        ("text",): "does not end with a checksum",
        ("database",): "keywayctl import",
        ("empty",): "is empty",
        ("none",): "No such file",
        ("1.inc",): "List the full backup first",
        ("other.db", "1.inc"): "incremental backup that does not follow",
        ("full.db", "full.db"): "is a full backup",
        ("full.db", "--revision=999"): "is not in the backup",
        ("full.db", "--mark-compacted", f"--bump-revision={2**63 - 1}"): "for a restored revision",
    }.items():
        names = [name if name.startswith("--") else tmp_path / name for name in files]
        assert why in restore(target, *names, code=3)
        assert not target.data_dir.exists()

    kept = increment.read_bytes()
    assert "belongs to another cluster" in ctl("snapshot", "save", increment, "--base", full, node=other, code=1)
    node.client.KV.Compact(rpc.CompactionRequest(revision=node.client.revision()))
    assert "Take a full backup" in ctl("snapshot", "save", increment, "--base", full, node=node, code=1)
    assert increment.read_bytes() == kept
    assert {path.suffix for path in tmp_path.iterdir()} == {"", ".db", ".inc"}  # No .part is left.

    # A directory that is in use stays as it is.
    assert "stop the member first" in restore(node, full, code=1)
    node.stop()
    assert "is not empty" in restore(node, full, code=1)
    assert node.start().client.get(b"k").kvs


# A note came afterwards. Until it was read, the other two had founded an empty cluster, and served it.
def test_restore_refuses_members_that_would_found_a_cluster_without_it(make_cluster, label, tmp_path):
    ctl("snapshot", "save", tmp_path / "full.db", node=make_cluster(1, name=f"{label}-old", tls="0").one)
    node = make_cluster(3, start=False, tls="0").one
    for command in (("snapshot", "restore"), ("import",)):
        said = restore(node, tmp_path / "full.db", command=command, code=1)
        assert 'write [cluster] state = "existing" into' in said
    assert not node.data_dir.exists()


# `export keyway.toml` left a database where the configuration had been.
def test_saving_replaces_nothing_but_a_backup(make_cluster, tmp_path):
    node = make_cluster(1, tls="0").one
    config, full, work = tmp_path / "keyway.toml", tmp_path / "full.db", tmp_path / "full.db.data"
    config.write_text("[node]\n")
    for command in (("export",), ("snapshot", "save")):
        assert "exists and is not a backup" in ctl(*command, config, node=node, code=1)
        assert f"{tmp_path}/typo/: No such file" in ctl(*command, tmp_path / "typo/a.db", node=node, code=1)
        ctl(*command, full, node=node)  # The second one takes the place of the first.
    node.stop()
    work.mkdir()
    for target, why in ((config, "exists and is not a backup"), (full, f"{work}: File exists")):
        assert why in ctl("export", target, "--data-dir", node.data_dir, code=1)
    assert config.read_text() == "[node]\n"
    assert {path.name for path in tmp_path.iterdir()} == {config.name, full.name, work.name}


# "Snapshot saved": the only full backup was an increment on itself.
@pytest.mark.parametrize("place", ["directory", "bucket"])
def test_an_increment_does_not_destroy_what_it_follows(make_cluster, label, tmp_path, place):
    node = make_cluster(1, tls="0").one
    chain = ("full.db", "1.inc", "2.inc", "3.inc")
    with WrongStore() as store:
        folder = tmp_path if place == "directory" else f"s3://{BUCKET}"

        def save(name, base=None, code=0):
            node.client.put(b"k", name.encode())
            more = [f"--base={folder}/{base}"] if base else []
            return ctl("snapshot", "save", f"{folder}/{name}", *more, node=node, env=store.environment, code=code)

        def save_all():
            save(chain[0])
            for name, base in zip(chain[1:], chain):
                save(name, base)

        save_all()
        save("other.db")
        for name, base in (("full.db", "full.db"), ("full.db", "other.db"), ("full.db", "1.inc"),
                           ("1.inc", "1.inc"), ("2.inc", "3.inc"), ("1.inc", "3.inc")):  # fmt: skip
            assert "name another file" in save(name, base, code=1), (name, base)
        save_all()  # A week later: old increments make room.
        target = make_cluster(1, start=False, name=f"{label}-target", tls="0").one
        restore(target, *[f"{folder}/{name}" for name in chain], env=store.environment)
    target.start()
    assert target.client.get(b"k").kvs[0].value == b"3.inc"


def test_saving_takes_another_member_and_shows_how_far_it_is(make_cluster, need, tmp_path):
    cluster = make_cluster(2, tls="0")
    node, dead = cluster
    node.client.put(b"k", os.urandom(1_000_000))
    wait_until("both have it", lambda: dead.client.get(b"k").kvs)
    dead.kill()
    file = tmp_path / "saved.db"
    ctl(f"--endpoints={dead.endpoint},{node.endpoint}", "snapshot", "save", file, "--allow-stale")

    master, terminal = pty.openpty()
    command = [paths.KEYWAYCTL, f"--endpoints={node.endpoint}", "snapshot", "save", "-", "--allow-stale"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=terminal) as piped:
        os.close(terminal)
        shown = b""
        while b"saving [" not in shown:  # The command waits for the reader of its output meanwhile.
            assert select.select([master], [], [], 60)[0] and len(shown) < 10_000, shown
            shown += os.read(master, 1000)
        assert piped.stdout.read() == file.read_bytes()
    os.close(master)
    told = json.loads(ctl("snapshot", "status", file, "-w", "json"))
    assert told == json.loads(subprocess.run(
        [need(peers.etcdutl), "snapshot", "status", file, "-w", "json"], capture_output=True, check=True
    ).stdout)  # fmt: skip
    assert f"{told['hash']:x}" in ctl("snapshot", "status", file, "-w", "table")


@pytest.mark.slow
def test_two_that_save_to_one_file_do_not_damage_it(make_cluster, tmp_path):
    node = make_cluster(1, tls="0").one
    for number in range(40):
        node.client.put(b"k/%d" % number, os.urandom(1_000_000))
    file = tmp_path / "saved.db"
    old_part = tmp_path / f"saved.db.{1:016x}.part"  # Of somebody else, whom it would let read the backup.
    old_part.write_bytes(b"")
    old_part.chmod(0o666)

    first, part = start_saving(node, file)
    assert part.stat().st_mode & 0o777 == 0o600 and part.suffix == ".part"
    node.client.put(b"k", b"v")
    ctl("snapshot", "save", file, node=node)
    saved = file.read_bytes()
    first.send_signal(signal.SIGCONT)
    assert first.wait(timeout=60) == 1  # Its backup is the older one.

    assert file.stat().st_mode & 0o777 == 0o600
    assert file.read_bytes() == saved
    ctl("snapshot", "status", file)
    assert set(tmp_path.iterdir()) == {file, old_part}
    assert old_part.read_bytes() == b""


def test_a_backup_becomes_a_member_without_a_configuration(make_cluster, tmp_path):
    """With the flags of `etcdutl snapshot restore`, all of them."""
    log = tmp_path / "log"
    cluster = make_cluster(1, storage="lmdb", tls="0", log_options=[f'dir = "{log}"'])
    node = cluster.one
    node.client.put(b"k", b"1")
    ctl("snapshot", "save", tmp_path / "saved.db", node=node)
    node.kill()
    shutil.rmtree(node.data_dir)
    shutil.rmtree(log)
    restore_line = ["snapshot", "restore", tmp_path / "saved.db", "--data-dir", node.data_dir, "--name", node.name,
                    "--initial-cluster", f"{node.name}={node.peer_url}", "--initial-cluster-token", cluster.token,
                    "--wal-dir", log, "--initial-memory-map-size", "1000000"]  # fmt: skip

    mistyped = ["typo" if word == node.name else word for word in restore_line]
    for flags in ([], ["--dry-run"], ["--initial-advertise-peer-urls", node.peer_url]):
        assert '--initial-cluster has no member "typo"' in ctl(*mistyped, *flags, code=1)
    wrong = ctl(*restore_line, "--initial-advertise-peer-urls=http://127.0.0.1:1", code=1)
    assert f'differs from the URLs in --initial-cluster for "{node.name}"' in wrong and not node.data_dir.exists()
    said = ctl(*restore_line, "--initial-advertise-peer-urls", node.peer_url)
    assert f'write [log] dir = "{log}"' in said

    node.start()
    assert node.client.get(b"k").kvs[0].value == b"1"


def files_of(directory):
    return {path: path.is_file() and (path.stat().st_mtime_ns, path.read_bytes()) for path in directory.rglob("*")}


@pytest.mark.parametrize("storage", ["lmdb", "rocksdb"])
def test_an_etcd_starts_from_a_member_that_cannot(make_cluster, need, label, tmp_path, storage):
    """Its majority is lost. What only its log has is exported, too, and nothing in its directory changes."""
    need(peers.etcd)
    cluster = make_cluster(3, storage=storage, tls="0")
    last = cluster.followers()[0]
    put_all(last.client)
    assert "stop the member first" in ctl("export", tmp_path / "no.db", "--data-dir", last.data_dir, code=1)
    for number in range(100):
        last.client.put(b"late/%d" % number, b"v")
    expected = everything(last.client)
    hashes = hash_at(last, expected[0])
    for number in range(100):
        last.client.put(b"later/%d" % number, b"v")
    latest = everything(last.client)
    for node in cluster:
        node.kill()
    before = files_of(last.data_dir)

    said = ctl("export", tmp_path / "member.db", "--data-dir", last.data_dir)

    assert f"up to revision {latest[0]}" in said
    assert files_of(last.data_dir) == before
    assert {path.name for path in tmp_path.iterdir()} == {"member.db"}
    ctl("export", tmp_path / "again.db", "--config", last.config_path)
    assert (tmp_path / "again.db").read_bytes() == (tmp_path / "member.db").read_bytes()
    etcd = start_etcd(make_cluster(1, of="etcd", start=False, name=f"{label}-back", tls="0"), tmp_path / "member.db", need)
    assert everything(etcd.client) == latest
    assert hash_at(etcd, expected[0]) == hashes
    lease = etcd.client.Lease.LeaseTimeToLive(rpc.LeaseTimeToLiveRequest(ID=0x7000000000000001, keys=True))
    assert (lease.grantedTTL, list(lease.keys)) == (3600, [b"leased"])
    assert etcd.client.Auth.UserGet(rpc.AuthUserGetRequest(name="alice")).roles == ["ops"]


@pytest.mark.slow
def test_an_export_that_is_interrupted_leaves_no_copy_of_the_data(make_cluster, tmp_path):
    node = make_cluster(1, tls="0").one
    for number in range(20):
        node.client.put(b"k/%d" % number, os.urandom(1_000_000))
    node.stop()
    command = [paths.KEYWAYCTL, "export", tmp_path / "member.db", "--config", node.config_path]
    stall, _ = node.flush_switches()
    stall.touch()  # The export cannot end before the signal.
    export = subprocess.Popen([*node.wrapper, *command], stdout=subprocess.DEVNULL)
    wait_until("it copies", lambda: (tmp_path / "member.db.data").exists())

    export.send_signal(signal.SIGINT)
    stall.unlink()

    assert export.wait(60) != 0
    assert not list(tmp_path.iterdir())


def test_an_export_in_the_background_of_a_script_outlives_ctrl_c(make_cluster, tmp_path):
    """The shell lets it ignore the signal; it took it all the same, and deleted what it was reading."""
    node = make_cluster(1, tls="0").one
    node.client.put(b"k", os.urandom(1_000_000))
    node.stop()
    command = [paths.KEYWAYCTL, "export", tmp_path / "member.db", "--config", node.config_path]
    ignore = ["sh", "-c", 'trap "" INT; exec "$@"', "sh"]
    stall, _ = node.flush_switches()
    stall.touch()  # The export cannot end before the signal.
    export = subprocess.Popen([*node.wrapper, *ignore, *command], stdout=subprocess.DEVNULL)
    wait_until("it copies", lambda: (tmp_path / "member.db.data" / "log").exists())

    export.send_signal(signal.SIGINT)
    stall.unlink()

    assert export.wait(60) == 0
    assert [path.name for path in tmp_path.iterdir()] == ["member.db"]


def test_a_cluster_follows_a_living_etcd_until_the_switch(make_cluster, need, label, tmp_path):
    """Interrupted on the way; with leases that run out, and more keys deleted at once than a transaction has room for."""
    need(peers.etcd)
    old = make_cluster(1, of="etcd", name=f"{label}-etcd", tls="0").one
    put_all(old.client)
    ctl("snapshot", "save", tmp_path / "etcd.db", node=old)
    cluster = make_cluster(1, start=False, tls="0")
    restore(cluster.one, tmp_path / "etcd.db", "--keep-revisions")
    new = cluster.start().one
    command = ("migrate", f"--from={old.endpoint}")
    trial = ("migrate", "trial", f"--from={old.endpoint}")

    for _ in range(2):
        process = subprocess.Popen(
            [*DIE_WITH_PARENT, paths.KEYWAYCTL, f"--endpoints={new.endpoint}", *trial], stdout=subprocess.PIPE
        )
        assert b"Caught up at revision" in process.stdout.readline()
        old.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=77, TTL=6))
        old.client.KV.Put(rpc.PutRequest(key=b"short", value=b"v", lease=77))
        for number in range(100):
            old.client.put(b"m/%d" % number, b"1")
        wait_until("the lease has run out", lambda: not old.client.get(b"short").kvs)
        wait_until("it follows", lambda: new.client.revision() == old.client.revision())
        process.kill()
        process.wait()
        old.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"k/", range_end=b"k0"))
    assert "both clusters are the same" in ctl(*command, "--finish", node=new)

    assert everything(new.client) == everything(old.client)
    new.client.put(b"mine", b"1")
    assert "put mine (1 bytes)" in ctl(*command, "--finish", node=new, code=1)


def test_a_revision_that_ends_many_scattered_keys_does_not_stop_the_migration(make_cluster, need, label, tmp_path):
    """None of these fits into one transaction key by key."""
    need(peers.etcd)
    old = make_cluster(1, of="etcd", name=f"{label}-etcd", tls="0").one
    client = old.client
    new, _ = follow(old, make_cluster, tmp_path)

    def txn(*ops):
        return rpc.TxnRequest(success=ops)

    def put(key, lease=0):
        return rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=b"v", lease=lease))

    def delete(key, end):
        return rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=key, range_end=end))

    for lease in (71, 72):
        client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=lease, TTL=3600))
    for number in range(300):
        client.KV.Txn(txn(put(b"s/%03d/a" % number, 71), put(b"s/%03d/b" % number), put(b"t/%03d" % number, 72)))
    client.Lease.LeaseRevoke(rpc.LeaseRevokeRequest(ID=71))
    client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"t/", range_end=b"t0"))  # Its lease lives on, and is used.
    client.KV.Put(rpc.PutRequest(key=b"t", value=b"v", lease=72))
    for name in (b"a", b"b", b"c", b"d", b"e"):
        client.KV.Txn(txn(*(put(b"%s/%03d" % (name, number)) for number in range(60))))
    client.KV.Txn(txn(delete(b"d/", b"d0"), delete(b"a/", b"b/03"), delete(b"b/04", b"b0"), delete(b"c/", b"e0"), put(b"b/035")))
    client.KV.Txn(txn(delete(b"s/0", b"s/0z"), delete(b"s/10", b"s/3"), put(b"s/0~")))  # A new key between two ranges.

    said = ctl("migrate", f"--from={old.endpoint}", "--finish", node=new)

    assert "both clusters are the same" in said
    assert everything(new.client) == everything(client)
    assert hash_at(new, client.revision()) == hash_at(old, client.revision())
    assert list(new.client.Lease.LeaseTimeToLive(rpc.LeaseTimeToLiveRequest(ID=72, keys=True)).keys) == [b"t"]


def test_leases_outlive_an_etcd_that_is_away_during_the_migration(make_cluster, need, label, tmp_path):
    """Hung, which is worse than gone: it takes connections, and answers nothing."""
    need(peers.etcd)
    old = make_cluster(1, of="etcd", name=f"{label}-etcd", tls="0").one
    old.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=77, TTL=9))
    new, start = follow(old, make_cluster, tmp_path)
    migration = start()
    old.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=78, TTL=9))
    old.client.KV.Put(rpc.PutRequest(key=b"short", value=b"v", lease=78))
    wait_until("it follows", lambda: new.client.get(b"short").kvs)

    old.pause()
    time.sleep(12)
    assert new.client.get(b"short").kvs
    old.resume()

    wait_until("the lease runs out there", lambda: not old.client.get(b"short").kvs)
    wait_until("it follows", lambda: new.client.revision() == old.client.revision())
    migration.kill()
    assert "both clusters are the same" in ctl("migrate", f"--from={old.endpoint}", "--finish", node=new)


# A lease of ten seconds became one of an hour, and --finish called both clusters the same.
def test_a_lease_lives_as_long_though_the_etcd_was_away_when_it_was_asked(make_cluster, label, tmp_path):
    old = FailingProxy(make_cluster(1, name=f"{label}-old", tls="0").one)
    new, start = follow(old, make_cluster, tmp_path)
    migration = start()
    old.failing = {"LeaseTimeToLive"}
    old.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=78, TTL=100))
    old.client.KV.Put(rpc.PutRequest(key=b"leased", value=b"v", lease=78))
    wait_until("the etcd is asked twice", lambda: len(old.failed) > 1)
    assert not new.client.get(b"leased").kvs
    old.failing = set()

    wait_until("it follows", lambda: new.client.get(b"leased").kvs)
    assert new.client.Lease.LeaseTimeToLive(rpc.LeaseTimeToLiveRequest(ID=78)).grantedTTL == 100
    migration.kill()
    migration.wait()
    finish = ("migrate", f"--from={old.endpoint}", "--finish")
    assert "both clusters are the same" in ctl(*finish, node=new)
    for client, ttl in ((old.client, 50), (new.client, 3600)):
        client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=79, TTL=ttl))
    assert "has a TTL of 50 s in the source and 3600 s in the new cluster" in ctl(*finish, node=new, code=1)
    old.server.stop(None)


def test_a_rewrite_does_not_copy_all_before_it_finds_the_target_unusable(make_cluster, tmp_path):
    node = make_cluster(1, storage="lmdb", tls="0").one
    node.client.put(b"k", b"v")
    node.stop()
    real, link, lost, mounted = (tmp_path / name for name in ("real", "link", "lost", "mounted"))
    real.mkdir()
    mounted.mkdir()
    link.symlink_to(real)
    lost.symlink_to(tmp_path / "none")

    def rewrite(to, *before):
        command = [paths.KEYWAYCTL, "store", "rewrite", "--from-plugin=storage-lmdb", f"--from=dir={node.data_dir}/storage",
                   "--to-plugin=storage-lmdb", f"--to=dir={to}"]  # fmt: skip
        return subprocess.run([*before, *command], capture_output=True, text=True, timeout=60)

    assert "a link whose target does not exist" in rewrite(lost).stderr
    assert rewrite(link).returncode == 0 and link.is_symlink() and any(real.iterdir())
    for kind in ("-t tmpfs none", f"--bind {mounted}"):
        inside = ["unshare", "--map-root-user", "--mount", "sh", "-c", f'mount {kind} {mounted} && exec "$@"', "sh"]
        if subprocess.run([*inside, "true"], capture_output=True).returncode != 0:
            pytest.skip("nothing can be mounted here")
        assert rewrite(mounted, *inside).returncode == 0
    assert {path.name for path in tmp_path.iterdir()} == {"real", "link", "lost", "mounted"}


@pytest.fixture
def silent_member():
    """Answers pings and says how it is, but sends nothing of a snapshot."""
    over = threading.Event()

    def snapshot(request, context):
        over.wait()
        yield rpc.SnapshotResponse()

    handlers = {
        "Status": grpc.unary_unary_rpc_method_handler(
            lambda request, context: rpc.StatusResponse(), rpc.StatusRequest.FromString, rpc.StatusResponse.SerializeToString
        ),
        "Snapshot": grpc.unary_stream_rpc_method_handler(
            snapshot, rpc.SnapshotRequest.FromString, rpc.SnapshotResponse.SerializeToString
        ),
    }
    server = grpc.server(futures.ThreadPoolExecutor(4))
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("etcdserverpb.Maintenance", handlers)])
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    yield f"127.0.0.1:{port}"
    over.set()
    server.stop(None)


@pytest.mark.slow
def test_saving_does_not_wait_for_ever_for_a_member_that_sends_nothing(make_cluster, silent_member, tmp_path):
    node = make_cluster(1, tls="0").one
    save = ("snapshot", "save", tmp_path / "saved.db", "--allow-stale", "--allow-clear-text")

    assert "no answer within 2" in ctl(f"--endpoints={silent_member}", *save, "--command-timeout=2s", code=1)
    assert not list(tmp_path.iterdir())
    ctl(f"--endpoints={silent_member},{node.endpoint}", *save, "--command-timeout=10s")  # The next one is asked.


def test_a_quiet_connection_is_not_taken_for_a_dead_one(make_cluster):
    """The answer to a ping may be there as soon as that is sent: here always, as whoever sends is held up."""
    if shutil.which("strace") is None:
        pytest.skip("needs strace")
    node = make_cluster(1, tls="0").one
    slowly = ["strace", "-f", "-o", "/dev/null", "-e", "trace=sendto", "-e", "inject=sendto:delay_exit=100000"]
    command = ["timeout", "20", *slowly, paths.KEYWAYCTL, f"--endpoints={node.endpoint}", "watch", "k"]

    done = subprocess.run(command, capture_output=True, timeout=60)

    assert (done.stdout, done.stderr) == (b"", b"")
