# SPDX-License-Identifier: Apache-2.0
"""Generates the tables of the manual's page about the client matrix."""

from harness import paths
from harness.build_label import ignore_result_edits, read_build_label
from harness.client_matrix.events import EVENTS
from harness.client_matrix.record import Record
from harness.client_matrix.rows import CLIENTS
from harness.client_matrix.rules import Cell, Check
from harness.client_matrix.trial import list_cells

PAGE = paths.ROOT / "docs" / "reference" / "client-matrix.md"
PAGE_MARKER = "<!-- `make client-matrix` generates the rest of this page. -->\n"
ACTIVITY_LETTERS = {
    "write": "P",
    "read": "G",
    "watch": "W",
    "quiet": "W",
    "lease": "L",
    "lock": "K",
    "primary": "D",
}
CHECK_LETTERS = {Check.EVENTS: "E", Check.SILENCE: "S"}


def abbreviate_harm(record: Record, event: str, cells: list[Cell]) -> str:
    """A letter is uppercase if one of its cells was harmed in every trial."""
    is_certain: dict[str, bool] = {}
    for cell in cells:
        hits, trials = record.count_harm(event, cell)
        if hits:
            letter = CHECK_LETTERS.get(cell.check) or ACTIVITY_LETTERS[cell.activity]
            is_certain[letter] = is_certain.get(letter, False) or hits == trials
    return "".join(letter if is_certain[letter] else letter.lower() for letter in is_certain) or "-"


def compare_row(keyway: Record, etcd: Record, event: str, client: str, route: str) -> str:
    cells = [cell for cell in list_cells(event, [client]) if cell.route == route]
    # A silence means nothing where etcd gives no answer either. A quiet watch, for example, is usually silent.
    cells = [cell for cell in cells if cell.check is not Check.SILENCE or etcd.is_required(event, cell)]
    pair = " / ".join(abbreviate_harm(record, event, cells) for record in (keyway, etcd))
    return pair.replace("- / -", "ok") if cells else ""


def format_title(event: str) -> str:
    return event.replace("catch_up", "catch-up").replace("_", " ").capitalize()


def format_table(heading: str, head: list[str], body: list[list[str]]) -> str:
    rows = (head, ["---"] * len(head), *body)
    return f"\n### {heading}\n\n" + "".join(f"| {' | '.join(row)} |\n" for row in rows)


def format_results(keyway: Record, etcd: Record, heading: str, events: list[str]) -> str:
    body = []
    for client, (_, routes) in CLIENTS.items():
        for route in routes:
            results = [compare_row(keyway, etcd, event, client, route) for event in events]
            if any(results):
                body.append([client, route, *results])
    return format_table(heading, ["Client", "Endpoints", *map(format_title, events)], body)


def write_page(keyway: Record, etcd: Record) -> None:
    text = PAGE.read_text().partition(PAGE_MARKER)[0] + PAGE_MARKER
    text += f"\nMeasured with {ignore_result_edits(read_build_label(), paths.ROOT)}.\n"
    for heading, is_double in (("Single faults", False), ("Double faults", True)):
        events = [name for name, event in EVENTS.items() if event.is_double_fault == is_double]
        text += format_results(keyway, etcd, heading, events)
    body = [[format_title(name), each.description, f"{each.lease_ttl_s} s"] for name, each in EVENTS.items()]
    PAGE.write_text(text + format_table("Events", ["Event", "What happens", "Lease TTL"], body))
