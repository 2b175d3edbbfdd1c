# SPDX-License-Identifier: Apache-2.0
"""Suspends `restore` and `cluster recover` at each step, lets a second run finish, and resumes the first."""

from collections.abc import Callable
from typing import Any

import pytest

from harness.auto import lose_disk, make_auto_cluster, wait_for_log, wait_for_voters
from harness.client import rpc
from harness.cluster import start_together, wait_until
from harness.continuous_backup import make_section
from harness.ctl import run_ctl
from harness.online_restore import name_restore_step, read_refusal, restore_online, restore_until
from harness.suspended_procedures import (
    READS,
    Point,
    Procedure,
    Scene,
    Stage,
    check_point,
    list_points,
    name_failover_action,
    read_pairs,
    record_steps,
)

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("keyway_only")]

CLOSED = "a restore is under way"
GOOD = {b"app/changed": b"good", b"app/deleted": b"good"}
SPOILED = {b"app/changed": b"bad", b"app/added": b"bad"}
OTHER = {b"app/changed": b"other", b"app/other": b"other"}


def read_values(node: Any) -> dict[bytes, bytes]:
    return {key: value for key, (value, _) in read_pairs(node).items()}


def replace_values(node: Any, values: dict[bytes, bytes]) -> None:
    node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"app/", range_end=b"app0"))
    for key, value in values.items():
        node.client.put(key, value)


class RestoreScene(Scene):
    """The first run sends its requests to `node`. The backup `good` has the values GOOD."""

    words: tuple[str, ...]
    node: Any
    values_before = SPOILED
    settled: Any = None  # The state after the second run, or None if that run has left a restore unfinished.

    def __init__(self, stage: Stage) -> None:
        self.folder, self.good = stage.folder, stage.folder / "good.db"

    def name_step(self, node: Any, method: str, request: bytes) -> str | None:
        if method == "RestoreStep":
            return name_restore_step(node, method, request)
        return None if method in READS else method

    def make_arguments(self, add_proxy: Callable[[Any], str]) -> list[str]:
        return ["restore", *self.words, f"--endpoints={add_proxy(self.node)}"]

    def read_state(self) -> Any:
        roles = list(self.node.client.Auth.RoleList(rpc.AuthRoleListRequest()).roles)
        return read_pairs(self.node), roles, self.node.client.revision()

    def settle(self, values: dict[bytes, bytes]) -> None:
        """Checks the second run's result. Clients then make changes that any step of the first run would undo."""
        assert read_values(self.node) == values
        # The number of keys stays, so that the member's check of that number cannot stop a late commit.
        for key in values:
            self.node.client.put(key, b"newer")
        self.node.client.Auth.RoleAdd(rpc.AuthRoleAddRequest(name="newer"))
        self.settled = self.read_state()

    def restore(self) -> None:
        restore_online(self.node, self.good)
        self.settle(GOOD)

    def killed_restore(self) -> None:
        """The second run takes the restore over, and dies before it has committed."""
        with restore_until("freeze", self.node, self.folder, self.good):
            pass

    def check_closed(self) -> None:
        """A restore refuses writes from its freeze on. Reads may see only the state before it."""
        assert CLOSED in read_refusal(self.node.client.put, b"app/changed", b"refused")
        if CLOSED not in read_refusal(self.node.client.get, b"app/changed"):
            assert read_values(self.node) == self.values_before

    def check_safety(self) -> None:
        if self.settled:
            assert self.read_state() == self.settled
        else:
            self.check_closed()

    def finish_killed_restore(self) -> None:
        if not self.settled:
            self.restore()


class SpoiledCluster(RestoreScene):
    """The cluster has the values SPOILED. The backup `other` has the values OTHER."""

    def __init__(self, stage: Stage, size: int = 1) -> None:
        super().__init__(stage)
        self.cluster = stage.make_cluster(size, tls="0", encryption="0")
        self.node, self.other = self.cluster.leader(), stage.folder / "other.db"
        for file, values in ((self.other, OTHER), (self.good, GOOD)):
            replace_values(self.node, values)
            run_ctl(self.node, "snapshot", "save", file)
        replace_values(self.node, SPOILED)


class Restore(SpoiledCluster):
    def __init__(self, stage: Stage, size: int = 1) -> None:
        super().__init__(stage, size)
        self.words = (str(self.good), "--yes", "--undo-file=none")

    @property
    def has_committed(self) -> bool:
        return self.point == ("finish", "applied")

    def abort(self) -> None:
        run_ctl(self.node, "restore", "--abort", code=1 if self.has_committed else 0)
        self.settle(GOOD if self.has_committed else SPOILED)

    def other_backup(self) -> None:
        """A restore that has started must be aborted first."""
        result = restore_online(self.node, self.other, code=None)
        if "another backup is unfinished" in result:
            run_ctl(self.node, "restore", "--abort")
            restore_online(self.node, self.other)
        self.settle(OTHER)

    def killed_restore(self) -> None:
        if self.has_committed:  # Without a difference, the second run would send no step.
            replace_values(self.node, SPOILED)
        super().killed_restore()

    def recover_and_restore(self) -> None:
        for node in (lost := [node for node in self.cluster if node is not self.node]):
            node.kill()
        run_ctl(self.node, "cluster", "recover", "--lost=" + ",".join(node.name for node in lost), "--yes")
        if self.point != ("freeze", "in-flight") and not self.has_committed:
            self.check_closed()
        self.restore()

    def check_outcome(self, code: int, output: str) -> None:
        assert (code == 0) == self.has_committed == ("Restored." in output)
        if code != 0:
            assert ("No restore is" if self.settled else "Another command's restore is") in output
        self.finish_killed_restore()


class Abort(SpoiledCluster):
    """An earlier restore was killed after `last_step`."""

    words = ("--abort",)

    def __init__(self, stage: Stage, last_step: str) -> None:
        super().__init__(stage)
        with restore_until(last_step, self.node, self.folder, self.good):
            pass
        self.is_aborted_by_second_run = False

    def abort(self) -> None:
        run_ctl(self.node, "restore", "--abort")
        self.settle(SPOILED)
        self.is_aborted_by_second_run = True

    def check_outcome(self, code: int, output: str) -> None:
        assert (code == 0) == ("The restore was aborted" in output)
        if self.point == ("abort", "applied"):
            assert code == 0
        elif not self.is_aborted_by_second_run:
            assert code != 0
        self.finish_killed_restore()


class StartEmpty(RestoreScene):
    """A new cluster waits, because its backup destination has the backup `good`."""

    words = ("--start-empty",)

    def __init__(self, stage: Stage) -> None:
        super().__init__(stage)
        self.values_before = {}
        earlier = stage.make_cluster(1, name=f"{stage.label}-earlier", encryption="0").one
        replace_values(earlier, GOOD)
        self.good = stage.folder / "backups" / "good.db"
        self.good.parent.mkdir()
        run_ctl(earlier, "snapshot", "save", self.good)
        section = make_section(self.good.parent)
        self.node = stage.make_cluster(1, start=False, tls="0", encryption="0", limits=section).one.launch()
        wait_for_log(self.node, "has the earlier backup good.db")

    def check_outcome(self, code: int, output: str) -> None:
        if self.point == ("start-empty", "in-flight"):
            assert "The cluster starts empty" not in output
        self.finish_killed_restore()


class Recover(Scene):
    """Of three voters, only `survivor` runs. The lost voters have a write that it lacks."""

    def __init__(self, stage: Stage) -> None:
        self.cluster = make_auto_cluster(stage.make_cluster, 3, tls="0").start()
        *self.lost, self.survivor = self.cluster.leader_first()
        self.words = ["cluster", "recover", "--lost=" + ",".join(node.name for node in self.lost), "--yes"]
        self.survivor.client.put(b"app/kept", b"1")
        self.survivor.kill()
        self.lost[0].client.put(b"app/lost", b"1")
        for node in self.lost:
            node.kill()
        self.survivor.launch()
        wait_until("the survivor runs", self.survivor.client.status)
        self.revision, self.refusal = 0, ""

    def name_step(self, _node: Any, method: str, request: bytes) -> str | None:
        return None if method in READS else name_failover_action(request)

    def make_arguments(self, add_proxy: Callable[[Any], str]) -> list[str]:
        return [*self.words, f"--endpoints={add_proxy(self.survivor)}"]

    def settle(self, *keys: bytes) -> None:
        assert set(read_pairs(self.survivor)) == set(keys)
        self.revision = self.survivor.client.put(b"app/new", b"1").header.revision

    def same(self) -> None:
        run_ctl(self.survivor, *self.words)
        self.settle(b"app/kept")

    def majority_returns(self) -> None:
        """The voters were only down, so a recovery would now lose writes without a need."""
        for node in self.lost:
            node.launch()
        wait_for_voters(*self.cluster)
        self.settle(b"app/kept", b"app/lost")

    def later_outage(self) -> None:
        """No operator has confirmed a recovery for the second loss of the majority."""
        self.same()
        for node in self.lost:
            lose_disk(node)
        start_together(self.lost)
        wait_for_voters(*self.cluster)
        for node in self.lost:
            node.kill()
        wait_until("the survivor has no leader", lambda: self.survivor.client.status().leader == 0)

    def check_safety(self) -> None:
        assert (
            self.survivor.client.status().header.revision == self.revision
        )  # Each recovery skips revisions.

    def check_outcome(self, code: int, output: str) -> None:
        status = self.survivor.client.status()
        is_recovered = status.leader != 0 and not any(node.alive() for node in self.lost)
        assert (code == 0) == is_recovered == (f"Its voters are {self.survivor.name}." in output)
        assert status.header.revision == self.revision


TABLE = {
    "restore": Procedure(
        Restore,
        "freeze start write finish",
        {"restore": None, "other_backup": None, "killed_restore": None, "abort": "start"},
    ),
    "restore_of_three": Procedure(
        lambda stage: Restore(stage, 3), "freeze start write finish", {"recover_and_restore": None}
    ),
    "abort": Procedure(
        lambda stage: Abort(stage, "write"),
        "freeze write abort",
        {"abort": None, "restore": None, "killed_restore": None},
    ),
    "abort_before_start": Procedure(
        lambda stage: Abort(stage, "freeze"),
        "freeze abort",
        {"abort": None, "restore": None, "killed_restore": None},
    ),
    "start_empty": Procedure(StartEmpty, "start-empty", {"restore": None, "killed_restore": None}),
    "recover": Procedure(Recover, "status recover", {"same": None, "later_outage": "recover"}),
}
# At the other moment of these steps, the second run finds nothing to abort, or the cluster is already recovered.
EXTRA_POINTS: list[Point] = [
    ("restore", "freeze", "applied", "abort"),
    ("recover", "status", "in-flight", "majority_returns"),
    ("recover", "status", "applied", "majority_returns"),
    ("recover", "recover", "in-flight", "majority_returns"),
]
CI_SAMPLE = {
    ("restore", "freeze", "in-flight", "other_backup"),
    ("restore", "write", "in-flight", "abort"),
    ("restore", "finish", "in-flight", "killed_restore"),
    ("abort", "write", "in-flight", "restore"),
    ("abort_before_start", "abort", "in-flight", "killed_restore"),
    ("recover", "recover", "in-flight", "later_outage"),
}


@pytest.mark.parametrize(("name", "step", "moment", "second"), list_points(TABLE, EXTRA_POINTS, CI_SAMPLE))
def test_resume(stage: Stage, name: str, step: str, moment: str, second: str) -> None:
    check_point(stage, TABLE[name], step, moment, second)


@pytest.mark.release
@pytest.mark.parametrize("name", TABLE)
def test_the_table_has_every_step(stage: Stage, name: str) -> None:
    assert record_steps(stage, TABLE[name]) == set(TABLE[name].steps.split())
