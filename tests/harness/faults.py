# SPDX-License-Identifier: Apache-2.0
"""Gray failures: a cluster whose links can be cut one by one, a starved process, and a load of etcd's Go client."""

import contextlib
import itertools
import json
import pathlib
import shutil
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from harness import paths, peers
from harness.cluster import DIE_WITH_PARENT, Cluster, EtcdNode, KeywayNode, Node
from harness.relay import Relay


class LinkedKeywayNode(KeywayNode):
    cluster: FaultyCluster

    @property
    def peer_url(self) -> str:
        return f"unix://{self.name}:2380" if self.cluster.links else super().peer_url

    def config(self) -> str:
        text: str = super().config()
        return text.replace(f"unix://{self.name}:{self.peer_listen_port}", f"unix://{self.name}:2380")


class LinkedEtcdNode(EtcdNode):
    cluster: FaultyCluster

    @property
    def peer_url(self) -> str:
        return f"unix://{self.name}:2380" if self.cluster.links else super().peer_url


class FaultyCluster(Cluster):
    """Three members of Keyway or etcd without TLS. With `has_links`, each pair of them talks through a relay of its own.

    The peer URLs are then relative paths of Unix sockets, as in sites.py.
    """

    KINDS = {"keyway": LinkedKeywayNode, "etcd": LinkedEtcdNode}

    def __init__(self, kind: str, label: str, has_links: bool = False, **options: Any) -> None:
        super().__init__(kind, 3, label, **{"tls": "0", "transport": "tcp", **options})
        pairs = itertools.combinations(self.nodes, 2) if has_links else ()
        self.links = {frozenset(pair): Relay(0) for pair in pairs}
        # A socket's path must be short.
        self.sockets = pathlib.Path(tempfile.mkdtemp(prefix="keyway-links-"))
        for node in self:
            node.directory.mkdir()
            (self.sockets / node.name).symlink_to(node.directory / f"{node.name}:2380")
        for pair, relay in self.links.items():
            for source, target in itertools.permutations(pair):
                route = self.sockets / f"{source}-{target}"
                relay.add_route(route, self.sockets / target)
                (self.nodes[source].directory / f"{target}:2380").symlink_to(route)

    def set_round_trip(self, seconds: float) -> None:
        for relay in self.links.values():
            relay.round_trip_s = seconds

    def list_links(self, node: Node) -> list[Relay]:
        return [relay for pair, relay in self.links.items() if node.name in pair]

    @contextlib.contextmanager
    def cut(self, node: Node, others: Iterable[Node], keeps_connections: bool = False) -> Iterator[None]:
        """Drops all traffic between `node` and `others` meanwhile, and notifies neither side."""
        relays = [self.links[frozenset((node.name, other.name))] for other in others if other is not node]
        for relay in relays:
            relay.cut()
        try:
            yield
        finally:
            for relay in relays:
                relay.resume() if keeps_connections else relay.heal()

    def close(self) -> None:
        try:
            super().close()
        finally:
            for relay in self.links.values():
                relay.close()
            shutil.rmtree(self.sockets)


@contextlib.contextmanager
def repeat(
    fault: Callable[[], contextlib.AbstractContextManager[Any]], on_s: float, off_s: float
) -> Iterator[None]:
    """Turns a fault on and off in the background."""
    done = threading.Event()

    def alternate() -> None:
        while not done.wait(off_s):
            with fault():
                time.sleep(on_s)

    thread = threading.Thread(target=alternate)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


def starve(node: Node) -> contextlib.AbstractContextManager[None]:
    """Lets the process run for 10 of every 100 ms, as a cgroup's CPU quota does."""

    @contextlib.contextmanager
    def paused() -> Iterator[None]:
        node.pause()
        yield
        node.resume()

    return repeat(paused, 0.09, 0.01)


class GoLoad:
    """Runs tests/compat/fault_load, whose clients write, watch and renew leases through all of `nodes`."""

    def __init__(self, nodes: Iterable[Node], rate: int = 100, timeout_s: int = 10 * paths.SLOWNESS) -> None:
        endpoints = ",".join(node.client_url for node in nodes)
        flags = [f"-endpoints={endpoints}", f"-rate={rate}", f"-timeout={timeout_s}s"]
        self.process: Any = subprocess.Popen(
            [*DIE_WITH_PARENT, str(peers.go_fault_load()), *flags],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        assert self.process.stdout.readline() == "ready\n"

    def __enter__(self) -> GoLoad:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()

    def measure(self) -> None:
        """Failures and latencies count for the writes that begin from now on. All else covers the whole run."""
        print("measure", file=self.process.stdin, flush=True)

    def finish(self) -> dict[str, Any]:
        report: dict[str, Any] = json.loads(self.process.communicate(timeout=180)[0])
        return report
