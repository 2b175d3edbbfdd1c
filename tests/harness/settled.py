# SPDX-License-Identifier: Apache-2.0
"""The one definition of a settled cluster, for Keyway and etcd.

The given members are settled when all of these hold:

- Each serves reads. A voter's read is linearizable, so it has applied every acknowledged write.
- They name the same leader in the same term.
- The member list has the name and the client URLs of each, and the role that each reports itself.
- No promotion of a member with state = "auto", and no finalization of the cluster version, is due.
- Each has applied the log up to that point, so all have the same member list and the same cluster version.

The checks are requests of `node.client`, so with authentication they need a client certificate that names a user.
"""

import time
from collections.abc import Callable, Iterable, Sequence
from typing import Any

from harness import paths
from harness.client import grpc, keyway, rpc

CALL_LIMIT_S = 2 * paths.SLOWNESS
REFUSED_BY_LEARNER = "rpc not supported for learner"


class UnsettledError(ValueError):
    """Names the condition that does not hold yet. wait_until() continues after this error."""


def _require(condition: object, reason: str) -> None:
    if not condition:
        raise UnsettledError(reason)


def _call(node: Any, request: Callable[[Any], Any]) -> Any:
    try:
        return request(node.client)
    except grpc.RpcError as error:
        raise UnsettledError(f"{node.name} responds with {error.code().name}: {error.details()}") from None


def _read(node: Any, client: Any) -> None:
    try:
        client.get(b"\0", timeout=CALL_LIMIT_S)
    except grpc.RpcError as error:
        if REFUSED_BY_LEARNER not in error.details() or node.state == "auto":
            raise
        client.get(b"\0", serializable=True, timeout=CALL_LIMIT_S)


def _read_status(node: Any) -> Any:
    return _call(node, lambda client: client.status(timeout=CALL_LIMIT_S))


def _list_members(voter: Any) -> Any:
    request = rpc.MemberListRequest(linearizable=True)
    return _call(voter, lambda client: client.Cluster.MemberList(request, timeout=CALL_LIMIT_S)).members


def _read_version(client: Any) -> Any:
    """Returns None for etcd and for release 0.1, which have no such request."""
    try:
        return client.Upgrade.ClusterVersion(keyway.ClusterVersionRequest(), timeout=CALL_LIMIT_S)
    except grpc.RpcError as error:
        if error.code() != grpc.StatusCode.UNIMPLEMENTED:
            raise
        return None


def _check_version(voter: Any, member_ids: set[int]) -> None:
    version = _call(voter, _read_version)
    if version is None or version.upgrade == version.NONE:
        return
    silent = [each.name for each in version.members if each.ID in member_ids and not each.connected]
    _require(not silent, f"{voter.name} lacks the supported versions of {silent}")
    is_due = version.upgrade == version.SCHEDULED and version.finalize_in_ms == 0
    _require(not is_due, f"cluster version {version.target_version} is not finalized yet")


def find_fellow_members(node: Any, candidates: Iterable[Any]) -> list[Any]:
    """Returns `node` and those candidates that its cluster lists. Removed members and strays are left out."""
    others = [other for other in candidates if other is not node]
    if not others:
        return [node]
    own = _read_status(node)

    def is_fellow_voter(other: Any) -> bool:
        try:
            status = _read_status(other)
        except UnsettledError:
            return False
        return not status.isLearner and status.leader == own.leader

    voter = node if not own.isLearner else next(filter(is_fellow_voter, others), None)
    _require(voter, f"no running voter has the same leader as {node.name}")
    members = _list_members(voter)
    names, urls = {each.name for each in members}, {url for each in members for url in each.peerURLs}
    return [node, *(other for other in others if other.name in names or other.peer_url in urls)]


def check_settled(nodes: Sequence[Any]) -> None:
    """Raises UnsettledError unless these members are settled."""
    for node in nodes:
        _call(node, lambda client, node=node: _read(node, client))
    statuses = {node: _read_status(node) for node in nodes}
    leaders = {node.name: (status.leader, status.raftTerm) for node, status in statuses.items()}
    _require(len(set(leaders.values())) == 1, f"the leaders and terms differ: {leaders}")
    _require(all(leader for leader, _ in leaders.values()), "there is no leader")
    for node in nodes:
        _require(node.has_logged_readiness(), f"{node.name} has not logged that it is ready")

    # Standbys and read replicas list the members too, but other learners refuse that.
    voters = [node for node in nodes if not statuses[node].isLearner] or nodes
    voter = next(
        (node for node in voters if statuses[node].leader == statuses[node].header.member_id), voters[0]
    )
    listed = {member.ID: member for member in _list_members(voter)}
    for node, status in statuses.items():
        member = listed.get(status.header.member_id)
        _require(member, f"{voter.name} does not list {node.name}")
        _require(member.name and member.clientURLs, f"{node.name} has not published its name and its URLs")
        _require(member.isLearner == status.isLearner, f"{node.name} has not applied the change of its role")
    _check_version(voter, {status.header.member_id for status in statuses.values()})
    if len(nodes) > 1:
        _check_applied(nodes, _read_status(voter).raftAppliedIndex)


def _check_applied(nodes: Sequence[Any], index: int) -> None:
    """Under load a follower always lags a little, so each member gets a moment to reach the same index."""
    deadline = time.monotonic() + CALL_LIMIT_S
    for node in nodes:
        while _read_status(node).raftAppliedIndex < index:
            _require(time.monotonic() < deadline, f"{node.name} has not applied index {index}")
            time.sleep(0.01)
