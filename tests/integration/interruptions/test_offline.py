# SPDX-License-Identifier: Apache-2.0
"""Kills each offline command at its file operations. tests/harness/offline_commands.py has the table and the rules."""

import contextlib
import itertools
from collections.abc import Iterator
from typing import Any

import pytest

from harness import peers
from harness.file_kills import Victim
from harness.offline_commands import TABLE, Scene, make_scene
from harness.offline_interruptions import PowerCuts, check_start_during_command
from harness.power_cuts import DiskModel, Loss

pytestmark = pytest.mark.usefixtures("keyway_only")


@pytest.fixture
def scene(name: str, make_cluster: Any, need: Any, label: str) -> Scene:
    if TABLE[name].command in ("import", "adopt"):
        need(peers.etcd)
    return make_scene(TABLE[name], make_cluster, label)


def check_kill(scene: Scene, number: int, victim: Victim) -> None:
    """After the kill, the operator either starts the member or repeats the command."""
    for check in (scene.check_start, scene.check_repeat):
        operations = scene.run(number, victim)
        print(
            f"{check.__name__} after a kill of {victim.value} at {number}:", operations[number - 1 : number]
        )
        check()


def choose_sample(operations: list[str]) -> list[int]:
    """Returns an operation in the middle of the work, and the first and the last one that moves a file after the commit."""
    renames = [number for number, text in enumerate(operations, 1) if text.startswith("rename ")]
    commits = [number for number in renames if operations[number - 1].endswith("/committed")]
    if not commits:  # An intact store is recovered in place.
        return [len(operations) * sixths // 6 for sixths in (3, 4, 5)]
    last_ready = max(number for number in renames if operations[number - 1].endswith("/ready"))
    return [commits[0] * 2 // 3, min(number for number in renames if number > commits[-1]), last_ready + 3]


@pytest.mark.slow
@pytest.mark.parametrize("name", TABLE)
def test_a_sample_of_kills(scene: Scene, name: str) -> None:
    # The other victims may let the command advance, so they get the point that is far from the commit.
    victims = itertools.cycle([Victim.TERMINAL, Victim.LEADER, Victim.CALLER])
    first_victim = dict(zip(TABLE, victims, strict=False))[name]
    for position, number in enumerate(choose_sample(scene.run())):
        check_kill(scene, number, first_victim if position == 0 else Victim.ALL)


@pytest.mark.release
@pytest.mark.parametrize(
    ("name", "victim"),
    [
        pytest.param(name, victim, id=f"{name}-{victim.value}")
        for name, row in TABLE.items()
        for victim in (Victim if row.has_helper else [Victim.ALL])
    ],
)
def test_a_kill_at_each_operation(scene: Scene, victim: Victim) -> None:
    count = len(scene.run())
    assert count > 5, "the library has not seen the operations"
    for number in range(1, count + 1):
        check_kill(scene, number, victim)


@pytest.fixture
def power_cuts(scene: Scene) -> Iterator[PowerCuts]:
    scene.reset()
    with contextlib.closing(DiskModel(scene.root)) as disk:
        yield PowerCuts(scene, disk)


@pytest.mark.release
@pytest.mark.parametrize("name", TABLE)
def test_a_power_cut_at_each_operation(power_cuts: PowerCuts, subtests: pytest.Subtests) -> None:
    assert len(power_cuts.during_command) > 2, "the library has not seen the syncs"
    for cut in power_cuts.during_command:
        with subtests.test(str(cut)):
            power_cuts.check_during_command(cut)
    for loss in Loss:
        with subtests.test(f"a loss of {loss.value} after the success"):
            power_cuts.check_after_success(loss)


RIVALS = [pytest.param(name, False, id=name) for name in TABLE] + [pytest.param("adopt", True, id="adopt-etcd")]


@pytest.mark.release
@pytest.mark.parametrize(("name", "is_etcd"), RIVALS)
def test_a_start_at_each_operation(scene: Scene, is_etcd: bool, subtests: pytest.Subtests) -> None:
    operations = scene.run()
    assert len(operations) > 5, "the library has not seen the operations"
    for number, operation in enumerate(operations, 1):
        with subtests.test(f"a start at {number}: {operation}"):
            check_start_during_command(scene, number, is_etcd)
