# SPDX-License-Identifier: Apache-2.0
"""Name servers, resolver files and an HTTP proxy for members that know each other by name.

The servers use fixed loopback addresses, so the test must have a network namespace of its own.
"""

import contextlib
import pathlib
import select
import socket
import struct
import threading
from collections.abc import Callable
from typing import Self

SERVFAIL, NXDOMAIN, REFUSED = 2, 3, 5
TYPE_A, TYPE_AAAA, TYPE_SRV = 1, 28, 33
TTL_S = 3600

# Takes a name and a record type. Returns the data of the records, a response code, or None to drop the query.
type Answer = Callable[[str, int], list[bytes] | int | None]


def encode_name(name: str) -> bytes:
    return b"".join(bytes([len(label)]) + label.encode() for label in name.split(".")) + b"\0"


def encode_addresses(kind: int, *addresses: str) -> list[bytes]:
    """Returns the records of this type for a host with these addresses."""
    if kind == TYPE_A:
        return [socket.inet_aton(each) for each in addresses if ":" not in each]
    return [
        socket.inet_pton(socket.AF_INET6, each) for each in addresses if ":" in each and kind == TYPE_AAAA
    ]


class Server:
    """Calls serve() on a thread whenever its socket is readable."""

    def __init__(self, listener: socket.socket) -> None:
        self.socket = listener
        self._is_open = True
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def serve(self) -> None:
        raise NotImplementedError

    def _run(self) -> None:
        while self._is_open:
            if select.select([self.socket], [], [], 0.1)[0]:
                self.serve()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._is_open = False
        self._thread.join()
        self.socket.close()


class NameServer(Server):
    """Responds on port 53 of `address`, after `delay_s`."""

    def __init__(self, address: str, answer: Answer) -> None:
        self.answer = answer
        self.delay_s = 0.0
        listener = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM)
        listener.bind(socket.getaddrinfo(address, 53, flags=socket.AI_NUMERICHOST)[0][4])
        super().__init__(listener)

    def serve(self) -> None:
        query, client = self.socket.recvfrom(1500)
        at, labels = 12, []
        while query[at]:
            labels.append(query[at + 1 : at + 1 + query[at]].decode().lower())
            at += 1 + query[at]
        kind = query[at + 2]
        found = self.answer(".".join(labels), kind)
        if found is None:
            return
        code, records = (found, []) if isinstance(found, int) else (0, found)
        response = query[:2] + struct.pack("!5H", 0x8580 | code, 1, len(records), 0, 0) + query[12 : at + 5]
        response += b"".join(
            struct.pack("!3HIH", 0xC00C, kind, 1, TTL_S, len(each)) + each for each in records
        )

        def send() -> None:
            with contextlib.suppress(OSError):  # The server has been closed.
                self.socket.sendto(response, client)

        threading.Timer(self.delay_s, send).start()


class TunnelProxy(Server):
    """Serves CONNECT on a loopback port. `route` maps a host to a loopback address, or to None for a refusal."""

    def __init__(self, route: Callable[[str], str | None]) -> None:
        self.route = route
        self.requests: list[str] = []
        self.holds_dead_tunnels = False  # A tunnel to a closed port then stays open and silent.
        listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        super().__init__(listener)

    def serve(self) -> None:
        threading.Thread(target=self._tunnel, args=[self.socket.accept()[0]], daemon=True).start()

    def _tunnel(self, client: socket.socket) -> None:
        with client, socket.socket() as server, contextlib.suppress(OSError):
            request = client.recv(4096).decode(errors="replace")
            self.requests.append(request)
            host, _, port = request.removeprefix("CONNECT ").partition(" ")[0].rpartition(":")
            address = self.route(host)
            is_connected = address is not None and server.connect_ex((address, int(port))) == 0
            if not is_connected and not self.holds_dead_tunnels:
                client.sendall(b"HTTP/1.1 502 Bad Gateway\r\n\r\n")
                return
            client.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
            while True:
                source = select.select([client, server] if is_connected else [client], [], [])[0][0]
                if not (data := source.recv(65536)):
                    return
                if is_connected:
                    (server if source is client else client).sendall(data)


class ResolverFiles:
    """Files that replace those in /etc for the commands that start with `wrapper`. They may be rewritten at any time."""

    def __init__(self, directory: pathlib.Path) -> None:
        files = [directory / name for name in ("resolv.conf", "hosts", "nsswitch.conf")]
        for file in files:
            file.write_text("")
        self.resolv_conf, self.hosts, self.nsswitch = files
        mounts = " && ".join(f'mount --bind "$0/{file.name}" /etc/{file.name}' for file in files)
        self.wrapper = ["unshare", "--mount", "sh", "-c", f'{mounts} && exec "$@"', str(directory)]
