# SPDX-License-Identifier: Apache-2.0
"""TCP proxies to put between members: one that loses its connections, one that is slow."""

import queue
import socket
import threading
import time


class CuttingProxy:
    """Stands at the peer URL of `node` and forwards to where that listens. The first `cuts` connections
    are reset after `cut_after` bytes towards the node; `cut_count` counts them. If `permits` is a semaphore,
    each cut takes one of its permits, and connections stay open while it has none."""

    def __init__(self, node, cut_after, cuts, permits=None):
        self.stand(node)
        self.counts_answers = False
        self.cut_after, self.permits = cut_after, permits
        self.cuts_left = cuts
        self.cut_count = self.passed_bytes = 0
        self.hangs = False
        self.hold_after = None  # From this byte on, a connection passes nothing until `released` is set.
        self.released = threading.Event()
        self.lock = threading.Lock()
        threading.Thread(target=self._accept, daemon=True).start()

    def stand(self, node):
        self.target = (node.peer_host, node.peer_listen_port)
        self.listener = socket.create_server((node.peer_host, node.peer_port))

    def close(self):
        self.listener.close()

    def _accept(self):
        while True:
            try:
                source, _ = self.listener.accept()
            except OSError:
                return
            try:
                target = socket.create_connection(self.target, 5)
            except OSError:
                source.close()
                continue
            target.settimeout(None)
            counted = self.counts_answers
            for pair in ((source, target, not counted), (target, source, counted)):
                threading.Thread(target=self._pump, args=pair, daemon=True).start()

    def _pump(self, source, target, counts):
        passed = 0
        try:
            while data := source.recv(65536):
                passed += len(data)
                if counts and self.hold_after is not None and passed >= self.hold_after:
                    self.released.wait()
                with self.lock:
                    cut = counts and self.cuts_left > 0 and passed >= self.cut_after
                    cut = cut and (self.permits is None or self.permits.acquire(blocking=False))
                    if cut:
                        self.cuts_left -= 1
                        self.cut_count += 1
                    self.passed_bytes += len(data) if counts and not cut else 0
                if cut and self.hangs:
                    return
                if cut and self.counts_answers:  # A reset would take away what was counted and is not read yet.
                    return target.shutdown(socket.SHUT_WR)
                if cut:
                    break
                target.sendall(data)
        except OSError:
            pass
        for end in (source, target):
            try:
                end.shutdown(socket.SHUT_RDWR)
            except OSError:
                pass
            end.close()


class CuttingClientProxy(CuttingProxy):
    """Stands before the clients' port of `node`, at `endpoint`, and counts what the node answers. `hangs`: nothing more
    comes through the first connections, and nobody is told."""

    def __init__(self, node, cut_after=0, cuts=0, hangs=False):
        super().__init__(node, cut_after, cuts)
        self.counts_answers, self.hangs = True, hangs

    def stand(self, node):
        self.target = ("127.0.0.1", node.client_port)
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.endpoint = f"127.0.0.1:{self.listener.getsockname()[1]}"


class SlowProxy:
    """Stands at the peer URL of `node`; everything takes `delay` seconds, each way."""

    def __init__(self, node, delay):
        self.target = (node.peer_host, node.peer_listen_port)
        self.delay = delay
        self.listener = socket.create_server((node.peer_host, node.peer_port))
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self):
        self.listener.close()

    def _accept(self):
        while True:
            try:
                source, _ = self.listener.accept()
            except OSError:
                return
            try:
                target = socket.create_connection(self.target, 5)
            except OSError:
                source.close()
                continue
            target.settimeout(None)
            for pair in ((source, target), (target, source)):
                under_way = queue.SimpleQueue()
                threading.Thread(target=self._receive, args=(pair[0], under_way), daemon=True).start()
                threading.Thread(target=self._deliver, args=(under_way, *pair), daemon=True).start()

    def _receive(self, source, under_way):
        data = b"x"
        while data:
            try:
                data = source.recv(65536)
            except OSError:
                data = b""
            under_way.put((time.monotonic() + self.delay, data))

    def _deliver(self, under_way, source, target):
        try:
            while True:
                due, data = under_way.get()
                time.sleep(max(0, due - time.monotonic()))
                if not data:
                    break
                target.sendall(data)
        except OSError:
            pass
        for end in (source, target):
            try:
                end.shutdown(socket.SHUT_RDWR)
            except OSError:
                pass
