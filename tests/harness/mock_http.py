# SPDX-License-Identifier: Apache-2.0
"""A loopback HTTP server that records its requests and lets a test write the responses."""

import dataclasses
import email.message
import http.server
import pathlib
import socket
import socketserver
import ssl
import threading
import time
import urllib.parse
from collections.abc import Callable
from typing import Self


@dataclasses.dataclass
class Request:
    method: str
    path: str  # As it was sent, without the query.
    query: dict[str, str]
    headers: email.message.Message
    body: bytes
    time: float
    client_port: int  # Requests on one connection have the same port.


@dataclasses.dataclass
class Response:
    status: int = 200
    body: bytes | str = b""
    headers: dict[str, str] = dataclasses.field(default_factory=dict)


class MockServer:
    """Use as a context manager. If `respond` returns None, the connection is closed without a response."""

    keeps_connections = False
    read_bytes_per_s = 0  # If it is set, request bodies are received this slowly.

    def __init__(
        self,
        respond: Callable[[Request], Response | None],
        tls: ssl.SSLContext | None = None,
        host: str = "127.0.0.1",
        path: pathlib.Path | None = None,
    ) -> None:
        """With `path`, the server listens on that Unix socket, and has neither a port nor a URL."""
        self.requests: list[Request] = []
        requests, mock = self.requests, self

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"
            rbufsize = (
                8 << 10
            )  # A larger buffer would turn a slow receiver into one that stalls between bursts.

            def log_message(self, *_: object) -> None:
                pass

            def read_body(self, count: int) -> bytes:
                if not mock.read_bytes_per_s:
                    return self.rfile.read(count)
                self.connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 64 << 10)
                body = b""
                while chunk := self.rfile.read(min(count - len(body), mock.read_bytes_per_s // 10)):
                    body += chunk
                    time.sleep(0.1)
                return body

            def serve(self) -> None:
                path, _, query = self.path.partition("?")
                body = self.read_body(int(self.headers.get("Content-Length", 0)))
                fields = dict(urllib.parse.parse_qsl(query, keep_blank_values=True))
                port = self.client_address[1] if self.client_address else 0
                request = Request(self.command, path, fields, self.headers, body, time.monotonic(), port)
                requests.append(request)
                response = respond(request)
                self.close_connection = response is None or not mock.keeps_connections
                if response is None:
                    return
                data = response.body.encode() if isinstance(response.body, str) else response.body
                self.send_response(response.status)
                if self.close_connection:
                    self.send_header(
                        "Connection", "close"
                    )  # Otherwise the next request races with the close.
                for name, value in {
                    **response.headers,
                    "Content-Length": str(len(data)),
                }.items():
                    self.send_header(name, value)
                self.end_headers()
                self.wfile.write(data)

        for method in ("GET", "PUT", "POST", "DELETE"):
            setattr(Handler, f"do_{method}", Handler.serve)

        class Server(http.server.ThreadingHTTPServer):
            request_queue_size = 128  # The default of 5 delays further connections by a second.
            address_family = socket.AF_INET6 if ":" in host else socket.AF_INET

        class UnixServer(socketserver.ThreadingUnixStreamServer):
            daemon_threads = True

        if path:
            self._server: socketserver.TCPServer = UnixServer(str(path), Handler)
            return
        self._server = Server((host, 0), Handler)
        if tls:
            self._server.socket = tls.wrap_socket(self._server.socket, server_side=True)
        self.port = self._server.server_address[1]
        self.url = f"{'https' if tls else 'http'}://{f'[{host}]' if ':' in host else host}:{self.port}"

    def __enter__(self) -> Self:
        threading.Thread(target=self._server.serve_forever, args=(0.01,), daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self._server.shutdown()
        self._server.server_close()
