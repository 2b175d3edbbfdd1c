# SPDX-License-Identifier: Apache-2.0
"""Backups that nodes take by themselves, to a directory and to an S3-compatible bucket."""

import json
import os
import re
import shutil
import subprocess
import time
import types

import pytest

from harness import manual, paths, peers
from harness.backup_schedule import NAME, bucket_section, chain, last_success, list_backups, names_in, section, sort_backups
from harness.backups import everything, restore
from harness.client import rpc
from harness.cluster import free_port, wait_until
from harness.ctl import ctl
from harness.observers import samples_of
from harness.online_restore import start_empty
from harness.proxy import CuttingProxy
from harness.s3 import ACCESS_KEY, BUCKET, SECRET_KEY, ObjectStore, WrongStore

pytestmark = pytest.mark.usefixtures("keyway_only")


@pytest.fixture
def store(need, tmp_path):
    with ObjectStore(need(peers.minio), tmp_path / "store") as started:
        yield started


def names_in_bucket(store):
    listed = ctl("snapshot", "list", f"s3://{BUCKET}/some/folder", "-w", "json", env=store.environment)
    return [each["name"] for each in json.loads(listed)]


@pytest.mark.slow
def test_the_newest_stay_and_one_becomes_a_new_cluster(make_cluster, tmp_path, label):
    to = tmp_path / "backups"
    to.mkdir()
    foreign = "keyway-0123456789abcdef-20200101T000000Z-0123456789abcdef-1.db"
    for name in ("mine.db", foreign):
        (to / name).write_text("not this cluster's")
    node = make_cluster(1, start=False, tls="0", observers=section(to, 'full_every = "3s"', keep=2)).one
    start_empty(node)
    seen = set()

    def has_deleted_some():
        node.client.put(b"k/%d" % len(seen), os.urandom(1000))
        seen.update(list_backups(to))
        return {name[-3:] for name in seen - set(names_in(to))} == {".db", "seg"}

    def has_stopped_with_two_chains():
        """A third chain exists from its start until the oldest has been deleted."""

        def has_two_chains():
            chains = {name.split("-")[2] for name in set(names_in(to)) - {"mine.db", foreign}}
            return len(chains) == 2 and list_backups(to)[-1].endswith(".seg")

        node.client.put(b"k", b"v")
        if not has_two_chains():
            return False
        node.stop()
        if has_two_chains():
            return True
        node.start()
        return False

    wait_until("old ones are deleted", has_deleted_some, interval=0.2)
    wait_until("two chains are left", has_stopped_with_two_chains, interval=0.2)

    kept = list_backups(to)
    assert kept[0].endswith(".db") and sum(name.endswith(".db") for name in kept) == 2
    labels = {path.name for path in to.glob("*.label")}
    assert len(labels) == 2 and set(names_in(to)) == {*kept, *labels, "mine.db", foreign}  # No .part is left either.
    copy = make_cluster(1, start=False, name=f"{label}-copy", tls="0").one
    restore(copy, *[to / name for name in chain(kept)], "--keep-revisions")
    copy.start()
    assert everything(copy.client)[0] == int(NAME.fullmatch(kept[-1])[1])


def test_full_backups_after_compactions_delete_no_earlier_ones(make_cluster, tmp_path):
    to = tmp_path / "backups"
    node = make_cluster(1, tls="0", observers=section(to, 'full_every = "1h"', keep=1)).one
    first = wait_until("the first", lambda: list_backups(to))[0]

    def has_unplanned_full_backups():
        node.client.put(b"k", b"1")
        node.client.put(b"k", b"2")
        node.client.KV.Compact(rpc.CompactionRequest(revision=node.client.revision()))
        return len(list(to.glob("*.db"))) >= 4

    wait_until("four full backups", has_unplanned_full_backups, interval=0.1)
    assert first in list_backups(to)


def test_an_idle_schedule_stays_current_and_reports_the_size_of_its_last_file(make_cluster, tmp_path):
    to = tmp_path / "backups"
    node = make_cluster(1, tls="0", observers=section(to, 'full_every = "1h"')).one
    wait_until("a segment", lambda: list(to.glob("*.seg")))
    written = time.time()
    wait_until("an idle interval", lambda: last_success(node) >= written + 1)
    assert samples_of(node)[("keyway_backup_bytes", frozenset())] > 0


@pytest.mark.slow
def test_a_restart_brings_no_backup_forward_and_loses_none(make_cluster, tmp_path):
    node = make_cluster(1, tls="0", observers=section(tmp_path / "new/folder", every="1h")).one
    to = tmp_path / "new/folder"
    first = wait_until("the first", lambda: last_success(node))
    kept = names_in(to)
    assert [name.rpartition(".")[2] for name in kept] == ["label", "db"]

    node.stop()
    node.start()
    assert wait_until("it has looked what is there", lambda: last_success(node)) == first
    assert names_in(to) == kept

    node.stop()
    an_hour_ago = time.strftime("%Y%m%dT%H%M%S", time.gmtime(first - 3600))
    for name in kept:
        (to / name).rename(to / re.sub(r"\d{8}T\d{6}", an_hour_ago, name))
    node.start()
    wait_until("the one that was missed", lambda: len(list_backups(to)) == 2)


def test_etcd_takes_one_as_its_own(make_cluster, need, tmp_path):
    to = tmp_path / "backups"
    node = make_cluster(1, tls="0", observers=section(to, every="1h")).one
    wait_until("it is there", lambda: last_success(node))
    status = ["snapshot", "status", to / list_backups(to)[0], "-w", "json"]

    told = subprocess.run([need(peers.etcdutl), *status], capture_output=True, check=True, timeout=60)

    assert json.loads(told.stdout) == json.loads(ctl(*status))


def test_one_member_takes_them_and_another_when_it_is_gone(make_cluster, tmp_path):
    to = tmp_path / "shared"
    cluster = make_cluster(3, tls="0", observers=section(to, keep=100))

    def list_writers(names):
        return {int(name.split("-")[4], 16) for name in names}

    wait_until("two backups", lambda: len(list_backups(to)) > 1)
    writers = list_writers(list_backups(to))
    elected = re.findall(r" leader_elected member=(\w+)", "".join(node.log() for node in cluster))
    assert writers <= {int(member, 16) for member in elected}
    leader = cluster.leader()
    lost = cluster.member_id(leader)
    leader.kill()
    earlier = set(list_backups(to))
    wait_until("the next leader's", lambda: list_writers(set(list_backups(to)) - earlier) - {lost})


def test_a_failure_says_why_and_is_made_up_for(make_cluster, tmp_path):
    to = tmp_path / "backups"
    node = make_cluster(1, tls="0", observers=section(to)).one
    wait_until("the first", lambda: last_success(node))

    node.pause()  # It would create the directory again.
    os.waitid(os.P_PID, node.pid, os.WSTOPPED)
    shutil.rmtree(to)
    to.write_text("in the way")
    node.resume()
    wait_until("it fails", lambda: f"{to}: open: Not a directory" in node.log())
    assert samples_of(node)[("keyway_backup_last_failure_timestamp_seconds", frozenset())]
    to.unlink()

    wait_until("it succeeds again", lambda: names_in(to))


@pytest.mark.slow
def test_who_has_put_a_file_in_its_place_reads_no_backup(make_cluster, tmp_path):
    to = tmp_path / "backups"
    node = make_cluster(1, tls="0", observers=section(to)).one
    wait_until("the first", lambda: last_success(node))
    node.stop()
    last = list_backups(to)[-1]
    _, cluster, _, _, member, *_ = last.split("-")
    part = to / f"keyway-{cluster}-19700101T000000Z-{member}-0.db.part"
    part.write_bytes(b"")
    for path, mode in [(part, 0o666), (to, 0o777)]:
        path.chmod(mode)
    if os.geteuid() == 0:
        os.chown(part, 65534, 65534)

    with part.open("rb") as somebodys:
        node.start()
        wait_until("the next one", lambda: list_backups(to)[-1] != last)
        node.stop()
        assert somebodys.read() == b""

    assert to.stat().st_mode & 0o777 == 0o700
    assert {path.stat().st_mode & 0o777 for path in to.iterdir()} == {0o600}


def test_it_never_fills_the_disk(make_cluster, tmp_path):
    to = tmp_path / "small"
    to.mkdir()
    mounted = subprocess.run(["mount", "-t", "tmpfs", "-o", "size=40M", "none", to], capture_output=True)
    if mounted.returncode != 0:
        pytest.skip(f"needs a disk of its own: {mounted.stderr.decode()}")
    try:
        node = make_cluster(1, tls="0", observers=section(to)).one
        for number in range(9):
            node.client.put(b"k/%d" % number, os.urandom(1_000_000))
        wait_until("it refuses", lambda: "free disk space, or choose another directory" in node.log())
        assert shutil.disk_usage(to).free >= 32 << 20
        node.stop()
    finally:
        subprocess.run(["umount", "-l", to], check=True)


def test_a_bucket_keeps_the_newest_and_one_becomes_a_new_cluster(make_cluster, store, label):
    node = make_cluster(1, tls="0", observers=bucket_section(store, 'full_every = "3s"', keep=1)).one
    seen = set()

    def has_deleted_some():
        node.client.put(b"k/%d" % len(seen), os.urandom(1000))
        names = sort_backups(names_in_bucket(store))
        seen.update(names)
        return names and sort_backups(seen)[0] not in names and names[-1].endswith(".seg")

    wait_until("old ones are deleted", has_deleted_some, interval=0.2)
    node.stop()
    assert SECRET_KEY not in node.log()

    kept = sort_backups(names_in_bucket(store))
    copy = make_cluster(1, start=False, name=f"{label}-copy", tls="0").one
    restore(copy, *[f"s3://{BUCKET}/some/folder/{name}" for name in chain(kept)], "--keep-revisions", env=store.environment)
    assert not list(copy.directory.rglob("keyway-backup-*"))
    copy.start()
    assert everything(copy.client)[0] == int(NAME.fullmatch(kept[-1])[1])


def test_a_bucket_that_refuses_says_how_to_mend_it(make_cluster, store):
    node = make_cluster(1, start=False, tls="0", observers=bucket_section(store, secret_key="not-it")).one
    start_empty(node)
    wait_until("it says so", lambda: "check the access key and the secret key" in node.log())
    assert "not-it" not in node.log()
    plugins = ctl("plugin", "list", "--running", "-w", "json", node=node)
    assert ACCESS_KEY in plugins and "not-it" not in plugins

    environment = store.environment
    status = ["snapshot", "status", f"s3://{BUCKET}/none.db"]
    assert "NoSuchKey" in ctl(*status, env=environment, code=3)
    assert "check the access key" in ctl(*status, env={**environment, "AWS_SECRET_ACCESS_KEY": "x"}, code=3)
    assert "create the bucket" in ctl("snapshot", "list", "s3://no-such-bucket", env=environment, code=3)
    store.kill()
    assert "Couldn't connect" in ctl(*status, env={**environment, "AWS_MAX_ATTEMPTS": "1"}, code=3)


# A backup took all of a line that clients needed.
@pytest.mark.slow
def test_an_upload_is_no_faster_than_it_may_be(make_cluster, stopwatch):
    with WrongStore() as store:
        limited = bucket_section(store, "s3_upload_mbit_per_s = 8")
        node = make_cluster(1, tls="0", observers=limited).one
        node.client.put(b"k", os.urandom(1_000_000))
        for command in (("snapshot", "save"), ("export",)):
            target = (f"s3://{BUCKET}/{command[0]}", "--s3-upload-mbit-per-s=8")
            begun = time.monotonic()
            ctl(*command, *target, node=node, env=store.environment)
            assert time.monotonic() - begun > 0.8

        def took():
            return [store.upload_seconds[name] for name, body in list(store.objects.items()) if len(body) > 1_000_000]

        large = re.compile(r"backup_taken .* bytes=\d{7} .*elapsed_ms=(\d+)")
        assert int(wait_until("the node has taken one, too", lambda: large.search(node.log()))[1]) > 800
        node.stop()
        # A busy machine can only lengthen the senders' times, but a receiver that starts late measures less.
        stopwatch.check(min(took()) > 0.8, took())


@pytest.fixture
def large_node(make_cluster):
    """More than goes into one part."""
    node = make_cluster(1, tls="0").one
    for number in range(25):
        node.client.put(b"k/%d" % number, os.urandom(1_000_000))
    return node


def cut_off(store, cuts):
    """A way to the store that breaks off in the middle of a part, so many times; and who takes it."""
    way = types.SimpleNamespace(peer_host="127.0.0.1", peer_listen_port=store.port, peer_port=free_port())
    proxy = CuttingProxy(way, 5_000_000, cuts)
    endpoint = f"http://127.0.0.1:{way.peer_port}"
    return proxy, {**store.environment, "AWS_ENDPOINT_URL": endpoint, "AWS_MAX_ATTEMPTS": "3"}


def test_a_part_that_breaks_off_is_sent_again(large_node, store):
    proxy, environment = cut_off(store, cuts=1)
    target = f"s3://{BUCKET}/some/folder/large.db"

    ctl("snapshot", "save", target, node=large_node, env=environment)

    assert proxy.cut_count == 1
    assert "25 MB" in ctl("snapshot", "status", target, env=store.environment)
    # What was taken of an upload that fails for good is deleted.
    proxy, environment = cut_off(store, cuts=100)
    assert f"s3://{BUCKET} at http" in ctl("snapshot", "save", target + "2", node=large_node, env=environment, code=1)
    assert names_in_bucket(store) == ["large.db"]
    assert not store.unfinished_uploads()


def test_a_server_that_dies_on_the_way_has_nothing_that_looks_complete(large_node, store, tmp_path):
    proxy, environment = cut_off(store, cuts=100)
    command = [paths.KEYWAYCTL, f"--endpoints={large_node.endpoint}", "snapshot", "save", f"s3://{BUCKET}/some/folder/a.db"]
    saving = subprocess.Popen(command, env={**environment, "TMPDIR": str(tmp_path)}, stderr=subprocess.PIPE)
    wait_until("a part that breaks off", lambda: proxy.cut_count, 180)
    store.kill()

    assert saving.wait(60) == 1

    assert b"Error: s3://" in saving.stderr.read()
    assert names_in(tmp_path) == []  # Of files: the store has a directory.
    store.start()
    assert names_in_bucket(store) == []


def test_the_commands_of_the_page_work(make_cluster, store):
    node = make_cluster(1, tls="0").one
    commands = manual.read_commands("docs/operate/object-storage.md")
    script = "\n".join(commands).replace("https://s3.example.org", store.endpoint)
    script = script.replace("=backup ", f"={ACCESS_KEY} ").replace("=...", f"={SECRET_KEY}")
    environment = {**os.environ, "PATH": f"{paths.KEYWAYCTL.parent}:{os.environ['PATH']}",
                   "ETCDCTL_ENDPOINTS": node.endpoint}  # fmt: skip

    done = subprocess.run(["bash", "-euc", script], env=environment, capture_output=True, text=True, timeout=60)

    assert done.returncode == 0 and "│ full.db │" in done.stdout, done.stdout + done.stderr
    assert "manual (1 backup)" in done.stdout.splitlines()[-2]
