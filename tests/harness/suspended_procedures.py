# SPDX-License-Identifier: Apache-2.0
"""Drives a table of online procedures: suspends a run at a step, lets a second run finish, and resumes the first.

The tables are in tests/integration/interruptions, whose README.md states the rules.
"""

import contextlib
import dataclasses
import pathlib
from collections.abc import Callable
from typing import Any

import pytest

from harness import paths
from harness.background import Background
from harness.suspension import Suspension

# Renewals change no state. Any other method counts as a change, so a new one cannot go unnoticed.
READS = {"Range", "Watch", "HashKV", "Snapshot", "Status", "MemberList", "ClusterVersion", "InspectCluster"}
READS |= {
    "LeaseLeases",
    "LeaseTimeToLive",
    "LeaseKeepAlive",
    "WhoAmI",
    "ListSettings",
    "ListQuotas",
    "ListLimits",
    "ListClosedPrefixes",
}
READS |= {"AuthStatus", "UserList", "UserGet", "RoleList", "RoleGet"}
# The index is the value of FailoverRequest.Action.
FAILOVER_ACTIONS = ("status", "promote", "read", "rejoin", "discard", "recover")

Point = tuple[str, str, str, str]  # The procedure, the step, the moment and the second run.


@dataclasses.dataclass
class Stage:
    """The fixtures that the scenes need."""

    make_cluster: Any
    need: Any
    label: str
    folder: pathlib.Path
    cleanup: contextlib.ExitStack


class Scene:
    """The clusters of one procedure. Each second run is a method, which also lets clients write afterwards."""

    point = ("", "")  # The step and the moment of the suspension.

    def name_step(self, node: Any, method: str, request: bytes) -> str | None:
        raise NotImplementedError

    def make_arguments(self, add_proxy: Callable[[Any], str]) -> list[str]:
        raise NotImplementedError

    def check_safety(self) -> None:
        """Runs after the delayed request has arrived, and again after the first run has exited."""
        raise NotImplementedError

    def check_outcome(self, code: int, output: str) -> None:
        raise NotImplementedError


@dataclasses.dataclass
class Procedure:
    make_scene: Callable[[Stage], Scene]
    steps: str
    # For each second run, the first step at which it has an effect.
    second_runs: dict[str, str | None]


def name_failover_action(request: bytes) -> str:
    return FAILOVER_ACTIONS[request[1] if request.startswith(b"\x08") else 0]


def read_pairs(node: Any) -> dict[bytes, tuple[bytes, int]]:
    return {pair.key: (pair.value, pair.mod_revision) for pair in node.client.prefix(b"app/")}


def list_points(table: dict[str, Procedure], extra_points: list[Point], ci_sample: set[Point]) -> list[Any]:
    """Returns the test parameters. The points outside the sample are release tests."""
    points = list(extra_points)
    for name, procedure in table.items():
        steps = procedure.steps.split()
        for second, first_step in procedure.second_runs.items():
            for step in steps[steps.index(first_step or steps[0]) :]:
                points += [(name, step, moment, second) for moment in ("in-flight", "applied")]
    assert set(points) >= ci_sample
    return [
        pytest.param(*point, id=",".join(point), marks=() if point in ci_sample else pytest.mark.release)
        for point in points
    ]


def start_first_run(stage: Stage, scene: Scene, suspension: Suspension) -> Background:
    arguments = scene.make_arguments(stage.cleanup.enter_context(suspension).add_proxy)
    return stage.cleanup.enter_context(Background(stage.folder / "first", [paths.KEYWAYCTL, *arguments]))


def resume_first_run(suspension: Suspension, command: Background) -> tuple[int, str]:
    code = suspension.resume()
    output = command.out.read_text() + command.err.read_text()
    print(f"The first run has exited with {code}:\n{output}")
    assert code >= 0
    return code, output


def check_point(stage: Stage, procedure: Procedure, step: str, moment: str, second: str) -> None:
    scene = procedure.make_scene(stage)
    scene.point = (step, moment)
    suspension = Suspension(scene.name_step, step, keeps_request=moment == "in-flight")
    first = start_first_run(stage, scene, suspension)
    suspension.wait_until_suspended(first)

    getattr(scene, second)()

    suspension.deliver()
    scene.check_safety()
    code, output = resume_first_run(suspension, first)
    scene.check_safety()
    scene.check_outcome(code, output)


def record_steps(stage: Stage, procedure: Procedure) -> set[str]:
    """Returns the steps of a run that is not suspended."""
    scene = procedure.make_scene(stage)
    suspension = Suspension(scene.name_step, step=None)
    command = start_first_run(stage, scene, suspension)
    assert command.wait() == 0, command.err.read_text()
    return suspension.seen_steps
