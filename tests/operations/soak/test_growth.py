# SPDX-License-Identifier: Apache-2.0
"""The growth check finds leaks in synthetic series, and tolerates bounded use."""

import pytest

from operations.soak import growth
from operations.soak.growth import SAMPLES_MAX, SAMPLES_MIN, Series, format_table

# Each function maps the time, from 0 to 1, to a value. The allowance is 10.
LEAKS = {
    "linear": lambda time: 30 * time,
    "under a sawtooth": lambda time: 40 * time + 800 * time % 50,
    "in stairs": lambda time: 15 * int(4 * time),
    "in a vector that doubles": lambda time: 1 << int(60 * time).bit_length(),
    "from the middle on": lambda time: max(0, 100 * (time - 0.6)),
    "after a peak at the start": lambda time: 1000 if time < 0.1 else 30 * time,
}
BOUNDED = {
    "constant": lambda _: 1000,
    "a cache that fills": lambda time: min(time, 0.3) * 1000,
    "a sawtooth": lambda time: 800 * time % 50,
    "a peak at the end": lambda time: 1000 * (time > 0.92),
    "one small step": lambda time: 10 * (time > 0.6),
    "falling": lambda time: 1000 * (1 - time),
}


def make_series(shape, count):
    series = Series(allowance=10)
    for number in range(count):
        series.add(shape(number / count))
    return series


@pytest.mark.parametrize("count", [140, 3 * SAMPLES_MAX])
def test_only_leaks_are_reported(count):
    shapes = LEAKS | BOUNDED
    assert {name for name, shape in shapes.items() if make_series(shape, count).is_growing()} == set(LEAKS)


def test_a_long_series_stays_small_and_covers_the_whole_run():
    series = make_series(lambda time: 80 * time, 10 * SAMPLES_MAX)
    assert len(series.samples) < SAMPLES_MAX
    assert series.list_medians() == pytest.approx([10, 30, 50, 70], abs=0.1)


@pytest.mark.parametrize(
    ("count", "result"),
    [(1, "too few samples"), (SAMPLES_MIN - 1, "too few samples"), (SAMPLES_MIN, "GROWS")],
)
def test_a_short_series_is_not_judged(count, result):
    assert format_table({"memory": make_series(LEAKS["linear"], count)}).endswith(result)


@pytest.mark.parametrize(
    ("allowance", "leaks_per_hour"),
    [
        (growth.DESCRIPTOR_ALLOWANCES["lmdb"], 16),
        (growth.FILE_ALLOWANCES["lmdb"], 16),
        (growth.BACKUP_FILE_ALLOWANCE, 120),
    ],
)
def test_an_hour_finds_one_leak_for_each_snapshot_or_backup(allowance, leaks_per_hour):
    assert Series(allowance, [leaks_per_hour * number // 128 for number in range(128)]).is_growing()
