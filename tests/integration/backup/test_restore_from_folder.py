# SPDX-License-Identifier: Apache-2.0
"""snapshot restore, list and verify on a folder of continuous, scheduled or manual backups."""

import dataclasses
import json
import os
import pathlib
import re
import shutil
import subprocess
import tempfile
import time

import pytest

from harness import paths
from harness.backups import everything, restore
from harness.client import rpc
from harness.cluster import Cluster, wait_until
from harness.continuous_backup import IntermittentStore
from harness.ctl import ctl, run_ctl
from harness.online_restore import start_empty

pytestmark = pytest.mark.usefixtures("keyway_only")

TWO_MEMBERS = ["--name=a", "--initial-cluster=a=http://127.0.0.1:1,b=http://127.0.0.1:2"]

LEASE = 77


@dataclasses.dataclass
class Mark:
    time: str  # For --time.
    state: tuple  # The revision and all keys.


@dataclasses.dataclass
class Recording:
    folder: pathlib.Path
    marks: dict[str, Mark]


def make_section(folder):
    return ["[backup]", f'to = "{folder}"', "continuous = true", 'upload_every = "100ms"']


def take_mark(node):
    state = everything(node.client)
    time.sleep(
        0.005
    )  # Times have a resolution of one millisecond, so a mark needs a distance from all writes.
    mark = Mark(f"@{time.time():.6f}", state)
    time.sleep(0.005)
    return mark


def list_ranges(folder, **options):
    return json.loads(ctl("snapshot", "list", folder, "--ranges", "-w", "json", **options))


def list_segments(folder):
    return sorted(folder.glob("*.seg"), key=lambda file: int(file.name.split("-")[3]))


def wait_until_saved(node):
    revision = node.client.revision()
    wait_until("the upload", lambda: node.metric("keyway_backup_saved_revision") >= revision)


def preview(folder, *flags, **options):
    return json.loads(ctl("snapshot", "restore", folder, "--dry-run", "-w", "json", *flags, **options))


def record_history(node):
    client, marks = node.client, {}
    client.put(b"old", b"unchanged")
    wait_until_saved(node)
    client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=LEASE, TTL=3600))
    client.Auth.UserAdd(rpc.AuthUserAddRequest(name="alice", password="secret"))
    client.KV.Put(rpc.PutRequest(key=b"app/leased", value=b"1", lease=LEASE))
    for number in range(4):
        client.put(b"app/counter", b"%d" % number)
        client.put(b"app/%d" % number, b"value")
        wait_until_saved(node)
    marks["before"] = take_mark(node)
    client.put(b"app/last", b"shares an upload with the deletion")
    marks["just before"] = take_mark(node)
    client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"app/", range_end=b"app0"))
    client.Lease.LeaseRevoke(rpc.LeaseRevokeRequest(ID=LEASE))
    client.Auth.UserDelete(rpc.AuthUserDeleteRequest(name="alice"))
    client.put(b"new", b"1")
    client.KV.Compact(rpc.CompactionRequest(revision=client.revision()))
    client.put(b"new", b"2")
    wait_until_saved(node)
    marks["end"] = take_mark(node)
    return marks


@pytest.fixture(scope="module")
def recording(tmp_path_factory):
    folder = tmp_path_factory.mktemp("recording") / "backups"
    with Cluster("keyway", 1, f"restore-recording-{paths.WORKER}", tls="0", encryption="0") as cluster:
        cluster.start().one.client.put(b"base", b"in the full backup")
        cluster.one.stop()
        cluster.options["observers"] = make_section(folder)
        # A write during the full backup could share its time, which would make that time ambiguous.
        wait_until_saved(cluster.start().one)
        marks = record_history(cluster.one)
        cluster.one.stop()
    return Recording(folder, marks)


@pytest.fixture
def folder(recording, tmp_path):
    return pathlib.Path(shutil.copytree(recording.folder, tmp_path / "copy"))


def start_restored(make_cluster, name, *arguments, **options):
    cluster = make_cluster(1, start=False, name=name, tls="0", **options)
    restore(cluster.one, *arguments, "--keep-revisions")
    return cluster.start().one


@pytest.mark.parametrize("name", ["just before", "end"])
def test_a_restore_has_the_keys_leases_and_users_of_its_time(recording, make_cluster, label, name):
    mark, is_end = recording.marks[name], name == "end"
    node = start_restored(make_cluster, label, recording.folder, *([] if is_end else ["--time", mark.time]))

    assert everything(node.client) == mark.state
    assert list(node.client.Auth.UserList(rpc.AuthUserListRequest()).users) == ([] if is_end else ["alice"])
    lease = node.client.Lease.LeaseTimeToLive(rpc.LeaseTimeToLiveRequest(ID=LEASE))
    assert lease.grantedTTL == (0 if is_end else 3600)


def test_a_dry_run_shows_the_result_and_writes_nothing(recording, tmp_path):
    revision, pairs = recording.marks["before"].state
    for target in (f"--time={recording.marks['before'].time}", f"--revision={revision}"):
        shown = preview(recording.folder, target, cwd=tmp_path)
        assert (shown["revision"], shown["keys"], shown["users"]) == (revision, len(pairs), 1)
    assert preview(recording.folder, "--time=0s", cwd=tmp_path)["revision"] == recording.marks["end"].state[0]
    assert not list(tmp_path.iterdir())


def test_list_and_verify_show_the_same_range(recording):
    (listed,) = list_ranges(recording.folder)
    assert (listed["kind"], listed["toRevision"]) == ("continuous", recording.marks["end"].state[0])
    assert json.loads(ctl("snapshot", "verify", recording.folder, "-w", "json")) == [listed]
    assert listed["to"] in ctl("snapshot", "list", recording.folder)
    assert len(json.loads(ctl("snapshot", "list", recording.folder, "-w", "json"))) == 1
    for end in ("from", "to"):
        assert preview(recording.folder, "--time", listed[end])["revision"] == listed[f"{end}Revision"]


@pytest.mark.parametrize(
    ("flags", "code", "text"),
    [
        (["--time=30d"], 3, "The first restorable time is"),
        (["--time=2999-01-01"], 3, "is in the future"),
        (["--revision=1000"], 3, "the last restorable time is"),
        (["--cluster-id=abc"], 3, "has no backup of cluster abc"),
        (["--time="], 128, "not a valid time"),
        (["--time=1s", "--revision=2"], 128, "cannot be combined"),
    ],
)
def test_a_state_that_no_backup_has_is_refused(recording, tmp_path, flags, code, text):
    assert text in ctl("snapshot", "restore", recording.folder, *flags, code=code, cwd=tmp_path)
    assert not list(tmp_path.iterdir())


def flip_byte(file):
    content = bytearray(file.read_bytes())
    content[len(content) // 2] ^= 1
    file.write_bytes(content)


DAMAGES = {
    "missing": pathlib.Path.unlink,
    "truncated": lambda file: os.truncate(file, file.stat().st_size // 2),
    "flipped": flip_byte,
    "foreign": lambda file: file.write_bytes(os.urandom(file.stat().st_size)),
}


def check_refusal(folder, tmp_path):
    """Returns the revision at the time that the error names, after checking that this time can be restored."""
    error = ctl("snapshot", "restore", folder, "--data-dir", tmp_path / "data", code=3)
    named = re.search(r"last restorable time is (\S+Z)", error)[1]
    assert not (tmp_path / "data").exists()
    assert named in ctl("snapshot", "verify", folder, code=3)
    return preview(folder, "--time", named)["revision"]


@pytest.mark.parametrize("damage", DAMAGES)
def test_a_damaged_segment_is_an_error_that_names_the_last_restorable_time(folder, tmp_path, damage):
    segments = list_segments(folder)
    DAMAGES[damage](segments[-2])
    assert check_refusal(folder, tmp_path) == int(segments[-3].name.split("-")[-3])


@pytest.mark.parametrize("damage", DAMAGES)
def test_nothing_is_restorable_without_the_full_backup(folder, tmp_path, damage):
    DAMAGES[damage](next(folder.glob("*.db")))
    for command in (["restore", "--data-dir", tmp_path / "data"], ["verify"]):
        assert "No earlier time is restorable" in ctl("snapshot", *command, folder, code=3)


def test_histories_before_and_after_a_restore_stay_apart(recording, folder, make_cluster, label):
    before, end = recording.marks["before"], recording.marks["end"]
    node = start_restored(
        make_cluster, label, folder, "--time", before.time, encryption="0", observers=make_section(folder)
    )
    node.client.put(b"second history", b"1")
    wait_until_saved(node)
    revision, pairs = everything(node.client)
    node.stop()

    old, new = list_ranges(folder)
    assert revision < end.state[0]
    newest = preview(folder)
    assert (newest["revision"], newest["keys"], newest["source_cluster_id"]) == (
        revision,
        len(pairs),
        new["cluster_id"],
    )
    assert (newest["source_history_id"], new["parent_history_id"]) == (new["history_id"], old["history_id"])
    for flag in (f"--time={end.time}", f"--cluster-id={old['cluster_id']}", f"--history={old['history_id']}"):
        shown = preview(folder, flag)
        assert (shown["revision"], shown["keys"]) == (end.state[0], len(end.state[1]))


def test_a_rewind_takes_no_writes_that_the_parent_made_after_the_fork(recording, make_cluster, label):
    before = recording.marks["before"]
    node = start_restored(make_cluster, label, recording.folder, "--time", before.time, encryption="0")
    node.client.put(b"app/own", b"wanted")
    mark = take_mark(node)
    run_ctl(node, "compaction", "--physical", node.client.put(b"app/own", b"bad").header.revision)
    rewind = ("rewind", "app/", "--from", recording.folder, "--dry-run", "--time")

    assert f"to revision {before.state[0]} " in run_ctl(node, *rewind, before.time).stdout
    assert "add --history" in run_ctl(node, *rewind, mark.time, code=1).stderr


@pytest.mark.slow
@pytest.mark.parametrize("has_labels", [True, False])
def test_restore_from_refuses_to_choose_between_two_clusters(
    recording, folder, make_cluster, label, has_labels
):
    stranger = make_cluster(
        1, start=False, name=f"{label}-other", tls="0", encryption="0", observers=make_section(folder)
    ).one
    start_empty(stranger)
    stranger.client.put(b"owner", b"stranger")
    wait_until_saved(stranger)
    stranger.stop()
    if not has_labels:  # Release 0.4 wrote none.
        for file in folder.glob("*.label"):
            file.unlink()
    own, other = (each["history_id"] for each in list_ranges(folder))
    node = make_cluster(1, start=False, tls="0").one
    node.state, source = "auto", f'restore_from = ["{folder}"]'

    node.cluster_options = [source]
    assert node.launch().wait_exit(60) != 0
    assert f"history {own}" in node.log() and f"history {other}" in node.log()

    node.cluster_options = [source, f'restore_flags = ["--history={own}", "--keep-revisions"]']
    node.start()
    assert everything(node.client) == recording.marks["end"].state


def test_a_full_backup_and_its_segments_can_be_named(recording, tmp_path):
    base = next(recording.folder.glob("*.db"))
    segments = list_segments(recording.folder)
    status = json.loads(ctl("snapshot", "status", segments[1], "-w", "json"))

    assert status["after"] == int(segments[0].name.split("-")[-3])
    assert preview(base, *segments[:2])["revision"] == status["revision"]
    assert "does not follow" in ctl("snapshot", "restore", base, segments[1], code=3, cwd=tmp_path)


@pytest.mark.slow
def test_chains_of_different_members_give_one_cluster_id(make_cluster, tmp_path):
    folder = tmp_path / "all"
    cluster = make_cluster(3, tls="0", encryption="0", observers=[*make_section(folder), 'members = "all"'])
    cluster.one.client.put(b"k", b"v")
    for node in cluster.nodes.values():
        wait_until_saved(node)
    ids = set()
    for chain in {file.name.split("-")[2] for file in folder.glob("*.db")}:
        (tmp_path / chain).mkdir()
        for file in folder.glob(f"*-{chain}-*"):
            shutil.copy(file, tmp_path / chain)
        flags = [*TWO_MEMBERS, "--data-dir", tmp_path / f"{chain}.data", "-w", "json"]
        ids.add(json.loads(ctl("snapshot", "restore", tmp_path / chain, *flags))["cluster_id"])

    assert len(list(tmp_path.glob("*.data"))) == 3 and len(ids) == 1


def test_members_get_one_cluster_id_only_for_the_same_time(recording, tmp_path):
    def restore_id(directory, name):
        flags = ["--time", recording.marks[name].time, "--data-dir", tmp_path / directory, "-w", "json"]
        return json.loads(ctl("snapshot", "restore", recording.folder, *TWO_MEMBERS, *flags))["cluster_id"]

    assert restore_id("a", "before") == restore_id("b", "before") != restore_id("c", "just before")


@pytest.mark.slow
def test_restore_from_takes_a_folder_and_a_time_but_no_dry_run(recording, make_cluster):
    mark = recording.marks["just before"]
    node = make_cluster(1, start=False, tls="0").one
    node.state = "auto"
    source = f'restore_from = ["{recording.folder}"]'
    node.cluster_options = [source, 'restore_flags = ["--dry-run"]']
    assert node.launch().wait_exit(60) != 0
    assert "restore_flags has --dry-run" in node.log()

    node.cluster_options = [source, f'restore_flags = ["--time={mark.time}", "--keep-revisions"]']
    node.start()
    assert everything(node.client) == mark.state


@pytest.mark.slow
def test_an_encrypted_backup_in_a_bucket_needs_its_key(make_cluster, label):
    with IntermittentStore() as store:
        cluster = make_cluster(1, tls="0", encryption="1", observers=store.make_backup_section())
        marks = record_history(cluster.one)
        cluster.one.stop()
        for command in (["verify"], ["restore", "--dry-run"]):
            error = ctl("snapshot", *command, store.url, code=3, env=store.environment)
            assert "--encryption-key-file" in error and "restorable" not in error
        ctl("snapshot", "verify", store.url, "--config", cluster.one.config_path, env=store.environment)

        restored = make_cluster(1, start=False, name=f"{label}-new", tls="0")
        restored.one.encryption = cluster.one.encryption
        restore(restored.one, store.url, "--keep-revisions", env=store.environment)
    assert everything(restored.start().one.client) == marks["end"].state


def test_an_archived_file_is_not_reported_as_lost(recording):
    class ArchivingStore(IntermittentStore):
        suffix = ""

        def handle(self, request, name, body):
            if request.path.endswith(self.suffix):
                return request.answer(403, b"<Error><Code>InvalidObjectState</Code></Error>")
            return super().handle(request, name, body)

    with ArchivingStore() as store:
        for file in recording.folder.iterdir():
            store.objects[f"continuous/{file.name}"] = file.read_bytes()
        for store.suffix in (".db", ".seg"):
            error = ctl("snapshot", "restore", f"{store.url}/", "--dry-run", code=3, env=store.environment)
            assert f"{store.suffix}: " in error and "archive" in error and "accept the loss" not in error


def find_indispensable_chain(folder):
    """Returns the ID of a chain that has a revision which its two neighbors lack, or None."""
    bases = sorted((file.name.split("-") for file in folder.glob("*.db")), key=lambda fields: fields[3])
    for earlier, middle, later in zip(bases, bases[1:], bases[2:], strict=False):
        end = max(int(file.name.split("-")[-3]) for file in folder.glob(f"*-{earlier[2]}-*.seg"))
        if end + 1 < int(later[-2]):
            return middle[2]
    return None


@pytest.mark.slow
def test_times_are_restorable_across_full_backups_until_one_is_lost(make_cluster, tmp_path):
    folder, marks = tmp_path / "chains", []
    node = make_cluster(1, tls="0", observers=[*make_section(folder), 'every = "1s"', 'retention = "1h"']).one
    wait_until_saved(node)

    def write_and_count():
        node.client.put(b"k", b"v")
        marks.append(take_mark(node))
        return len(list(folder.glob("*.db"))) >= 4 and find_indispensable_chain(folder)

    chain = wait_until("four full backups", write_and_count, interval=0.15)
    write_and_count()
    wait_until_saved(node)
    node.stop()
    flags = ["--config", node.config_path]

    assert len(json.loads(ctl("snapshot", "verify", folder, "-w", "json", *flags))) == 1
    for mark in marks:
        assert preview(folder, "--time", mark.time, *flags)["revision"] == mark.state[0]

    for file in folder.glob(f"*-{chain}-*"):
        file.unlink()
    early, late = list_ranges(folder)
    lost = next(mark for mark in marks if early["toRevision"] < mark.state[0] < late["fromRevision"])
    error = ctl("snapshot", "restore", folder, "--dry-run", "--time", lost.time, *flags, code=3)
    assert f"last restorable time is {early['to']}" in error
    assert preview(folder, *flags)["revision"] == marks[-1].state[0]


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can restore for another user")
def test_root_restores_a_private_folder_for_another_user(recording):
    with tempfile.TemporaryDirectory() as parent:
        os.chmod(parent, 0o755)
        data_dir = pathlib.Path(parent, "data")
        data_dir.mkdir()
        os.chown(data_dir, 65534, 65534)
        assert recording.folder.stat().st_mode & 0o077 == 0
        ctl("snapshot", "restore", recording.folder, "--data-dir", data_dir)
        assert {path.stat().st_uid for path in data_dir.rglob("*")} == {65534}


def test_old_scheduled_backups_are_found_and_a_broken_chain_is_refused(make_cluster, tmp_path):
    node, folder, base = make_cluster(1, tls="0", encryption="0").one, tmp_path / "scheduled", []
    folder.mkdir()
    for second in range(4):
        node.client.put(b"k", b"v")
        header = node.client.put(b"k", b"v").header
        name = f"keyway-{header.cluster_id:016x}-20260101T00000{second}Z-{header.member_id:016x}-{header.revision}"
        path = folder / (name + (".inc" if base else ".db"))
        ctl("snapshot", "save", path, *base, node=node)
        base = ["--base", path]
    files = json.loads(ctl("snapshot", "list", folder, "-w", "json"))

    assert preview(folder)["revision"] == files[-1]["revision"]
    assert preview(folder, f"--time=@{files[1]['begun']}.5")["revision"] == files[1]["revision"]
    assert preview(folder, f"--revision={files[1]['revision'] + 1}")["revision"] == files[1]["revision"] + 1
    for name, damage in DAMAGES.items():
        copy = shutil.copytree(folder, tmp_path / name)
        damage(copy / files[2]["name"])
        assert check_refusal(copy, tmp_path) == files[1]["revision"], name


def test_the_newest_manual_backup_is_found_even_after_copying(make_cluster, tmp_path):
    node, folder = make_cluster(1, tls="0", encryption="0").one, tmp_path / "manual"
    folder.mkdir()
    assert "has no backup" in ctl("snapshot", "restore", folder, "--dry-run", code=3)
    for number, (name, *flags) in enumerate((["z.db"], ["a.db"], ["b.inc", "--base", folder / "a.db"])):
        node.client.put(b"k", b"v")
        ctl("snapshot", "save", folder / name, *flags, node=node)
        os.utime(folder / name, (1000 + number, 1000 + number))

    assert preview(folder)["revision"] == 4
    assert preview(folder, "--time=@1001")["revision"] == 3
    assert "needs one folder" in ctl(
        "snapshot", "restore", folder / "a.db", "--time=1s", code=3, cwd=tmp_path
    )
    assert "revision 4" in ctl("snapshot", "verify", folder / "a.db", folder / "b.inc")
    os.utime(folder / "z.db", (2000, 2000))
    assert preview(folder)["revision"] == 4
    os.utime(folder / "z.db", (1000, 1000))
    flip_byte(folder / "b.inc")
    assert check_refusal(folder, tmp_path) == 3


def test_a_time_after_the_end_of_the_backup_gives_a_warning(recording):
    command = [paths.KEYWAYCTL, "snapshot", "restore", recording.folder, "--dry-run", "--time=0s"]
    assert "the backup ends at" in subprocess.run(command, capture_output=True, text=True, check=True).stderr
