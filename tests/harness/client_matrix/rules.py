# SPDX-License-Identifier: Apache-2.0
"""The rules that decide whether a client's observations are harm. They need no running process."""

import enum
import itertools
from collections.abc import Iterable
from typing import NamedTuple

# docs/concepts/failure-modes.md promises `no leader` after 2 s for a request, and after 5 s on an open stream. Go's client
# repeats a refused read for almost 3 s before it returns the error.
NOTICE_S = {"write": 2, "read": 2 + 3, "watch": 5, "quiet": 5, "lease": 5}


class Check(enum.Enum):
    """The checks are independent. A watch that ends on etcd too must still deliver the right events until then."""

    # The activity reports no failure, and makes progress after the event.
    SURVIVAL = "survival"
    # The watch delivers each change since its start exactly once, in order.
    EVENTS = "events"
    # The activity requires a leader, and is either served or told in time that there is none.
    SILENCE = "silence"


class Cell(NamedTuple):
    client: str
    route: str
    activity: str
    check: Check

    def __str__(self) -> str:
        return f"{self.client} {self.route} {self.name}"

    @property
    def name(self) -> str:
        """Identifies the cell within its row."""
        return self.activity if self.check is Check.SURVIVAL else f"{self.activity}.{self.check.value}"


def list_wrong_events(versions: Iterable[int], old_version: int, is_start_exact: bool) -> list[str]:
    """Describes the extra, repeated and missing events of a watch that has delivered these versions of one key.

    The key had `old_version` before the watch began. Without `is_start_exact`, it may have changed again before that.
    """
    wrong = []
    newest = old_version if is_start_exact else None
    for version in versions:
        if version <= old_version:
            wrong.append(f"version {version} is from before the watch")
            continue
        if newest is not None and version <= newest:
            wrong.append(f"version {version} is repeated or late, after {newest}")
            continue
        if newest is not None and version > newest + 1:
            wrong.append(f"the versions between {newest} and {version} are missing")
        newest = version
    return wrong


def measure_silence(served: Iterable[float], told: Iterable[float], start_s: float, end_s: float) -> float:
    """Returns the longest time between `start_s` and `end_s` in which an activity got no answer.

    An answer is a success or `no leader`, but no other error. The first `no leader` ends the measurement, because it
    ends a stream.
    """
    end_s = min([end_s, *(time_s for time_s in told if time_s >= start_s)])
    times = [start_s, *sorted(time_s for time_s in served if start_s < time_s < end_s), end_s]
    return max(later - earlier for earlier, later in itertools.pairwise(times))
