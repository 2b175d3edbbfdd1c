# SPDX-License-Identifier: Apache-2.0
"""Suspends each online procedure at each step, lets a second run finish, and resumes the first."""

from collections.abc import Callable
from typing import Any

import pytest

from harness import peers
from harness.client import rpc
from harness.cluster import wait_settled, wait_until
from harness.ctl import run_ctl
from harness.migration_pair import MigrationPair
from harness.sites import TwoSites, list_voters
from harness.suspended_procedures import (
    READS,
    Procedure,
    Scene,
    Stage,
    check_point,
    list_points,
    name_failover_action,
    read_pairs,
    record_steps,
    resume_first_run,
    start_first_run,
)
from harness.suspension import Suspension

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("keyway_only")]

ROLE_PREFIX = "keyway-migration-"
OWN_LEASE_PREFIX, WRITER_LOCK, CUTOVER_LOCK = 0x6B7780, 1, 2
FORWARD, BACK = ("cutover", "--yes"), ("cutover", "--yes", "--back")
TAKE_OVER = (*BACK, "--accept-loss", "--bump-revision=20")
END = ("end", "--yes")


class Migration(Scene):
    """The command `words` runs after the commands `earlier`. The copy lacks a key and a role."""

    def __init__(self, stage: Stage, words: tuple[str, ...], *earlier: tuple[str, ...]) -> None:
        stage.need(peers.etcd)
        old = stage.make_cluster(1, of="etcd", name=f"{stage.label}-etcd", tls="0")
        self.pair = MigrationPair(old, stage.make_cluster(1, start=False, tls="0"), stage.folder)
        self.nodes = {"old": old.one, "new": self.pair.new.one}
        self.words, self.acknowledged = words, dict[bytes, tuple[bytes, int]]()
        self.write(old.one)
        with self.pair.trial():
            pass  # A trial would do some of the steps.
        for command in earlier:
            self.pair.run(*command)
        if words == TAKE_OVER:
            self.nodes.pop("new").kill()
        else:
            (primary,) = self.list_open()
            self.write(self.nodes[primary])
            self.nodes[primary].client.Auth.RoleAdd(rpc.AuthRoleAddRequest(name="temporary"))
        self.settled: Any = None

    def write(self, node: Any) -> None:
        key = b"app/%d" % len(self.acknowledged)
        self.acknowledged[key] = (b"1", node.client.put(key, b"1").header.revision)

    def read_marks(self) -> dict[str, set[str]]:
        marks = {}
        for side, node in self.nodes.items():
            roles = node.client.Auth.RoleList(rpc.AuthRoleListRequest()).roles
            marks[side] = {mark for mark in ("copy", "takeover", "retired") if ROLE_PREFIX + mark in roles}
            if node.client.Maintenance.Alarm(rpc.AlarmRequest()).alarms:
                marks[side].add("fence")
        return marks

    def list_open(self) -> list[str]:
        return [side for side, marks in self.read_marks().items() if not marks & {"copy", "fence"}]

    def read_state(self) -> Any:
        (primary,) = self.list_open()
        client = self.nodes[primary].client
        revision = client.revision()
        roles = list(client.Auth.RoleList(rpc.AuthRoleListRequest()).roles)
        return self.read_marks(), revision, roles, client.hash_kv(revision).compact_revision

    def name_step(self, node: Any, method: str, request: bytes) -> str | None:
        side = "old" if node is self.pair.old.one else "new"
        if method == "Txn" and b"app/" not in request:
            return None  # The plan's check probes the limits with transactions that change nothing.
        if method == "Alarm":
            action = rpc.AlarmRequest.FromString(request).action
            return (None, f"{side}:fence", f"{side}:unfence")[action]
        if method in ("LeaseGrant", "LeaseRevoke"):
            lease = getattr(rpc, f"{method}Request").FromString(request).ID
            assert lease >> 40 == OWN_LEASE_PREFIX
            kind = lease >> 36 & 15
            if kind not in (WRITER_LOCK, CUTOVER_LOCK):
                return f"{side}:note"
            # A lock that is not released expires.
            return f"{side}:lock" if kind == CUTOVER_LOCK and method == "LeaseGrant" else None
        if method in ("RoleAdd", "RoleDelete"):
            role = rpc.AuthRoleAddRequest.FromString(request).name.removeprefix(ROLE_PREFIX)
            return f"{side}:{'add' if method == 'RoleAdd' else 'delete'}-{role.partition('-')[0]}"
        return None if method in READS else f"{side}:{method}"

    def make_arguments(self, add_proxy: Callable[[Any], str]) -> list[str]:
        ends = [f"--from={add_proxy(self.pair.old.one)}", f"--endpoints={add_proxy(self.pair.new.one)}"]
        return ["migrate", *self.words, *ends]

    def run_second(self, words: tuple[str, ...], code: int = 0) -> None:
        output = self.pair.run(*words, code=code)
        (primary,) = self.list_open()
        client = self.nodes[primary].client
        self.write(self.nodes[primary])
        if code != 0 or "Nothing to do" in output:
            return  # The second run has not taken the lock, so the first may go on.
        if "temporary" in client.Auth.RoleList(rpc.AuthRoleListRequest()).roles:
            client.Auth.RoleDelete(rpc.AuthRoleDeleteRequest(role="temporary"))
        self.settled = self.read_state()

    def same(self) -> None:
        self.run_second(self.words)

    def opposite(self) -> None:
        self.run_second(BACK if self.words == FORWARD else FORWARD)

    def cutover(self) -> None:
        self.run_second(FORWARD, code=1 if "retired" in self.read_marks()["new"] else 0)

    def check_safety(self) -> None:
        assert len(self.list_open()) <= 1
        if self.settled:
            assert self.read_state() == self.settled

    def check_outcome(self, code: int, output: str) -> None:
        if "The cutover is unfinished" in output:
            assert not self.settled and not self.list_open()
            self.pair.run(*self.words)
        (primary,) = self.list_open()
        assert read_pairs(self.nodes[primary]) == self.acknowledged
        other = "old" if primary == "new" else "new"
        assert f"and the {other} cluster serves" not in output
        if code == 0 and self.words == END:
            assert self.read_marks()[other] >= {"retired", "copy", "fence"}
        elif code == 0:
            assert primary == ("new" if self.words == FORWARD else "old")


class Numbering:
    """Names the distinct requests of each method in the order of their first appearance."""

    def __init__(self) -> None:
        self.requests: dict[str, list[bytes]] = {}

    def name_step(self, _node: Any, method: str, request: bytes) -> str | None:
        if method in READS:
            return None
        known = self.requests.setdefault(method, [])
        if request not in known:
            known.append(request)
        return f"{method}-{known.index(request) + 1}"


class Switchover(Numbering, Scene):
    def __init__(self, stage: Stage) -> None:
        super().__init__()
        self.sites = stage.cleanup.enter_context(TwoSites(stage.label, east=2, west=2)).start()
        self.west = self.sites.west[0]
        self.west.client.put(b"app/before", b"1")

    def make_arguments(self, add_proxy: Callable[[Any], str]) -> list[str]:
        return ["site", "switchover", "west", f"--endpoints={add_proxy(self.west)}"]

    def same(self, site: str = "west") -> None:
        run_ctl([self.west], "site", "switchover", site)
        self.west.client.put(b"app/after", b"1")

    def opposite(self) -> None:
        self.same("east")

    def check_safety(self) -> None:
        assert list_voters(self.west) in ({"east1", "east2"}, {"west1", "west2"})

    def check_outcome(self, code: int, output: str) -> None:
        # A run that had changed nothing yet may begin after the opposite one.
        assert (code == 0) == (list_voters(self.west) == {"west1", "west2"})
        assert code == 0 or "changed by someone else" in output
        assert set(read_pairs(self.west)) == {b"app/before", b"app/after"}


class LostSite(Scene):
    """East has a write that west lacks."""

    def __init__(self, stage: Stage) -> None:
        self.sites = stage.cleanup.enter_context(TwoSites(stage.label, east=1, west=1)).start()
        self.east, self.west, self.folder = self.sites.east[0], self.sites.west[0], stage.folder
        self.east.client.put(b"app/kept", b"1")
        self.west.client.revision()
        self.sites.link.cut()
        self.east.client.put(b"app/lost", b"1")
        self.east.kill()
        self.sites.link.heal()
        self.revision = 0

    def name_step(self, node: Any, method: str, request: bytes) -> str | None:
        if method in READS:
            return None
        return f"{node.site}:{name_failover_action(request)}"

    def fail_over(self) -> None:
        run_ctl([self.west], "site", "failover", "west", "--yes")
        self.revision = self.west.client.put(b"app/new", b"1").header.revision

    def fence_east(self) -> None:
        self.east.launch()
        wait_until("east is fenced", lambda: self.east.metric("keyway_site_fenced") == 1)

    def rejoin(self) -> None:
        run_ctl([self.west], "site", "rejoin", "east", "--yes", "-o", self.folder / "lost.jsonl")
        self.sites.wait_for_primary("west")
        wait_settled(self.sites)


class Failover(LostSite):
    def make_arguments(self, add_proxy: Callable[[Any], str]) -> list[str]:
        return ["site", "failover", "west", "--yes", f"--endpoints={add_proxy(self.west)}"]

    def same(self) -> None:
        self.fail_over()
        self.is_west_primary = True

    def later_outage(self) -> None:
        """Nobody has confirmed a failover for the second loss of east."""
        self.fail_over()
        self.fence_east()
        self.rejoin()
        run_ctl([self.west], "site", "switchover", "east")
        self.sites.wait_for_primary("east")
        self.east.kill()
        wait_until("west has no leader", lambda: self.west.client.status().leader == 0)
        self.is_west_primary = False

    def check_safety(self) -> None:
        assert self.west.client.status().header.revision == self.revision  # Each failover skips revisions.

    def check_outcome(self, code: int, output: str) -> None:
        assert (code == 0) == self.is_west_primary == ("Its voters are west1" in output)


class Rejoin(LostSite):
    def __init__(self, stage: Stage) -> None:
        super().__init__(stage)
        self.fail_over()
        self.fence_east()

    def make_arguments(self, add_proxy: Callable[[Any], str]) -> list[str]:
        endpoints = f"--endpoints={add_proxy(self.west)},{add_proxy(self.east)}"
        return ["site", "rejoin", "east", "--yes", "-o", str(self.folder / "lost.jsonl"), endpoints]

    def same(self) -> None:
        if self.point == ("east:rejoin", "applied"):  # The command cannot reach a member that restarts.
            wait_until("east has restarted", lambda: self.east.metric("keyway_site_fenced") == 0)
        self.rejoin()

    def west_lost(self) -> None:
        """East now has the only running copy of the data."""
        self.west.kill()

    def check_safety(self) -> None:
        if self.west.alive():
            assert set(read_pairs(self.east)) == {b"app/kept", b"app/new"}
            assert any("YXBwL2xvc3Q=" in file.read_text() for file in self.folder.glob("lost.jsonl*"))
        else:
            assert self.east.metric("keyway_site_fenced") == 1

    def check_outcome(self, code: int, output: str) -> None:
        if self.west.alive():
            assert code == 0 or "No member was changed" in output
        else:
            assert code != 0 and self.east.metric("keyway_site_fenced") == 1


class Rewind(Numbering, Scene):
    """The rewind needs one transaction each for a deletion and a creation, because only the first frees space."""

    def __init__(self, stage: Stage) -> None:
        super().__init__()
        self.node = stage.make_cluster(1, tls="0").one
        client = self.node.client
        client.put(b"app/deleted", b"right")
        self.revision = client.put(b"app/changed", b"right").header.revision
        client.put(b"app/changed", b"bad")
        client.put(b"app/added", b"bad")
        client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"app/deleted"))
        self.words = ["rewind", "app/", f"--revision={self.revision}", "--yes"]

    def make_arguments(self, add_proxy: Callable[[Any], str]) -> list[str]:
        return [*self.words, f"--endpoints={add_proxy(self.node)}"]

    def same(self) -> None:
        run_ctl(self.node, *self.words)
        self.expected, self.has_conflict = read_pairs(self.node), False
        assert [value for value, _ in self.expected.values()] == [b"right", b"right"]

    def same_and_writes(self) -> None:
        self.same()
        for key in (b"app/deleted", b"app/changed", b"app/added"):
            self.node.client.put(key, b"newer")
        self.expected, self.has_conflict = read_pairs(self.node), True

    def same_and_deletes(self) -> None:
        self.same()
        self.node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"app/deleted"))
        self.expected, self.has_conflict = read_pairs(self.node), True

    def check_safety(self) -> None:
        assert read_pairs(self.node) == self.expected

    def check_outcome(self, code: int, output: str) -> None:
        assert code == 0 or (self.has_conflict and "another client changed" in output)


TABLE = {
    "cutover": Procedure(
        lambda stage: Migration(stage, FORWARD),
        "old:lock new:lock new:Txn new:add-temporary new:note old:note old:fence old:add-copy old:add-member "
        "new:delete-copy",
        {"same": None, "opposite": "old:fence"},
    ),
    "cutover_back": Procedure(
        lambda stage: Migration(stage, BACK, FORWARD),
        "new:lock old:lock old:unfence old:Txn old:add-temporary new:note new:fence old:note new:add-copy "
        "old:delete-copy new:unfence",
        {"same": None, "opposite": "new:fence"},
    ),
    "takeover": Procedure(
        lambda stage: Migration(stage, TAKE_OVER, FORWARD),
        "old:lock old:add-takeover old:unfence old:note old:Put old:DeleteRange old:Compact old:delete-copy",
        {"same": None},
    ),
    "end": Procedure(
        lambda stage: Migration(stage, END),
        "old:lock new:lock new:add-retired new:add-copy new:fence old:delete-takeover",
        {"same": None, "cutover": None},
    ),
    "switchover": Procedure(
        Switchover,
        "MemberPromote-1 MemberPromote-2 DemoteMember-1 DemoteMember-2",
        {"same": None, "opposite": None},
    ),
    "failover": Procedure(
        Failover, "west:status west:promote", {"same": None, "later_outage": "west:promote"}
    ),
    "rejoin": Procedure(Rejoin, "west:status east:status east:read east:rejoin", {"same": None}),
    "rewind": Procedure(
        Rewind, "Txn-1 Txn-2", {"same": None, "same_and_writes": None, "same_and_deletes": None}
    ),
}
# These points are not in the table, because their outcome differs once the request is applied.
EXTRA_POINTS = [("rejoin", "east:rejoin", "in-flight", "west_lost")]
CI_SAMPLE = {
    ("cutover", "old:fence", "applied", "same"),
    ("cutover", "new:delete-copy", "in-flight", "opposite"),
    ("cutover_back", "old:delete-copy", "in-flight", "opposite"),
    ("takeover", "old:DeleteRange", "in-flight", "same"),
    ("end", "new:add-retired", "in-flight", "cutover"),
    ("switchover", "DemoteMember-1", "in-flight", "opposite"),
    ("failover", "west:promote", "in-flight", "later_outage"),
    ("rejoin", "east:rejoin", "in-flight", "west_lost"),
    ("rewind", "Txn-2", "in-flight", "same_and_writes"),
    ("rewind", "Txn-2", "in-flight", "same_and_deletes"),
}


@pytest.mark.parametrize(("name", "step", "moment", "second"), list_points(TABLE, EXTRA_POINTS, CI_SAMPLE))
def test_resume(stage: Stage, name: str, step: str, moment: str, second: str) -> None:
    check_point(stage, TABLE[name], step, moment, second)


@pytest.mark.release
@pytest.mark.parametrize("name", TABLE)
def test_the_table_has_every_step(stage: Stage, name: str) -> None:
    assert record_steps(stage, TABLE[name]) == set(TABLE[name].steps.split())


def test_a_cutover_that_has_lost_its_lock_to_nobody_reopens_the_source(stage: Stage) -> None:
    scene = Migration(stage, FORWARD)
    suspension = Suspension(scene.name_step, "old:add-copy")
    first = start_first_run(stage, scene, suspension)
    suspension.wait_until_suspended(first)
    leases = scene.nodes["new"].client.Lease

    def has_lock() -> bool:
        return any(
            one.ID >> 36 & 15 == CUTOVER_LOCK for one in leases.LeaseLeases(rpc.LeaseLeasesRequest()).leases
        )

    wait_until("the lock expires", lambda: not has_lock(), interval=0.2)
    code, output = resume_first_run(suspension, first)

    assert code == 1 and "has lost its lock" in output and "the old cluster serves" in output
    assert scene.read_marks() == {"old": set(), "new": {"copy"}}
