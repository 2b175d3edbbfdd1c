# SPDX-License-Identifier: Apache-2.0
"""Holds a command at each of its file operations, with tests/integration/preload/failing_io.c.

For each event, the library connects to an abstract socket, sends one message, and waits until the connection closes:

    CALL PATH        The operation is about to happen. An fsync or fdatasync carries its descriptor.
    synced-write     A write with O_SYNC or O_DSYNC has happened. The message carries its descriptor.
    synced-mapping   An msync with MS_SYNC is about to happen.
"""

import concurrent.futures
import os
import socket
import uuid
from typing import Self

from harness.file_kills import FileKiller


class FileObserver:
    """Subclasses override the handlers. They run on one thread, so all later operations wait for them."""

    def __init__(self, killer: FileKiller) -> None:
        name = f"keyway-io-{uuid.uuid4().hex}"
        self.wrapper = [*killer.make_wrapper(), f"KEYWAY_IO_OBSERVER={name}"]  # It precedes the command.
        self.operations: list[str] = []
        self._listener = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._listener.bind("\0" + name)
        self._listener.listen()
        self._thread = concurrent.futures.ThreadPoolExecutor(1)

    def __enter__(self) -> Self:
        self._serving = self._thread.submit(self._serve)
        return self

    def __exit__(self, *_: object) -> None:
        """Handles the pending events, and raises the exception of a handler."""
        if not self._serving.done():
            with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as connection:
                connection.connect(self._listener.getsockname())
                connection.send(b"end")
        self._thread.shutdown()
        self._serving.result()

    def handle_operation(self) -> None:
        """Runs before the last of `operations`."""

    def handle_sync(self, descriptor: int | None) -> None:
        """Runs after handle_operation(), if the sync is an operation. The file of a mapping is unknown."""

    def _serve(self) -> None:
        with self._listener:  # If a handler fails, the command aborts at its next operation.
            while True:
                with self._listener.accept()[0] as connection:
                    message, descriptors, _, _ = socket.recv_fds(connection, 256, 1, socket.MSG_CMSG_CLOEXEC)
                    if message == b"end":
                        return
                    try:
                        self._dispatch_event(message.decode(), descriptors)
                    finally:
                        for descriptor in descriptors:  # It would keep the command's lock on that file.
                            os.close(descriptor)

    def _dispatch_event(self, message: str, descriptors: list[int]) -> None:
        if message and not message.startswith("synced-"):  # It is empty if its sender was killed.
            self.operations.append(" ".join(message.split()))
            self.handle_operation()
        if descriptors or message == "synced-mapping":
            self.handle_sync(descriptors[0] if descriptors else None)
