# SPDX-License-Identifier: Apache-2.0
"""A TCP load balancer with health checks."""

import contextlib
import http.client
import socket
import threading
from collections.abc import Iterator

from harness.cluster import Node, free_port

CHECK_INTERVAL_S = 1


def copy_bytes(source: socket.socket, target: socket.socket, is_connected: threading.Event) -> None:
    with contextlib.suppress(OSError):
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := source.recv(1 << 16):
            is_connected.wait()
            target.sendall(data)
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)


class Balancer:
    """Sends a new connection to the first of `nodes` that passes /readyz, or else to the first that accepts it.

    An open connection stays with its member, as with HAProxy and with a Service of Kubernetes.
    """

    def __init__(self, nodes: list[Node]) -> None:
        port = free_port()
        self.endpoint = f"127.0.0.1:{port}"
        self._is_ready = dict.fromkeys(nodes, True)
        self._closed, self._is_connected = threading.Event(), threading.Event()
        self._is_connected.set()
        self._listener = socket.create_server(("127.0.0.1", port))
        threading.Thread(target=self._accept, daemon=True).start()

    def start_health_checks(self) -> None:
        """Until this call, all clients reach the first member, even if their start makes it miss a check."""
        for node in self._is_ready:
            threading.Thread(target=self._check_health, args=(node,), daemon=True).start()

    @contextlib.contextmanager
    def cut(self) -> Iterator[None]:
        """Holds back all data meanwhile and notifies neither side, like a network that drops packets."""
        self._is_connected.clear()
        try:
            yield
        finally:
            self._is_connected.set()

    def close(self) -> None:
        self._closed.set()
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _check_health(self, node: Node) -> None:
        context = node.cluster.client_files.context()
        connection = http.client.HTTPSConnection(node.endpoint, timeout=CHECK_INTERVAL_S, context=context)
        while not self._closed.wait(CHECK_INTERVAL_S):
            try:
                connection.request("GET", "/readyz")
                self._is_ready[node] = connection.getresponse().status == 200
            except OSError, http.client.HTTPException:
                self._is_ready[node] = False
            connection.close()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(
                    target=self._forward, args=(self._listener.accept()[0],), daemon=True
                ).start()

    def _forward(self, client: socket.socket) -> None:
        with client:
            for node in sorted(self._is_ready, key=lambda node: not self._is_ready[node]):
                with socket.socket() as server:
                    if server.connect_ex(("127.0.0.1", node.client_port)) == 0:
                        responses = threading.Thread(
                            target=copy_bytes, args=(server, client, self._is_connected), daemon=True
                        )
                        responses.start()
                        copy_bytes(client, server, self._is_connected)
                        responses.join()
                        return
