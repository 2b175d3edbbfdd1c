# SPDX-License-Identifier: Apache-2.0
"""`keywayctl migrate status` reports the changes that only the cluster has which does not serve."""

from collections.abc import Callable
from typing import Any

import pytest

from harness.client import rpc
from harness.cluster import wait_until
from harness.ctl import ctl
from harness.migration_pair import MigrationPair, make_pair_fixture  # noqa: F401

pytestmark = pytest.mark.slow
MakePair = Callable[..., MigrationPair]
FENCED_USERS_NOTE = 0x6B7780_D


def compact(node: Any) -> int:
    revision: int = node.client.revision()
    node.client.KV.Compact(rpc.CompactionRequest(revision=revision, physical=True))
    return revision


def test_lost_writes_are_listed_after_a_compaction(make_pair: MakePair) -> None:
    pair = make_pair()
    old, new = pair.old.one, pair.new.one
    with pair.trial():
        pair.run("cutover", "--yes")
    early = new.client.put(b"early", b"1").header.revision
    for key in (b"k/0500", b"k/0501"):
        new.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=key))
    new.client.put(b"other", b"1")
    compacted = compact(new)
    new.client.put(b"late", b"1")
    new.kill()
    pair.run("cutover", "--back", "--yes", "--accept-loss", "--bump-revision=100")
    old.client.put(b"k/0501", b"written since")
    old.client.put(b"new", b"1")
    new.start()

    status = pair.run("status", code=1)

    listed = (
        f"Only the new cluster has these writes:\n  revision {early}: put early (1 bytes)\n"
        f"  revision {compacted}: put other (1 bytes)\n  revision {compacted}: del k/0500\n"
        f"  revision {compacted + 1}: put late (1 bytes)\n"
        f"Warning: that cluster has compacted its history at revision {compacted}."
    )
    assert listed in status and listed in pair.run("end", "--yes")
    assert ctl("get", "early", f"--rev={compacted}", node=new) == "early\n1\n"


def test_a_foreign_write_is_listed_after_the_primary_has_compacted(make_pair: MakePair) -> None:
    pair = make_pair()
    old, new = pair.old.one, pair.new.one
    with pair.trial():
        request = rpc.PutRequest(key=b"order", value=b"1")
        revision = new.client.KV.Put(request, metadata=[("keyway-migration", "1")]).header.revision
        wait_until("the record", lambda: "Replication stopped at" in pair.run("status", code=None))
    for _ in range(3):
        old.client.put(b"later", b"1")

    compact(old)

    assert f"revision {revision}: put order" in pair.run("status", code=1)


def test_users_that_changed_behind_the_fence_are_reported(make_pair: MakePair) -> None:
    pair = make_pair()
    old, new = pair.old.one, pair.new.one
    with pair.trial():
        pair.run("cutover", "--yes")
        ctl("role", "add", "auditors", node=new)
        assert "behind the fence" not in pair.run("status", code=None)
        for verb in ("add", "delete"):  # This changes only the auth revision.
            ctl("role", verb, "brief", node=old)
        assert "behind the fence" not in pair.run("status", code=None)
        ctl("role", "delete", "auditors", node=new)

        ctl("user", "passwd", "alice", "--interactive=false", node=old, input=b"changed\n")

        report = "changed behind the fence of the old cluster. The clusters differ in: user alice."
        assert report in pair.run("status", code=1)
        assert report in pair.run("cutover", "--back", "--dry-run")
        assert report in pair.run("end", code=1)
        ctl("user", "delete", "alice", node=old)
        ctl("user", "delete", "alice", node=new)
        assert "behind the fence" not in pair.run("status", code=None)
        ctl("user", "add", "bob:bob's", node=old)
        assert "The clusters differ in: user bob." in pair.run("unfence")


def test_a_cutover_that_left_no_record_of_the_users_gets_a_warning(make_pair: MakePair) -> None:
    """Releases up to 0.7 write no such record."""
    pair = make_pair()
    old, new = pair.old.one, pair.new.one
    with pair.trial():
        pair.run("cutover", "--yes")
        leases = new.client.Lease.LeaseLeases(rpc.LeaseLeasesRequest()).leases
        (note,) = (one.ID for one in leases if one.ID >> 36 == FENCED_USERS_NOTE)
        new.client.Lease.LeaseRevoke(rpc.LeaseRevokeRequest(ID=note))

        ctl("user", "delete", "alice", node=old)

        assert "differ in: user alice. No record shows" in pair.run("status", code=None)
        assert not any("alice" in problem for problem in pair.read_status()["problems"])
        pair.run("cutover", "--back", "--yes")
