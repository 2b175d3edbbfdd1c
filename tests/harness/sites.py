# SPDX-License-Identifier: Apache-2.0
"""A cluster with the primary site `east` and the standby site `west`, and a link between them that can be slow or cut.

    with TwoSites(label, round_trip_s=0.08) as sites:
        sites.start()
        sites.link.cut()
        run_ctl(sites.west, "site", "status")

Every member has one peer URL, so a TCP proxy could not tell the sites apart. The peer URLs are therefore relative paths
of Unix sockets. In each member's working directory, a symbolic link leads either to the peer or to the relay.
"""

import collections
import contextlib
import json
import pathlib
import select
import shutil
import socket
import tempfile
import threading
import time
from typing import Any

from harness.client import rpc
from harness.cluster import Cluster, KeywayNode, wait_until
from harness.ctl import run_ctl

RELAY_STEP_S = (
    0.001  # The relay works in steps, so that its CPU time does not grow with the number of frames.
)
RELAY_CHUNK_BYTES = 1 << 18


class Relay:
    """Forwards connections between Unix sockets. `round_trip_s` and `bytes_per_s` (0: no limit) may change at any time."""

    def __init__(self, round_trip_s: float) -> None:
        self.round_trip_s, self.bytes_per_s = round_trip_s, 0
        self._targets: dict[socket.socket, pathlib.Path] = {}
        self._partners: dict[socket.socket, socket.socket] = {}
        self._queues: dict[socket.socket, collections.deque[tuple[float, bytes]]] = {}
        self._read_after: dict[socket.socket, float] = {}
        self._is_cut = self._is_closed = False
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
        with contextlib.suppress(OSError):
            data = end.recv(max(self.bytes_per_s // 20, 1) if self.bytes_per_s else RELAY_CHUNK_BYTES)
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
            try:
                sent = end.send(data) if data else 0
            except BlockingIOError:
                return
            except OSError:
                sent = 0
            if sent == 0:
                self._drop(end)
                return
            queue.popleft()
            if sent < len(data):
                queue.appendleft((due, data[sent:]))

    def _run(self) -> None:
        while not self._is_closed:
            time.sleep(RELAY_STEP_S)
            with self._lock:
                if self._is_cut:
                    continue
                now = time.monotonic()
                ends = [end for end, after in self._read_after.items() if after <= now]
                for ready in select.select([*self._targets, *ends], [], [], 0)[0]:
                    self._accept(ready) if ready in self._targets else self._receive(ready, now)
                for end in list(self._queues):
                    self._deliver(end, now)


class SiteNode(KeywayNode):
    cluster: "TwoSites"
    site = ""

    @property
    def peer_url(self) -> str:
        return f"unix://{self.name}:2380" if self.cluster.has_link else super().peer_url

    def config(self) -> str:
        text: str = super().config()
        if not self.cluster.has_link:
            return text
        for other in self.cluster:
            link = self.directory / f"{other.name}:2380"
            link.unlink(missing_ok=True)
            link.symlink_to(
                self.cluster.sockets / (other.name + ("" if other.site == self.site else ".relay"))
            )
        listener = f"unix://{self.name}:{self.peer_listen_port}"
        return text.replace(
            f'listen_urls = ["{listener}"]', f'listen_urls = ["unix://{self.cluster.sockets}/{self.name}"]'
        )


class TwoSites(Cluster):
    """The members are named east1, west1 and so on, and use state = "auto". With tls="1" they use TCP and have no link."""

    KINDS = {"keyway": SiteNode}

    def __init__(
        self, label: str, east: int = 3, west: int = 3, round_trip_s: float = 0, **options: Any
    ) -> None:
        super().__init__("keyway", 0, label, **{"tls": "0", "transport": "tcp", **options})
        self.has_link = self.pki is None
        self.sockets = pathlib.Path(
            tempfile.mkdtemp(prefix="keyway-sites-")
        )  # A socket's path must be short.
        self.link = Relay(round_trip_s)
        self.east = [self.add_node(f"east{number + 1}", "east") for number in range(east)]
        self.west = [self.add_node(f"west{number + 1}", "west") for number in range(west)]
        for node in self.east:
            node.initial_members = {member.name: member for member in self.east}
        for node in self.west:
            node.cluster_options.append("join_only = true")

    def add_node(self, name: str, site: str) -> Any:
        node = self.new_node(name)
        node.site, node.state = site, "auto"
        node.cluster_options.append(f'site = "{site}"')
        self.link.add_route(self.sockets / f"{name}.relay", self.sockets / name)
        return node

    def start(self) -> "TwoSites":
        for node in self:
            node.start()
        for node in self:
            node.wait_ready(60)
        self.wait_for_primary("east")
        return self

    def wait_for_primary(self, site: str) -> None:
        """Waits until each running member knows exactly that site's members as the voters, and all others as standbys."""
        expected = {(node.name, node.site, node.site != site) for node in self}

        def read_roles(node: Any) -> set[tuple[str, str, bool]]:
            result = run_ctl([node], "site", "status", "-w", "json", code=None)
            sites = json.loads(result.stdout)["sites"]
            return {
                (one["name"], each["name"], one["role"] == "standby")
                for each in sites
                for one in each["members"]
            }

        for node in self:
            if node.alive():
                wait_until(
                    f"{node.name} has the primary site {site}",
                    lambda n=node: read_roles(n) == expected,
                    60,
                    0.1,
                )

    def close(self) -> None:
        try:
            super().close()
        finally:
            self.link.close()
            shutil.rmtree(self.sockets)


def read_sites(node: Any) -> dict[str, Any]:
    """Returns the output of `site status` by site name."""
    result = run_ctl([node], "site", "status", "-w", "json", code=None)
    if result.returncode != 0:  # The member may still be starting. wait_until() retries on this error.
        raise ValueError(f"site status on {node.name} exited with {result.returncode}: {result.stderr}")
    return {site["name"]: site for site in json.loads(result.stdout)["sites"]}


def list_voters(node: Any) -> set[str]:
    members = node.client.Cluster.MemberList(rpc.MemberListRequest(linearizable=True)).members
    return {member.name for member in members if not member.isLearner}
