# SPDX-License-Identifier: Apache-2.0
"""The life of a cluster under load: catching up, growing, replacing, handing over, restarting."""

import re
import shutil
import signal
import statistics
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import loadgen, paths
from harness.client import grpc, rpc
from harness.cluster import WAIT_S, add_member, choose_deadline, free_port, outrun, promote_member, wait_until
from harness.loadgen import Writers, under_way, verify
from harness.proxy import CuttingProxy, SlowProxy

# etcd 3.7 needs 1.3 s (median) to 1.8 s; the suite can be run against it.
FAILOVER_MS_MAX = {"keyway": 500 * paths.SLOWNESS, "etcd": 4000}


def member_count(node):
    return len(node.client.Cluster.MemberList(rpc.MemberListRequest(linearizable=True)).members)


def check_all(cluster, prefix, acknowledged):
    cluster.hashes_agree()
    for node in cluster:
        if node.alive():
            wait_until(f"{node.name} serves reads", node.client.revision)
            verify(node.client.prefix(prefix), acknowledged)


def write_bulk(node):
    """Writes 40 MB, so that a snapshot has many chunks."""
    loadgen.run(
        node.endpoint,
        *["--order", "sequential", "--prefix", "bulk/", "-c", "4", "-m", "8"],
        *["--value-size", "8192", "--count", "5000"],
    )


def test_member_behind_the_log_catches_up_by_snapshot_under_load(make_cluster, kind):
    cluster = make_cluster(
        3, snapshot_entries=50, log_options=['segment_bytes = "4MiB"']
    )
    away = cluster.followers()[0]
    others = [node for node in cluster if node is not away]
    away.kill()
    write_bulk(others[0])
    if kind == "keyway":
        outrun(*others)

    writers = Writers(others, "snap")
    under_way(others[0])
    log_size = len(away.log())
    away.start()
    under_way(others[0])
    acknowledged = writers.stop()

    check_all(cluster, b"snap/", acknowledged)
    if kind == "keyway":
        assert "applied snapshot" in away.log()[log_size:], "the member caught up, but not by a snapshot"


def test_snapshot_goes_on_after_lost_connections(make_cluster, kind):
    """Connections to the receiver break in the middle of the transfer; it does not start anew."""
    if kind == "etcd":
        pytest.skip("etcd starts anew")
    # A new leader would rightly start a new transfer, so there is only one voter.
    cluster = make_cluster(1, snapshot_entries=50, log_options=['segment_bytes = "4MiB"'])
    write_bulk(cluster.one)
    outrun(cluster.one)
    away = add_member(cluster, "b")
    away.peer_listen_port = free_port()
    proxy = CuttingProxy(away, cut_after=6 << 20, cuts=3)
    away.start()
    promote_member(away, cluster.one)
    proxy.close()
    assert proxy.cut_count == 3
    assert away.log().count("snapshot_install_started") == 1, "the transfer started anew"
    assert "snapshot_install_abandoned" not in away.log()
    cluster.hashes_agree()


def test_writes_through_a_follower_survive_lost_connections(make_cluster, kind, stopwatch):
    """Frames to the leader are lost again and again; no write fails, and none is applied twice."""
    if kind == "etcd":
        pytest.skip("etcd's clients see a timeout")
    # A follower that needs more than one election timeout to reconnect is cut off, and rightly refuses writes.
    # Only the timed run can therefore use the default timers.
    cluster = make_cluster(3, start=False, election_ms=1000 if stopwatch.is_timed else 4000)
    for node in cluster:
        node.peer_listen_port = free_port()
    permits = threading.Semaphore(0)
    proxies = [CuttingProxy(node, cut_after=50_000, cuts=20, permits=permits) for node in cluster]
    cluster.start()
    follower = cluster.followers()[0]
    # A cut may start an election, and a split vote takes up to two election timeouts. The node gives up after 13 s.
    timeout_s = 5 if stopwatch.is_timed else 12.5
    writers = Writers([follower], "lossy", timeout_ms=int(1000 * timeout_s))
    # The writes that pile up after a cut would get each new connection cut at once, while the delay of the redial
    # doubles. That would be a partition, so the cluster recovers after every second cut.
    for total in range(2, 21, 2):
        permits.release(2)
        wait_until("connections broke", lambda total=total: sum(p.cut_count for p in proxies) == total)
        follower.client.put(b"recovered", b"", timeout=timeout_s)
    acknowledged = writers.stop()
    assert [report["error_texts"] for report in writers.reports.values()] == [{}]
    check_all(cluster, b"lossy/", acknowledged)
    assert all(kv.version == 1 for kv in follower.client.prefix(b"lossy/"))
    for proxy in proxies:
        proxy.close()


@pytest.mark.elections
def test_leader_whose_disk_hangs_hands_over(make_cluster, kind):
    if kind == "etcd":
        pytest.skip("etcd's leader stays")
    cluster = make_cluster(3, start=False)
    for node in cluster:
        node.flush_switches()
    cluster.start()
    writers = Writers(list(cluster), "hang")
    under_way(cluster.one)
    slow = cluster.leader()

    (slow.directory / "stall").touch()
    wait_until("the leader with the stalled disk hands over", lambda: "disk_stalls" in slow.log() and cluster.leader() is not slow)
    under_way(next(node for node in cluster if node is not slow))
    (slow.directory / "stall").unlink()
    acknowledged = writers.stop()
    check_all(cluster, b"hang/", acknowledged)


@pytest.mark.elections
def test_slow_disks_everywhere_still_write_and_elect(make_cluster, kind, stopwatch):
    """Each flush takes longer than the election time-out."""
    if kind == "etcd":
        pytest.skip("the disk is a preloaded library of Keyway's tests")
    cluster = make_cluster(3, start=False)
    for node in cluster:
        node.flush_switches()
    cluster.start()
    leader = cluster.leader()
    for node in cluster:
        (node.directory / "stall").write_text("1200")

    for number in range(6):
        cluster.one.client.put(b"slow", b"%d" % number, timeout=7)
    assert "disk_stalls" not in leader.log(), "a slow leader handed over to a slow one"
    stopwatch.check(cluster.leader() is leader, "the leader has changed")

    leader = cluster.leader()
    leader.kill()
    other = next(node for node in cluster if node is not leader)
    deadline_s = choose_deadline(stopwatch, 20)
    wait_until("another leader writes", lambda: other.client.put(b"slow", b"after", timeout=7), deadline_s)
    for node in cluster:
        (node.directory / "stall").unlink()


def test_emptied_voter_is_refused_under_its_old_id(make_cluster, kind):
    if kind == "etcd":
        pytest.skip("etcd lets an emptied member back in; this is where Keyway is stricter")
    cluster = make_cluster(3)
    emptied = cluster.followers()[0]
    others = [node for node in cluster if node is not emptied]
    emptied.kill()
    shutil.rmtree(emptied.data_dir)
    log_size = len(emptied.log())

    for state in ("new", "existing"):
        emptied.state = state
        emptied.launch()

        def refused():
            said = emptied.log()[log_size:].lower()
            return re.search(r"replace|member add", said) and re.search(r"learner|member", said)

        wait_until("a message that says how to replace the member", refused)
        with pytest.raises(grpc.RpcError):
            emptied.client.get(b"\0", timeout=1)
        emptied.kill()
        log_size = len(emptied.log())

    # The others go on, and the member comes back as a new one.
    others[0].client.put(b"k", b"v")
    members = others[0].client.Cluster.MemberList(rpc.MemberListRequest()).members
    old_id = next(m.ID for m in members if m.name == emptied.name)
    others[0].client.Cluster.MemberRemove(rpc.MemberRemoveRequest(ID=old_id))
    emptied.close()
    shutil.rmtree(emptied.data_dir, ignore_errors=True)
    del cluster.nodes[emptied.name]
    replacement = add_member(cluster, "d", via=others[0])
    promote_member(replacement.start(), others[0])
    cluster.hashes_agree()


def test_member_with_an_older_copy_of_its_data_is_refused(make_cluster, kind):
    if kind == "etcd":
        pytest.skip("etcd lets it in")
    cluster = make_cluster(3)
    follower = cluster.followers()[0]
    copy = follower.data_dir.with_name("copy")
    follower.stop()
    shutil.copytree(follower.data_dir, copy)
    follower.start()
    for i in range(100):
        follower.client.put(b"k%d" % i, b"v")
    follower.kill()
    shutil.rmtree(follower.data_dir)
    copy.rename(follower.data_dir)
    log_size = len(follower.log())

    follower.launch()
    wait_until("it ends", lambda: not follower.alive())
    assert "its data directory is an older copy" in follower.log()[log_size:]
    assert "member remove" in follower.log()[log_size:]
    # Also if nobody remembers any more what it had acknowledged.
    for node in cluster:
        if node is not follower:
            node.stop()
            node.launch()
    follower.launch()
    wait_until("it does not start", lambda: not follower.alive())
    assert "has fenced itself" in follower.log()[log_size:]


def test_cluster_grows_from_one_to_three_under_load(make_cluster):
    cluster = make_cluster(1)
    first = cluster.one
    writers = Writers([first], "grow")
    under_way(first)

    for name in ("b", "c"):
        node = add_member(cluster, name, via=first)
        promote_member(node.start(), first)
        under_way(first)
    acknowledged = writers.stop()

    assert member_count(first) == 3
    check_all(cluster, b"grow/", acknowledged)
    # The grown cluster survives the loss of its first member.
    first.kill()
    survivors = [node for node in cluster if node.alive()]
    wait_until("the others go on", lambda: survivors[0].client.put(b"after", b"1", timeout=1))


def test_member_is_replaced_under_load(make_cluster):
    cluster = make_cluster(3)
    gone = cluster.followers()[0]
    others = [node for node in cluster if node is not gone]
    gone_id = cluster.member_id(gone)
    writers = Writers(others, "replace")
    under_way(others[0])

    gone.kill()
    wait_until(
        "MemberRemove",
        lambda: others[0].client.Cluster.MemberRemove(rpc.MemberRemoveRequest(ID=gone_id)),
    )
    gone.close()
    del cluster.nodes[gone.name]
    node = add_member(cluster, "d", via=others[0])
    promote_member(node.start(), others[0])
    under_way(others[0])
    acknowledged = writers.stop()

    assert member_count(node) == 3
    check_all(cluster, b"replace/", acknowledged)


def test_removed_leader_hands_over(make_cluster):
    cluster = make_cluster(3)
    leader = cluster.leader()
    others = [node for node in cluster if node is not leader]
    leader_id = cluster.member_id(leader)

    wait_until(
        "MemberRemove of the leader",
        lambda: others[0].client.Cluster.MemberRemove(rpc.MemberRemoveRequest(ID=leader_id)),
    )
    leader.close()
    del cluster.nodes[leader.name]

    wait_until("the others go on", lambda: others[1].client.put(b"k", b"v", timeout=1))
    assert member_count(others[0]) == 2


def test_last_of_two_serves_after_the_leader_was_removed(make_cluster, kind, stopwatch):
    """It is killed when the removal is committed and only the leader knows that."""
    if kind == "etcd":
        pytest.skip("etcd has no leader any more then")
    delay = 0.15
    cluster = make_cluster(2, start=False, election_ms=1000 if stopwatch.is_timed else 4000)
    leader, last = cluster
    # The removal times out after 5 s and two of the leader's election timeouts. It waits for the restart, and then
    # for the leader's next hello, which can take one election timeout. That leaves at least 25 s for the restart.
    if not stopwatch.is_timed:
        leader.election_ms = 20_000
    for node in cluster:
        node.peer_listen_port = free_port()
    proxies = [SlowProxy(node, delay) for node in cluster]
    cluster.start()
    cluster.move_leader(leader)
    request = rpc.MemberRemoveRequest(ID=cluster.member_id(leader))

    deadline_s = choose_deadline(stopwatch, 15)
    pool = ThreadPoolExecutor(1)
    removal = pool.submit(leader.client.Cluster.MemberRemove, request, timeout=WAIT_S)
    wait_until("the commit", lambda: " member_removed " in leader.log(), interval=0.01)
    last.kill()
    last.launch()

    wait_until("the last one writes", lambda: last.client.put(b"k", b"v", timeout=1), deadline_s)
    assert member_count(last) == 1
    removal.result()  # Now the removed one may go.
    wait_until("the removed leader ends", lambda: not leader.alive(), deadline_s)
    for proxy in proxies:
        proxy.close()


def test_a_learner_is_added_while_a_voter_is_down_and_a_voter_is_not(make_cluster, kind):
    """It was refused, too, and whoever had lost a member could not bring the next one up before its removal."""
    cluster = make_cluster(3)
    down = cluster.followers()[0]
    up = next(node for node in cluster if node is not down)

    def refusal(learner=False):
        with pytest.raises(grpc.RpcError) as refused:
            add_and_remove(up, learner)
        return "unhealthy cluster" in refused.value.details()

    wait_until("all are connected for some time", lambda: add_and_remove(up), interval=0.2)
    lost = f"peer_lost peer={cluster.member_id(down):x} caller=core"
    logged = {node: len(node.log()) for node in cluster if node is not down}
    down.kill()
    if kind != "etcd":  # A voter that is added before leaves no majority.
        for node, size in logged.items():
            node.wait_for_log(lost, size)
    wait_until("the refusal", refusal, interval=0.2)

    if kind == "etcd":
        assert refusal(learner=True)
    else:
        learner = add_member(cluster, "d", via=up).launch()
        wait_until("it has the data", lambda: learner.client.get(b"\0", serializable=True, timeout=1))
    up.client.put(b"k", b"v")


def add_and_remove(via, learner=False):
    """A member that is never started."""
    request = rpc.MemberAddRequest(peerURLs=[f"http://127.0.0.1:{free_port()}"], isLearner=learner)
    added = via.client.Cluster.MemberAdd(request)
    return via.client.Cluster.MemberRemove(rpc.MemberRemoveRequest(ID=added.member.ID))


def test_cluster_shrinks_to_one_by_its_leaders(make_cluster, stopwatch):
    deadline_s = choose_deadline(stopwatch, 5)
    cluster = make_cluster(3)
    first = cluster.one
    writers = Writers([first], "shrink")
    under_way(first)
    acknowledged = {}
    for left in (2, 1):
        leader = cluster.leader()
        leader_id = cluster.member_id(leader)
        rest = [node for node in cluster if node is not leader]
        if leader is first:  # Who is written to.
            acknowledged.update(writers.stop())
            first = rest[0]
            writers = Writers([first], f"shrink/{left}")
        # Asked by the one that is to go: it answers once the others can do without it, and ends.
        leader.client.Cluster.MemberRemove(rpc.MemberRemoveRequest(ID=leader_id), timeout=deadline_s)
        wait_until("the removed leader ends", lambda: not leader.alive(), deadline_s)
        assert "was removed from the cluster" in leader.log()
        leader.close()
        del cluster.nodes[leader.name]
        # Whoever is left knows it for good: it needs no vote of the removed one.
        for node in rest:
            node.kill()
        for node in rest:
            node.launch()
        wait_until("the others go on", lambda: rest[0].client.put(b"k", b"v", timeout=1))
        assert member_count(rest[0]) == left
    acknowledged.update(writers.stop())
    check_all(cluster, b"shrink/", acknowledged)


def measure_handover(cluster, end_leader):
    """Milliseconds without an acknowledgement around the end of the leader, seen by the others."""
    leader = cluster.leader()
    others = [node for node in cluster if node is not leader]
    other_ids = [cluster.member_id(node) for node in others]
    writers = Writers(others, f"hand/{time.monotonic_ns()}", rate=300)
    under_way(others[0])
    end_leader(leader)
    wait_until("a new leader", lambda: others[0].client.status(timeout=1).leader in other_ids)
    under_way(others[0], 20)
    acknowledged = writers.stop()
    verify(others[0].client.prefix(b"hand/"), acknowledged)
    return leader, writers.longest_gap_ms()


@pytest.mark.elections
def test_sigterm_of_the_leader_hands_over(make_cluster, kind, stopwatch):
    cluster = make_cluster(3)
    gaps = []
    for _ in range(5 if stopwatch.is_timed else 2):
        leader, gap = measure_handover(cluster, lambda node: node.signal(signal.SIGTERM))
        code = leader.wait_exit(choose_deadline(stopwatch, 10))
        assert kind == "etcd" or code == 0, f"SIGTERM ended with {code}"
        gaps.append(gap)
        leader.start()
    print(f"longest time without an acknowledgement after SIGTERM: {sorted(gaps)} ms")
    stopwatch.check(statistics.median(gaps) <= FAILOVER_MS_MAX[kind], gaps)


@pytest.mark.elections
def test_failover_after_kill_of_the_leader_is_quick(make_cluster, kind):
    cluster = make_cluster(3)
    gaps = []
    for _ in range(7):
        leader, gap = measure_handover(cluster, lambda node: node.kill())
        gaps.append(gap)
        leader.start()
    print(f"longest time without an acknowledgement after kill -9: {sorted(gaps)} ms")
    assert statistics.median(gaps) <= FAILOVER_MS_MAX[kind]


@pytest.mark.elections
def test_failover_after_the_leader_froze_is_quick(make_cluster, kind):
    cluster = make_cluster(3)
    gaps = []
    for _ in range(7):
        leader, gap = measure_handover(cluster, lambda node: node.pause())
        gaps.append(gap)
        leader.resume()
        leader.wait_settled()
    print(f"longest time without an acknowledgement after SIGSTOP: {sorted(gaps)} ms")
    assert statistics.median(gaps) <= FAILOVER_MS_MAX[kind]


@pytest.mark.elections
def test_paused_leader_does_not_answer_stale_reads(make_cluster):
    cluster = make_cluster(3)
    leader = cluster.leader()
    others = [node for node in cluster if node is not leader]
    others[0].client.put(b"key", b"old")

    leader.pause()
    wait_until("a new leader takes writes", lambda: others[0].client.put(b"key", b"new", timeout=1))
    leader.resume()
    reply = wait_until("the old leader answers", lambda: leader.client.get(b"key", timeout=2))

    assert reply.kvs[0].value == b"new"
    cluster.hashes_agree()


def test_minority_serves_no_linearizable_call(make_cluster):
    cluster = make_cluster(3)
    cluster.one.client.put(b"key", b"value")
    last = cluster.one
    last.client.get(b"key")
    for node in cluster:
        if node is not last:
            node.kill()

    with pytest.raises(grpc.RpcError):
        last.client.put(b"key", b"lost", timeout=2)
    with pytest.raises(grpc.RpcError):
        last.client.get(b"key", timeout=2)
    assert last.client.get(b"key", serializable=True).kvs[0].value == b"value"

    for node in cluster:
        if not node.alive():
            node.launch()
    last.wait_settled()
    cluster.hashes_agree()


@pytest.mark.parametrize("how", ["stop", "kill"])
def test_restart_on_the_same_ports_works_at_once(make_cluster, how, stopwatch):
    cluster = make_cluster(1)
    node = cluster.one
    for round_number in range(5):
        node.client.put(b"round", str(round_number).encode())  # Leaves an open connection behind.
        getattr(node, how)()
        node.start(choose_deadline(stopwatch, 10))
        assert node.client.get(b"round").kvs[0].value == str(round_number).encode()
