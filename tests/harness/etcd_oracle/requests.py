# SPDX-License-Identifier: Apache-2.0
"""Random requests. They share few names, so that many of them conflict, are denied or fail."""

import random
from typing import Any, NamedTuple

from harness.client import prefix_end, rpc
from harness.etcd_oracle.members import PASSWORDS

PREFIXES = [b"%c/" % letter for letter in b"abcdefgh"]
USERS = ("alice", "bob", "carol")
ROLES = ("x", "y", "z")
LEASES = range(1, 6)
LEASE_TTL_MIN_S = 3600  # No lease expires during a trial.


class Request(NamedTuple):
    method: str
    message: Any
    user: str = "root"


def make_key(rng: random.Random, prefix: bytes) -> bytes:
    return prefix + b"%d" % rng.randrange(4)


def make_put(rng: random.Random, prefix: bytes) -> Any:
    put = rpc.PutRequest(key=make_key(rng, prefix))
    if rng.random() < 0.08:
        put.ignore_value = True
    else:
        put.value = rng.randbytes(rng.choice([0, 8, 8, 8, 8, 100, 5000]))
    if rng.random() < 0.08:
        put.ignore_lease = True
    elif rng.random() < 0.2:
        put.lease = rng.choice(LEASES)
    return put


def make_delete(rng: random.Random, prefix: bytes) -> Any:
    if rng.random() < 0.2:
        return rpc.DeleteRangeRequest(key=prefix, range_end=prefix_end(prefix), prev_kv=True)
    return rpc.DeleteRangeRequest(key=make_key(rng, prefix), prev_kv=True)


def make_compare(rng: random.Random, revision: int) -> Any:
    prefix = rng.choice(PREFIXES)
    compare = rpc.Compare(key=make_key(rng, prefix), result=rng.randrange(4))
    if rng.random() < 0.2:
        compare.key, compare.range_end = prefix, prefix_end(prefix)
    compare.target, field, value = rng.choice(
        [
            (rpc.Compare.VERSION, "version", rng.randrange(3)),
            (rpc.Compare.CREATE, "create_revision", rng.choice([0, revision // 2])),
            (rpc.Compare.MOD, "mod_revision", max(revision - 10, 0)),
            (rpc.Compare.VALUE, "value", b"\x80"),
            (rpc.Compare.LEASE, "lease", rng.choice([0, *LEASES])),
        ]
    )
    setattr(compare, field, value)
    return compare


def make_txn(rng: random.Random, prefixes: list[bytes], revision: int) -> Any:
    """Each operation of a branch has its own prefix, because etcd can crash if a branch changes a key twice."""
    txn = rpc.TxnRequest(compare=[make_compare(rng, revision) for _ in range(rng.randrange(3))])
    for branch in (txn.success, txn.failure):
        unused = rng.sample(prefixes, len(prefixes))
        for _ in range(min(rng.randrange(4), len(unused))):
            kind = rng.choice(["put", "put", "put", "delete", "range", "txn"])
            if not unused:
                break
            if kind == "put":
                branch.add(request_put=make_put(rng, unused.pop()))
            elif kind == "delete":
                branch.add(request_delete_range=make_delete(rng, unused.pop()))
            elif kind == "range":  # A compacted or future revision fails the whole transaction.
                at = rng.choice([0, 0, 0, 1, revision, revision + 1000])
                branch.add(request_range=rpc.RangeRequest(key=make_key(rng, unused.pop()), revision=at))
            else:
                branch.add(request_txn=make_txn(rng, unused[:3], revision))
                del unused[:3]
    return txn


def remove_failing_ranges(request: Request) -> None:
    """Before 3.7, only the contacted member checks the outermost ranges of a transaction, so etcd's copies diverge."""
    if request.method != "KV.Txn":
        return
    for branch in (request.message.success, request.message.failure):
        for index in reversed(range(len(branch))):
            if branch[index].HasField("request_range") and (
                request.user != "root" or branch[index].request_range.revision
            ):
                del branch[index]


def remove_disputed_parts(request: Request) -> None:
    """The releases of etcd authorize these parts of a transaction differently, so Keyway may refuse to apply them."""
    if request.method != "KV.Txn" or request.user == "root":
        return
    for branch in (request.message.success, request.message.failure):
        for index in reversed(range(len(branch))):
            if branch[index].HasField("request_txn") or branch[index].request_put.lease:
                del branch[index]
            elif branch[index].HasField("request_delete_range"):
                branch[index].request_delete_range.prev_kv = False


def make_grant(role: str, prefix: bytes, access: int) -> Request:
    """A key always has the same range, because a grant of another range differs from etcd's on purpose."""
    grant = rpc.AuthRoleGrantPermissionRequest(name=role)
    grant.perm.permType, grant.perm.key, grant.perm.range_end = access, prefix, choose_range_end(prefix)
    return Request("Auth.RoleGrantPermission", grant)


def choose_range_end(prefix: bytes) -> bytes:
    return b"\0" if prefix == b"g/" else bytes([prefix[0] + 2])


def make_auth_change(rng: random.Random) -> Request:
    user, role, prefix = rng.choice(USERS), rng.choice(ROLES), rng.choice(PREFIXES)
    password = rng.choice(PASSWORDS)
    addition = rpc.AuthUserAddRequest(name=user, password=password)
    if user == USERS[-1]:
        addition = rpc.AuthUserAddRequest(name=user, options={"no_password": True})
    revocation = rpc.AuthRoleRevokePermissionRequest(
        role=role, key=prefix, range_end=choose_range_end(prefix)
    )
    changes = [
        (3, Request("Auth.UserAdd", addition)),
        (1, Request("Auth.UserDelete", rpc.AuthUserDeleteRequest(name=user))),
        (
            2,
            Request(
                "Auth.UserChangePassword", rpc.AuthUserChangePasswordRequest(name=user, password=password)
            ),
        ),
        (4, Request("Auth.UserGrantRole", rpc.AuthUserGrantRoleRequest(user=user, role=role))),
        (1, Request("Auth.UserRevokeRole", rpc.AuthUserRevokeRoleRequest(name=user, role=role))),
        (3, Request("Auth.RoleAdd", rpc.AuthRoleAddRequest(name=role))),
        (1, Request("Auth.RoleDelete", rpc.AuthRoleDeleteRequest(role=role))),
        (5, make_grant(role, prefix, rng.choice([0, 1, 2, 2]))),
        (2, Request("Auth.RoleRevokePermission", revocation)),
        (1, Request("Auth.AuthEnable", rpc.AuthEnableRequest())),
        (0.5, Request("Auth.AuthDisable", rpc.AuthDisableRequest())),
    ]
    return rng.choices([change for _, change in changes], [weight for weight, _ in changes])[0]


def make_alarm(action: int) -> Request:
    return Request("Maintenance.Alarm", rpc.AlarmRequest(action=action, memberID=1, alarm=rpc.NOSPACE))


WEIGHTS = {
    "put": 40,
    "delete": 8,
    "txn": 25,
    "grant": 5,
    "revoke": 2,
    "compaction": 1,
    "auth": 10,
    "alarm": 0.4,
    "disarm": 4,
}


def make_request(rng: random.Random, kind: str, revision: int) -> Request:
    """`revision` is the highest one that a response has shown."""
    user = rng.choice(["root", "root", "root", "root", *USERS])
    match kind:
        case "put":
            return Request("KV.Put", make_put(rng, rng.choice(PREFIXES)), user)
        case "delete":
            return Request("KV.DeleteRange", make_delete(rng, rng.choice(PREFIXES)), user)
        case "txn":
            return Request("KV.Txn", make_txn(rng, PREFIXES, revision), user)
        case "grant":
            grant = rpc.LeaseGrantRequest(ID=rng.choice(LEASES), TTL=LEASE_TTL_MIN_S + rng.randrange(1000))
            return Request("Lease.LeaseGrant", grant, user)
        case "revoke":
            return Request("Lease.LeaseRevoke", rpc.LeaseRevokeRequest(ID=rng.choice(LEASES)), user)
        case "compaction":
            return Request("KV.Compact", rpc.CompactionRequest(revision=max(revision - rng.randrange(30), 1)))
        case "auth":
            return make_auth_change(rng)._replace(user=rng.choice(["root"] * 9 + [USERS[0]]))
        case "alarm":
            return make_alarm(rpc.AlarmRequest.ACTIVATE)
        case _:
            return make_alarm(rpc.AlarmRequest.DEACTIVATE)


def list_first_requests(rng: random.Random) -> list[Request]:
    """Returns the requests that create the users, and usually enable authentication."""
    requests = [
        Request("Auth.UserAdd", rpc.AuthUserAddRequest(name="root", password=PASSWORDS[0])),
        Request("Auth.RoleAdd", rpc.AuthRoleAddRequest(name="root")),
        Request("Auth.UserGrantRole", rpc.AuthUserGrantRoleRequest(user="root", role="root")),
    ]
    for user, role in zip(USERS[:-1], ROLES, strict=False):
        requests += [
            Request("Auth.UserAdd", rpc.AuthUserAddRequest(name=user, password=PASSWORDS[0])),
            Request("Auth.RoleAdd", rpc.AuthRoleAddRequest(name=role)),
            Request("Auth.UserGrantRole", rpc.AuthUserGrantRoleRequest(user=user, role=role)),
            *(make_grant(role, prefix, rng.choice([1, 2, 2])) for prefix in rng.sample(PREFIXES, 3)),
        ]
    return requests + [Request("Auth.AuthEnable", rpc.AuthEnableRequest())] * (rng.random() < 0.6)
