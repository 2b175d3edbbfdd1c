# SPDX-License-Identifier: Apache-2.0
"""A row of the fault matrix is a generator.

It starts a cluster, injects a fault, and yields what `doctor` must say. It then receives the finding, and follows
the advice in it.
"""

import dataclasses
from collections.abc import Callable, Generator, Sequence
from typing import Any

from harness.doctor import Finding
from harness.fault_matrix.scene import Scene


@dataclasses.dataclass
class Expected:
    subject: str  # A member's name, "cluster", "site NAME" or an endpoint.
    text: str  # A regular expression for a part of the message.
    client: str = ""  # A part of the client that is to blame.
    # The names of other findings that this fault may cause. Any further finding fails the row.
    also: Sequence[str] = ()
    # The member whose metric and console must agree. The default is the first running member that is not the subject.
    witness: Any = None
    # Only the command can see some faults, such as a wrong endpoint.
    is_exported: bool = True


Steps = Generator[Expected, Finding]


@dataclasses.dataclass
class Row:
    finding: str
    run: Callable[[Scene], Steps]
    is_long: bool  # The row runs only before a release.
    impairs_leader: bool  # The row keeps the product's rules for a slow leader.


ROWS: dict[str, Row] = {}


def row(
    finding: str, is_long: bool = False, impairs_leader: bool = False
) -> Callable[[Callable[[Scene], Steps]], Callable[[Scene], Steps]]:
    """Registers a row under the name of its function."""

    def register(run: Callable[[Scene], Steps]) -> Callable[[Scene], Steps]:
        assert run.__name__ not in ROWS, f"two rows are named {run.__name__}"
        ROWS[run.__name__] = Row(finding, run, is_long, impairs_leader)
        return run

    return register
