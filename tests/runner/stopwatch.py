# SPDX-License-Identifier: Apache-2.0
"""A pytest plugin for tests that check both behavior and speed. Only `make bench-checks` checks the speed."""

import dataclasses
import os

import pytest

IS_TIMED = bool(os.environ.get("KEYWAY_TIMED"))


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


def pytest_itemcollected(item: pytest.Item) -> None:
    if IS_TIMED and "stopwatch" in getattr(item, "fixturenames", ()):
        item.add_marker("timed")
