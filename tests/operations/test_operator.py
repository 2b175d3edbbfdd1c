# SPDX-License-Identifier: Apache-2.0
"""The seeds that CI runs. `make test-operator` runs others."""

import pytest

from operations.scenario import run_seed

pytestmark = pytest.mark.elections


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, 4, 11, 49])
def test_operations_lose_no_data_silently(seed):
    report = run_seed(seed)
    if report:
        pytest.fail(report, pytrace=False)


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, 5])  # One member, and three encrypted members.
def test_restores_to_random_times_equal_the_source(seed):
    report = run_seed(seed, only=["restore_to_random_times"])
    if report:
        pytest.fail(report, pytrace=False)


@pytest.mark.slow
def test_interrupted_switchovers_lose_no_data():
    report = run_seed(4, only=["switch_sites", "switch_sites"])
    if report:
        pytest.fail(report, pytrace=False)
