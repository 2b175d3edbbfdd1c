# SPDX-License-Identifier: Apache-2.0
"""Interrupts each offline command at its file operations: by a kill, a power cut, or a start of the member.

tests/harness/offline_commands.py has the table. It and tests/harness/offline_interruptions.py have the rules.
"""

import contextlib
import itertools
import os
import pathlib
import re
import subprocess
from collections.abc import Iterable, Iterator
from typing import Any

import pytest

from harness import peers
from harness.file_kills import FileKiller, Victim
from harness.offline_commands import TABLE, Scene, make_scene
from harness.offline_interruptions import PowerCuts, check_start_during_command, has_begun
from harness.power_cuts import DiskModel, Loss, PowerCut, PowerCutRecorder

pytestmark = pytest.mark.usefixtures("keyway_only")

# CI cuts the power and starts the member in one row of each command.
SAMPLED_ROWS = [name for name, row in TABLE.items() if name == row.command]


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
    [pytest.param(name, victim, id=f"{name}-{victim.value}") for name in TABLE for victim in Victim],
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


def choose_power_cuts(cuts: list[PowerCut]) -> list[PowerCut]:
    """Returns the first cut that keeps the commit, and the first later one that leaves a file with two names."""
    strict = [cut for cut in cuts if cut.loss is Loss.NAMES_AND_CONTENTS]
    committed = [cut for cut in strict if any(path.name == "committed" for path in cut.image)]
    if not committed:  # An intact store is recovered in place.
        return [cuts[len(cuts) // 2]]
    doubled = [
        cut for cut in committed if len({entry.inode for entry in cut.image.values()}) < len(cut.image)
    ]
    return [committed[0], *doubled[:1]]


@pytest.mark.slow
@pytest.mark.parametrize("name", SAMPLED_ROWS)
def test_a_sample_of_power_cuts(power_cuts: PowerCuts) -> None:
    for cut in choose_power_cuts(power_cuts.during_command):
        power_cuts.check_during_command(cut)
    power_cuts.check_after_success(Loss.NAMES_AND_CONTENTS)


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


def list_rivals(names: Iterable[str]) -> list[Any]:
    """The member that starts is Keyway. During an adoption, it is also etcd."""
    return [
        *(pytest.param(name, False, id=name) for name in names),
        pytest.param("adopt", True, id="adopt-etcd"),
    ]


def choose_starts(operations: list[str]) -> list[int]:
    """Returns the first operation inside the member's directories, and the last commit or else the middle."""
    numbers = range(1, len(operations) + 1)
    commits = [number for number in numbers if re.fullmatch("rename .*/committed", operations[number - 1])]
    first = next(number for number in numbers if has_begun(operations[:number]))
    return [first, commits[-1] if commits else len(operations) // 2]


@pytest.mark.slow
@pytest.mark.parametrize(("name", "is_etcd"), list_rivals(SAMPLED_ROWS))
def test_a_sample_of_starts(scene: Scene, is_etcd: bool) -> None:
    for number in choose_starts(scene.run()):
        check_start_during_command(scene, number, is_etcd)


@pytest.mark.release
@pytest.mark.parametrize(("name", "is_etcd"), list_rivals(TABLE))
def test_a_start_at_each_operation(scene: Scene, is_etcd: bool, subtests: pytest.Subtests) -> None:
    operations = scene.run()
    assert len(operations) > 5, "the library has not seen the operations"
    for number, operation in enumerate(operations, 1):
        with subtests.test(f"a start at {number}: {operation}"):
            check_start_during_command(scene, number, is_etcd)


# A script, and the files that it leaves after a loss of names and contents. It starts with a/old and the empty directory b.
MODEL_CASES = {
    "no_sync": ("echo new > a/old; echo new > b/new", {"a/old": "old"}),
    "synced_content": ("echo new > a/old; sync -d a/old", {"a/old": "new"}),
    "synced_write": ("echo new | dd of=a/old oflag=dsync", {"a/old": "new"}),
    "synced_file": ("echo new > b/new; sync b/new", {"a/old": "old"}),
    "synced_name": ("echo new > b/new; sync b", {"a/old": "old", "b/new": ""}),
    "unsynced_parent": ("mkdir c; echo new > c/new; sync c/new c", {"a/old": "old"}),
    "unsynced_deletion": ("rm a/old; sync b", {"a/old": "old"}),
    "synced_deletion": ("rm a/old; sync a", {}),
    "unsynced_rename": ("mv a/old b", {"a/old": "old"}),
    "synced_target": ("mv a/old b; sync b", {"a/old": "old", "b/old": "old"}),
    "synced_source": ("mv a/old b; sync a", {"b/old": "old"}),
    "moved_directory": ("mv a b; sync b", {"b/a/old": "old"}),
    "symbolic_link": ("ln -s ../a/old b/link; sync b", {"a/old": "old", "b/link": "old"}),
}


def read_after_power_cut(folder: pathlib.Path, script: str, loss: Loss) -> dict[str, str]:
    root = folder.resolve() / "root"
    for name in "ab":
        (root / name).mkdir(parents=True)
    (root / "a/old").write_text("old")
    with contextlib.closing(DiskModel(root)) as disk:
        with PowerCutRecorder(FileKiller(root, folder / "operations"), disk) as recorder:
            subprocess.run([*recorder.wrapper, "sh", "-ec", script], cwd=root, check=True)
        disk.write_image(disk.make_image(loss))
    return {
        os.path.relpath(path, root): path.read_text().strip() for path in root.rglob("*") if path.is_file()
    }


@pytest.mark.slow
@pytest.mark.parametrize("case", MODEL_CASES)
def test_the_model_loses_what_is_not_synced(case: str, tmp_path: pathlib.Path) -> None:
    script, files = MODEL_CASES[case]
    assert read_after_power_cut(tmp_path, script, Loss.NAMES_AND_CONTENTS) == files


@pytest.mark.slow
def test_the_model_can_keep_a_rename_and_lose_its_content(tmp_path: pathlib.Path) -> None:
    assert read_after_power_cut(tmp_path, "echo new > a/new; mv a/new a/old", Loss.CONTENTS) == {"a/old": ""}
