# SPDX-License-Identifier: Apache-2.0
"""Keyway frames its responses as etcd does. The protocols permit other framings, but clients depend on etcd's."""

import base64
import itertools
import json

import hpack
import pytest

from harness import http2, peers
from harness.client import rpc
from harness.cluster import Cluster
from harness.websocket import open_websocket

DATA, HEADERS, RST_STREAM, SETTINGS, GOAWAY, WINDOW_UPDATE = 0, 1, 3, 4, 7, 8
END_STREAM, END_HEADERS = 1, 4
WINDOW_BYTES = 1 << 30
WATCH_COUNT = 3
# The largest value makes a message of more than 1 MiB in both encodings.
VALUE_SIZES = [1, 20_000, 1_200_000]
CALLS = {
    "success": (b"KV/Put", [rpc.PutRequest(key=b"key")]),
    "invalid_request": (b"KV/Put", [rpc.PutRequest()]),
    "failed_request": (b"KV/Put", [rpc.PutRequest(key=b"key", lease=404)]),
    "unknown_method": (b"KV/Unknown", [rpc.PutRequest()]),
    "member_list": (b"Cluster/MemberList", [rpc.MemberListRequest()]),
    "finished_stream": (b"Lease/LeaseKeepAlive", [rpc.LeaseKeepAliveRequest(ID=404)] * 3),
    "empty_stream": (b"Lease/LeaseKeepAlive", []),
    "failed_stream": (b"KV/RangeStream", [rpc.RangeRequest(key=b"key", revision=1 << 40)]),
}


@pytest.fixture(scope="module")
def compare():
    """Yields a function that makes one observation on both servers, and returns it if they agree."""
    try:
        peers.etcd()
    except peers.Unavailable as reason:
        pytest.skip(f"peer not available: {reason}")
    with (
        Cluster("etcd", 1, "framing-etcd", tls="0") as etcd,
        Cluster("keyway", 1, "framing-keyway", tls="0") as keyway,
    ):
        etcd.start()
        keyway.start()

        def observe_both(observe):
            expected = observe(etcd.one)
            assert observe(keyway.one) == expected
            return expected

        yield observe_both


def call_grpc(node, method, requests, is_last=True):
    """Yields each header block of the response, and whether each message begins a DATA frame."""
    window = WINDOW_BYTES.to_bytes(4)
    body = b"".join(http2.grpc_message(request.SerializeToString()) for request in requests)
    with node.connect(timeout=60) as connection, connection.makefile("rb") as reader:
        connection.sendall(
            http2.PREFACE
            + http2.frame(SETTINGS, 0, 0, b"\0\4" + window)
            + http2.frame(WINDOW_UPDATE, 0, 0, window)
            + http2.frame(HEADERS, END_HEADERS, 1, http2.grpc_headers(method))
            + http2.frame(DATA, END_STREAM if is_last else 0, 1, body)
        )
        decoder, pending = hpack.Decoder(), b""
        while True:
            head = reader.read(9)
            kind, flags, payload = head[3], head[4], reader.read(int.from_bytes(head[:3]))
            assert kind not in (RST_STREAM, GOAWAY), payload
            if kind == HEADERS:
                yield decoder.decode(payload)
                if flags & END_STREAM:
                    return
            elif kind == DATA:
                if not pending:
                    place = "begins a frame"
                pending += payload
                while len(pending) >= (size := 5 + int.from_bytes(pending[1:5])):
                    yield place
                    pending, place = pending[size:], "shares a frame"


def write_history(node, value_bytes):
    """Returns the fields of a watch that has two messages at once: its creation and one event."""
    return {"key": b"key", "start_revision": node.client.put(b"key", bytes(value_bytes)).header.revision}


def encode_json_watch(fields):
    return json.dumps({"create_request": fields}, default=lambda key: base64.b64encode(key).decode()).encode()


def describe_json(piece):
    try:
        return sorted(json.loads(piece))
    except ValueError:
        return "not one message"


def read_chunks(reader):
    """etcd sends the newline after a large message as a chunk of its own, which clients skip."""
    while size := int(reader.readline(), 16):
        if chunk := reader.read(size + 2).strip():
            yield chunk


@pytest.mark.parametrize("call", CALLS)
def test_a_call_has_the_headers_and_trailers_of_etcd(compare, call):
    compare(lambda node: list(call_grpc(node, *CALLS[call])))


@pytest.mark.parametrize("value_bytes", VALUE_SIZES)
def test_each_grpc_message_begins_a_data_frame(compare, value_bytes):
    def observe(node):
        requests = [rpc.WatchRequest(create_request=write_history(node, value_bytes))] * WATCH_COUNT
        response = call_grpc(node, b"Watch/Watch", requests, is_last=False)
        past = list(itertools.islice(response, 1 + 2 * WATCH_COUNT))
        node.client.put(b"key", bytes(value_bytes))
        return past + list(itertools.islice(response, WATCH_COUNT))

    assert compare(observe)[1:] == ["begins a frame"] * 3 * WATCH_COUNT


@pytest.mark.parametrize("value_bytes", VALUE_SIZES)
def test_each_json_message_is_one_http_chunk(compare, value_bytes):
    def observe(node):
        body = encode_json_watch(write_history(node, value_bytes)) * WATCH_COUNT
        head = f"POST /v3/watch HTTP/1.1\r\nHost: {node.endpoint}\r\nContent-Length: {len(body)}\r\n\r\n"
        with node.connect(timeout=60) as connection, connection.makefile("rb") as reader:
            connection.sendall(head.encode() + body)
            while reader.readline().strip():
                pass
            return list(map(describe_json, itertools.islice(read_chunks(reader), 2 * WATCH_COUNT)))

    assert compare(observe) == [["result"]] * 2 * WATCH_COUNT


@pytest.mark.parametrize("value_bytes", VALUE_SIZES)
def test_each_json_message_is_one_websocket_frame(compare, value_bytes):
    def read_frame(reader):
        flags, size = reader.read(2)
        if size >= 126:
            size = int.from_bytes(reader.read(2 if size == 126 else 8))
        return flags, describe_json(reader.read(size))

    def observe(node):
        requests = [encode_json_watch(write_history(node, value_bytes))] * WATCH_COUNT
        with open_websocket(node, requests) as connection, connection.makefile("rb") as reader:
            return [read_frame(reader) for _ in range(2 * WATCH_COUNT)]

    final_text_frame = 0x81
    assert compare(observe) == [(final_text_frame, ["result"])] * 2 * WATCH_COUNT
