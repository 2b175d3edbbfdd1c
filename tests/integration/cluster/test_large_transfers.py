# SPDX-License-Identifier: Apache-2.0
"""Large lists and events arrive intact over TLS, from a follower and for clients that read slowly."""

import base64
import json
import random
import socket

import grpc
import pytest

from harness.client import prefix_end, rpc
from harness.cluster import Cluster

PREFIX = b"/pods/"
RANGE = {"key": PREFIX, "range_end": prefix_end(PREFIX)}
OBJECTS = {PREFIX + b"%04d" % i: random.Random(i).randbytes(10_000 + i) for i in range(800)}


@pytest.fixture(scope="module")
def follower(kind):
    with Cluster(kind, 3, "large_transfers", tls="1").start() as cluster:
        puts = [rpc.RequestOp(request_put={"key": key, "value": value}) for key, value in OBJECTS.items()]
        for at in range(0, len(puts), 100):
            cluster.leader().client.KV.Txn(rpc.TxnRequest(success=puts[at : at + 100]))
        yield cluster.followers()[0]


def test_a_streamed_list_keeps_its_revision(follower):
    stream = follower.client.KV.RangeStream(rpc.RangeRequest(**RANGE), timeout=60)
    chunks = [next(stream).range_response]
    follower.client.put(PREFIX + b"later", b"value")
    chunks += [message.range_response for message in stream]
    follower.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=PREFIX + b"later"))

    assert [(kv.key, kv.value) for chunk in chunks for kv in chunk.kvs] == list(OBJECTS.items())
    assert chunks[-1].count == len(OBJECTS)
    assert max(chunk.ByteSize() for chunk in chunks) <= 257 << 10
    assert [chunk.HasField("header") for chunk in chunks] == [False] * (len(chunks) - 1) + [True]


def test_stalled_lists_do_not_block_another_list(make_cluster):
    node = make_cluster(1, start=False, tls="0").one
    config = node.config
    node.config = lambda: config().replace("[[api]]\n", '[[api]]\nclient_buffer_bytes = "128MiB"\n')
    node.start()
    puts = [rpc.RequestOp(request_put={"key": key, "value": value}) for key, value in OBJECTS.items()]
    for at in range(0, len(puts), 100):
        node.client.KV.Txn(rpc.TxnRequest(success=puts[at : at + 100]))

    # Without the bandwidth probe, the client's flow-control windows stay small.
    with grpc.insecure_channel(node.endpoint, options=[("grpc.http2.bdp_probe", 0)]) as channel:
        start_list = channel.unary_stream("/etcdserverpb.KV/RangeStream")
        request = rpc.RangeRequest(**RANGE).SerializeToString()
        stalled = []
        for _ in range(30):
            stalled.append(start_list(request, timeout=180))
            next(stalled[-1])
        messages = [rpc.RangeStreamResponse.FromString(data) for data in start_list(request, timeout=180)]

        assert sum(len(message.range_response.kvs) for message in messages) == len(OBJECTS)
        assert all(stream.is_active() for stream in stalled)


def test_events_with_small_and_large_records(follower):
    create = rpc.WatchRequest(create_request={"key": b"/watched", "prev_kv": True})
    streams = [follower.client.Watch.Watch(iter([create]), timeout=60) for _ in range(4)]
    assert all(next(stream).created for stream in streams)
    values = [
        random.Random(size).randbytes(size) for size in (10, 4000, 4200, 20, 10_000, 10_001, 40_000, 30, 40)
    ]
    for value in values:
        follower.client.put(b"/watched", value)

    for stream in streams:
        events = []
        while len(events) < len(values):
            events += next(stream).events
        stream.cancel()
        assert [event.kv.value for event in events] == values
        assert [event.prev_kv.value for event in events] == [b"", *values[:-1]]


def test_a_slow_reader_gets_the_whole_response_before_the_connection_closes(follower):
    body = json.dumps({name: base64.b64encode(value).decode() for name, value in RANGE.items()})
    request = f"POST /v3/kv/range HTTP/1.0\r\nHost: 127.0.0.1\r\nContent-Length: {len(body)}\r\n\r\n{body}"
    plain = socket.socket()
    plain.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16 << 10)
    plain.settimeout(60)
    plain.connect(("127.0.0.1", follower.client_port))
    context = follower.cluster.client_files.context()
    with context.wrap_socket(plain, server_hostname="127.0.0.1") as secure:
        assert secure.cipher()[0] == "TLS_AES_128_GCM_SHA256"
        secure.sendall(request.encode())
        response = b"".join(iter(lambda: secure.recv(4096), b""))

    kvs = json.loads(response.partition(b"\r\n\r\n")[2])["kvs"]
    assert [base64.b64decode(kv["value"]) for kv in kvs] == list(OBJECTS.values())
