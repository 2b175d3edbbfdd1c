# SPDX-License-Identifier: Apache-2.0
"""A trial starts a cluster and all clients, injects one event, and finds the activities that were harmed."""

import contextlib
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple

from harness.client import grpc
from harness.client_matrix.cluster import MatrixCluster
from harness.client_matrix.events import EVENTS
from harness.client_matrix.rows import CLIENTS
from harness.cluster import wait_until

POLL_INTERVAL_S = 0.25


class Cell(NamedTuple):
    client: str
    route: str
    activity: str


def list_cells(clients: Iterable[str]) -> list[Cell]:
    cells = []
    for client in clients:
        row_type, routes = CLIENTS[client]
        cells += [Cell(client, route, activity) for route in routes for activity in row_type.activities]
    return cells


@contextlib.contextmanager
def write_ticks(cluster: MatrixCluster) -> Iterator[None]:
    done = threading.Event()

    def write() -> None:
        while not done.wait(0.1):
            cluster.write_tick()

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


def has_progressed(check: Callable[[], bool]) -> bool:
    try:
        return check()
    except grpc.RpcError:
        return False


class Trial:
    """The cluster and the clients run until `stack` closes. Their output stays in build/test-logs/`label`."""

    def __init__(
        self, stack: contextlib.ExitStack, server: str, event: str, cells: list[Cell], label: str
    ) -> None:
        self.event = EVENTS[event]
        self.cluster = MatrixCluster(server, label, self.event.has_links, self.event.token_ttl_s)
        stack.enter_context(self.cluster).start()
        stack.enter_context(write_ticks(self.cluster))
        rows = {
            (client, route): CLIENTS[client][0](self.cluster, client, route) for client, route, _ in cells
        }
        for row in rows.values():
            row.start(stack, self.event.lease_ttl_s)
        for row in rows.values():
            wait_until(f"{row.name} is ready", row.is_ready, 300, POLL_INTERVAL_S)
        self.cluster.move_leader(self.cluster.first_leader)
        self.cluster.balancer.start_health_checks()
        self.cells = {cell: rows[cell.client, cell.route] for cell in cells}

    def list_failures(self, cell: Cell) -> list[str]:
        return self.cells[cell].list_failures(cell.activity)

    def run(self, recovery_s: float, margin_s: float = 0) -> dict[Cell, str]:
        """Returns the harm to each cell that failed, or made no progress within `recovery_s` after the event.

        The fault lasts `margin_s` longer than usual.
        """
        earlier = {cell: len(self.list_failures(cell)) for cell in self.cells}

        def find_failures() -> dict[Cell, str]:
            new = {cell: self.list_failures(cell)[count:] for cell, count in earlier.items()}
            return {cell: f"{len(texts)} failed, first: {texts[0]}" for cell, texts in new.items() if texts}

        self.event.inject(self.cluster, self.event.duration_s + margin_s)
        for node in self.cluster:
            node.wait_ready()
        pending = wait_until(
            "the cluster serves",
            lambda: {cell: self.cells[cell].track_progress(cell.activity) for cell in earlier},
        )
        deadline_s = time.monotonic() + recovery_s
        while pending and time.monotonic() < deadline_s:
            time.sleep(POLL_INTERVAL_S)
            failed = find_failures()
            pending = {
                cell: check
                for cell, check in pending.items()
                if cell not in failed and not has_progressed(check)
            }
        return dict.fromkeys(pending, f"no progress within {recovery_s} s after the event") | find_failures()
