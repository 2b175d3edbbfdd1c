# SPDX-License-Identifier: Apache-2.0
"""Space: the quota and its alarm, compactions that nobody asks for, and disk space that is given back."""

import concurrent.futures
import contextlib
import json
import random
import re
import time
import urllib.error
import urllib.request

import pytest

from harness.client import grpc, rpc
from harness.cluster import choose_deadline, wait_until

pytestmark = pytest.mark.usefixtures("keyway_only")

QUOTA = ["[limits]", 'quota_bytes = "24MiB"', "auto_disarm = false", ""]
NO_SPACE = "etcdserver: mvcc: database space exceeded"


@pytest.fixture(params=["lmdb", "rocksdb"])
def storage(request):
    return request.param


def alarms(client, action=rpc.AlarmRequest.GET, member=0, alarm=rpc.NONE):
    request = rpc.AlarmRequest(action=action, memberID=member, alarm=alarm)
    return [(one.memberID, one.alarm) for one in client.Maintenance.Alarm(request).alarms]


def disarm(client):
    for member, alarm in alarms(client):
        assert alarms(client, rpc.AlarmRequest.DEACTIVATE, member, alarm) == [(member, alarm)]


def refusal(call, *arguments):
    with pytest.raises(grpc.RpcError) as caught:
        call(*arguments)
    return caught.value.code(), caught.value.details()


def health(node, query=""):
    try:
        with urllib.request.urlopen(f"{node.client_url}/health{query}", timeout=60) as reply:
            return reply.read().decode()
    except urllib.error.HTTPError as error:
        return error.read().decode()


def fill(client):
    """Versions of one key, until there is no room."""
    for _ in range(200):
        client.put(b"large", random.randbytes(1 << 20))


def disk_bytes(node):
    """What the files of the store take, holes not counted."""
    total = 0
    for file in (node.data_dir / "storage").rglob("*"):
        with contextlib.suppress(FileNotFoundError):  # RocksDB deletes files in the background.
            total += file.stat().st_blocks * 512 if file.is_file() else 0
    return total


@pytest.mark.slow
@pytest.mark.disk
def test_full_store_refuses_puts_until_it_has_room_and_is_disarmed(make_cluster, storage):
    cluster = make_cluster(3, storage=storage, limits=QUOTA, tls="0")
    node, leader = cluster.followers()[0], cluster.leader()
    node.client.put(b"small", b"1")

    assert refusal(fill, node.client) == (grpc.StatusCode.RESOURCE_EXHAUSTED, NO_SPACE)

    raised = alarms(node.client)
    assert {kind for _, kind in raised} == {rpc.NOSPACE}
    assert {member for member, _ in raised} <= {cluster.member_id(member) for member in cluster}
    for member in cluster:  # Also those that have room, and know of it by the log alone.
        wait_until("it has the alarm", lambda m=member: "ALARM NOSPACE" in health(m))
        assert refusal(member.client.put, b"small", b"2")[1] == NO_SPACE
        assert refusal(member.client.Lease.LeaseGrant, rpc.LeaseGrantRequest(TTL=60))[1] == NO_SPACE
        assert f"memberID:{raised[0][0]} alarm:NOSPACE" in member.client.status().errors
        wait_until("it is healthy otherwise", lambda m=member: '"true"' in health(m, "?exclude=NOSPACE"))
    assert leader.client.get(b"small").kvs[0].value == b"1"
    cluster.hashes_agree()  # All stores have all writes.
    full = {member.name: disk_bytes(member) for member in cluster}

    node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"large"))
    node.client.KV.Compact(rpc.CompactionRequest(revision=node.client.revision(), physical=True))
    for member in cluster:
        member.wait_for_log("finished scheduled compaction")
    cluster.hashes_agree()  # All have compacted.
    for member in cluster:
        member.client.Maintenance.Defragment(rpc.DefragmentRequest(), timeout=60)
        assert disk_bytes(member) < full[member.name] / 4
        assert member.client.status().dbSize < full[member.name] / 4
    assert refusal(node.client.put, b"small", b"3")[1] == NO_SPACE
    disarm(node.client)

    assert alarms(leader.client) == []
    node.client.put(b"small", b"4")
    assert leader.client.get(b"small").kvs[0].value == b"4"
    wait_until("it is healthy", lambda: '"true"' in health(node))
    cluster.hashes_agree()


def test_defragmentation_under_load_loses_nothing(make_cluster, storage):
    client = make_cluster(1, storage=storage).one.client
    written, pool = {}, concurrent.futures.ThreadPoolExecutor(1)
    for number in range(6000):
        key, value = b"k/%04d" % random.randrange(2000), random.randbytes(random.randrange(3000))
        client.put(key, value)
        written[key] = value
        if number % 1000 == 999:
            client.KV.Compact(rpc.CompactionRequest(revision=client.revision()))
            running = pool.submit(client.Maintenance.Defragment, rpc.DefragmentRequest(), 60)
    running.result()

    assert {pair.key: pair.value for pair in client.prefix(b"k/")} == written


@pytest.mark.slow
def test_alarm_and_hashes_survive_a_restart(make_cluster, storage):
    cluster = make_cluster(3, storage=storage)
    client = cluster.leader().client
    assert alarms(client, rpc.AlarmRequest.ACTIVATE, 7, rpc.CORRUPT) == [(7, rpc.CORRUPT)]
    for node in cluster:
        node.stop()
    cluster.start()

    client = cluster.leader().client
    assert refusal(client.put, b"k", b"1")[0] == grpc.StatusCode.DATA_LOSS
    hashes = {node.client.Maintenance.Hash(rpc.HashRequest()).hash for node in cluster}
    assert len(hashes) == 1
    disarm(client)
    client.put(b"k", b"1")
    assert client.Maintenance.Hash(rpc.HashRequest()).hash not in hashes


def test_history_is_compacted_by_itself(make_cluster, stopwatch):
    cluster = make_cluster(3, limits=["[compaction]", 'history_kept = "2s"', ""])
    client = cluster.leader().client
    first = client.put(b"k", b"0").header.revision

    def is_compacted(revision):
        client.put(b"k", b"1")
        try:
            assert client.KV.Range(rpc.RangeRequest(key=b"k", revision=revision)).kvs
        except grpc.RpcError as error:
            if "compacted" not in error.details():
                raise
            return True
        return False

    wait_until("the first revision is gone", lambda: is_compacted(first), choose_deadline(stopwatch, 20))

    started = time.monotonic()
    assert not is_compacted(client.revision()) or time.monotonic() - started >= 2


def test_downgrade_is_noted(make_cluster):
    node = make_cluster(1).one
    client = node.client

    def ask(action, version=""):
        return client.Maintenance.Downgrade(rpc.DowngradeRequest(action=action, version=version))

    def versions():  # As etcd tells them, which takes some seconds after a change.
        context = node.cluster.client_files.context() if node.cluster.client_files else None
        with urllib.request.urlopen(f"{node.client_url}/version", context=context, timeout=60) as answer:
            told = json.load(answer)
        return told["etcdserver"], told["etcdcluster"], told["storage"]

    own = client.status().version
    major, minor = map(int, re.match(r"(\d+)\.(\d+)", own).groups())
    target = f"{major}.{minor - 1}"
    assert ask(rpc.DowngradeRequest.CANCEL).version == f"{major}.{minor}"  # There is none: as etcd.
    assert ask(rpc.DowngradeRequest.VALIDATE, target).version == f"{major}.{minor}"
    ask(rpc.DowngradeRequest.ENABLE, target)
    info = client.status().downgradeInfo
    assert info.enabled and info.targetVersion == f"{target}.0"
    wait_until("the lower version", lambda: versions() == (own, f"{target}.0", f"{target}.0"))
    in_process = "etcdserver: cluster has a downgrade job in progress"
    assert refusal(ask, rpc.DowngradeRequest.ENABLE, target)[1] == in_process
    ask(rpc.DowngradeRequest.CANCEL)
    assert not client.status().downgradeInfo.enabled
    wait_until("the own version", lambda: versions() == (own, f"{major}.{minor}.0", f"{major}.{minor}.0"))
