# SPDX-License-Identifier: Apache-2.0
"""What clients may cost a real node: its memory, its descriptors, and that both come back."""

import contextlib
import os
import pathlib
import queue
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import paths, peers, pki
from harness.client import grpc, rpc
from harness.cluster import wait_until
from harness.http2 import PREFACE, SETTINGS, frame, grpc_headers, grpc_message

MIB = 1 << 20


@pytest.fixture
def make_node(make_cluster, kind):
    """A node whose clients may have 32 MiB together."""
    if kind == "etcd" or pki.is_on():
        pytest.skip("about Keyway's bounds, in plain text")

    def make(wrapper=()):
        node = make_cluster(1, start=False).one
        config, api = node.config, 'plugin = "api-etcd"'
        node.config = lambda: config().replace(api, f'{api}\nclient_buffer_bytes = "32MiB"')
        node.wrapper = list(wrapper)
        node.start()
        return node

    return make


def resident_mib(node):
    status = pathlib.Path(f"/proc/{node.pid}/status").read_text()
    return int(status.split("RssAnon:")[1].split()[0]) / 1024


def open_watch(node):
    """A watch on a connection of its own; nothing is read before somebody asks for the next response."""
    channel = grpc.insecure_channel(
        node.endpoint, options=[("grpc.use_local_subchannel_pool", 1), ("grpc.max_receive_message_length", -1)]
    )
    requests = queue.SimpleQueue()
    requests.put(rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"k")))
    responses = channel.stream_stream(
        "/etcdserverpb.Watch/Watch",
        request_serializer=rpc.WatchRequest.SerializeToString,
        response_deserializer=rpc.WatchResponse.FromString,
    )(iter(requests.get, None))
    assert next(responses).created
    return channel, responses


@pytest.mark.skipif(bool(paths.SANITIZED), reason="a sanitizer takes memory of its own")
def test_slow_watches_share_the_memory_and_lose_nothing(make_node):
    node = make_node()
    watches = [open_watch(node) for _ in range(30)]
    before = resident_mib(node)
    puts = [node.client.KV.Put(rpc.PutRequest(key=b"k", value=bytes(MIB))).header.revision for _ in range(20)]
    assert resident_mib(node) - before < 250  # Of 600 MiB; the records themselves are among them.

    def read_all(watch):
        channel, responses = watch
        seen = []
        while len(seen) < len(puts):
            seen += [event.kv.mod_revision for event in next(responses).events]
        assert seen == puts
        channel.close()

    read_all(watches[0])
    # The node may close a connection that reads nothing for 10 s, so the others do not wait for their turns.
    with ThreadPoolExecutor(len(watches)) as pool:
        list(pool.map(read_all, watches[1:]))


def watch_unread(node):
    """A watch of k on a connection of its own, of which nothing is read."""
    connection = socket.create_connection((node.host_of(node.client_port), node.client_port))
    create = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"k")).SerializeToString()
    stream = frame(1, 4, 1, grpc_headers(b"Watch/Watch")) + frame(0, 0, 1, grpc_message(create))
    connection.sendall(PREFACE + SETTINGS + frame(4, 1, 0) + stream)
    return connection


def memory_of_slow_watches(node):
    """At most, in MiB."""
    wait_until("no watch is left", lambda: node.metric("etcd_debugging_mvcc_watcher_total") == 0)
    watches = [watch_unread(node) for _ in range(600)]
    wait_until("all watches exist", lambda: node.metric("etcd_debugging_mvcc_watcher_total") == len(watches))
    most = 0
    for _ in range(40):
        node.client.KV.Put(rpc.PutRequest(key=b"k", value=os.urandom(MIB // 4)), timeout=60)
        most = max(most, resident_mib(node))
    for one in watches:
        one.close()
    node.close_client()
    return most


@pytest.mark.skipif(bool(paths.SANITIZED), reason="a sanitizer takes memory of its own")
def test_600_slow_watches_take_less_memory_than_with_etcd(make_cluster, need, kind):
    if kind == "etcd" or pki.is_on():
        pytest.skip("compares the two, in plain text")
    need(peers.etcd)
    of_etcd = memory_of_slow_watches(make_cluster(1, of="etcd", name="slow-watches-etcd").one)
    node = make_cluster(1, check="cheap").one
    first, second, third = (memory_of_slow_watches(node) for _ in range(3))
    assert first < of_etcd

    # What the last ones needed is there for the next. The records themselves stay with the node.
    assert max(second, third) < first + 32


@pytest.mark.skipif(bool(paths.SANITIZED), reason="a sanitizer takes memory of its own")
def test_memory_goes_back_after_the_last_client(make_node, stopwatch):
    node = make_node()
    for i in range(24):
        node.client.KV.Put(rpc.PutRequest(key=b"k%d" % i, value=bytes(MIB)))
    before = resident_mib(node)
    for _ in range(10):
        node.client.KV.Range(rpc.RangeRequest(key=b"k", range_end=b"l"))
    node.close_client()

    # Not what is kept for the next client: it does not grow with the number of answers, 240 MiB here.
    wait_until("the memory goes back", lambda: resident_mib(node) < before + 32, 15 if stopwatch.is_timed else 90)


def test_idle_connections_leave_descriptors_to_the_node(make_node):
    node = make_node(["prlimit", "--nofile=256"])
    node.client.put(b"k", b"v")
    idle = []
    with contextlib.suppress(OSError):
        for _ in range(300):
            idle.append(socket.create_connection(("127.0.0.1", node.client_port), 5))
    wait_until("the node has accepted them", lambda: len(os.listdir(f"/proc/{node.pid}/fd")) > 150)
    for i in range(5):
        node.client.put(b"k", b"%d" % i)
    held = len(list(pathlib.Path(f"/proc/{node.pid}/fd").iterdir()))
    assert 150 < held <= 200  # Three quarters, and some of the node's own.
    for one in idle:
        one.close()
