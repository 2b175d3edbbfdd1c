# SPDX-License-Identifier: Apache-2.0
"""The core thread serves all clients, a turn after the other: none may be long, whatever is asked."""

import queue

import grpc
import pytest

from harness import loadgen, paths, pki
from harness.client import rpc
from harness.cluster import outrun, wait_until
from harness.loadgen import Writers

MILLION = 1_000_000 // paths.SLOWNESS
# A turn does some 2 ms of work, and in one piece each of the requests here takes thirty times as long and more. But
# the thread may lose its processor within a turn, and a virtual machine counts some of that as work: what is long by
# itself is long each time.
LIMITS_MS = {"longest_turn_cpu": 15, "longest_turn": 40}
ATTEMPTS = 3
GAP_LIMIT_MS = 150 * paths.SLOWNESS  # A disk alone is silent for half of it now and then.
EVERYTHING = {"key": b"\0", "range_end": b"\0"}


def longest_turn_ms(node):
    """Of the last half minute at least."""
    return {name: node.metric(f"keyway_core_{name}_microseconds") / 1000 for name in LIMITS_MS}


def all_of(call, requests, under_way=64):
    """Sends them, so many at a time."""
    waiting = []
    for request in requests:
        waiting.append(call.future(request, timeout=60 * paths.SLOWNESS))
        if len(waiting) == under_way:
            waiting.pop(0).result()
    for one in waiting:
        one.result()


def turns_after(node, loads):
    """Runs one after the other."""
    turns = {}
    for what, load in loads.items():
        load()
        turns[what] = longest_turn_ms(node)
    return turns


def assert_short(turns_of, make_cluster, label, size, **options):
    options = {"log_options": paths.REAL_SEGMENTS, **options}
    runs = []
    while len(runs) < ATTEMPTS:
        with make_cluster(size, name=f"{label}-{len(runs)}", check="cheap", **options) as cluster:
            runs.append(turns_of(cluster))
        if paths.SANITIZED:  # It has seen the loads. The time is mostly its own.
            return
        if all(turn[name] < limit for turn in runs[-1].values() for name, limit in LIMITS_MS.items()):
            return
    raise AssertionError(f"above {LIMITS_MS} ms each time: {runs}")


def fill(node, prefix, keys, lease=0):
    def txn(first):
        puts = [
            rpc.RequestOp(request_put=rpc.PutRequest(key=prefix + b"%08d" % i, value=b"v" * 20, lease=lease))
            for i in range(first, first + 125)
        ]
        return rpc.TxnRequest(success=puts).SerializeToString()

    all_of(node.client.channel.unary_unary("/etcdserverpb.KV/Txn"), map(txn, range(0, keys, 125)))


def ask_for_too_many_keys(node):
    """Fifty clients at once: what each visits is counted before it is refused."""
    read_all = rpc.RequestOp(request_range=rpc.RangeRequest(**EVERYTHING, count_only=True))
    request = rpc.TxnRequest(success=[read_all] * 60).SerializeToString()
    call = node.client.channel.unary_unary("/etcdserverpb.KV/Txn")
    for one in [call.future(request, timeout=60 * paths.SLOWNESS) for _ in range(50)]:
        assert one.code() == grpc.StatusCode.INVALID_ARGUMENT


@pytest.fixture(autouse=True)
def of_keyway(kind):
    if kind == "etcd" or pki.is_on():
        pytest.skip("about Keyway's core thread, asked in plain text")


def turns_of_requests(cluster):
    node = cluster.one
    client, patience = node.client, 60 * paths.SLOWNESS
    lease = client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=3000)).ID
    first_by_value = rpc.RequestOp(
        request_range=rpc.RangeRequest(**EVERYTHING, limit=1, sort_order="DESCEND", sort_target="VALUE")
    )
    is_that = {"result": "EQUAL", "target": "VALUE", "value": b"that"}
    put = rpc.RequestOp(request_put=rpc.PutRequest(key=b"other", value=b"v"))
    # A transaction may visit 2^20 keys in all.
    some_are_that = rpc.Compare(key=b"free/", range_end=b"free/%08d" % (MILLION // 25), **is_that)
    nested = rpc.RequestOp(request_txn=rpc.TxnRequest(compare=[some_are_that], success=[put], failure=[put]))
    loads = {
        "the puts": lambda: fill(node, b"free/", MILLION),
        "a sorted range": lambda: client.KV.Txn(rpc.TxnRequest(success=[first_by_value]), timeout=patience),
        "too many keys": lambda: ask_for_too_many_keys(node),
        "nested compares": lambda: client.KV.Txn(
            rpc.TxnRequest(compare=[rpc.Compare(**is_that, **EVERYTHING)], success=[put], failure=[nested]),
            timeout=patience,
        ),
        "puts with a lease": lambda: fill(node, b"leased/", MILLION // 5, lease),
        "a revoke": lambda: client.Lease.LeaseRevoke(rpc.LeaseRevokeRequest(ID=lease), timeout=patience),
        "a delete": lambda: client.KV.DeleteRange(
            rpc.DeleteRangeRequest(key=b"free/", range_end=b"free0"), timeout=patience
        ),
        "a compaction": lambda: client.KV.Compact(
            rpc.CompactionRequest(revision=client.revision(), physical=True), timeout=patience
        ),
    }
    return turns_after(node, loads)


def test_no_request_takes_a_long_turn(make_cluster, label):
    assert_short(turns_of_requests, make_cluster, label, 1)


def turns_of_floods(cluster):
    """All that had come meanwhile was taken in one turn, and a value of a megabyte counted as one key."""
    node = cluster.one
    puts = [rpc.RequestOp(request_put=rpc.PutRequest(key=b"%d" % i)) for i in range(128)]

    def flood(method, request, count):
        call, count = node.client.channel.unary_unary(f"/etcdserverpb.KV/{method}"), count // paths.SLOWNESS
        all_of(call, [request.SerializeToString()] * 3 * count, under_way=count)

    loads = {
        "many operations": lambda: flood("Txn", rpc.TxnRequest(success=puts), 2000),
        "large values": lambda: flood("Put", rpc.PutRequest(key=b"k", value=bytes(1 << 20)), 100),
    }
    return turns_after(node, loads)


def test_no_flood_of_writes_takes_a_long_turn(make_cluster, label):
    assert_short(turns_of_floods, make_cluster, label, 1)


def turns_of_large_pairs(cluster):
    """A key or a value of a megabyte counted as one key: 2 KB of ranges over sixteen such keys were a turn of 2.7 s."""
    node, megabyte, count = cluster.one, bytes(1 << 20), 48 // paths.SLOWNESS
    kv, leases, patience = node.client.KV, node.client.Lease, 60 * paths.SLOWNESS
    lease = leases.LeaseGrant(rpc.LeaseGrantRequest(TTL=3000)).ID
    for i in range(count):
        kv.Put(rpc.PutRequest(key=b"k%02d" % i + megabyte, lease=lease))
        kv.Put(rpc.PutRequest(key=b"v%02d" % i, value=megabyte))

    def ranges(prefix, times, **more):
        read = rpc.RangeRequest(key=prefix, range_end=prefix + b"z", keys_only=True, **more)
        return rpc.TxnRequest(success=[rpc.RequestOp(request_range=read)] * times)

    again = [rpc.RequestOp(request_put=rpc.PutRequest(key=b"v%02d" % i, ignore_value=True)) for i in range(count)]
    with_keys = rpc.LeaseTimeToLiveRequest(ID=lease, keys=True)
    txn = node.client.channel.unary_unary("/etcdserverpb.KV/Txn")
    loads = {
        "keys only": lambda: kv.Txn(ranges(b"k", 3), timeout=patience),
        "by value": lambda: kv.Txn(ranges(b"v", 128, limit=1, sort_order="DESCEND", sort_target="VALUE"), timeout=patience),
        "the same values": lambda: all_of(txn, [rpc.TxnRequest(success=again).SerializeToString()] * 4),
        "the keys of a lease": lambda: leases.LeaseTimeToLive(with_keys, timeout=patience),
        "a revoke": lambda: leases.LeaseRevoke(rpc.LeaseRevokeRequest(ID=lease), timeout=patience),
    }
    return turns_after(node, loads)


def test_no_request_over_large_pairs_takes_a_long_turn(make_cluster, label):
    assert_short(turns_of_large_pairs, make_cluster, label, 1)


def turns_of_compares(cluster):
    """A compare counted as one key whatever its value; and counting a thousand keys copied the next one."""
    node, value, patience = cluster.one, bytes(1 << 16), 60 * paths.SLOWNESS
    for i in range(800 // paths.SLOWNESS):
        node.client.put(b"v%03d" % i, value)
    fill(node, b"k", 1000)
    node.client.put(b"k~" + bytes(1400 << 10), b"")
    same = rpc.Compare(key=b"v", range_end=b"w", result="EQUAL", target="VALUE", value=value)
    never = rpc.Compare(key=b"k", range_end=b"l", result="EQUAL", target="VERSION", version=-1)
    put = [rpc.RequestOp(request_put=rpc.PutRequest(key=b"other"))]
    txn = node.client.channel.unary_unary("/etcdserverpb.KV/Txn")

    def at_once(request, count):
        node.pause()
        waiting = [txn.future(request.SerializeToString(), timeout=patience) for _ in range(count)]
        node.resume()
        for one in waiting:
            one.result()

    loads = {
        "values": lambda: at_once(rpc.TxnRequest(compare=[same] * 20), 2),
        "a long key": lambda: at_once(rpc.TxnRequest(compare=[never], success=put), 1000 // paths.SLOWNESS),
    }
    return turns_after(node, loads)


def test_no_compare_takes_a_long_turn(make_cluster, label):
    assert_short(turns_of_compares, make_cluster, label, 1)


def test_a_write_cannot_have_all_values_compared_a_hundred_times(make_cluster):
    """All other writes waited for 20 s."""
    with make_cluster(1, check="cheap") as cluster:
        client = cluster.one.client
        for i in range(20):
            client.put(b"v%02d" % i, bytes(1 << 20))
        differ = rpc.Compare(key=b"v", range_end=b"w", result="NOT_EQUAL", target="VALUE", value=b"x")
        put = [rpc.RequestOp(request_put=rpc.PutRequest(key=b"other"))]

        with pytest.raises(grpc.RpcError) as refused:
            client.KV.Txn(rpc.TxnRequest(compare=[differ] * 128, success=put))

        assert refused.value.details() == "etcdserver: too many operations in txn request"
        assert client.KV.Txn(rpc.TxnRequest(compare=[differ] * 3, success=put)).succeeded
        assert client.KV.Txn(rpc.TxnRequest(compare=[differ] * 128)).succeeded  # Nobody waits for a read.


def test_writes_go_on_after_a_delete_that_two_thousand_watched_ranges_have(make_cluster, stopwatch):
    """Each range was told of each key before anything else went on: no write for 31 s, and a gigabyte."""
    with make_cluster(1, check="cheap") as cluster:
        client, ranges = cluster.one.client, 2000 // paths.SLOWNESS
        fill(cluster.one, b"k", MILLION // 10)
        requests = queue.SimpleQueue()
        for i in range(ranges):
            create = rpc.WatchCreateRequest(key=b"k", range_end=b"l%05d" % i, filters=["NODELETE"])
            requests.put(rpc.WatchRequest(create_request=create))
        responses = client.Watch.Watch(iter(requests.get, None))
        assert all(next(responses).created for _ in range(ranges))

        client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"k", range_end=b"l"), timeout=60)

        for _ in range(20):
            client.put(b"other", b"v", timeout=(2 if stopwatch.is_timed else 10) * paths.SLOWNESS)
        responses.cancel()
        requests.put(None)


def turns_of_watches(cluster):
    node, watches = cluster.one, MILLION // 5
    all_get_each_put = ["--mode", "watch", "--watchers", watches, "--watch-streams", 1, "--value-size", 20]

    def come_and_go():
        loadgen.run(node.endpoint, *all_get_each_put, "-m", 1, "--count", 30)
        wait_until("all have ended", lambda: node.metric("etcd_debugging_mvcc_watcher_total") == 0)

    return turns_after(node, {"watches": come_and_go})


def test_no_crowd_of_watches_takes_a_long_turn(make_cluster, label):
    """The end of a stream with 200,000 was one turn of 140 ms."""
    assert_short(turns_of_watches, make_cluster, label, 1)


def turns_of_watched_keys(cluster):
    """Most of one key each, some of ranges that all have the key that is written."""
    node, watches, requests = cluster.one, MILLION // 8, queue.SimpleQueue()

    def come_and_go():
        for i in range(watches):
            keys = {"key": b"w%08d" % i} if i % 16 else {"key": b"a", "range_end": b"b%08d" % i}
            requests.put(rpc.WatchRequest(create_request=rpc.WatchCreateRequest(**keys, filters=["NOPUT"])))
        responses = node.client.Watch.Watch(iter(requests.get, None))
        assert all(next(responses).created for _ in range(watches))
        fill(node, b"a", 125)
        responses.cancel()
        requests.put(None)
        wait_until("all have ended", lambda: node.metric("etcd_debugging_mvcc_watcher_total") == 0)

    return turns_after(node, {"watches": come_and_go})


def test_no_crowd_of_watched_keys_takes_a_long_turn(make_cluster, label):
    """Their hash table doubled in one turn: 28 ms at 115,000."""
    assert_short(turns_of_watched_keys, make_cluster, label, 1)


def turns_of_many_roles(cluster):
    """Each of a thousand roles may read and write one key."""
    node, roles, count = cluster.one, [f"k{i:04}" for i in range(1000)], 1000 // paths.SLOWNESS
    auth = node.client.Auth
    for name in ("root", "alice"):
        auth.UserAdd(rpc.AuthUserAddRequest(name=name, password="secret"))
    auth.UserGrantRole(rpc.AuthUserGrantRoleRequest(user="root", role="root"))
    for role in roles:
        auth.RoleAdd(rpc.AuthRoleAddRequest(name=role))
        auth.RoleGrantPermission(rpc.AuthRoleGrantPermissionRequest(name=role, perm={"permType": 2, "key": role.encode()}))
        auth.UserGrantRole(rpc.AuthUserGrantRoleRequest(user="alice", role=role))
    lease = node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=3000)).ID
    keys = [role.encode() for role in roles[:-31:-1]]  # Each is in the role that is looked at last.
    for key in keys:
        node.client.KV.Put(rpc.PutRequest(key=key, lease=lease))
    auth.AuthEnable(rpc.AuthEnableRequest())
    token = [("token", auth.Authenticate(rpc.AuthenticateRequest(name="alice", password="secret")).token)]

    def flood(method, request):
        call = node.client.channel.unary_unary(f"/etcdserverpb.{method}")
        data = request.SerializeToString()
        for one in [call.future(data, metadata=token, timeout=60 * paths.SLOWNESS) for _ in range(count)]:
            one.result()

    puts = [rpc.RequestOp(request_put=rpc.PutRequest(key=key, ignore_lease=True)) for key in keys[:7]]
    ranges = [rpc.RequestOp(request_range=rpc.RangeRequest(key=key)) for key in keys]
    loads = {
        "writes": lambda: flood("KV/Txn", rpc.TxnRequest(success=puts)),
        "reads": lambda: flood("KV/Txn", rpc.TxnRequest(success=ranges[:7])),
        "keys of a lease": lambda: flood("Lease/LeaseTimeToLive", rpc.LeaseTimeToLiveRequest(ID=lease, keys=True)),
    }
    return turns_after(node, loads)


def test_no_user_with_many_roles_takes_a_long_turn(make_cluster, label):
    """A question for permission counted as nothing."""
    assert_short(turns_of_many_roles, make_cluster, label, 1)


def turns_of_history(cluster):
    """One revision of many changes that have left the memory; and values that must be read to be sorted."""
    node, keys, patience = cluster.one, MILLION // 2, 60 * paths.SLOWNESS
    fill(node, b"k", keys)
    deleted = node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"k", range_end=b"l"), timeout=patience)
    for i in range(150 // paths.SLOWNESS):  # More than the cache holds.
        node.client.put(b"v%03d" % i, bytes(1400 << 10) + b"%03d" % (i * 37 % 150))

    def watch():
        requests = queue.SimpleQueue()
        create = rpc.WatchCreateRequest(key=b"k%08d" % (keys - 1), start_revision=deleted.header.revision)
        requests.put(rpc.WatchRequest(create_request=create))
        responses = node.client.Watch.Watch(iter(requests.get, None), timeout=patience)
        assert next(responses).created and len(next(responses).events) == 1
        responses.cancel()
        requests.put(None)

    def sort():
        by_value = {"sort_order": "ASCEND", "sort_target": "VALUE", "keys_only": True, "limit": 20}
        found = node.client.KV.Range(rpc.RangeRequest(key=b"v", range_end=b"w", **by_value), timeout=patience)
        expected = sorted(range(150 // paths.SLOWNESS), key=lambda i: i * 37 % 150)[:20]
        assert [pair.key for pair in found.kvs] == [b"v%03d" % i for i in expected]

    return turns_after(node, {"a watch": watch, "a sort": sort})


def test_nothing_that_is_read_from_the_engine_takes_a_long_turn(make_cluster, label):
    assert_short(turns_of_history, make_cluster, label, 1, limits=["[cache]", 'bytes = "64MiB"'])


def turns_of_long_watched_keys(cluster):
    node, requests = cluster.one, queue.SimpleQueue()
    for i in range(4000 // paths.SLOWNESS):
        node.client.put(b"k" + bytes(1 << 16) + b"%04d" % i, b"")
    requests.put(rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"other")))
    responses = node.client.Watch.Watch(iter(requests.get, None))
    assert next(responses).created

    def delete():
        node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"k", range_end=b"l"), timeout=60 * paths.SLOWNESS)
        node.client.put(b"other", b"v")
        assert len(next(responses).events) == 1
        responses.cancel()
        requests.put(None)

    return turns_after(node, {"a delete": delete})


def test_no_watch_beside_long_keys_takes_a_long_turn(make_cluster, label):
    """All keys of a revision were hashed at once."""
    assert_short(turns_of_long_watched_keys, make_cluster, label, 1)


def turns_of_a_lost_leader(cluster):
    """It stands still while it owes a follower the answers to a hundred megabytes."""
    leader, follower = cluster.leader(), cluster.followers()[0]
    leader.pause()
    request = rpc.PutRequest(key=b"k", value=bytes(1 << 18)).SerializeToString()
    count = 400 // paths.SLOWNESS
    all_of(follower.client.channel.unary_unary("/etcdserverpb.KV/Put"), [request] * count, under_way=count)
    assert follower.client.get(b"k").kvs[0].version == count
    leader.kill()
    return {node.name: longest_turn_ms(node) for node in cluster if node.alive()}


def test_what_a_new_leader_is_owed_takes_no_long_turn(make_cluster, label):
    """All was proposed again at once: 74 ms."""
    assert_short(turns_of_a_lost_leader, make_cluster, label, 3)


def turns_of_members(cluster):
    leader = cluster.leader()
    behind = cluster.followers()[0]
    behind.kill()
    fill(leader, b"k", 3 * MILLION // 10)
    loadgen.run(leader.endpoint, "--mode", "grant", "-c", 10, "-m", 20, "--count", MILLION)
    outrun(leader)

    behind.start()
    wait_until("the snapshot is there", lambda: behind.client.get(b"k%08d" % (3 * MILLION // 10 - 1)).count == 1, 60)
    turns = {node.name: longest_turn_ms(node) for node in cluster}
    assert "applied snapshot" in behind.log()
    leader.client.Maintenance.MoveLeader(rpc.MoveLeaderRequest(targetID=cluster.member_id(behind)))
    wait_until("it leads", lambda: cluster.leader() is behind)
    behind.client.put(b"other", b"v")
    turns["the new leader"] = longest_turn_ms(behind)
    return turns


def test_neither_election_nor_snapshot_takes_a_long_turn(make_cluster, label):
    assert_short(turns_of_members, make_cluster, label, 3, snapshot_entries=1000)


@pytest.mark.parametrize("storage", ["lmdb", "rocksdb"])
def test_puts_go_on_while_a_million_revisions_are_compacted(make_cluster, label, storage):
    """An engine that deletes them all at once holds back the log, too: both write to one disk."""
    gaps_ms = []
    while len(gaps_ms) < ATTEMPTS:
        with make_cluster(1, name=f"{label}-{len(gaps_ms)}", storage=storage, check="cheap") as cluster:
            node = cluster.one
            for _ in range(50):
                fill(node, b"k", 20_000)
            written = rpc.RangeRequest(key=b"beside/", range_end=b"beside0", count_only=True)
            writers = Writers(cluster, "beside")
            wait_until("writes", lambda: node.client.KV.Range(written).count > 100)
            compact = rpc.CompactionRequest(revision=node.client.revision(), physical=True)
            node.client.KV.Compact(compact, timeout=60 * paths.SLOWNESS)
            assert writers.stop()
            gaps_ms.append(writers.longest_gap_ms())
        if gaps_ms[-1] < GAP_LIMIT_MS:
            return
    raise AssertionError(f"no acknowledgement for {gaps_ms} ms, each time above {GAP_LIMIT_MS}")
