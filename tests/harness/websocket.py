# SPDX-License-Identifier: Apache-2.0
"""A watch over WebSocket, without a client library."""

import json
import socket
from typing import Any

from harness import paths
from harness.oidc_users import to_base64


def read_until(connection: socket.socket, text: bytes) -> None:
    received = b""
    while text not in received:
        more = connection.recv(4096)
        assert more, received
        received += more


def open_websocket(node: Any, requests: list[bytes], token: str | None = None) -> socket.socket:
    """Connects to /v3/watch and sends the requests, each of at most 125 bytes."""
    connection = socket.create_connection(("127.0.0.1", node.client_port), 30 * paths.SLOWNESS)
    if files := node.cluster.client_files:
        connection = files.context().wrap_socket(connection, server_hostname="127.0.0.1")
    head = [
        "GET /v3/watch HTTP/1.1",
        f"Host: {node.endpoint}",
        "Connection: Upgrade",
        "Upgrade: websocket",
        "Sec-WebSocket-Version: 13",
        f"Sec-WebSocket-Key: {to_base64('0123456789abcdef')}",
        *([] if token is None else [f"Sec-WebSocket-Protocol: Bearer, {token}"]),
    ]
    connection.sendall("\r\n".join([*head, "", ""]).encode())
    read_until(connection, b"\r\n\r\n")
    for request in requests:  # Each is a text frame with a mask of zeros.
        connection.sendall(bytes([0x81, 0x80 | len(request), 0, 0, 0, 0]) + request)
    return connection


def open_websocket_watch(node: Any, token: str) -> socket.socket:
    """Returns a connection on which a watch of the key a1 has been created."""
    request = json.dumps({"create_request": {"key": to_base64("a1")}}).encode()
    connection = open_websocket(node, [request], token)
    read_until(connection, b'"created":true')
    return connection
