# SPDX-License-Identifier: Apache-2.0
"""No watch, backup or export passes over a record that the engine has lost without an error."""

import pytest

from harness.client import rpc
from harness.cluster import wait_until
from harness.ctl import ctl
from harness.index_checkpoint import wait_for_checkpoint
from harness.lmdb_file import LmdbFile

pytestmark = pytest.mark.usefixtures("keyway_only")

TRANSFERS = 60


def start_with_transfers(make_cluster, checkpoint_after):
    """Returns a restarted node, which must read these transactions of two puts from its store."""
    limits = ["[index]", f"checkpoint_after = {checkpoint_after}"]
    node = make_cluster(1, storage="lmdb", check="cheap", limits=limits).one
    for number in range(TRANSFERS):
        keys = [b"%s/%03d" % (side, number) for side in (b"debit", b"credit")]
        puts = [{"request_put": {"key": key, "value": b"v" * (150 + number)}} for key in keys]
        node.client.KV.Txn(rpc.TxnRequest(success=puts))
    if checkpoint_after:
        wait_for_checkpoint(node, 2)
    node.client.hash_kv()  # This waits for the store.
    assert node.stop() == 0
    node.start()
    assert ("index_checkpoint_loaded" in node.log()) == (checkpoint_after != 0)
    if checkpoint_after:  # The scrub that follows such a start must not find the damage first.
        wait_until("the scrub", lambda: node.metric("keyway_scrubs_completed_total"))
    return node


def lose_record(node):
    """Damages the file in place, so that a running node does not notice. Returns the revision."""
    file = LmdbFile(node)
    revision = file.lose_last_record_of_a_revision()
    with file.path.open("r+b") as target:
        target.write(file.data)
    return revision


def watch_until_canceled(node):
    create = rpc.WatchCreateRequest(key=b"a", range_end=b"z", start_revision=2)
    revisions = []
    for response in node.client.Watch.Watch(iter([rpc.WatchRequest(create_request=create)]), timeout=60):
        revisions += [event.kv.mod_revision for event in response.events]
        assert TRANSFERS + 1 not in revisions, "the watch went past the gap"
        if response.canceled:
            assert "corrupt" in response.cancel_reason
            return revisions
    raise AssertionError("the stream ended")


@pytest.mark.parametrize("checkpoint_after", [0, 10])
def test_a_watch_stops_before_a_revision_that_has_lost_its_last_record(make_cluster, checkpoint_after):
    node = start_with_transfers(make_cluster, checkpoint_after)
    node.client.hash_kv(0)  # The store has no write pending after this.
    damaged = lose_record(node)

    assert all(revision < damaged for revision in watch_until_canceled(node))
    assert f"history_incomplete revision={damaged}" in node.log()


@pytest.mark.parametrize("is_incremental", [False, True])
def test_a_backup_finds_a_lost_record_by_itself(make_cluster, tmp_path, is_incremental):
    node = start_with_transfers(make_cluster, 0)
    ctl("snapshot", "save", tmp_path / "base.db", node=node)
    node.client.put(b"later", b"")
    since = ["--base", tmp_path / "base.db"] * is_incremental
    ctl("snapshot", "save", tmp_path / "intact.db", *since, node=node)
    lose_record(node)
    assert "state_damaged" not in node.log()

    assert "damaged" in ctl("snapshot", "save", tmp_path / "next.db", *since, node=node, code=1)

    assert not (tmp_path / "next.db").exists()
    wait_until("the damage is reported", lambda: "state_damaged" in node.log())


def test_an_export_with_a_lost_record_must_be_accepted(make_cluster, tmp_path):
    node = start_with_transfers(make_cluster, 10)
    assert node.stop() == 0
    lose_record(node)
    export = ["export", tmp_path / "export.db", "--data-dir", node.data_dir]

    assert "--accept-data-loss" in ctl(*export, code=1)
    assert not (tmp_path / "export.db").exists()
    assert "Exported" in ctl(*export, "--accept-data-loss")
