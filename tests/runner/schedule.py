# SPDX-License-Identifier: Apache-2.0
"""A pytest plugin that distributes and orders the tests by their recorded costs.

Most tests wait for timers, so many workers run at once. The tests that compute are spread among them, so that the cores
are neither idle nor swamped. Long work starts first, so that it does not end the run alone.
"""

import dataclasses
import os
import pathlib
import random
import re
from collections.abc import Generator

import pytest

from harness import paths
from runner.report import Cost
from runner.tiers import drop_subfolders

COSTS = pathlib.Path(__file__).with_name("costs.txt")
COSTS_HEADER = "# Wall seconds, CPU seconds and test. `make test-all ARGS=--save-costs` updates this file.\n"
SAVED_WALL_S_MIN = 5.0
USUAL_COST = Cost(wall_s=1.0, cpu_s=0.2)
COMPUTING_CPU_S_MIN = 4.0
# The last test that computes starts after this share of the run, because it may run at a low priority.
COMPUTING_SHARE_OF_RUN = 0.75
LONG_WALL_S_MIN = 120.0  # Such units start first, also in a shuffled run.
# These run make or ninja in the build directory, or write into the source tree.
BUILD_USERS = ("integration/test_dist.py", "integration/test_rust_plugins.py")


@dataclasses.dataclass
class Unit:
    """Tests that run in a row on one worker."""

    items: list[pytest.Item] = dataclasses.field(default_factory=list)
    wall_s: float = 0.0
    cpu_s: float = 0.0
    is_named: bool = False  # The tests have the marker xdist_group already.


def read_costs(file: pathlib.Path = COSTS) -> dict[str, Cost]:
    rows = [line.split(maxsplit=2) for line in file.read_text().splitlines() if not line.startswith("#")]
    return {name: Cost(float(wall_s), float(cpu_s)) for wall_s, cpu_s, name in rows}


def save_costs(measured: dict[str, Cost], file: pathlib.Path = COSTS) -> None:
    """Replaces the costs of these tests, and keeps those of the tests that did not run."""
    costs = sorted((read_costs(file) | measured).items())
    lines = [f"{c.wall_s:.0f} {c.cpu_s:.0f} {name}\n" for name, c in costs if c.wall_s >= SAVED_WALL_S_MIN]
    file.write_text(COSTS_HEADER + "".join(lines))


def name_as_in_report(item: pytest.Item) -> str:
    file, _, test = item.nodeid.partition("::")
    return f"{file.removesuffix('.py').replace('/', '.')}.{test}"


def uses_module_fixture(item: pytest.Item) -> bool:
    """runner/directories.py gives every test the fixture module_folders, which does not count."""
    definitions = item._fixtureinfo.name2fixturedefs if isinstance(item, pytest.Function) else {}
    return any(each[-1].scope == "module" and name != "module_folders" for name, each in definitions.items())


def list_units(items: list[pytest.Item], costs: dict[str, Cost]) -> list[Unit]:
    units: dict[object, Unit] = {}
    for item in items:
        if marker := item.get_closest_marker("xdist_group"):
            key = marker.args[0]
        elif "packages" in getattr(item, "fixturenames", ()) or drop_subfolders(item.nodeid).startswith(
            BUILD_USERS
        ):
            key = "build"
        else:
            key = item.path if uses_module_fixture(item) else item
        cost = costs.get(name_as_in_report(item), USUAL_COST)
        unit = units.setdefault(key, Unit(is_named=marker is not None))
        unit.items.append(item)
        unit.wall_s += cost.wall_s
        unit.cpu_s += cost.cpu_s
    return list(units.values())


def interleave_units(units: list[Unit]) -> list[Unit]:
    """Spreads the units that compute evenly among those that wait. Each kind keeps its order."""
    starts: list[tuple[float, Unit]] = []
    for computes, share in ((True, COMPUTING_SHARE_OF_RUN), (False, 1.0)):
        kind = [unit for unit in units if (unit.cpu_s >= COMPUTING_CPU_S_MIN) == computes]
        elapsed_s, total_s = 0.0, sum(unit.wall_s for unit in kind)
        for unit in kind:
            starts.append((share * elapsed_s / total_s, unit))
            elapsed_s += unit.wall_s
    return [unit for _, unit in sorted(starts, key=lambda start: start[0])]


def order_units(units: list[Unit]) -> list[Unit]:
    long = [unit for unit in units if unit.wall_s >= LONG_WALL_S_MIN]
    return long + interleave_units([unit for unit in units if unit.wall_s < LONG_WALL_S_MIN])


def shuffle_within_files(items: list[pytest.Item], rng: random.Random) -> list[pytest.Item]:
    """The tests of a file stay together, because its module fixtures would otherwise be set up again and again."""
    files: dict[pathlib.Path, list[pytest.Item]] = {}
    for item in rng.sample(items, len(items)):
        files.setdefault(item.path, []).append(item)
    return [item for file in files.values() for item in file]


def read_shuffle_seed() -> int | None:
    text = os.environ.get("KEYWAY_REORDER", "")
    if text and not re.fullmatch(r"\d+", text):
        raise pytest.UsageError(
            f"KEYWAY_REORDER is {text!r}. Set it to a number, which is the seed of the order."
        )
    return int(text) if text else None


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> Generator[None]:
    """Runs after the selection by tier, which must not count the costs of other tiers."""
    yield
    units, seed = list_units(items, read_costs()), read_shuffle_seed()
    if seed is not None:
        rng = random.Random(seed)
        rng.shuffle(units)
        for unit in units:
            unit.items = shuffle_within_files(unit.items, rng)
    elif paths.WORKER_COUNT > 1:
        units.sort(key=lambda unit: -unit.wall_s)
    if paths.WORKER_COUNT > 1:
        units = order_units(units)
    if paths.WORKER_COUNT > 1 or seed is not None:
        items[:] = [item for unit in units for item in unit.items]
    if getattr(config.option, "loadgroup", False):
        for number, unit in enumerate(units):
            for item in unit.items if len(unit.items) > 1 and not unit.is_named else ():
                item.add_marker(pytest.mark.xdist_group(f"unit{number}"))
