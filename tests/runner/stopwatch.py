# SPDX-License-Identifier: Apache-2.0
"""A pytest plugin for tests that check both behavior and speed. Only `make bench-checks` checks the speed.

The plugin also records the checks that a measured stall has excused, which runner/report.py lists.
"""

import dataclasses
from collections.abc import Iterator

import pytest

from harness.stalls import EXCUSES, IS_TIMED
from runner.report import EXCUSE_PROPERTY


@dataclasses.dataclass(frozen=True)
class Stopwatch:
    is_timed: bool

    def check(self, condition: bool, message: object = "") -> None:
        """Asserts a condition that holds only on an idle machine."""
        __tracebackhide__ = True
        assert condition or not self.is_timed, message


@pytest.fixture(scope="session")
def stopwatch() -> Stopwatch:
    """A test that uses this fixture runs in its own tier, and again in `make bench-checks`."""
    return Stopwatch(IS_TIMED)


@pytest.fixture(autouse=True)
def record_excuses(request: pytest.FixtureRequest) -> Iterator[None]:
    yield
    request.node.user_properties += [(EXCUSE_PROPERTY, symptom) for symptom in EXCUSES.elements()]
    EXCUSES.clear()
