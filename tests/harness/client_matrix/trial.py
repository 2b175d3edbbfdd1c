# SPDX-License-Identifier: Apache-2.0
"""A trial starts a cluster and all clients, injects one event, and finds the cells that were harmed."""

import contextlib
import dataclasses
import threading
import time
from collections.abc import Callable, Iterable, Iterator

from harness.client import grpc
from harness.client_matrix.cluster import MatrixCluster
from harness.client_matrix.events import EVENTS
from harness.client_matrix.rows import CLIENTS, Go
from harness.client_matrix.rules import NOTICE_S, Cell, Check, measure_silence
from harness.cluster import wait_settled, wait_until

POLL_INTERVAL_S = 0.25


@dataclasses.dataclass(frozen=True)
class Outcome:
    harms: dict[Cell, str]
    # The cells of Check.SILENCE whose activity got `no leader` during the event.
    told: set[Cell]


def list_cells(event: str, clients: Iterable[str]) -> list[Cell]:
    cells = []
    for client in clients:
        row_type, routes = CLIENTS[client]
        for route in routes:
            if route in EVENTS[event].routes:
                cells += [Cell(client, route, *check) for check in row_type.list_checks(route)]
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
        rows = {
            (client, route): CLIENTS[client][0](self.cluster, client, route) for client, route, *_ in cells
        }
        go_rows = [row for row in rows.values() if isinstance(row, Go)]
        self.cluster.write_at_once(row.quiet_key for row in go_rows)
        for row in go_rows:
            row.start(stack, self.event.lease_ttl_s)
        for row in go_rows:
            row.await_quiet_watch()
        stack.enter_context(write_ticks(self.cluster))
        for row in rows.values():
            if row not in go_rows:
                row.start(stack, self.event.lease_ttl_s)
        for row in rows.values():
            wait_until(f"{row.name} is ready", row.is_ready, 300, POLL_INTERVAL_S)
        self.cluster.move_leader(self.cluster.first_leader)
        self.cluster.balancer.start_health_checks()
        self.cells = {cell: rows[cell.client, cell.route] for cell in cells}

    def select_cells(self, check: Check) -> list[Cell]:
        return [cell for cell in self.cells if cell.check is check]

    def list_failures(self, cell: Cell) -> list[str]:
        return self.cells[cell].list_failures(cell.activity)

    def list_wrong_events(self, cell: Cell) -> list[str]:
        return self.cells[cell].list_wrong_events(cell.activity)

    def run(self, recovery_s: float, allowance_s: float, margin_s: float = 0) -> Outcome:
        """Injects the event, whose fault lasts `margin_s` longer than usual.

        An activity must make progress within `recovery_s` after the event. During the event, it may be silent for
        `allowance_s` longer than the manual says.
        """
        earlier = {cell: len(self.list_failures(cell)) for cell in self.select_cells(Check.SURVIVAL)}
        # A watch that begins on a lagging member rightly delivers a put that another member has already acknowledged.
        earlier_events = {cell: len(self.list_wrong_events(cell)) for cell in self.select_cells(Check.EVENTS)}
        start_s = time.time()  # The clients report the time of this clock.
        self.event.inject(self.cluster, self.event.duration_s + margin_s)
        end_s = time.time()
        outcome = Outcome(self._await_recovery(earlier, recovery_s), set())
        for cell, count in earlier_events.items():
            if wrong := self.list_wrong_events(cell)[count:]:
                outcome.harms[cell] = f"{len(wrong)} wrong, first: {wrong[0]}"
        for cell in self.select_cells(Check.SILENCE):
            served, told = (self.cells[cell].list_times(cell.activity, each) for each in ("served", "told"))
            if any(start_s <= time_s <= end_s for time_s in told):
                outcome.told.add(cell)
            silence_s = measure_silence(served, told, start_s, end_s)
            if silence_s > NOTICE_S[cell.activity] + allowance_s:
                outcome.harms[cell] = f"neither served nor told `no leader` for {silence_s:.1f} s"
        return outcome

    def _await_recovery(self, earlier: dict[Cell, int], recovery_s: float) -> dict[Cell, str]:
        """Returns the harm to each cell that has more failures than `earlier`, or makes no progress in time."""

        def find_failures() -> dict[Cell, str]:
            new = {cell: self.list_failures(cell)[count:] for cell, count in earlier.items()}
            return {cell: f"{len(texts)} failed, first: {texts[0]}" for cell, texts in new.items() if texts}

        wait_settled(self.cluster)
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
