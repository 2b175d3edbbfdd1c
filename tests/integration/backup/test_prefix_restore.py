# SPDX-License-Identifier: Apache-2.0
"""`snapshot restore --prefix` creates a separate cluster with a part of the keys."""

import json
import pathlib
import re
from collections.abc import Callable
from typing import Any

import pytest

from harness import peers
from harness.backups import everything, restore
from harness.client import grpc, rpc
from harness.cluster import wait_until
from harness.continuous_backup import IntermittentStore
from harness.ctl import ctl, run_ctl, run_keywayctl

pytestmark = pytest.mark.usefixtures("keyway_only")

Factory = Callable[..., Any]
PODS, BUMP, LEASE, OTHER_LEASE = "/pods/", 1_000_000_000, 71, 72
COPY, STOPPED = f"--prefix={PODS}", "--writers-stopped"
BAD_INPUT, BAD_ARGUMENTS = 3, 128


def fill(node: Any) -> list[Any]:
    """Returns the pods."""
    client = node.client
    for lease, key in ((LEASE, b"/pods/leased"), (OTHER_LEASE, b"/podsets/leased")):
        client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=lease, TTL=3600))
        client.KV.Put(rpc.PutRequest(key=key, value=b"v", lease=lease))
    for key in (b"/pods/a", b"/nodes/a", b"/pods/deleted", b"/pods/a"):
        client.put(key, b"value of " + key)
    client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"/pods/deleted"))
    return list(client.prefix(PODS.encode()))


def save(node: Any, file: pathlib.Path, *flags: object) -> pathlib.Path:
    ctl("snapshot", "save", file, *flags, node=node)
    return file


def make_backup_section(folder: pathlib.Path) -> list[str]:
    return ["[backup]", f'to = "{folder}"', "continuous = true", 'upload_every = "100ms"']


def read_cluster_id(output: str) -> str:
    return str(re.findall(r"Cluster ID: (\w+)", output)[0])


def preview(*words: object) -> Any:
    """Returns the result of a dry run, or None if the backup is refused."""
    done = run_keywayctl("snapshot", "restore", *words, COPY, "--dry-run", "-w", "json", code=None)
    assert done.returncode in (0, BAD_INPUT), done.stderr
    return json.loads(done.stdout) if done.returncode == 0 else None


@pytest.fixture
def make_target(make_cluster: Factory, label: str) -> Factory:
    def make(size: int = 1, name: str = "target", **options: Any) -> Any:
        return make_cluster(size, start=False, name=f"{label}-{name}", tls="0", **options)

    return make


@pytest.fixture
def source(make_cluster: Factory) -> Any:
    return make_cluster(1, tls="0", encryption="0").one


@pytest.mark.slow
def test_a_restore_prints_the_longest_ttl_of_its_own_leases(
    source: Any, make_target: Factory, tmp_path: pathlib.Path
) -> None:
    source.client.put(b"/pods/a", b"v")
    assert "TTL" not in restore(make_target(name="plain").one, save(source, tmp_path / "plain.db"))
    for ttl_s, key in ((300, b"/pods/lock"), (200, b"/pods/other"), (900, b"/nodes/lock")):
        lease = source.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=ttl_s)).ID
        source.client.KV.Put(rpc.PutRequest(key=key, lease=lease))
    file = save(source, tmp_path / "leased.db")

    assert preview(file, STOPPED)["longest_lease_ttl_s"] == 300
    output = restore(make_target(name="part").one, file, COPY, STOPPED)
    assert re.search(r"Longest lease TTL: 300 s.* the lock of a stopped owner.*\n.*lease revoke", output)
    whole = make_target(name="whole").one
    for flags in (["--dry-run"], []):
        assert re.search(r"Longest lease TTL: 900 s.* cannot be renewed", restore(whole, file, *flags))


def test_three_members_get_the_closed_prefix_from_an_increment_without_a_new_revision(
    source: Any, make_target: Factory, tmp_path: pathlib.Path
) -> None:
    pods, revision = fill(source), source.client.revision()
    full = save(source, tmp_path / "full.db")
    ctl("prefix", "close", PODS, node=source)
    increment = save(source, tmp_path / "last.inc", "--base", full)
    target = make_target(3)
    for node in target:
        node.state = "existing"

    assert "is not closed" in restore(target.nodes["a"], full, COPY, code=BAD_INPUT)
    assert preview(tmp_path)["proven_complete"]
    outputs = [restore(node, full, increment, COPY) for node in target]

    assert len(set(map(read_cluster_id, outputs))) == 1
    assert ctl("prefix", "checksum", PODS, node=source).strip() in outputs[0].splitlines()
    assert f'Complete: "{PODS}" was closed at revision {revision}.' in outputs[0]
    client = target.start().leader().client
    assert everything(client) == (revision + BUMP, pods)
    assert [lease.ID for lease in client.Lease.LeaseLeases(rpc.LeaseLeasesRequest()).leases] == [LEASE]
    with pytest.raises(grpc.RpcError, match="compacted"):
        everything(client, revision + BUMP - 1)
    header, source_header = client.put(b"/pods/new", b"v").header, source.client.status().header
    assert header.cluster_id != source_header.cluster_id and header.member_id != source_header.member_id
    target.hashes_agree()


@pytest.mark.slow
def test_a_purge_needs_a_current_copy(source: Any, make_target: Factory, tmp_path: pathlib.Path) -> None:
    def purge(target: Any, prefix: str = PODS, code: int = 1) -> str:
        done = run_ctl(source, "prefix", "purge", prefix, "--yes", f"--target={target.endpoint}", code=code)
        return str(done.stdout + done.stderr)

    def copy(name: str, *flags: str) -> Any:
        target = make_target(name=name, encryption="0").one
        restore(target, save(source, tmp_path / f"{name}.db"), *flags)
        return target.start()

    def use(target: Any, folder: bytes = b"/pods/") -> None:
        target.client.put(folder + b"a", b"changed")
        deleted = target.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=folder + b"leased"))
        ctl("compaction", deleted.header.revision, node=target)

    fill(source)
    for key in (b"/pods/only/a", b"/pods/z"):
        source.client.put(key, b"v")
    ctl("prefix", "close", PODS, node=source)
    outdated = copy("outdated", COPY)
    ctl("prefix", "reopen", PODS, "--yes", node=source)
    source.client.put(b"/pods/a", b"late")
    source.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"/pods/z"))
    unproven = copy("unproven", "--prefix=/podsets/", STOPPED)
    ctl("prefix", "close", PODS, "/podsets/", node=source)
    partial, current = copy("partial", "--prefix=/pods/only/"), copy("current", COPY)

    assert "--no-copy" in run_ctl(source, "prefix", "purge", PODS, "--yes", code=BAD_ARGUMENTS).stderr
    assert "closed at --target too" in purge(source)
    assert "has no key under it" in purge(unproven)
    assert "such as /pods/a (2 in all)" in purge(partial)
    assert "has outdated ones, such as /pods/a (2 in all)" in purge(outdated)
    use(outdated)
    assert "(3 in all)" in purge(outdated)
    current.kill()
    assert "cannot read from the target" in purge(current, code=2)
    assert f"{PODS}, closed" in ctl("prefix", "list", "-w", "simple", node=source)

    use(current.start())
    assert "1 unchanged, 1 changed there since, and 1 deleted there since" in purge(current, code=0)
    unproven.client.put(b"/podsets/leased", b"changed")
    assert "Purged 1 key" in purge(unproven, "/podsets/", code=0)


def test_a_snapshot_of_etcd_needs_the_statement_and_a_copy_can_be_split_again(
    make_cluster: Factory, make_target: Factory, need: Factory, tmp_path: pathlib.Path
) -> None:
    need(peers.etcd)
    etcd = make_cluster(
        1, of="etcd", tls="0", etcd_flags=["--heartbeat-interval=10", "--election-timeout=100"]
    ).one
    pods, revision = fill(etcd), etcd.client.revision()
    snapshot = save(etcd, tmp_path / "etcd.db")
    first, second = make_target(encryption="0").one, make_target(name="second").one

    refusal = restore(first, snapshot, COPY, code=BAD_INPUT)
    assert STOPPED in refusal and "prefix close" not in refusal
    output = restore(first, snapshot, COPY, STOPPED)

    assert "Not verified" in output and ctl("prefix", "checksum", PODS, node=etcd).strip() in output
    assert everything(first.start().client) == (revision + BUMP, pods)
    restore(second, save(first, tmp_path / "first.db"), COPY, STOPPED)
    assert everything(second.start().client) == (revision + 2 * BUMP, pods)


def test_an_encrypted_copy_keeps_users_and_the_rules_that_concern_it(
    make_cluster: Factory, make_target: Factory, tmp_path: pathlib.Path
) -> None:
    source = make_cluster(1, tls="0", encryption="1", observers=make_backup_section(tmp_path / "backups")).one
    key_file = source.cluster.master_key_file
    pods = fill(source)
    for words in (
        "settings set limits.txn_ops_max 7",
        "settings set backup.keep 30",
        f"prefix close {PODS}",
        "user add root:secret",
        "user grant-role root root",
        "auth enable",
    ):
        ctl(*words.split(), node=source)
    backup = save(source, tmp_path / "full.db", "--user=root:secret", f"--encryption-key-file={key_file}")
    target = make_target().one
    target.encryption = [f'key_file = "{key_file}"']

    output = restore(target, backup, COPY)

    assert re.search(r'Kept: .*authentication \(on\), setting "limits.txn_ops_max"\n', output)
    assert re.search(r'Dropped: .*setting "backup.keep", closed prefix "/pods/"\n', output)
    target.launch()
    read = ("get", "", "--prefix", "--keys-only")
    keys = wait_until("a read", lambda: run_ctl(target, *read, "--user=root:secret", code=None).stdout)
    assert keys.split() == [pod.key.decode() for pod in pods]
    assert "user name is empty" in ctl(*read, node=target, code=1)
    settings = ctl("settings", "list", "--user=root:secret", node=target)
    assert "limits.txn_ops_max" in settings and "backup.keep" not in settings


def test_other_prefixes_or_backups_give_another_cluster(source: Any, tmp_path: pathlib.Path) -> None:
    fill(source)
    first = save(source, tmp_path / "first.db")
    source.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=73, TTL=3600))
    second = save(source, tmp_path / "second.db")
    inputs = [
        (first, COPY, "--prefix=/nodes/", STOPPED),
        (first, "--prefix=/nodes/", COPY, STOPPED),
        (second, COPY, "--prefix=/nodes/", STOPPED),
        (first, COPY, STOPPED),
        (first, f"--bump-revision={BUMP}", "--mark-compacted"),
    ]

    ids = [
        read_cluster_id(ctl("snapshot", "restore", *words, f"--data-dir={tmp_path}/data-{number}"))
        for number, words in enumerate(inputs)
    ]

    assert ids[0] == ids[1] and len(set(ids)) == 4


def test_settings_that_were_copied_from_the_source_are_refused(
    source: Any, make_target: Factory, tmp_path: pathlib.Path
) -> None:
    fill(source)
    words = (save(source, tmp_path / "full.db"), COPY, STOPPED)
    for flag, text in (
        ("--replace", "empty directory"),
        ("--bump-revision=1000", "at least"),
        ("--prefix=/a", "end"),
    ):
        assert text in restore(source, *words, flag, code=BAD_ARGUMENTS)
    assert "needs --prefix" in restore(source, words[0], STOPPED, code=BAD_ARGUMENTS)
    assert "belongs to the source's member" in restore(source, *words, "--dry-run", code=BAD_INPUT)
    assert "another process uses this directory" in restore(source, *words, code=1)
    (tmp_path / "manual").mkdir()
    save(source, tmp_path / "manual/other.db")
    targets = {
        "backups of the source": make_target(
            name="manual", observers=make_backup_section(tmp_path / "manual")
        ).one,
        "its own folder": make_target(name="folder", observers=make_backup_section(tmp_path)).one,
        "restore_from": make_target(name="auto", cluster_options=[f'restore_from = ["{words[0]}"]']).one,
    }
    targets["restore_from"].state = "auto"

    for text, target in targets.items():
        for flags in ([], ["--dry-run"]):
            assert text in restore(target, *words, *flags, code=BAD_INPUT)
        assert not target.data_dir.exists()


def test_the_copy_never_writes_into_the_backup_folder_of_the_source(
    make_cluster: Factory, make_target: Factory, tmp_path: pathlib.Path
) -> None:
    folder, own_folder = tmp_path / "backups", tmp_path / "own"
    source = make_cluster(1, tls="0", encryption="0", observers=make_backup_section(folder)).one
    pods = fill(source)
    backup = save(source, tmp_path / "full.db")
    wait_until(
        "the upload", lambda: source.metric("keyway_backup_saved_revision") >= source.client.revision()
    )
    source.stop()
    files = set(folder.iterdir())
    target = make_target(encryption="0", observers=make_backup_section(folder))

    for origin in (backup, folder):
        assert "holds backups of the source" in restore(target.one, origin, COPY, STOPPED, code=BAD_INPUT)
    target.options["observers"] = []
    restore(target.one, folder, COPY, STOPPED)
    target.options["observers"] = make_backup_section(folder)
    target.one.start().wait_for_log("from which this one was copied")

    assert set(folder.iterdir()) == files
    target.one.stop()
    target.options["observers"] = make_backup_section(own_folder)
    target.one.start()
    wait_until("the copy's backup", lambda: target.one.metric("keyway_backup_saved_revision") > BUMP)
    assert json.loads(ctl("snapshot", "restore", own_folder, "--dry-run", "-w", "json"))["keys"] == len(pods)
    assert {file.suffix for file in own_folder.iterdir()} >= {".label"}
    assert all(f"-{0:016x}-0-" in file.name for file in own_folder.glob("*.label")), "it names no parent"


def test_mistakes_around_the_flag_are_explained(
    source: Any, make_target: Factory, tmp_path: pathlib.Path
) -> None:
    fill(source)
    ctl("prefix", "close", PODS, node=source)
    folder = tmp_path / "both"
    folder.mkdir()
    backup, target = save(source, folder / "source.db"), make_target(encryption="0").one

    assert "repeat --prefix" in restore(target, backup, COPY, "/nodes/", code=BAD_ARGUMENTS)
    assert "restore with --prefix instead" in run_keywayctl("snapshot", "restore", backup, "--dry-run").stderr
    restore(target, backup, COPY)
    assert "Without --prefix, you can" in restore(target, backup, COPY, code=1)

    save(target.start(), folder / "target.db")
    choice = run_keywayctl("snapshot", "restore", folder, "--dry-run", code=BAD_INPUT).stderr
    (history,) = re.findall(r"likely choice is (--history=\w+)", choice)
    assert (
        json.loads(ctl("snapshot", "restore", folder, history, "--dry-run", "-w", "json"))["revision"] < BUMP
    )


def test_a_continuous_backup_proves_only_the_last_closing(
    make_cluster: Factory, make_target: Factory, tmp_path: pathlib.Path
) -> None:
    folder = tmp_path / "backups"
    source = make_cluster(1, tls="0", encryption="0", observers=make_backup_section(folder)).one
    fill(source)
    first_revision = source.client.revision()
    wait_until("the upload", lambda: source.metric("keyway_backup_saved_revision") >= first_revision)
    assert preview(folder) is None
    ctl("prefix", "close", PODS, node=source)
    first = wait_until("the upload of the rule", lambda: preview(folder))
    assert preview(folder, f"--revision={first_revision}")["checksum"] == first["checksum"]
    targets = [make_target(name=name).one for name in ("newest", "by-time")]
    output = restore(targets[0], folder, COPY)
    same_time = re.findall(r"Restore with (--time \S+)", output)[0].split()
    source.client.put(b"/nodes/later", b"v")
    assert read_cluster_id(output) == read_cluster_id(
        restore(targets[0], folder, COPY, *same_time, f"--data-dir={tmp_path}/second")
    )

    ctl("prefix", "reopen", PODS, "--yes", node=source)
    revision = source.client.put(b"/pods/late", b"v").header.revision
    pods = list(source.client.prefix(PODS.encode()))
    ctl("prefix", "close", PODS, node=source)
    wait_until("the second closing", lambda: (preview(folder) or first)["keys"] == len(pods))
    assert preview(folder, f"--revision={first_revision}") is None and preview(folder, *same_time) is None

    ctl("prefix", "purge", PODS, "--no-copy", "--yes", node=source)
    wait_until("the upload of the purge", lambda: preview(folder) is None)
    assert "was purged" in restore(targets[1], folder, COPY, STOPPED, code=BAD_INPUT)
    assert "Complete" in restore(targets[1], folder, COPY, f"--revision={revision}")
    assert everything(targets[1].start().client) == (revision + BUMP, pods)


def test_a_copy_from_an_encrypted_bucket_leaves_the_bucket_unchanged(
    make_cluster: Factory, make_target: Factory
) -> None:
    with IntermittentStore() as store:
        source = make_cluster(1, tls="0", encryption="1", observers=store.make_backup_section()).one
        wait_until("the first upload", lambda: source.metric("keyway_backup_saved_revision"))
        pods = fill(source)
        ctl("prefix", "close", PODS, node=source)
        revision = source.client.put(b"/nodes/later", b"v").header.revision
        wait_until("the upload", lambda: source.metric("keyway_backup_saved_revision") >= revision)
        source.stop()
        objects = dict(store.objects)
        target = make_target(observers=store.make_backup_section())
        target.one.encryption = source.encryption

        assert "its own folder" in restore(target.one, store.url, COPY, env=store.environment, code=BAD_INPUT)
        target.options["observers"] = []
        assert "Complete" in restore(target.one, store.url, COPY, env=store.environment)

        assert store.objects == objects
    assert everything(target.start().one.client) == (revision + BUMP, pods)
    history = json.loads(ctl("cluster", "history", "-w", "json", node=target.one))
    assert json.dumps(history).count("fork_revision") == 1, history


def test_damage_in_a_large_full_backup_fails_the_increment_and_the_copy(
    source: Any, make_target: Factory, tmp_path: pathlib.Path
) -> None:
    """The checksum of such a file is computed while the command goes on."""
    fill(source)
    for number in range(34):
        source.client.put(b"/large/%d" % number, b"x" * 1_000_000)
    full = save(source, tmp_path / "full.db")
    increment = save(source, tmp_path / "last.inc", "--base", full)
    # No record changes, so only the checksum can show it.
    full.write_bytes(full.read_bytes().replace(b'"peerURLs"', b'"peerURLz"'))
    target = make_target().one

    assert "is damaged" in ctl(
        "snapshot", "save", tmp_path / "new.inc", "--base", full, node=source, code=BAD_INPUT
    )
    assert "is damaged" in restore(target, full, increment, COPY, STOPPED, code=BAD_INPUT)
    assert not list(tmp_path.glob("new.inc*")) and not list(target.data_dir.rglob("*.mdb"))
