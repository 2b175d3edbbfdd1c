# SPDX-License-Identifier: Apache-2.0
"""A cluster with TLS, roles, encryption, an audit log and backups keeps its data through a year of operations."""

import contextlib
import random
import time

import pytest

from harness import paths
from operations.year.checks import check_everything
from operations.year.deployment import YearDeployment
from operations.year.steps import STEPS


@pytest.mark.release
@pytest.mark.elections
def test_a_year_of_operations_loses_no_write_and_leaves_no_finding() -> None:
    if reason := paths.read_left_out().get("storage-rocksdb"):
        pytest.skip(reason)
    started, choices = time.monotonic(), random.Random(1)

    def note(text: str) -> None:
        print(f"{time.monotonic() - started:5.1f} s  {text}", flush=True)

    with contextlib.closing(YearDeployment(lambda text: note(f"    {text}"))) as deployment:
        deployment.start()
        for step in STEPS:
            note(step.__name__)
            step(deployment)
            check_everything(deployment, choices)
        note(f"passed with {deployment.model.acknowledged_count} writes")
