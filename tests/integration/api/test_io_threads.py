# SPDX-License-Identifier: Apache-2.0
"""A member with several I/O threads spreads its connections, and serves them as one thread does."""

import base64
import contextlib
import http.client
import json
import pathlib
import queue
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness.client import Client, grpc, rpc
from harness.cluster import free_port


def start_node(make_cluster, threads, tls, more_urls=()):
    node = make_cluster(1, start=False, tls=tls).one
    node.more_client_urls = list(more_urls)
    config = node.config
    node.config = lambda: (
        config().replace("io_threads = 4\n", "").replace("[[api]]\n", f"[[api]]\nio_threads = {threads}\n")
    )
    node.start()
    return node


def list_polled_files(node):
    """Returns the inodes that each epoll instance of the process waits for. Each I/O thread has one instance."""
    polled = {}
    for path in pathlib.Path(f"/proc/{node.pid}/fdinfo").iterdir():
        with contextlib.suppress(FileNotFoundError):
            lines = [line.split() for line in path.read_text().splitlines() if line.startswith("tfd:")]
            polled[path.name] = {word for words in lines for word in words if word.startswith("ino:")}
    return polled


def test_every_kind_of_listener_spreads_connections(make_cluster, tmp_path_factory):
    plain, mixed, path = free_port(), free_port(), tmp_path_factory.mktemp("io") / "s"
    urls = [
        f"http://127.0.0.1:{plain}",
        f"http://127.0.0.1:{mixed}",
        f"https://127.0.0.1:{mixed}",
        f"unix://{path}",
    ]
    node = start_node(make_cluster, 4, True, urls)

    def connect_unix():
        connection = socket.socket(socket.AF_UNIX)
        connection.connect(str(path))
        return connection

    kinds = {
        "tls": node.connect,
        "plain": lambda: socket.create_connection(("127.0.0.1", plain)),
        "mixed with tls": lambda: node.connect(mixed),
        "mixed without tls": lambda: socket.create_connection(("127.0.0.1", mixed)),
        "unix": connect_unix,
    }

    def connect_and_count_threads(kind, stack, before):
        for _ in range(8):
            connection = stack.enter_context(kinds[kind]())
            connection.sendall(b"GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n")
            assert connection.recv(4096).startswith(b"HTTP/1.1 200"), kind
        return sum(len(files - before.get(fd, set())) >= 2 for fd, files in list_polled_files(node).items())

    # A thread that has just been busy gets its first connection when the others have up to ten each.
    for kind in kinds:
        before = list_polled_files(node)
        with contextlib.ExitStack() as stack:
            assert any(connect_and_count_threads(kind, stack, before) == 4 for _ in range(20)), kind


def put_as_json(node, key):
    with contextlib.closing(http.client.HTTPConnection("localhost")) as connection:
        connection.sock = node.connect()
        connection.request("POST", "/v3/kv/put", json.dumps({"key": base64.b64encode(key).decode()}))
        return int(json.load(connection.getresponse())["header"]["revision"])


@pytest.mark.parametrize(("threads", "tls"), [(2, False), (8, True)])
def test_writes_watches_and_shutdown_across_threads(make_cluster, threads, tls):
    node = start_node(make_cluster, threads, tls)
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(Client(node.endpoint, node.cluster.client_files)) for _ in range(8)]
        watches = []
        for client in clients:
            requests = queue.SimpleQueue()
            stack.callback(requests.put, None)
            requests.put(rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"k", range_end=b"l")))
            watches.append(client.Watch.Watch(iter(requests.get, None), timeout=120))
            assert next(watches[-1]).created

        def write(index):
            key = b"k%d" % index
            if index % 10 == 0:
                revision = put_as_json(node, key)
            else:
                revision = clients[index % 8].put(key, b"v").header.revision
            assert clients[(index + 1) % 8].get(key).kvs[0].mod_revision == revision
            return revision, key

        with ThreadPoolExecutor(16) as pool:
            written = sorted(pool.map(write, range(200)))
        for watch in watches:
            seen = []
            while len(seen) < len(written):
                seen += [(event.kv.mod_revision, event.kv.key) for event in next(watch).events]
            assert seen == written

        assert node.stop() == 0
        for watch in watches:
            with pytest.raises(grpc.RpcError) as error:
                next(watch)
            assert error.value.code() == grpc.StatusCode.UNAVAILABLE
