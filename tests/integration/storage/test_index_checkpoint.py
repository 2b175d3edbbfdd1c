# SPDX-License-Identifier: Apache-2.0
"""A member restarts from its index checkpoint, and falls back to a scan or refuses reads if something is damaged."""

import re
import shutil

import pytest

from harness.client import grpc, rpc
from harness.cluster import outrun, wait_until
from harness.ctl import ctl
from harness.index_checkpoint import (
    KEY_COUNT,
    LEASE,
    make_key,
    make_value,
    read_state,
    restart,
    start_filled,
    wait_for_checkpoint,
    write_keys,
)


def flip_bit(node, needle):
    """Damages every copy of `needle` in the store's files."""
    count = 0
    for path in (node.data_dir / "storage").rglob("*"):
        if path.is_file() and needle in (data := path.read_bytes()):
            path.write_bytes(data.replace(needle, needle[:-1] + bytes([needle[-1] ^ 1])))
            count += 1
    assert count > 0


@pytest.mark.parametrize("storage", ["lmdb", "rocksdb"])
def test_a_killed_member_restarts_from_its_checkpoint(make_cluster, storage):
    node = start_filled(make_cluster, storage=storage).one
    write_keys(node.client, range(0, KEY_COUNT, 5))
    node.client.KV.DeleteRange(
        rpc.DeleteRangeRequest(key=b"/registry/events/ns-02", range_end=b"/registry/events/ns-04")
    )
    compacted = node.client.put(b"compacted here", b"").header.revision
    node.client.KV.Compact(rpc.CompactionRequest(revision=compacted, physical=True))
    write_keys(node.client, range(KEY_COUNT, KEY_COUNT + 150))
    before = read_state(node, compacted)
    node.client.put(b"only in the log", b"")
    node.kill()

    replayed = re.search(r"index_checkpoint_loaded .*replayed=(\d+)", restart(node))

    assert replayed and int(replayed[1]) < 400
    after = read_state(node, compacted)
    assert b"only in the log" in after["keys"].pop()
    assert after | {"hash": node.client.hash_kv(node.client.revision() - 1).hash} == before
    node.client.Lease.LeaseRevoke(rpc.LeaseRevokeRequest(ID=LEASE))
    assert len(read_state(node, compacted)["keys"]) == len(before["keys"]) + 1 - len(before["leased"])
    assert "state_damaged" not in node.log()


def test_a_damaged_checkpoint_leads_to_a_scan_and_is_replaced(make_cluster):
    node = start_filled(make_cluster, storage="lmdb").one
    # Of the key, only a checkpoint has this part alone, behind its length.
    node.client.put(b"/registry/needle", b"")
    write_keys(node.client, range(300))
    wait_for_checkpoint(node, node.client.revision() - 2)
    before = read_state(node)
    node.stop()
    flip_bit(node, b"\x06needle")

    assert "index_checkpoint_damaged" in restart(node)

    assert read_state(node) == before
    wait_for_checkpoint(node, 10)
    node.kill()
    assert "index_checkpoint_loaded" in restart(node)
    assert "state_damaged" not in node.log()


def test_a_damaged_value_is_found_in_the_background_and_never_served(make_cluster):
    node = start_filled(make_cluster, storage="lmdb", check_options=['digest_interval = "0s"']).one
    node.stop()
    flip_bit(node, make_value(5))

    known = len(node.log())
    node.launch()
    wait_until("the scrub", lambda: "state_damaged" in node.log()[known:])
    wait_until("the client port", lambda: node.client.get(make_key(6), serializable=True))

    assert "index_checkpoint_loaded" in node.log()[known:]
    with pytest.raises(grpc.RpcError):
        node.client.get(make_key(5), serializable=True)
    assert node.client.get(make_key(6), serializable=True).kvs[0].value == make_value(6)
    node.stop()
    known = len(node.log())
    node.launch()
    wait_until("the scan", lambda: "the values of revision 2 are damaged" in node.log()[known:])
    assert "index_checkpoint_loaded" not in node.log()[known:]


@pytest.mark.slow
def test_a_snapshot_replaces_the_checkpoint(make_cluster):
    cluster = start_filled(make_cluster, 3, snapshot_entries=10)
    leader, follower, _ = cluster.leader_first()
    follower.kill()
    leader.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=make_key(0), range_end=make_key(3)))
    outrun(*(node for node in cluster if node is not follower))
    restart(follower)
    wait_until("a snapshot", lambda: "applied snapshot" in follower.log())
    wait_for_checkpoint(follower, 10)
    follower.kill()

    assert "index_checkpoint_loaded" in restart(follower)
    assert read_state(follower) == read_state(leader)


def test_offline_tools_leave_a_store_that_opens_whole(make_cluster):
    node = start_filled(make_cluster).one
    before = read_state(node)
    node.stop()

    store, rewritten = node.data_dir / "storage", node.data_dir / "rewritten"
    engine = f"storage-{node.storage}"
    source = (f"--from-plugin={engine}", f"--from=dir={store}")
    ctl("store", "rewrite", *source, f"--to-plugin={engine}", f"--to=dir={rewritten}")
    shutil.rmtree(store)
    rewritten.rename(store)
    assert "index_checkpoint_loaded" in restart(node)
    assert read_state(node) == before
    node.stop()

    ctl("member", "recover", "--config", node.config_path, "--yes")
    assert "index_checkpoint_loaded" not in restart(node)
    assert read_state(node)["keys"] == before["keys"]
    assert not re.search("state_damaged|index_checkpoint_damaged", node.log())


def test_disabling_checkpoints_deletes_the_checkpoint(make_cluster):
    cluster = start_filled(make_cluster)
    node = cluster.one
    before = read_state(node)
    node.stop()
    cluster.options["limits"] = ["[index]", "checkpoint_after = 0"]

    assert "index_checkpoint_unused" in restart(node)

    assert read_state(node) == before
    node.stop()
    assert " index_checkpoint_" not in restart(node)
