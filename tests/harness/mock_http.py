# SPDX-License-Identifier: Apache-2.0
"""A loopback HTTP server that records its requests and lets a test write the responses."""

import dataclasses
import email.message
import http.server
import socket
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


@dataclasses.dataclass
class Response:
    status: int = 200
    body: bytes | str = b""
    headers: dict[str, str] = dataclasses.field(default_factory=dict)


class MockServer:
    """Use as a context manager. If `respond` returns None, the connection is closed without a response."""

    def __init__(
        self,
        respond: Callable[[Request], Response | None],
        tls: ssl.SSLContext | None = None,
        host: str = "127.0.0.1",
    ) -> None:
        self.requests: list[Request] = []
        requests = self.requests

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def log_message(self, *_: object) -> None:
                pass

            def serve(self) -> None:
                path, _, query = self.path.partition("?")
                body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                fields = dict(urllib.parse.parse_qsl(query, keep_blank_values=True))
                request = Request(self.command, path, fields, self.headers, body, time.monotonic())
                requests.append(request)
                response = respond(request)
                self.close_connection = True
                if response is None:
                    return
                data = response.body.encode() if isinstance(response.body, str) else response.body
                self.send_response(response.status)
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
            address_family = socket.AF_INET6 if ":" in host else socket.AF_INET

        self._server = Server((host, 0), Handler)
        if tls:
            self._server.socket = tls.wrap_socket(self._server.socket, server_side=True)
        self.port = self._server.server_port
        self.url = f"{'https' if tls else 'http'}://{f'[{host}]' if ':' in host else host}:{self.port}"

    def __enter__(self) -> Self:
        threading.Thread(target=self._server.serve_forever, args=(0.01,), daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self._server.shutdown()
        self._server.server_close()
