# SPDX-License-Identifier: Apache-2.0
"""Everything that clients can read from a member, and the differences between two such states."""

import dataclasses
from collections.abc import Iterable
from typing import Any, NamedTuple

from harness.client import kv, rpc
from harness.cluster import WAIT_S, wait_until
from harness.etcd_oracle.members import PASSWORDS, Member
from harness.etcd_oracle.requests import USERS
from harness.etcd_oracle.traffic import Write

ALL_KEYS = {"key": b"\0", "range_end": b"\0"}


class Version(NamedTuple):
    key: bytes
    mod_revision: int
    create_revision: int  # It is 0 for a deletion.
    version: int
    lease: int
    value: bytes


@dataclasses.dataclass
class State:
    revision: int
    compacted: int
    oldest_keys: dict[bytes, Version]  # At the compacted revision.
    history: list[Version]  # After the compacted revision.
    # Each of these has the objects of one service by their names.
    services: dict[str, dict[Any, Any]]

    def compute_keys(self, revision: int) -> dict[bytes, Version]:
        changes = {one.key: one for one in self.history if one.mod_revision <= revision}
        return {key: one for key, one in (self.oldest_keys | changes).items() if one.version}

    def select_history(self, after: int, last: int) -> dict[int, list[Version]]:
        revisions: dict[int, list[Version]] = {}
        for one in self.history:
            if after < one.mod_revision <= last:
                revisions.setdefault(one.mod_revision, []).append(one)
        return revisions


def convert_pairs(pairs: Iterable[Any]) -> list[Version]:
    return [Version(*(getattr(pair, field) for field in Version._fields)) for pair in pairs]


def read_keys(member: Member, **options: Any) -> dict[bytes, Version]:
    pairs = member.call("KV.Range", rpc.RangeRequest(**ALL_KEYS, **options)).kvs
    return {one.key: one for one in convert_pairs(pairs)}


def read_history(member: Member, compacted: int, revision: int) -> tuple[int, list[Version]]:
    """Returns the compacted revision, which is at least `compacted`, and the changes after it."""
    if max(compacted, 1) >= revision:
        return revision, []
    request = rpc.WatchRequest(create_request={**ALL_KEYS, "start_revision": compacted + 1})
    history: list[Version] = []
    stream = member.client.Watch.Watch(iter([request]), WAIT_S, member.make_metadata())
    try:
        for response in stream:
            if response.compact_revision:
                return read_history(member, response.compact_revision, revision)
            if response.canceled:
                break
            assert all(bool(one.kv.version) == (one.type == kv.Event.PUT) for one in response.events)
            history += convert_pairs(event.kv for event in response.events)
            if history and history[-1].mod_revision >= revision:
                return max(compacted, 1), history  # Revision 1 has no keys.
    finally:
        stream.cancel()
    raise ValueError(f"the watch on {member.name} has ended early")


def read_leases(member: Member) -> dict[Any, Any]:
    listed = member.call("Lease.LeaseLeases", rpc.LeaseLeasesRequest()).leases
    requests = [rpc.LeaseTimeToLiveRequest(ID=lease.ID, keys=True) for lease in listed]
    leases = [member.call("Lease.LeaseTimeToLive", request) for request in requests]
    return {f"lease {lease.ID}": (lease.grantedTTL, sorted(lease.keys)) for lease in leases}


def read_auth(member: Member) -> dict[Any, Any]:
    status = member.call("Auth.AuthStatus", rpc.AuthStatusRequest())
    found: dict[str, Any] = {"authentication": status.enabled, "authentication revision": status.authRevision}
    for user in member.call("Auth.UserList", rpc.AuthUserListRequest()).users:
        found[f"user {user}"] = sorted(member.call("Auth.UserGet", rpc.AuthUserGetRequest(name=user)).roles)
        if status.enabled and user != USERS[-1]:
            found[f"password of {user}"] = [one for one in PASSWORDS if member.log_in(user, one)]
    for role in member.call("Auth.RoleList", rpc.AuthRoleListRequest()).roles:
        # The role root may do everything, but only etcd 3.6 and later list that as a permission.
        grants = member.call("Auth.RoleGet", rpc.AuthRoleGetRequest(role=role)).perm if role != "root" else []
        found[f"role {role}"] = sorted((one.key, one.range_end, one.permType) for one in grants)
    return found


def read_members(member: Member) -> dict[Any, Any]:
    response = member.call("Cluster.MemberList", rpc.MemberListRequest(linearizable=True))
    return {"cluster ID": response.header.cluster_id} | {
        f"member {one.ID:x}": (one.name, sorted(one.peerURLs), sorted(one.clientURLs), one.isLearner)
        for one in response.members
    }


def read_state(member: Member) -> State:
    """The member must be a voter, and the cluster must have no other clients."""

    def read() -> State:
        member.check_alive()
        revision = member.call("KV.Range", rpc.RangeRequest(key=b"\0")).header.revision
        compacted, history = read_history(member, 0, revision)
        services = {"Lease": read_leases(member), "Auth": read_auth(member), "Cluster": read_members(member)}
        services["KV"] = read_keys(member)
        return State(revision, compacted, read_keys(member, revision=compacted), history, services)

    state: State = wait_until(f"the state of {member.name}", read)
    return state


def compare_objects(what: str, expected: dict[Any, Any], actual: dict[Any, Any]) -> list[str]:
    return [
        f"{what} {name}: expected {expected.get(name)!s:.400}, found {actual.get(name)!s:.400}"
        for name in sorted(expected.keys() | actual.keys())
        if expected.get(name) != actual.get(name)
    ][:5]


def compare_history(expected: State, actual: State, last: int) -> list[str]:
    first = max(expected.compacted, actual.compacted)
    return [
        *compare_objects(
            f"at revision {first}, key", expected.compute_keys(first), actual.compute_keys(first)
        ),
        *compare_objects(
            "revision", expected.select_history(first, last), actual.select_history(first, last)
        ),
    ]


def compare_services(expected: State, actual: State, services: Iterable[str]) -> list[str]:
    return [
        line
        for name in services
        for line in compare_objects(name, expected.services[name], actual.services[name])
    ]


def compare_states(expected: State, actual: State) -> list[str]:
    revisions = [{"revision": state.revision, "compaction": state.compacted} for state in (expected, actual)]
    return [
        *compare_objects("the last", *revisions),
        *compare_history(expected, actual, min(expected.revision, actual.revision)),
        *compare_services(expected, actual, expected.services),
    ]


def list_lost_writes(state: State, writes: Iterable[Write]) -> list[str]:
    """Of a compacted write, the key shows only that it has no older version."""
    versions = {(one.mod_revision, one.key): one for one in state.history}

    def is_kept(write: Write) -> bool:
        found = versions.get((write.revision, write.key))
        if write.revision <= state.compacted:
            found = state.oldest_keys.get(write.key)
            if found is None or found.mod_revision > write.revision:
                return True
        if found is None or found.mod_revision != write.revision:
            return False
        return write.is_deletion == (found.version == 0) and write.value in (None, found.value)

    return [f"an acknowledged write is lost: {write!s:.200}" for write in writes if not is_kept(write)][:5]
