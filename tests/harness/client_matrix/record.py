# SPDX-License-Identifier: Apache-2.0
"""The outcomes of trials, and the cells that etcd's outcomes require of Keyway."""

import collections
import fnmatch
from collections.abc import Collection, Iterable
from typing import NamedTuple

from harness import peers
from harness.client_matrix.events import EVENTS
from harness.client_matrix.rules import Cell, Check
from harness.client_matrix.trial import Outcome, list_cells

ETCD_OUTCOMES = peers.MATRIX_SOURCES / "etcd_outcomes.txt"
HEADER = """\
# Each line has an event, a client, a route, and for each check HARMED/TRIALS on etcd. A plain activity stands for its
# survival. ACTIVITY.told is no harm: it counts the trials in which the activity got `no leader`.
# `make client-matrix` adds its trials. After a change to etcd, a client or an event, first delete the lines concerned.
"""
TRIALS_MIN = 2


class Tally(NamedTuple):
    hits: int = 0
    trials: int = 0


def is_left_to_chance(event: str, cell: Cell) -> bool:
    patterns = {Check.SURVIVAL: EVENTS[event].chance_cells, Check.EVENTS: EVENTS[event].chance_events}
    subject = f"{cell.client} {cell.route} {cell.activity}"
    return any(fnmatch.fnmatch(subject, pattern) for pattern in patterns.get(cell.check, ()))


class Record:
    """Counts the trials and the harm on one server, by event and cell."""

    def __init__(self, text: str = "") -> None:
        self._rows: dict[tuple[str, ...], dict[str, Tally]] = collections.defaultdict(dict)
        for words in (line.split() for line in text.splitlines() if not line.startswith("#")):
            for name, counts in (word.split("=") for word in words[3:]):
                self._rows[tuple(words[:3])][name] = Tally(*map(int, counts.split("/")))

    def format(self) -> str:
        lines = (
            " ".join([*key, *(f"{name}={hits}/{trials}" for name, (hits, trials) in tallies.items())])
            for key, tallies in sorted(self._rows.items())
            if tallies
        )
        return HEADER + "\n".join(lines) + "\n"

    def add_trial(self, event: str, cells: Iterable[Cell], outcome: Outcome) -> None:
        for cell in cells:
            observations = {cell.name: cell in outcome.harms}
            if cell.check is Check.SILENCE:
                observations[f"{cell.activity}.told"] = cell in outcome.told
            tallies = self._rows[event, cell.client, cell.route]
            for name, is_hit in observations.items():
                hits, trials = tallies.get(name, Tally())
                tallies[name] = Tally(hits + is_hit, trials + 1)

    def count_harm(self, event: str, cell: Cell) -> Tally:
        return self._rows[event, cell.client, cell.route].get(cell.name, Tally())

    def is_required(self, event: str, cell: Cell) -> bool:
        """Returns whether harm to this cell is worse than the outcomes in this record."""
        harm = self.count_harm(event, cell)
        assert harm.trials >= TRIALS_MIN, f"{event} has no record for {cell}: run `make client-matrix`"
        if cell.check is Check.SILENCE and cell.activity == "quiet":
            # A quiet watch is never served during a fault. Unless it is told, its silence is just the fault's duration.
            told = self._rows[event, cell.client, cell.route][f"{cell.activity}.told"]
            if told.hits < told.trials:
                return False
        return harm.hits == 0 and not is_left_to_chance(event, cell)

    def list_required(self, event: str, clients: Collection[str]) -> list[Cell]:
        return [cell for cell in list_cells(event, clients) if self.is_required(event, cell)]
