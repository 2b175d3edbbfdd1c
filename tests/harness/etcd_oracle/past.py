# SPDX-License-Identifier: Apache-2.0
"""The steps of an etcd cluster's past. Each begins and ends with all members serving."""

import contextlib
import random
import shutil
import signal
import socket
import subprocess
from collections.abc import Callable
from typing import Any

from harness import peers
from harness.client import grpc, rpc
from harness.cluster import WAIT_S, free_port, wait_until
from harness.etcd_oracle.members import RELEASES, Member, OracleCluster, end_members
from harness.etcd_oracle.requests import list_first_requests, make_alarm
from harness.etcd_oracle.traffic import Traffic

MEMBERS_MAX = 5


class Past:
    def __init__(self, cluster: OracleCluster, release: str, rng: random.Random) -> None:
        self.cluster, self.rng = cluster, rng
        self.traffic = Traffic(cluster, random.Random(rng.random()))
        self.snapshot_count = rng.choice([15, 100_000])
        self.batch_interval = rng.choice(["100ms", "1h", "1h"])
        self.added_count = 0
        self.select_release(release)

    def select_release(self, release: str) -> None:
        self.release = release
        flags = [
            "--log-level=info",
            "--strict-reconfig-check=false",  # Otherwise every change of the members waits 5 s.
            f"--snapshot-count={self.snapshot_count}",
            f"--backend-batch-interval={self.batch_interval}",
        ]
        if self.snapshot_count < 100 and not release.startswith("3.5"):
            flags.append("--snapshot-catchup-entries=5")
        self.cluster.options |= {"release": release, "program": RELEASES[release](), "etcd_flags": flags}

    def bootstrap(self) -> None:
        for member in self.cluster:
            member.state, member.initial_members = "new", dict(self.cluster.nodes)
        self.cluster.start_stopped_members()
        for member in self.cluster:
            member.id = member.insist("KV.Range", rpc.RangeRequest(key=b"\0")).header.member_id

    def begin(self) -> None:
        self.bootstrap()
        for request in list_first_requests(self.rng):
            wait_until(request.method, lambda request=request: self.traffic.send(self.cluster.one, request))

    def fail_start(self, member: Member) -> None:
        """etcd finds the metrics port busy only after it has opened its WAL."""
        with socket.create_server(("127.0.0.1", free_port())) as busy:
            member.start_with(f"--listen-metrics-urls=http://127.0.0.1:{busy.getsockname()[1]}")
            member.wait_exit()

    def drop(self, member: Member) -> None:
        member.close()
        del self.cluster.nodes[member.name]
        shutil.rmtree(member.data_dir, ignore_errors=True)

    def change_members(self, method: str, request: Any, is_done: Callable[[Any], object]) -> None:
        """Repeats the request until `is_done` accepts the list of some voter."""

        def attempt() -> bool:
            for member in filter(Member.alive, self.cluster.voters):
                with contextlib.suppress(grpc.RpcError):
                    if is_done(member.list_members()):
                        return True
                    member.call(method, request)
            return False

        wait_until(method, attempt)

    def remove_id(self, member_id: int) -> None:
        request = rpc.MemberRemoveRequest(ID=member_id)
        self.change_members(
            "Cluster.MemberRemove", request, lambda listed: all(member_id != one.ID for one in listed)
        )

    def add_member(self, is_learner: bool) -> Member:
        listed = (
            self.cluster.voters[0]
            .insist("Cluster.MemberList", rpc.MemberListRequest(linearizable=True))
            .members
        )
        for former in {one.ID for one in listed} - {member.id for member in self.cluster}:
            self.remove_id(former)  # --force-new-cluster can leave a learner in the list.
        voters, self.added_count = self.cluster.voters, self.added_count + 1
        for voter in voters:  # A login will be impossible if the new voter is needed for a quorum.
            voter.wait_until_serving()
        member: Member = self.cluster.new_node(f"added{self.added_count}")
        member.state, member.initial_members = "existing", dict(self.cluster.nodes)
        member.is_learner = True  # It receives no requests until it has started.

        def find_id(listed: Any) -> int:
            return next((one.ID for one in listed if member.peer_url in one.peerURLs), 0)

        request = rpc.MemberAddRequest(peerURLs=[member.peer_url], isLearner=is_learner)
        self.change_members("Cluster.MemberAdd", request, find_id)
        for voter in voters:
            member.id = wait_until("the new member's ID", lambda voter=voter: find_id(voter.list_members()))

        def has_joined() -> bool:
            """etcd exits if it gets the list of a learner that has not applied the change yet."""
            if member.process is None or (
                not member.alive() and "count is unequal" in member.read_current_log()
            ):
                member.start_with()
            member.check_alive()
            return "ready to serve client requests" in member.read_current_log()

        wait_until(f"{member.name} joins", has_joined)
        member.is_learner = is_learner
        return member

    def find_learner(self) -> Member | None:
        return next((member for member in self.cluster if member.is_learner), None)


def crash_one(past: Past) -> None:
    """The member misses enough writes for a snapshot."""
    member = past.rng.choice(list(past.cluster))
    with past.traffic.run():
        past.traffic.wait_for_responses(10)
        member.kill()
        if len(past.cluster.voters) >= 3 or member.is_learner:
            past.traffic.wait_for_responses(40)
    if past.rng.random() < 0.3:
        past.fail_start(member)
    past.cluster.start_stopped_members()


def crash_all(past: Past) -> None:
    with past.traffic.run():
        past.traffic.wait_for_responses(20)
        end_members(past.cluster, signal.SIGKILL)
    past.cluster.start_stopped_members()


def add_voter(past: Past) -> None:
    if len(past.cluster.nodes) < MEMBERS_MAX:
        past.add_member(is_learner=False)


def add_learner(past: Past) -> None:
    if len(past.cluster.nodes) < MEMBERS_MAX and not past.find_learner():
        past.add_member(is_learner=True)


def promote_learner(past: Past) -> None:
    add_learner(past)
    if learner := past.find_learner():
        request = rpc.MemberPromoteRequest(ID=learner.id)
        past.change_members(
            "Cluster.MemberPromote",
            request,
            lambda listed: any(learner.id == one.ID and not one.isLearner for one in listed),
        )
        learner.is_learner = False


def remove_member(past: Past) -> None:
    member = past.rng.choice(list(past.cluster))
    if past.cluster.voters == [member]:
        return
    if not member.is_learner:
        hand_over(past, member)
    member.is_leaving = True
    past.remove_id(member.id)
    past.drop(member)


def hand_over(past: Past, member: Member) -> None:
    """Moves the leadership away from the member. A leader that removes itself can leave the others without a quorum."""
    target = next(voter for voter in past.cluster.voters if voter is not member)

    def has_moved() -> bool:
        if past.cluster.find_leader() is not member:
            return True
        member.call("Maintenance.MoveLeader", rpc.MoveLeaderRequest(targetID=target.id))
        return False

    wait_until("another leader", has_moved)


def update_member(past: Past) -> None:
    member, port = past.rng.choice(list(past.cluster)), free_port()
    url = f"http://127.0.0.1:{port}"
    request = rpc.MemberUpdateRequest(ID=member.id, peerURLs=[url])
    past.change_members(
        "Cluster.MemberUpdate", request, lambda listed: any(url in one.peerURLs for one in listed)
    )
    member.kill()
    member.peer_port = port
    past.cluster.start_stopped_members()


def restore_snapshot(past: Past) -> None:
    """The restore of etcdctl 3.4, which Debian 12 ships, leaves the former members in the database."""
    cluster, source = past.cluster, past.rng.choice(past.cluster.voters)
    file = cluster.directory / "snapshot.db"

    def save() -> int:
        source.wait_until_serving()
        stream = source.client.Maintenance.Snapshot(rpc.SnapshotRequest(), WAIT_S, source.make_metadata())
        return file.write_bytes(b"".join(part.blob for part in stream))

    wait_until("a snapshot", save)
    end_members(cluster, signal.SIGKILL)
    kind = past.rng.choice(["plain", "bumped", "3.4" if past.release.startswith("3.5") else "bumped"])
    program = peers.etcd_3_4().with_name("etcdctl") if kind == "3.4" else peers.etcdutl()
    flags = ["--bump-revision=1000", "--mark-compacted"] if kind == "bumped" else []
    cluster.token += "-restored"
    flags += [f"--initial-cluster-token={cluster.token}"]
    flags += ["--initial-cluster=" + ",".join(f"{member.name}={member.peer_url}" for member in cluster)]
    print(f"  the restore is {kind}")
    for member in cluster:
        shutil.rmtree(member.data_dir)
        own = [f"--name={member.name}", f"--initial-advertise-peer-urls={member.peer_url}"]
        command = [program, "snapshot", "restore", file, f"--data-dir={member.data_dir}", *own, *flags]
        subprocess.run(command, check=True, capture_output=True)
        member.is_learner = False
    past.traffic.term = 0  # This is another cluster.
    past.bootstrap()


def force_new_cluster(past: Past) -> None:
    survivor = past.rng.choice(past.cluster.voters)
    survivor.wait_until_serving()
    past.cluster.stop_cleanly()
    for member in [member for member in past.cluster if member is not survivor]:
        past.drop(member)
    survivor.start_with("--force-new-cluster")
    survivor.wait_until_serving()


def raise_alarm(past: Past) -> None:
    past.traffic.send(past.cluster.voters[0], make_alarm(rpc.AlarmRequest.ACTIVATE))
    past.traffic.send_some(10)
    if past.rng.random() < 0.7:
        past.traffic.send(past.cluster.voters[0], make_alarm(rpc.AlarmRequest.DEACTIVATE))


def defragment(past: Past) -> None:
    past.rng.choice(past.cluster.voters).insist("Maintenance.Defragment", rpc.DefragmentRequest())


def upgrade(past: Past, release: str) -> None:
    past.cluster.stop_cleanly()
    past.select_release(release)
    past.cluster.start_stopped_members()


STEPS = (
    crash_one,
    crash_one,
    crash_all,
    add_voter,
    add_learner,
    promote_learner,
    remove_member,
    update_member,
    restore_snapshot,
    force_new_cluster,
    raise_alarm,
    defragment,
)
