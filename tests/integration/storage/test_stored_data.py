# SPDX-License-Identifier: Apache-2.0
"""Data and backups of every earlier format open whole, and those of a newer format are refused by name."""

import hashlib
import json
import re
import struct

import pytest

from harness.client import grpc, rpc
from harness.cluster import wait_until
from harness.ctl import run_keywayctl
from harness.recovery import read_history
from harness.stored_data import (
    FIXTURES,
    hash_contents,
    list_closed_prefixes,
    list_limits,
    list_members,
    open_stored,
    read_record,
    unpack,
)
from harness.versions import FLOOR_VERSION, read_settings, read_versions

DATA_SETS = sorted(f"{path.parent.name}/{path.name.split('.')[0]}" for path in FIXTURES.glob("*/*-*.tar.xz"))
BACKUPS = sorted(f"{path.parent.name}/backups" for path in FIXTURES.glob("*/backups.tar.xz"))


def read_both_outputs(*arguments, code=0):
    done = run_keywayctl(*arguments, code=code)
    return done.stdout + done.stderr


def assert_holds(node, record):
    assert hash_contents(node.client, record["revision"], record["compact_revision"]) == record["sha256"]
    assert list(node.client.Auth.UserList(rpc.AuthUserListRequest()).users) == record["users"]
    assert read_settings(node.endpoint) == record.get("settings", {})
    if "limits" in record:
        assert list_limits(node) == record["limits"]
    if "closed_prefixes" in record:
        assert list_closed_prefixes(node) == record["closed_prefixes"]
        for key in (b"closed/key", b"purged/key"):
            with pytest.raises(grpc.RpcError, match="prefix is closed"):
                node.client.put(key, b"2")
        assert node.client.get(b"reopened/key").kvs[0].value == b"1"
    with pytest.raises(grpc.RpcError, match="has been compacted"):
        node.client.KV.Range(rpc.RangeRequest(key=b"last", revision=record["compact_revision"] - 1))


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return struct.pack("<I", crc ^ 0xFFFFFFFF)


def read_files(directory):
    """The lock files change whenever a directory is opened."""
    files = [
        path for path in directory.rglob("*") if path.is_file() and path.name not in ("LOCK", "lock.mdb")
    ]
    return {path: hashlib.sha256(path.read_bytes()).digest() for path in files}


def test_no_data_set_has_gone_missing():
    assert len(DATA_SETS) == 8 * len(list(FIXTURES.glob("format*"))) >= 16 and BACKUPS


@pytest.mark.parametrize("name", DATA_SETS)
def test_stored_data_opens_with_the_recorded_hash(name, label):
    record = read_record(name)
    # The data sets of a folder hold the same writes. Format 1 has those of format 2, but defined HashKV differently.
    folder = name.partition("/")[0]
    hash_kv = read_record(f"{'format2' if folder == 'format1' else folder}/lmdb-clean-1")["hash_kv"]
    with open_stored(name, label, digest_interval="50ms", metrics=True) as cluster:
        cluster.start()

        for node in cluster:
            assert_holds(node, record)
            assert list_members(node.client) == record["members"]
            assert node.client.hash_kv(record["revision"]).hash == hash_kv
            has_store = " applied=0 " not in node.log()  # A member that is killed early has only a log.
            assert ("store_migration_finished" in node.log()) == (name.startswith("format1/") and has_store)
            if folder not in ("format1", "format2", "format3") and "clean" in name:
                assert "index_checkpoint_loaded" in node.log()
        if "history" in record:
            assert read_history(cluster) == list_recorded_histories(record)
        version = re.search(r"_cluster(\d+)", folder)
        expected_version = max(int(version[1]) if version else 0, FLOOR_VERSION)
        assert read_versions(cluster.endpoints)["cluster_version"] == expected_version
        client = cluster.leader().client
        uncommitted = len(client.get(b"uncommitted").kvs)
        assert uncommitted <= record.get("has_uncommitted_put", 0)
        assert client.put(b"after", b"1").header.revision == record["revision"] + uncommitted + 1
        index = client.status().raftIndex
        wait_until("the members compare their digests", lambda: client.status().raftIndex > index + 3)
        for node in cluster:
            wait_until("a scrub", lambda n=node: n.metric("keyway_scrubs_completed_total") > 0)
            node.client.put(b"after", b"2")
            assert not re.search("state_digests_differ|state_damaged", node.log())
        if "killed" in name:
            starts = [re.search(r"applied=(\d+) .*log_last=(\d+)", node.log()) for node in cluster]
            assert any(int(start[1]) < int(start[2]) for start in starts), "no entry was only in a log"


@pytest.mark.parametrize("storage", ["lmdb", "rocksdb"])
def test_a_store_is_migrated_once(storage, label):
    name = f"format1/{storage}-killed-1"
    with open_stored(name, label) as cluster:
        cluster.start().one.kill()

        node = cluster.start().one

        assert_holds(node, read_record(name))
        assert node.log().count("store_migration_started") == 1


@pytest.mark.parametrize("storage", ["lmdb", "rocksdb"])
def test_recover_and_export_keep_all_of_format_1(storage, label, make_cluster, tmp_path):
    name = f"format1/{storage}-killed-1"
    with open_stored(name, f"{label}-old") as cluster:
        node = cluster.one
        exported = read_both_outputs("export", tmp_path / "full.db", "--data-dir", node.data_dir)
        recovered = read_both_outputs("member", "recover", "--data-dir", node.data_dir, "--yes")

        for said in (exported, recovered):
            assert re.search(r"\b39 keys and \d+ revisions are kept; 0 keys and 0 revisions are lost", said)
        assert_holds(cluster.start().one, read_record(name))
    restored = make_cluster(1, start=False).one
    restored.directory.mkdir()
    read_both_outputs(
        "snapshot", "restore", "--keep-revisions", tmp_path / "full.db", "--config", restored.command()[-1]
    )
    restored.start()
    assert_holds(restored, read_record(name))


@pytest.mark.parametrize("name", BACKUPS)
def test_stored_backups_restore_with_the_recorded_hash(name, make_cluster, tmp_path):
    record = read_record(name)
    unpack(name, tmp_path)
    node = make_cluster(1, start=False).one
    node.directory.mkdir()

    read_both_outputs(
        "snapshot",
        "restore",
        "--keep-revisions",
        tmp_path / "full.db",
        tmp_path / "next.inc",
        "--config",
        node.command()[-1],
    )

    node.start()
    assert_holds(node, record)
    assert node.client.hash_kv(record["revision"]).hash == record["hash_kv"]
    if "history" in record:
        assert read_history(node)[1:] == list_recorded_histories(record)


def list_recorded_histories(record):
    """The records of release 0.8 and earlier have other names for the fields."""
    names = {"id": "history_id", "startedBy": "started_by"}
    names |= {"forkRevision": "fork_revision", "startRevision": "start_revision"}
    return [{names.get(name, name): value for name, value in fork.items()} for fork in record["history"]]


def raise_store_format(node):
    path = node.data_dir / "storage" / "data.mdb"
    old, new = (b"format" + mark + crc32c(mark) for mark in (struct.pack("<I", 6), struct.pack("<I", 77)))
    assert old in path.read_bytes()
    path.write_bytes(path.read_bytes().replace(old, new))


def raise_log_format(node):
    for path in (node.data_dir / "log").glob("*.seg"):
        segment = bytearray(path.read_bytes())
        segment[8:12] = struct.pack("<I", 77)
        segment[12:16] = crc32c(segment[:12] + segment[16:40])
        path.write_bytes(segment)


@pytest.mark.parametrize("raise_format", [raise_store_format, raise_log_format])
def test_a_newer_format_is_refused_by_name_and_left_untouched(raise_format, label, tmp_path):
    with open_stored("format2/lmdb-clean-1", label) as cluster:
        node = cluster.start().one
        node.stop()
        raise_format(node)
        before = read_files(node.data_dir)
        offline = ("--data-dir", node.data_dir, "--accept-data-loss")

        assert node.launch().wait_exit() != 0
        refusals = [
            node.log().splitlines()[-1],
            read_both_outputs("member", "recover", *offline, "--yes", "--force", code=1),
            read_both_outputs("export", tmp_path / "full.db", *offline, code=1),
        ]
        if raise_format is raise_store_format:
            source = ("--from-plugin=storage-lmdb", f"--from=dir={node.data_dir}/storage")
            target = ("--to-plugin=storage-lmdb", f"--to=dir={tmp_path}/copy")
            refusals += [read_both_outputs("store", "rewrite", *source, *target, code=1)]
            refusals += [read_both_outputs("defrag", "--data-dir", node.data_dir, code=1)]

        for refusal in refusals:
            assert "format 77" in refusal and "newer version" in refusal and "damaged" not in refusal
        assert read_files(node.data_dir) == before and not list(tmp_path.iterdir())


def test_a_newer_backup_is_refused_by_name(make_cluster, tmp_path):
    unpack("format2/backups", tmp_path)
    read_both_outputs(
        "snapshot", "save", tmp_path / "marked.db", f"--endpoints={make_cluster(1, tls='0').one.endpoint}"
    )
    changes = [
        ([], "marked.db", b"keywayFormat2", b"keywayFormat7", "has backup format 7"),
        ([], "full.db", b"storageVersion3.7.0", b"storageVersion4.1.0", "has etcd storage version 4.1"),
        (
            ["full.db"],
            "next.inc",
            b"keyway increment 1",
            b"keyway increment 7",
            "has incremental backup format 7",
        ),
    ]
    for bases, name, old, new, refusal in changes:
        content = (tmp_path / name).read_bytes()[:-32]
        assert old in content
        content = content.replace(old, new)
        (tmp_path / "newer").write_bytes(content + hashlib.sha256(content).digest())
        files = [tmp_path / file for file in (*bases, "newer")]

        assert refusal in read_both_outputs(
            "snapshot", "restore", *files, "--data-dir", tmp_path / "data", code=3
        )
        assert refusal in read_both_outputs("snapshot", "status", tmp_path / "newer", code=3)
        assert not (tmp_path / "data").exists()


def test_losing_most_of_the_data_needs_its_own_flag(make_cluster, tmp_path):
    node = make_cluster(1, storage="lmdb", log_options=['segment_bytes = "64KiB"']).one
    for number in range(10):
        node.client.put(b"k%d" % number, b"doomed value" if number < 7 else b"other")
    node.client.hash_kv()  # This waits for the store.
    node.stop()
    store = node.data_dir / "storage" / "data.mdb"
    store.write_bytes(store.read_bytes().replace(b"doomed value", b"DOOMED VALUE"))
    before = store.read_bytes()
    counts = "3 keys and 3 revisions are kept; at least 7 keys and 7 revisions are lost"
    export = ("export", tmp_path / "full.db", "--data-dir", node.data_dir)
    recover = ("member", "recover", "--data-dir", node.data_dir, "--yes", "--force")

    for command in (export, recover):
        refusal = read_both_outputs(*command, code=1)
        assert counts in refusal and "--accept-data-loss" in refusal
    plan = json.loads(read_both_outputs(*recover, "--dry-run", "--accept-data-loss", "-w", "json"))

    assert (plan["keys"], plan["keys_lost"], plan["revisions_lost"], plan["loses_most"]) == (3, 7, 7, True)
    assert store.read_bytes() == before and not list(tmp_path.iterdir())
    for command in (export, recover):
        assert counts in read_both_outputs(*command, "--accept-data-loss")
    node.start()
    assert [pair.key for pair in node.client.prefix(b"k")] == [b"k7", b"k8", b"k9"]
