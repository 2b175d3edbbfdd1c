# SPDX-License-Identifier: Apache-2.0
"""One seed: etcd gets a past and stops. Then etcd and Keyway start, one after the other, on copies of its directories.

Keyway keeps the whole of the most recent log. etcd does the same if that log's member wins the election, so this member
gets the shortest timeout. Both must then have exactly the same state, including the unacknowledged writes. If another
member wins, the comparison leaves out what the responses have not promised.

A seed fixes the steps and the requests, but not their timing.
"""

import dataclasses
import pathlib
import random
import re
import shutil
import signal
import subprocess
from typing import NamedTuple

from harness.client import rpc
from harness.cluster import wait_until
from harness.etcd_oracle import state as states
from harness.etcd_oracle.endings import ENDINGS
from harness.etcd_oracle.members import RELEASES, Member, MemberExitedError, OracleCluster, end_members
from harness.etcd_oracle.past import STEPS, Past, upgrade
from harness.etcd_oracle.state import State
from harness.etcd_oracle.traffic import Traffic
from harness.launcher import KEYWAY_ETCD

RAFT_START = re.compile(r"newRaft .* term: (\d+), commit: (\d+), .* lastindex: (\d+), lastterm: (\d+)")
AMBIGUOUS_ENTRY = "some releases of etcd accept and others reject"
PATIENT_FLAGS = ("--election-timeout=4000", "--initial-election-tick-advance=false")


class NoOracleError(Exception):
    """etcd itself has failed, so nothing says what Keyway should have."""


class RaftLog(NamedTuple):
    last_entry: tuple[int, int]  # Its term and index.
    commit: int
    term: int


@dataclasses.dataclass
class Oracle:
    state: State
    logs: dict[Member, RaftLog]
    has_kept_newest_log: bool


def choose_release(seed: int) -> str:
    return list(RELEASES)[seed % len(RELEASES)]


def live_past(past: Past, last_release: str) -> None:
    rng = past.rng
    past.begin()
    for step in rng.choices(STEPS, k=rng.randint(1, 4)):
        past.traffic.send_some(rng.randrange(5, 50))
        print(step.__name__)
        step(past)
        for member in past.cluster:
            member.wait_until_serving()
    if past.release != last_release:
        print(f"upgrade to {last_release}")
        upgrade(past, last_release)
    past.traffic.unknown_services.clear()
    ending = rng.choice(ENDINGS)
    print(ending.__name__, "with", *(one.name + "(learner)" * one.is_learner for one in past.cluster))
    ending(past)


def copy_directory(source: pathlib.Path, target: pathlib.Path) -> None:
    """Most of a WAL file is empty."""
    shutil.rmtree(target, ignore_errors=True)
    target.parent.mkdir(parents=True, exist_ok=True)
    subprocess.run(["cp", "--archive", "--sparse=always", source, target], check=True)


def read_raft_log(member: Member) -> RaftLog:
    def find() -> re.Match[str] | None:
        has_exited = not member.alive()  # A removed member exits soon after it has logged the line.
        if not (found := RAFT_START.search(member.read_current_log())) and has_exited:
            member.check_alive()
        return found

    term, commit, last_index, last_term = map(int, wait_until(f"{member.name} reads its WAL", find).groups())
    return RaftLog((last_term, last_index), commit, term)


def read_states(cluster: OracleCluster) -> tuple[State, list[str]]:
    """Returns the state of one voter, and how those of the others differ from it."""
    first = states.read_state(cluster.voters[0])
    differences = []
    for member in cluster:
        listed = first.services["Cluster"].get(f"member {member.id:x}")
        if member is not cluster.voters[0] and listed and not listed[-1]:
            lines = states.compare_states(first, states.read_state(member))
            differences += [f"{member.name} differs from {cluster.voters[0].name}: {line}" for line in lines]
    return first, differences


def check_promises(state: State, traffic: Traffic) -> list[str]:
    lost = states.list_lost_writes(state, traffic.writes)
    return lost + [f"the revision is {state.revision}, after {traffic.revision}"] * (
        state.revision < traffic.revision
    )


def restart_etcd(cluster: OracleCluster, traffic: Traffic) -> Oracle:
    for member in cluster:
        member.start_with(*PATIENT_FLAGS)
    logs = {member: read_raft_log(member) for member in cluster}
    newest = max(cluster.voters, key=lambda member: logs[member])
    print("logs:", *(f"{member.name} {tuple(log)}" for member, log in logs.items()))
    if len(cluster.nodes) > 1:
        newest.kill()
        newest.start_with("--election-timeout=1000")
    state, differences = read_states(cluster)
    if problems := differences + check_promises(state, traffic):
        raise NoOracleError(f"etcd's own restart is wrong: {problems[0]}")
    leaders = [member for member in cluster if "became leader" in member.read_current_log()]
    last_entry = max(log.last_entry for log in logs.values())
    has_kept = all(logs[member].last_entry == last_entry for member in leaders)
    return Oracle(state, logs, has_kept)


def compare_with_oracle(oracle: Oracle, state: State, traffic: Traffic) -> list[str]:
    if oracle.has_kept_newest_log:
        return states.compare_states(oracle.state, state)
    print("etcd has kept an older log")
    is_one_log = len({log.last_entry[0] for log in oracle.logs.values()}) == 1
    last = min(oracle.state.revision, state.revision) if is_one_log else traffic.revision
    services = {"Auth", "Cluster"} - traffic.unknown_services
    differences = states.compare_history(oracle.state, state, last)
    differences += states.compare_services(oracle.state, state, services)
    if "Lease" not in traffic.unknown_services:  # The history has the keys of each lease.
        ttls = [
            {name: one[0] for name, one in side.services["Lease"].items()} for side in (oracle.state, state)
        ]
        differences += states.compare_objects("the TTL of", *ttls)
    return differences


def check_next_write(cluster: OracleCluster, state: State, etcd_term: int) -> list[str]:
    """The write must also reach every learner."""
    voter = cluster.voters[0]
    for alarm in voter.insist("Maintenance.Alarm", rpc.AlarmRequest()).alarms:
        disarm = rpc.AlarmRequest(
            action=rpc.AlarmRequest.DEACTIVATE, memberID=alarm.memberID, alarm=rpc.NOSPACE
        )
        voter.insist("Maintenance.Alarm", disarm)
    term = voter.insist("KV.Put", rpc.PutRequest(key=b"next")).header.raft_term
    keys = wait_until("the keys", lambda: states.read_keys(voter))
    problems = [f"the term is {term}, after {etcd_term}"] * (term <= etcd_term)
    if keys[b"next"].create_revision != state.revision + 1:
        problems.append(f"the write after revision {state.revision} is {keys[b'next']}")
    for learner in cluster:
        if learner.is_learner and f"member {learner.id:x}" in state.services["Cluster"]:

            def has_all_keys(learner: Member = learner) -> bool:
                learner.check_alive()
                learner.tokens = dict(voter.tokens)
                return states.read_keys(learner, serializable=True) == keys

            wait_until(f"{learner.name} has all keys", has_all_keys)
    return problems


def start_keyway(cluster: OracleCluster) -> None:
    """Raises MemberExitedError if any voter refuses."""
    cluster.options["program"] = KEYWAY_ETCD
    for member in cluster:
        member.start_with("--heartbeat-interval=50", "--election-timeout=500")

    def is_serving() -> bool:
        for voter in cluster.voters:
            voter.check_alive()
        return all("ready to serve client requests" in voter.read_current_log() for voter in cluster.voters)

    wait_until("Keyway serves", is_serving)


def adopt_copies(cluster: OracleCluster) -> None:
    end_members(cluster, signal.SIGKILL)
    for member in cluster:
        copy_directory(cluster.directory / "stopped" / member.name, member.data_dir)
    start_keyway(cluster)


def let_etcd_apply(cluster: OracleCluster, traffic: Traffic) -> Oracle:
    """Follows the advice of a refusal: etcd starts on the refused directories, and stops cleanly."""
    end_members(cluster, signal.SIGKILL)
    cluster.options["program"] = RELEASES[cluster.options["release"]]()
    oracle = restart_etcd(cluster, traffic)
    cluster.stop_cleanly()
    return oracle


def compare_restarts(cluster: OracleCluster, traffic: Traffic) -> list[str]:
    try:
        oracle = restart_etcd(cluster, traffic)
    except (MemberExitedError, NoOracleError, TimeoutError) as error:
        try:
            adopt_copies(cluster)
        except MemberExitedError as refusal:
            assert {member.process.poll() for member in cluster.voters} <= {None, 1}, refusal
            raise NoOracleError(f"Keyway has refused, and {error}") from error
        raise NoOracleError(f"Keyway has adopted, but {error}") from error
    try:
        adopt_copies(cluster)
    except MemberExitedError:
        if not any(AMBIGUOUS_ENTRY in member.read_current_log() for member in cluster):
            raise
        print("Keyway has refused an entry that only some releases of etcd accept")
        oracle = let_etcd_apply(cluster, traffic)
        start_keyway(cluster)
    state, differences = read_states(cluster)
    differences += check_promises(state, traffic) + compare_with_oracle(oracle, state, traffic)
    etcd_term = max(traffic.term, *(log.term for log in oracle.logs.values()))
    return differences + check_next_write(cluster, state, etcd_term)


def run_trial(seed: int, label: str) -> None:
    """Unless it passes, etcd's directories stay beside the logs as they were after its last run."""
    rng, release = random.Random(seed), choose_release(seed)
    is_upgraded = release != choose_release(0) and rng.random() < 0.15
    with OracleCluster("etcd", rng.choice([1, 1, 3, 3, 3, 3, 3, 5]), label) as cluster:
        past = Past(cluster, choose_release(seed - 1) if is_upgraded else release, rng)
        print(
            f"seed {seed}: {len(cluster.nodes)} of etcd {past.release} with", *cluster.options["etcd_flags"]
        )
        try:
            live_past(past, release)
        except (MemberExitedError, TimeoutError, subprocess.TimeoutExpired) as error:
            raise NoOracleError(f"etcd has failed before its last stop: {error}") from error
        for member in cluster:
            copy_directory(member.data_dir, cluster.directory / "stopped" / member.name)
        try:
            differences = compare_restarts(cluster, past.traffic)
            assert not differences, "\n".join(differences)
        except Exception:
            copy_directory(cluster.directory / "stopped", cluster.log_directory / "stopped")
            print(f"etcd's directories and the logs are in {cluster.log_directory}")
            raise
