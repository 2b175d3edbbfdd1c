# SPDX-License-Identifier: Apache-2.0
"""By default, a restore reuses no revision, gives all members one result, and leaves a cluster that takes writes."""

import json
import os
import shutil

import grpc
import pytest

from harness import paths
from harness.backups import restore
from harness.client import rpc
from harness.cluster import wait_until
from harness.continuous_backup import make_section, wait_until_saved
from harness.ctl import ctl, run_keywayctl
from harness.encryption import read_files

pytestmark = pytest.mark.usefixtures("keyway_only")

BUMP = 1_000_000_000
BAD_INPUT, BAD_ARGUMENTS = 3, 128


@pytest.fixture
def make_nodes(make_cluster, label):
    def make(name, size=1, **options):
        cluster = make_cluster(size, name=f"{label}-{name}", start=False, tls="0", encryption="0", **options)
        for node in cluster:
            node.state = "existing" if size > 1 else node.state
        return cluster

    return make


@pytest.fixture
def backup(make_nodes, tmp_path):
    """A file that ends at revision 3."""
    source = make_nodes("source").one.start()
    source.client.put(b"key", b"first")
    source.client.put(b"key", b"good")
    ctl("snapshot", "save", tmp_path / "full.db", node=source)
    source.stop()
    return tmp_path / "full.db"


def restore_as_json(node, *arguments):
    return json.loads(restore(node, *arguments, "-w", "json"))


def link_etcdutl(directory):
    (directory / "etcdutl").symlink_to(paths.KEYWAYCTL)
    return directory / "etcdutl"


def test_a_client_from_before_the_restore_notices_it(make_nodes, tmp_path):
    node = make_nodes("a", observers=make_section(tmp_path / "backups")).one.start()
    good = node.client.put(b"key", b"good").header.revision
    seen = node.client.put(b"key", b"mistake").header.revision
    wait_until_saved(node)
    node.stop()

    restore(node, tmp_path / "backups", "--replace", f"--revision={good}")

    assert node.start().client.put(b"key", b"later").header.revision > BUMP
    guard = rpc.Compare(key=b"key", target=rpc.Compare.MOD, mod_revision=seen)
    assert not node.client.KV.Txn(rpc.TxnRequest(compare=[guard])).succeeded
    assert "compacted" in ctl("watch", "key", f"--rev={seen + 1}", node=node, code=5)


def test_only_a_flag_or_a_command_of_etcd_keeps_the_revisions(make_nodes, backup, tmp_path):
    ways = {
        "flag": lambda node: restore(node, backup, "--keep-revisions"),
        "etcdutl": lambda node: restore(node, backup, program=link_etcdutl(tmp_path)),
        "import": lambda node: restore(node, backup, command=("import",)),
    }
    for name, run in ways.items():
        node = make_nodes(name).one
        run(node)
        reply = node.start().client.KV.Range(rpc.RangeRequest(key=b"key", revision=2))
        assert (reply.header.revision, reply.kvs[0].value) == (3, b"first"), name

    node = make_nodes("bumped").one
    for flags in (
        ["--bump-revision=0"],
        ["--mark-compacted=false"],
        ["--keep-revisions", "--bump-revision=5"],
    ):
        assert "--keep-revisions" in restore(node, backup, *flags, code=BAD_ARGUMENTS)
    assert restore_as_json(node, backup, "--dry-run")["revision"] == 3
    result = restore_as_json(node, backup, "--bump-revision=5")
    assert (result["source_revision"], result["revision"]) == (3, 8)
    with pytest.raises(grpc.RpcError, match="compacted"):
        node.start().client.KV.Range(rpc.RangeRequest(key=b"key", revision=3))


@pytest.mark.parametrize("way", ["by_hand", "restore_from"])
def test_a_second_restore_of_one_file_starts_above_the_first_without_any_trace_of_it(make_nodes, backup, way):
    node = make_nodes("a").one
    if way == "restore_from":
        node.state, node.cluster_options = "auto", [f'restore_from = ["{backup}"]']
    seen = BUMP
    for _ in range(2):
        shutil.rmtree(node.data_dir, ignore_errors=True)
        if way == "by_hand":
            restore(node, backup)
        assert node.start().client.revision() > seen
        seen = node.client.put(b"key", b"later").header.revision
        node.stop()


def test_a_repeated_restore_is_refused_although_a_crash_hid_the_last_writes(make_nodes, backup):
    cluster = make_nodes("three", 3)
    assert all("--bump-revision=" in restore(node, backup) for node in cluster)
    node = cluster.start().nodes["a"]
    assert node.stop() == 0  # Its record of revisions ends at the bump.
    cluster.nodes["b"].client.put(b"key", b"later")

    assert f"reached revision {BUMP + 3}" in restore(node, backup, "--replace", code=1)


def test_members_agree_and_refuse_to_repeat_their_revisions(make_nodes, backup):
    cluster = make_nodes("three", 3)
    results = [restore_as_json(node, backup) for node in cluster]
    assert results == [results[0]] * 3 and results[0]["revision"] == BUMP + 3
    node = cluster.start().nodes["a"]
    node.client.put(b"key", b"later")
    for member in cluster:
        member.stop()
    before = read_files(node.data_dir)

    refusal = restore(node, backup, "--replace", code=1)

    assert f"reached revision {BUMP + 4}" in refusal and f"--bump-revision={3 * BUMP} " in refusal
    assert read_files(node.data_dir) == before
    assert (
        restore_as_json(node, backup, "--replace", f"--bump-revision={3 * BUMP}")["revision"] == 3 * BUMP + 3
    )


def test_members_refuse_a_restore_that_could_differ_between_them(make_nodes, backup, tmp_path):
    folder = tmp_path / "backups"
    cluster = make_nodes("three", 3, observers=make_section(folder))
    first, second, late = cluster
    assert "Give every member --time 2" in restore(first, tmp_path, "--time=0s", code=BAD_ARGUMENTS)
    folder.write_text("not a directory")
    assert "Make that destination readable" in restore(first, backup, code=BAD_INPUT)
    folder.unlink()
    for node in (first, second):
        restore(node, backup)
        node.launch()
    wait_until("a write", lambda: first.client.put(b"key", b"later"))
    wait_until("a backup", lambda: list(folder.glob("*.db")) and list(folder.glob("*.label")))

    for source in (backup, folder):
        assert "start this member with an empty data directory" in restore(late, source, code=BAD_INPUT)


def make_large_backup(node, file, names):
    for name in names:
        node.client.put(name, os.urandom(1_000_000))
    ctl("snapshot", "save", file, node=node)
    return file


def limit_quota(node):
    config = node.config
    node.config = lambda: config() + '\n[limits]\nquota_bytes = "16MiB"\n'
    return node


def test_a_restore_that_exceeds_the_quota_changes_nothing(make_nodes, tmp_path):
    source = make_nodes("source").one.start()
    file = make_large_backup(source, tmp_path / "large.db", [b"/blue/%d" % number for number in range(24)])
    target = limit_quota(make_nodes("target").one).start()
    target.client.put(b"old", b"data")
    target.stop()
    before = read_files(target.data_dir)

    for flags in (["--replace"], ["--prefix=/blue/", "--writers-stopped", f"--data-dir={tmp_path}/part"]):
        refusal = restore(target, file, *flags, code=1)
        assert "takes 24 MB, and the quota is 17 MB" in refusal and "quota_bytes" in refusal
    assert read_files(target.data_dir) == before and not list(tmp_path.glob("part/**/*.mdb"))

    words = ("snapshot", "restore", file, "--config", target.config_path)
    assert "NOSPACE" in run_keywayctl(*words, "--dry-run").stderr
    assert "NOSPACE" in run_keywayctl(*words, "--replace", "--skip-quota-check").stderr
    done = run_keywayctl(*words, f"--data-dir={tmp_path}/etcd", program=link_etcdutl(tmp_path))
    assert "NOSPACE" in done.stderr

    # A setting in the backup overrides the file, in both directions.
    ctl("settings", "set", "limits.quota_bytes", "1GiB", node=source)
    ctl("snapshot", "save", file, node=source)
    restore(target, file, "--replace")
    target.start().client.put(b"new", b"value")
    ctl("settings", "set", "limits.quota_bytes", "20MiB", "--yes", node=source)
    ctl("snapshot", "save", file, node=source)
    assert "as a cluster setting" in restore(make_nodes("roomy").one, file, code=1)


def test_history_that_the_restore_compacts_does_not_count_against_the_quota(make_nodes, tmp_path):
    file = make_large_backup(make_nodes("source").one.start(), tmp_path / "large.db", [b"key"] * 24)
    target = limit_quota(make_nodes("target").one)

    assert "NOSPACE" in restore(target, file, "--keep-revisions", code=1)
    restore(target, file)

    target.start().client.put(b"new", b"value")
    target.wait_for_log("finished scheduled compaction")
    target.client.put(b"new", b"value")
    assert ctl("alarm", "list", node=target) == ""
