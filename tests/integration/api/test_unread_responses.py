# SPDX-License-Identifier: Apache-2.0
"""A large response that is read slowly must hold up neither watches nor the large responses of another client."""

import contextlib

import pytest

from harness.client import prefix_end, rpc
from harness.http2 import PREFACE, SETTINGS, frame, grpc_headers, grpc_message

MIB = 1 << 20
LARGE_KEYS = 20
EVENTS, EVENT_BYTES = 120, 40_000
DATA, HEADERS, WINDOW_UPDATE = 0, 1, 8
END_STREAM, END_HEADERS = 1, 4


@pytest.fixture
def node(make_cluster):
    """A node with a client buffer of 32 MiB, and 20 MiB of values under large/."""
    node = make_cluster(1, of="keyway", start=False, check="cheap").one
    config, api = node.config, 'plugin = "api-etcd"'
    node.config = lambda: config().replace(api, f'{api}\nclient_buffer_bytes = "32MiB"')
    node.start()
    for i in range(LARGE_KEYS):
        node.client.put(b"large/%02d" % i, bytes(MIB))
    return node


def make_range(keys):
    return rpc.RangeRequest(key=b"large/", range_end=prefix_end(b"large/"), limit=keys)


def open_window(stream):
    return frame(WINDOW_UPDATE, 0, stream, (1 << 30).to_bytes(4, "big"))


def receive(connection, count):
    data = b""
    while len(data) < count:
        part = connection.recv(count - len(data))
        assert part, "the node closed the connection"
        data += part
    return data


def wait_for_data(connection, stream, count):
    while count > 0:
        head = receive(connection, 9)
        payload = receive(connection, int.from_bytes(head[:3], "big"))
        if head[3] == DATA and int.from_bytes(head[5:], "big") == stream:
            count -= len(payload)


def start_unread_range(node, keys):
    """Returns a connection whose stream 1 has a response that flow control stops after 64 KiB."""
    connection = node.connect(timeout=30)
    request = grpc_message(make_range(keys).SerializeToString())
    stream = frame(HEADERS, END_HEADERS, 1, grpc_headers(b"KV/Range")) + frame(DATA, END_STREAM, 1, request)
    connection.sendall(PREFACE + SETTINGS + open_window(0) + stream)
    wait_for_data(connection, 1, 1)
    return connection


def write_backlog(node):
    """Returns a watch request with a backlog of more than watch_buffer_bytes."""
    start = node.client.revision() + 1
    for _ in range(EVENTS):
        node.client.put(b"watched", bytes(EVENT_BYTES))
    return rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"watched", start_revision=start))


def test_a_watch_catches_up_beside_a_large_response_on_its_connection(node):
    request = grpc_message(write_backlog(node).SerializeToString())
    with start_unread_range(node, LARGE_KEYS) as connection:
        head = frame(HEADERS, END_HEADERS, 3, grpc_headers(b"Watch/Watch"))
        connection.sendall(head + open_window(3) + frame(DATA, 0, 3, request))

        wait_for_data(connection, 3, EVENTS * EVENT_BYTES)


def test_a_watch_catches_up_in_batches_beside_large_responses_of_other_clients(node):
    request = write_backlog(node)
    with start_unread_range(node, 11), start_unread_range(node, LARGE_KEYS):
        sizes = []
        stream = node.client.Watch.Watch(iter([request]))
        with contextlib.ExitStack() as stack:
            stack.callback(stream.cancel)
            while sum(sizes) < EVENTS:
                sizes.append(len(next(stream).events))

    assert len(sizes) < EVENTS / 4


def test_one_slow_client_does_not_block_the_large_responses_of_another(node):
    with start_unread_range(node, LARGE_KEYS):
        assert len(node.client.KV.Range(make_range(LARGE_KEYS), timeout=60).kvs) == LARGE_KEYS

    # The node would also make room by closing the slow client's connection, but only if that read nothing at all.
    assert "clients_do_not_read" not in node.log()
