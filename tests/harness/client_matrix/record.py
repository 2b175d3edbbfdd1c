# SPDX-License-Identifier: Apache-2.0
"""The outcomes of trials, the cells that etcd's outcomes require of Keyway, and the manual's table."""

import collections
import fnmatch
from collections.abc import Collection, Iterable

from harness import paths, peers
from harness.client_matrix.events import EVENTS
from harness.client_matrix.rows import CLIENTS
from harness.client_matrix.trial import Cell, list_cells

ETCD_OUTCOMES = peers.MATRIX_SOURCES / "etcd_outcomes.txt"
HEADER = """\
# Each line has an event, a client, a route, the number of trials on etcd, and how many of them harmed each activity.
# `make client-matrix` adds its trials. After a change to etcd, a client or an event, first delete the lines concerned.
"""
PAGE = paths.ROOT / "docs" / "reference" / "client-matrix.md"
PAGE_MARKER = "<!-- `make client-matrix` generates the rest of this page. -->\n"
LETTERS = {"write": "P", "read": "G", "watch": "W", "lease": "L", "lock": "K", "primary": "D"}


class Record:
    """Counts the trials and the harmed activities on one server, by event, client and route."""

    def __init__(self, text: str = "") -> None:
        self.counts: dict[tuple[str, ...], collections.Counter[str]] = collections.defaultdict(
            collections.Counter
        )
        for words in (line.split() for line in text.splitlines() if not line.startswith("#")):
            for name, count in (word.split("=") for word in words[3:]):
                self.counts[tuple(words[:3])][name] = int(count)

    def format(self) -> str:
        rows = sorted(self.counts.items())
        lines = (
            " ".join([*key, *(f"{name}={count}" for name, count in counts.items())])
            for key, counts in rows
            if counts
        )
        return HEADER + "\n".join(lines) + "\n"

    def add_trial(self, event: str, cells: Iterable[Cell], harmed: Iterable[Cell]) -> None:
        for client, route in {(cell.client, cell.route) for cell in cells}:
            self.counts[event, client, route]["trials"] += 1
        for cell in harmed:
            self.counts[event, cell.client, cell.route][cell.activity] += 1

    def list_survivors(self, event: str, clients: Collection[str]) -> list[Cell]:
        """Returns the cells that have survived every trial, and not by chance."""
        survivors = []
        for cell in list_cells(clients):
            counts = self.counts[event, cell.client, cell.route]
            assert counts["trials"] >= 2, f"{event} has no record for {cell}: run `make client-matrix`"
            is_chance = any(
                fnmatch.fnmatch(" ".join(cell), pattern) for pattern in EVENTS[event].chance_cells
            )
            if not counts[cell.activity] and not is_chance:
                survivors.append(cell)
        return survivors

    def abbreviate(self, event: str, client: str, route: str) -> str:
        counts = self.counts[event, client, route]
        harmed = ((counts[activity], letter) for activity, letter in LETTERS.items() if counts[activity])
        return (
            "".join(letter if count == counts["trials"] else letter.lower() for count, letter in harmed)
            or "-"
        )


def write_page(keyway: Record, etcd: Record) -> None:
    titles = {name: name.replace("_", " ").capitalize() for name in EVENTS}
    results = [["Client", "Endpoints", *titles.values()]]
    for client, (_, routes) in CLIENTS.items():
        for route in routes:
            pairs = (
                " / ".join(one.abbreviate(event, client, route) for one in (keyway, etcd)) for event in EVENTS
            )
            results.append([client, route, *(pair.replace("- / -", "ok") for pair in pairs)])
    events = [["Event", "What happens", "Lease TTL"]]
    events += [[titles[name], event.description, f"{event.lease_ttl_s} s"] for name, event in EVENTS.items()]
    text = PAGE.read_text().partition(PAGE_MARKER)[0] + PAGE_MARKER
    for head, *body in (results, events):
        text += "\n" + "".join(f"| {' | '.join(row)} |\n" for row in (head, ["---"] * len(head), *body))
    PAGE.write_text(text)
