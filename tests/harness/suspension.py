# SPDX-License-Identifier: Apache-2.0
"""Suspends a command at a chosen request, from outside.

The command reaches each member through a TCP proxy that reads its HTTP/2 frames. At the chosen request, the command gets
SIGSTOP. The proxy then either passes the request on, or keeps it like a network that delivers it after an outage. It never
changes or regroups the bytes, so the member's own timeouts apply.
"""

import contextlib
import ctypes
import pathlib
import signal
import socket
import threading
from collections.abc import Callable, Iterator
from typing import Any

from harness.background import Background
from harness.cluster import wait_until
from harness.http2 import PREFACE

DATA, HEADERS, RST_STREAM = 0, 1, 3
END_STREAM = 1
FRAME_HEAD_BYTES, MESSAGE_HEAD_BYTES = 9, 5
# Takes the member, the method's name and the request, and returns the name of the step, or None if it is no step.
StepNamer = Callable[[Any, str, bytes], str | None]


class HeaderField(ctypes.Structure):
    _fields_ = (
        ("name", ctypes.c_void_p),
        ("value", ctypes.c_void_p),
        ("name_bytes", ctypes.c_size_t),
        ("value_bytes", ctypes.c_size_t),
        ("flags", ctypes.c_uint8),
    )


class HeaderDecoder:
    """Decodes the header blocks of one connection, with the library that keywayctl needs anyway."""

    FINAL, EMIT = 1, 2

    def __init__(self) -> None:
        self.library, self.inflater = ctypes.CDLL("libnghttp2.so.14"), ctypes.c_void_p()
        self.library.nghttp2_hd_inflate_hd2.restype = ctypes.c_ssize_t
        assert self.library.nghttp2_hd_inflate_new(ctypes.byref(self.inflater)) == 0

    def close(self) -> None:
        self.library.nghttp2_hd_inflate_del(self.inflater)

    def read_method(self, block: bytes) -> str:
        path, field, flags = b"", HeaderField(), ctypes.c_int()
        while not flags.value & self.FINAL:
            used = self.library.nghttp2_hd_inflate_hd2(
                self.inflater, ctypes.byref(field), ctypes.byref(flags), block, ctypes.c_size_t(len(block)), 1
            )
            assert used >= 0
            if flags.value & self.EMIT and ctypes.string_at(field.name, field.name_bytes) == b":path":
                path = ctypes.string_at(field.value, field.value_bytes)
            block = block[used:]
        self.library.nghttp2_hd_inflate_end_headers(self.inflater)
        return path.decode().rpartition("/")[2]


def take_frames(buffer: bytearray) -> Iterator[tuple[int, int, int, bytes]]:
    """Removes the complete frames from the buffer, and yields the type, flags, stream and payload of each."""
    while len(buffer) >= (end := FRAME_HEAD_BYTES + int.from_bytes(buffer[:3], "big")):
        frame = bytes(buffer[:end])
        del buffer[:end]
        yield frame[3], frame[4], int.from_bytes(frame[5:9], "big"), frame[FRAME_HEAD_BYTES:]


class ProxiedConnection:
    def __init__(self, suspension: Suspension, node: Any, command_end: socket.socket) -> None:
        self.suspension, self.node, self.command_end = suspension, node, command_end
        self.member_end = socket.create_connection(("127.0.0.1", node.client_port))
        self.ended_streams: set[int] = set()
        self.is_closed = False
        for end in (command_end, self.member_end):
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.responses = threading.Thread(target=self.pass_responses, daemon=True)
        self.responses.start()
        threading.Thread(target=self.pass_requests, daemon=True).start()

    def has_ended(self, stream: int) -> bool:
        return self.is_closed or stream in self.ended_streams

    def pass_requests(self) -> None:
        buffer, methods, decoder = bytearray(), dict[int, str](), HeaderDecoder()
        with contextlib.suppress(OSError):
            self.member_end.sendall(self.command_end.recv(len(PREFACE), socket.MSG_WAITALL))
            while chunk := self.command_end.recv(1 << 20):
                buffer += chunk
                earlier_streams = set(methods)
                for kind, _, stream, payload in take_frames(buffer):
                    if kind == HEADERS:
                        methods[stream] = decoder.read_method(payload)
                    elif kind == DATA and stream in methods:  # The tests' requests fit into one frame.
                        request = payload[MESSAGE_HEAD_BYTES:]
                        if step := self.suspension.name_step(self.node, methods.pop(stream), request):
                            self.suspension.reach_step(step, self, stream, stream in earlier_streams)
                self.member_end.sendall(chunk)
        decoder.close()
        self.shut_down()
        self.responses.join()
        self.command_end.close()
        self.member_end.close()

    def pass_responses(self) -> None:
        buffer = bytearray()
        with contextlib.suppress(OSError):
            while chunk := self.member_end.recv(1 << 20):
                buffer += chunk
                for kind, flags, stream, _ in take_frames(buffer):
                    if kind == RST_STREAM or (kind == HEADERS and flags & END_STREAM):
                        self.ended_streams.add(stream)
                self.command_end.sendall(chunk)
        self.shut_down()

    def shut_down(self) -> None:
        self.is_closed = True
        for end in (self.command_end, self.member_end):
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)


class Suspension:
    """Suspends one command at the first request of `step`. With `keeps_request`, it arrives only at deliver()."""

    def __init__(self, name_step: StepNamer, step: str | None, keeps_request: bool = False) -> None:
        self.name_step, self.step, self.keeps_request = name_step, step, keeps_request
        self.seen_steps: set[str] = set()
        self.command: Background | None = None
        self.listeners: list[socket.socket] = []
        self.lock, self.is_delivered = threading.Lock(), threading.Event()
        self.has_request_ended: Callable[[], bool] | None = None
        self.has_member_seen_headers = False

    def __enter__(self) -> Suspension:
        return self

    def __exit__(self, *_: object) -> None:
        self.is_delivered.set()
        for listener in self.listeners:
            listener.shutdown(socket.SHUT_RDWR)
            listener.close()

    def add_proxy(self, node: Any) -> str:
        """Returns the endpoint that the command must use for this member."""
        listener = socket.create_server(("127.0.0.1", 0))
        self.listeners.append(listener)

        def accept() -> None:
            with contextlib.suppress(OSError):
                while True:
                    command_end = listener.accept()[0]
                    try:
                        ProxiedConnection(self, node, command_end)
                    except OSError:  # The member is down.
                        command_end.close()

        threading.Thread(target=accept, daemon=True).start()
        return f"127.0.0.1:{listener.getsockname()[1]}"

    def reach_step(self, step: str, connection: ProxiedConnection, stream: int, has_headers: bool) -> None:
        with self.lock:
            is_chosen = step == self.step and step not in self.seen_steps
            self.seen_steps.add(step)
        if not is_chosen:
            return
        wait_until("the command is known", lambda: self.command).process.send_signal(signal.SIGSTOP)
        self.has_member_seen_headers = has_headers
        self.has_request_ended = lambda: connection.has_ended(stream)
        if self.keeps_request:
            self.is_delivered.wait()

    def wait_until_suspended(self, command: Background) -> None:
        """Also waits until the member has executed the request, or has reached any timeout that it has for it."""
        self.command = command
        wait_until(
            f"the step {self.step}", lambda: self.has_request_ended or command.process.poll() is not None
        )
        assert self.has_request_ended, f"no step {self.step} in {self.seen_steps}: {command.err.read_text()}"
        if not self.keeps_request or self.has_member_seen_headers:
            wait_until("the member ends the request", self.has_request_ended)

    def deliver(self) -> None:
        assert self.command is not None
        state = pathlib.Path(f"/proc/{self.command.process.pid}/stat").read_text().rpartition(") ")[2][0]
        assert state == "T", "another process has sent SIGCONT to the command"
        self.is_delivered.set()
        wait_until("the member ends the request", self.has_request_ended)

    def resume(self) -> int:
        """Returns the command's exit status."""
        assert self.command is not None
        self.command.process.send_signal(signal.SIGCONT)
        return self.command.wait()
