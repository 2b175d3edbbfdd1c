# SPDX-License-Identifier: Apache-2.0
"""Runs the cases of tools/ctl/rewind/rules.json, which `keywayctl rewind` and the console must both pass."""

import contextlib
import dataclasses
import json
from collections.abc import Iterator
from typing import Any

from harness import paths
from harness.client import ACCEPT_CLOSED, prefix_end, rpc
from harness.console_api import send

CASES: list[dict[str, Any]] = json.loads((paths.ROOT / "tools/ctl/rewind/rules.json").read_text())["cases"]
CASE_NAMES = [case["name"] for case in CASES]

State = dict[bytes, tuple[bytes, int]]  # The value and the lease of each key.


def call(node: Any, path: str, **body: Any) -> None:
    reply = send(node.endpoint, f"/v3/keyway/{path}", body)
    assert reply.status == 200, reply.body


@dataclasses.dataclass
class PreparedCase:
    node: Any
    case: dict[str, Any]
    prefix: str
    lease: int
    revision: int = 0

    def list_keys(self, state: str, only_result: str = "") -> State:
        keys = {}
        for group in self.case["groups"]:
            if (version := group[state]) is None or only_result not in ("", group["result"]):
                continue
            name = self.prefix + group["name"].format(lease=f"{self.lease:x}")
            value = version["value"].encode() * version.get("bytes", 1)
            for suffix in [f"{number:03}" for number in range(group.get("count", 0))] or [""]:
                keys[(name + suffix).encode()] = (value, self.lease if "lease" in version else 0)
        return keys

    def write_state(self, state: str) -> None:
        start = self.prefix.encode()
        self.node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=start, range_end=prefix_end(start)))
        puts = [
            rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=value, lease=lease))
            for key, (value, lease) in self.list_keys(state).items()
        ]
        for at in range(0, len(puts), 100):
            self.node.client.KV.Txn(rpc.TxnRequest(success=puts[at : at + 100]))

    def read_state(self) -> State:
        pairs = self.node.client.prefix(self.prefix.encode(), metadata=ACCEPT_CLOSED)
        return {pair.key: (pair.value, pair.lease) for pair in pairs}

    def change_prefixes(self, action: str, field: str) -> None:
        for name in self.case.get(field, []):
            call(self.node, f"prefixes/{action}", prefix=(self.prefix + name).encode())

    def close_after_preview(self) -> None:
        self.change_prefixes("close", "close_after_preview")

    def list_expected(self) -> State:
        purged = tuple((self.prefix + name).encode() for name in self.case.get("purge", []))
        keys = self.list_keys("earlier", "earlier") | self.list_keys("current", "current")
        return {key: version for key, version in keys.items() if not key.startswith(purged)}


@contextlib.contextmanager
def prepare_case(node: Any, case: dict[str, Any]) -> Iterator[PreparedCase]:
    """Writes both states under a prefix of the case's own. The caller then rewinds it, and this checks the result."""
    lease = node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=3600)).ID
    prepared = PreparedCase(node, case, f"/case-{CASES.index(case)}/", lease)
    prepared.write_state("earlier")
    prepared.revision = node.client.revision()
    prepared.write_state("current")
    for action, field in (("close", "close"), ("close", "purge"), ("purge", "purge")):
        prepared.change_prefixes(action, field)
    if "quota_keys" in case:
        call(node, "quotas/set", prefix=prepared.prefix.encode(), keys_max=case["quota_keys"])
    with contextlib.ExitStack() as stack:
        for name, value in case.get("settings", {}).items():
            call(node, "settings/set", name=name, value=value)
            stack.callback(call, node, "settings/reset", name=name)
        yield prepared
    assert prepared.read_state() == prepared.list_expected()
