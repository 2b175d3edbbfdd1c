# SPDX-License-Identifier: Apache-2.0
"""A link between Unix sockets that can be delayed, throttled or cut, and a probe of its real round trip."""

import collections
import concurrent.futures
import contextlib
import itertools
import pathlib
import select
import socket
import tempfile
import threading
import time
from collections.abc import Iterable, Iterator

from harness.cluster import WAIT_S

RELAY_CHUNK_BYTES = 1 << 18
IDLE_S = 0.01  # An idle relay notices a new route, or the end of a cut, within this time.
FULL_SOCKET_RETRY_S = 0.001
PROBE_PAUSE_S = 0.02


class Relay:
    """Forwards connections between Unix sockets. `round_trip_s` and `bytes_per_s` (0: no limit) may change at any time."""

    def __init__(self, round_trip_s: float) -> None:
        self.round_trip_s, self.bytes_per_s = round_trip_s, 0
        self._targets: dict[socket.socket, pathlib.Path] = {}
        self._partners: dict[socket.socket, socket.socket] = {}
        self._queues: dict[socket.socket, collections.deque[tuple[float, bytes]]] = {}
        self._read_after: dict[socket.socket, float] = {}
        self._is_cut = self._is_closed = False
        self._heals = 0
        self._buffer = memoryview(bytearray(RELAY_CHUNK_BYTES))  # Allocating it for each read is slow.
        self._lock = threading.Lock()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def add_route(self, path: pathlib.Path, target: pathlib.Path) -> None:
        listener = socket.socket(socket.AF_UNIX)
        listener.bind(str(path))
        listener.listen(128)
        with self._lock:
            self._targets[listener] = target

    def cut(self) -> None:
        """Nothing passes any more, and neither side is notified."""
        with self._lock:
            self._is_cut = True

    def resume(self) -> None:
        """Delivers the data that has waited, as TCP's retransmissions do after a short cut."""
        with self._lock:
            self._is_cut = False

    def heal(self) -> None:
        """Drops the old connections with the data in them, and accepts new ones."""
        with self._lock:
            self._heals += 1
            while self._partners:
                self._drop(next(iter(self._partners)))
            self._is_cut = False
            for listener in self._targets:
                while select.select([listener], [], [], 0)[0]:
                    listener.accept()[0].close()

    def close(self) -> None:
        self._is_closed = True
        self._thread.join()
        for each in (*self._targets, *self._partners):
            each.close()

    def _drop(self, end: socket.socket) -> None:
        for each in (end, self._partners[end]):
            del self._partners[each], self._queues[each], self._read_after[each]
            each.close()

    def _accept(self, listener: socket.socket) -> None:
        source, target = listener.accept()[0], socket.socket(socket.AF_UNIX)
        for end, partner in ((source, target), (target, source)):
            end.setblocking(False)
            self._partners[end], self._queues[end], self._read_after[end] = partner, collections.deque(), 0
        if target.connect_ex(str(self._targets[listener])) != 0:
            self._drop(source)

    def _receive(self, end: socket.socket, now: float) -> None:
        data = b""
        limit = max(self.bytes_per_s // 20, 1) if self.bytes_per_s else RELAY_CHUNK_BYTES
        with contextlib.suppress(OSError):
            data = bytes(self._buffer[: end.recv_into(self._buffer[:limit])])
        self._queues[self._partners[end]].append((now + self.round_trip_s / 2, data))
        if not data:
            self._read_after[end] = float("inf")
        elif self.bytes_per_s:
            self._read_after[end] = now + len(data) / self.bytes_per_s

    def _deliver(self, end: socket.socket, now: float) -> None:
        """An empty item in the queue stands for the end of the connection."""
        queue = self._queues.get(end)
        while queue and queue[0][0] <= now:
            due, data = queue[0]
            if not data:
                self._drop(end)
                return
            try:
                sent = end.send(data)
            except BlockingIOError:
                return
            except OSError:
                sent = len(data)  # This end has closed. As in TCP, what it sent before still arrives.
            queue.popleft()
            if sent < len(data):
                queue.appendleft((due, data[sent:]))

    def _forward(self, readable: list[socket.socket]) -> tuple[list[socket.socket], float]:
        """Returns the sockets to wait for, and the time at which the wait must end."""
        now = time.monotonic()
        if self._is_cut:
            return [], now + IDLE_S
        for ready in readable:
            self._accept(ready) if ready in self._targets else self._receive(ready, now)
        watched, deadlines = list(self._targets), [now + IDLE_S]
        for end, queue in [item for item in self._queues.items() if item[1]]:
            self._deliver(end, now)
            if queue:
                deadlines.append(queue[0][0] if queue[0][0] > now else now + FULL_SOCKET_RETRY_S)
        for end, after in self._read_after.items():
            watched.append(end) if after <= now else deadlines.append(after)
        return watched, min(deadlines)

    def _run(self) -> None:
        """heal() can close sockets during a wait, which voids the result of that wait."""
        readable: list[socket.socket] = []
        heals = 0
        while not self._is_closed:
            with self._lock:
                watched, deadline = self._forward(readable if heals == self._heals else [])
                heals = self._heals
            try:
                # poll() and epoll() would round the timeout up to a millisecond.
                readable = select.select(watched, [], [], max(0, deadline - time.monotonic()))[0]
            except OSError, ValueError:
                if heals == self._heals:
                    raise


@contextlib.contextmanager
def connect_through(relay: Relay) -> Iterator[tuple[socket.socket, socket.socket]]:
    """Yields both ends of a new connection."""
    with (
        tempfile.TemporaryDirectory(prefix="keyway-probe-") as folder,
        socket.create_server(f"{folder}/far", family=socket.AF_UNIX) as listener,
        socket.socket(socket.AF_UNIX) as near,
    ):
        relay.add_route(pathlib.Path(folder, "near"), pathlib.Path(folder, "far"))
        listener.settimeout(WAIT_S)
        near.settimeout(WAIT_S)
        near.connect(f"{folder}/near")
        with listener.accept()[0] as far:
            far.settimeout(WAIT_S)
            yield near, far


@contextlib.contextmanager
def time_round_trips(relays: Iterable[Relay]) -> Iterator[list[float]]:
    """Sends a byte back and forth through each relay in turn meanwhile. Yields the growing list of seconds."""
    durations_s: list[float] = []
    is_over = threading.Event()

    def probe() -> None:
        for near, far in itertools.cycle(connections):
            start = time.monotonic()
            near.sendall(b"x")
            far.sendall(far.recv(1))
            assert near.recv(1) == b"x", "the relay has closed the probe's connection"
            durations_s.append(time.monotonic() - start)
            if is_over.wait(PROBE_PAUSE_S):
                return

    with contextlib.ExitStack() as stack, concurrent.futures.ThreadPoolExecutor(1) as pool:
        connections = [stack.enter_context(connect_through(relay)) for relay in relays]
        probing = pool.submit(probe)
        try:
            yield durations_s
        finally:
            is_over.set()
        probing.result()
