# SPDX-License-Identifier: Apache-2.0
"""`keywayctl member recover`, step by step as docs/operate/offline-recovery.md has it."""

import json
import os
import pty
import re
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import paths
from harness.client import grpc, rpc
from harness.cluster import wait_settled, wait_until
from harness.ctl import ctl
from harness.doctor import wait_for_doctor
from harness.loadgen import Writers, under_way, verify
from harness.log_damage import damage_entry
from harness.recovery import RULED_OUT, join, recover

pytestmark = pytest.mark.usefixtures("keyway_only")


def watch(node, revision):
    """The first answer to a watch from this revision that has events, or ends it."""
    create = rpc.WatchCreateRequest(key=b"\0", range_end=b"\0", start_revision=revision)
    stream = node.client.Watch.Watch(iter([rpc.WatchRequest(create_request=create)]), timeout=20)
    return next(reply for reply in stream if reply.events or reply.canceled)


@pytest.mark.parametrize("storage", ["lmdb", "rocksdb"])
@pytest.mark.slow
def test_two_of_three_members_are_lost_and_the_third_begins_anew(make_cluster, storage):
    cluster = make_cluster(3, storage=storage)
    last = cluster.followers()[0]
    others = [node for node in cluster if node is not last]
    lease = last.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=600)).ID
    last.client.KV.Put(rpc.PutRequest(key=b"leased", value=b"1", lease=lease))
    # What is acknowledged by this member, it has.
    writers = Writers([last], "lost")
    under_way(last)
    for node in others:
        node.kill()
    acknowledged = writers.stop()
    old_members = {cluster.member_id(last)}
    last.kill()

    told = recover(last)
    assert told["revision"] >= max(acknowledged.values())
    assert told["next_revision"] > told["revision"] + 10**9
    assert any("acknowledged without it" in note for note in told["notes"])
    last.start()

    verify(last.client.prefix(b"lost/"), acknowledged)
    assert last.client.Lease.LeaseTimeToLive(rpc.LeaseTimeToLiveRequest(ID=lease, keys=True)).keys == [b"leased"]
    assert cluster.member_id(last) not in old_members
    assert last.client.put(b"after", b"1").header.revision == told["next_revision"]
    # Whoever watched the old cluster has to read anew; it may have seen more.
    reply = watch(last, told["revision"] + 5)
    assert reply.canceled and reply.compact_revision == told["next_revision"] - 1

    # An old member that comes back with its old data stays a stranger.
    others[0].launch()
    wait_until("it is turned away", lambda: "connection_rejected" in last.log())
    with pytest.raises(grpc.RpcError):
        others[0].client.put(b"split", b"brain", timeout=2)
    for node in others:
        join(cluster, node, last)
    assert len(last.client.Cluster.MemberList(rpc.MemberListRequest()).members) == 3
    cluster.hashes_agree()
    for node in cluster:
        verify(node.client.prefix(b"lost/"), acknowledged)
        node.client.put(b"from/" + node.name.encode(), b"1")
    last.kill()  # A majority of the new ones.
    others[0].client.put(b"without", b"the first", timeout=10)


@pytest.mark.slow
def test_a_member_with_an_older_log_is_not_the_one_to_recover(make_cluster):
    """Of two members: it said that recovering it goes on with what it has, and that was 19 of 20 acknowledged keys."""
    cluster = make_cluster(2)
    other, old = cluster.leader_first()
    old.stop()
    shutil.copytree(old.data_dir / "log", old.directory / "old-log")
    old.start()
    for number in range(20):
        other.client.put(b"k%d" % number, b"1")
    old.stop()
    shutil.rmtree(old.data_dir / "log")
    shutil.copytree(old.directory / "old-log", old.data_dir / "log")

    old.launch()

    assert old.wait_exit() != 0
    assert "run `keywayctl member recover` on one of them, never on this one" in old.log()
    refusal = ctl("member", "recover", "--data-dir", old.data_dir, "--yes", code=1)
    assert "Recover one of the others" in refusal and "--force" in refusal


def test_a_member_is_not_recovered_beside_a_majority_that_serves(make_cluster):
    """It began a second cluster, and what clients wrote there the first one never got; doctor was content."""
    cluster = make_cluster(3)
    lonely = cluster.followers()[0]
    others = [node for node in cluster if node is not lonely]
    lonely.kill()
    wait_settled(others)

    refusal = ctl("member", "recover", "--data-dir", lonely.data_dir, "--yes", "--command-timeout=60s", code=1)

    assert f"{others[0].client_url} serves clients" in refusal and "replace it instead" in refusal
    recover(lonely, "--force")
    lonely.start()
    first_line = wait_for_doctor(cluster, "cluster is split: ").splitlines()[0]
    assert first_line.startswith("cluster is split: ") and f": {lonely.client_url}" in first_line


@pytest.mark.slow
def test_a_member_that_runs_but_asks_for_a_certificate_is_not_taken_for_gone(make_cluster):
    cluster = make_cluster(3, tls="1")
    lonely = cluster.followers()[0]
    lonely.kill()
    cluster.leader().wait_settled()
    command = ("member", "recover", "--data-dir", lonely.data_dir, "--yes", "--command-timeout=60s")

    assert "a member runs at https://" in ctl(*command, code=1)
    files = cluster.client_files
    certificates = (f"--cacert={files.ca}", f"--cert={files.own.cert}", f"--key={files.own.key}")
    assert "serves clients" in ctl(*command, *certificates, code=1)


@pytest.mark.slow
def test_of_several_members_the_latest_entry_counts_and_not_the_revision(make_cluster):
    """A leader that was cut off had the highest revision, of writes that nobody was told of; with it, all
    that the others had acknowledged since was thrown away."""
    cluster = make_cluster(3, election_ms=5000, encryption="0")  # The leader takes writes until its next quorum check.
    leader, *others = cluster.leader_first()
    for node in others:
        node.kill()
    with ThreadPoolExecutor(50) as clients:  # Nobody looks at their errors: each has one.
        for number in range(50):
            clients.submit(leader.client.put, b"never%d" % number, b"1")
        log = leader.data_dir / "log"
        wait_until("it has logged some", lambda: sum(file.read_bytes().count(b"never") for file in log.glob("log-*.seg")) > 2)
        leader.kill()
    cluster.options["election_ms"] = 1000
    for node in others:
        node.launch()
    others[0].wait_settled()
    others[0].client.put(b"acknowledged", b"1")
    for node in others:
        node.kill()

    directories = [f"--data-dir={node.data_dir}" for node in cluster]
    told = json.loads(ctl("member", "recover", "--dry-run", "-w", "json", *directories))["members"]

    revisions = {one["name"]: one["revision"] for one in told}
    assert revisions[leader.name] > max(revisions[node.name] for node in others)
    assert [one["name"] for one in told if one["is_latest"]] != [leader.name]
    said = ctl("member", "recover", "--dry-run", *directories)
    latest = next(node for node in others if f"Recover {node.data_dir}:" in said)
    exported = ctl("export", latest.directory / "full.db", "--data-dir", latest.data_dir)
    for one in (exported, ctl("member", "recover", "--dry-run", "--data-dir", latest.data_dir)):
        assert re.search(r"last entry: term \d+, index \d+", one)[0] in said


def test_a_single_node_changes_its_url_and_goes_on(make_cluster):
    """Nothing can be missing, so clients notice nothing: revisions and watches go on."""
    node = make_cluster(1).one
    revision = node.client.put(b"k", b"1").header.revision
    node.kill()
    told = recover(node, "--peer-urls", "http://127.0.0.1:7")
    assert (told["revision"], told["next_revision"]) == (revision, revision + 1)
    assert told["peer_urls"] == ["http://127.0.0.1:7"] and told["notes"] == []
    node.start()
    assert node.client.put(b"k", b"2").header.revision == revision + 1
    assert watch(node, revision + 1).events[0].kv.value == b"2"
    members = node.client.Cluster.MemberList(rpc.MemberListRequest()).members
    assert [list(member.peerURLs) for member in members] == [["http://127.0.0.1:7"]]


def test_a_store_in_another_place_is_found_by_the_configuration(make_cluster):
    cluster = make_cluster(1, start=False)
    node = cluster.one
    node.storage_options = [f'dir = "{node.directory}/elsewhere"']
    cluster.start()
    node.client.put(b"k", b"1")
    node.kill()
    assert "--config FILE" in ctl("member", "recover", "--data-dir", node.data_dir, code=1)
    assert "holds revision 2: 1 keys" in ctl("member", "recover", "--config", node.config_path, "--yes")
    node.start()
    assert node.client.get(b"k").kvs[0].value == b"1"


def test_recovery_needs_no_certificates(make_cluster):
    """They may be lost with the machine."""
    node = make_cluster(1).one
    node.client.put(b"k", b"1")
    node.kill()
    with open(node.config_path, "a") as config:
        config.write('[[auth]]\nplugin = "auth-mtls"\ncert_file = "gone"\nkey_file = "gone"\nca_file = "gone"\n')
    assert "holds revision 2: 1 keys" in ctl("member", "recover", "--config", node.config_path, "--yes")


@pytest.mark.slow
def test_a_removed_member_can_be_recovered_if_its_url_is_named(make_cluster):
    cluster = make_cluster(3)
    removed, other = cluster.followers()
    removed.client.put(b"k", b"1")
    ctl("member", "remove", f"{cluster.member_id(removed):x}", node=other)
    assert removed.wait_exit() == RULED_OUT
    removed.launch()  # Nor does another start change it.
    assert removed.wait_exit() == RULED_OUT
    other.client.put(b"later", b"1")
    assert "name one" in ctl("member", "recover", "--data-dir", removed.data_dir, code=1)
    told = recover(removed, "--peer-urls", removed.peer_url, "--force")
    assert any("was removed" in note for note in told["notes"])
    removed.start()
    assert removed.client.get(b"k").kvs and not removed.client.get(b"later").kvs


@pytest.mark.slow
def test_of_two_members_the_one_that_was_set_back_is_not_recovered(make_cluster):
    """It recommended that itself, and what had been acknowledged since was lost."""
    cluster = make_cluster(2)
    other, old = cluster.leader_first()
    copy = old.data_dir.with_name("copy")
    old.stop()
    shutil.copytree(old.data_dir, copy)
    old.start()
    for number in range(50):
        other.client.put(b"k%d" % number, b"1")
    old.kill()
    shutil.rmtree(old.data_dir)
    copy.rename(old.data_dir)
    old.launch()
    assert old.wait_exit() == RULED_OUT
    assert "run `keywayctl member recover` on one of them, never on this one" in old.log()
    refusal = ctl("member", "recover", "--data-dir", old.data_dir, "--yes", code=1)
    assert "this member has fenced itself" in refusal and "--force" in refusal

    other.kill()
    recover(other)
    other.start()
    assert len(other.client.prefix(b"k")) == 50
    join(cluster, old, other)
    assert len(old.client.prefix(b"k")) == 50


def test_a_lost_store_comes_back_from_a_whole_log(make_cluster):
    node = make_cluster(1).one
    node.client.put(b"k", b"1")
    node.kill()
    shutil.rmtree(node.data_dir / "storage")
    node.launch()
    assert node.wait_exit() == 1
    assert "the store was lost" in node.log()
    recover(node)
    node.start()
    assert node.client.get(b"k").kvs[0].value == b"1"


def test_on_a_terminal_it_asks_first(make_cluster):
    node = make_cluster(1).one
    node.kill()
    for answer, code in ((b"no\n", 1), (b"yes\n", 0)):
        master, terminal = pty.openpty()
        process = subprocess.Popen(
            [paths.KEYWAYCTL, "member", "recover", "--data-dir", node.data_dir],
            stdin=terminal, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
        )  # fmt: skip
        os.write(master, answer)
        said, asked = process.communicate(timeout=30)
        os.close(master)
        os.close(terminal)
        assert process.returncode == code and b"Type yes to do this" in asked, said + asked
    assert "keywayctl member promote ID" in said.decode()


def test_only_a_yes_is_a_yes_without_a_terminal(make_cluster):
    """`echo no | keywayctl member recover` did it, and so did </dev/null."""
    node = make_cluster(1).one
    node.kill()
    before = recover(node, "--dry-run")
    command = [paths.KEYWAYCTL, "member", "recover", "--data-dir", node.data_dir]
    for answer in ("no\n", ""):
        done = subprocess.run(command, input=answer, capture_output=True, text=True, timeout=30)
        assert done.returncode == 1 and "nothing was changed" in done.stderr, answer + done.stdout + done.stderr
    assert recover(node, "--dry-run")["old_member_id"] == before["old_member_id"]
    done = subprocess.run(command, input="yes\n", capture_output=True, text=True, timeout=30)
    assert done.returncode == 0, done.stderr
    assert recover(node, "--dry-run")["old_member_id"] != before["old_member_id"]


def test_what_root_does_to_a_stopped_node_keeps_it_startable(make_cluster):
    """The node has a user of its own. Root's dry run, recovery and rewrite left files that it could not open."""
    if os.geteuid() != 0:
        pytest.skip("only root can act as somebody else")
    user = 65534
    node = make_cluster(1, start=False, storage="lmdb", log_options=['segment_bytes = "1MiB"']).one
    node.wrapper = ["setpriv", f"--reuid={user}", f"--regid={user}", "--clear-groups", "--pdeathsig=KILL"]
    node.data_dir.mkdir(parents=True)
    node.write_certificates()
    for path in (node.data_dir, *node.tls_dir.rglob("*"), node.tls_dir):
        if path.exists():
            os.chown(path, user, user)

    def all_is_its_own():
        assert {path.stat().st_uid for path in node.data_dir.rglob("*")} == {user}
        node.start()
        assert node.client.get(b"k").kvs[0].value == b"1"
        node.kill()

    node.start()
    node.client.put(b"k", b"1")
    node.kill()
    recover(node, "--dry-run")
    all_is_its_own()
    new = node.data_dir / "storage-rocksdb"
    done = subprocess.run(
        [paths.KEYWAYCTL, "store", "rewrite", "--from-plugin=storage-lmdb", f"--from=dir={node.data_dir}/storage",
         "--to-plugin=storage-rocksdb", f"--to=dir={new}"], capture_output=True, text=True, timeout=30,
    )  # fmt: skip
    # RocksDB looks for a file that a new store does not have; that was told as an error.
    assert (done.returncode, done.stderr) == (0, "")
    node.storage, node.storage_options = "rocksdb", [f'dir = "{new}"']
    all_is_its_own()
    ctl("member", "recover", "--config", node.config_path, "--yes")
    all_is_its_own()


def test_what_cannot_be_recovered_is_refused_by_name(make_cluster, tmp_path):
    node = make_cluster(1).one
    assert "stop the member first" in ctl("member", "recover", "--data-dir", node.data_dir, code=1)
    assert "holds no store" in ctl("member", "recover", "--data-dir", tmp_path, code=1)
    assert "No such file" in ctl("member", "recover", "--data-dir", tmp_path / "none", code=1)
    assert "--data-dir or --config" in ctl("member", "recover", code=128)
    assert node.client.put(b"k", b"1")


def test_a_damaged_log_costs_what_was_damaged_only(make_cluster):
    """A single node refuses to start then, and says so; recovered, it has all up to the damage."""
    node = make_cluster(1).one
    store, earlier = node.data_dir / "storage", node.directory / "earlier"
    node.stop()
    shutil.copytree(store, earlier)
    node.start()
    keys = [b"log/%02d" % number for number in range(20)]
    for key in keys:
        node.client.put(key, b"1")
    node.kill()
    shutil.rmtree(store)  # Only the log has the writes, as if the engine had not flushed them yet.
    earlier.rename(store)
    damage_entry(node, recent=True)

    assert node.launch().wait_exit() != 0
    assert "keywayctl member recover" in node.log()
    told = recover(node)
    assert any("log is damaged" in note for note in told["notes"])
    node.start()
    assert [pair.key for pair in node.client.prefix(b"log/")] == keys[:-3]
    assert re.search(r"cluster_begun_alone", node.log())
