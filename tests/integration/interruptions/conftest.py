# SPDX-License-Identifier: Apache-2.0
"""The fixture that the tables of online procedures share."""

import contextlib
import pathlib
from collections.abc import Iterator
from typing import Any

import pytest

from harness.suspended_procedures import Stage


@pytest.fixture
def stage(make_cluster: Any, need: Any, label: str, tmp_path: pathlib.Path) -> Iterator[Stage]:
    with contextlib.ExitStack() as cleanup:
        yield Stage(make_cluster, need, label, tmp_path, cleanup)
