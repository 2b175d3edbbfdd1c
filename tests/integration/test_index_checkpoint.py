# SPDX-License-Identifier: Apache-2.0
"""A member restarts from its index checkpoint, and falls back to a scan or refuses reads if something is damaged."""

import re
import shutil
import subprocess

import pytest

from harness import paths
from harness.client import grpc, rpc
from harness.cluster import outrun, wait_until

CHECKPOINT_OFTEN = ["[index]", "checkpoint_after = 200"]
EVERY_KEY = {"key": b"\0", "range_end": b"\0"}
KEY_COUNT = 3000
LEASE = 77


def make_key(number):
    return b"/registry/events/ns-%02d/pod-%05d" % (number % 7, number)


def make_value(number):
    return b"value of key %05d in the store" % number


def write_keys(client, numbers):
    """Every third key has a lease."""
    for first in range(0, len(numbers), 100):
        puts = [
            rpc.PutRequest(key=make_key(number), value=make_value(number), lease=LEASE * (number % 3 == 0))
            for number in numbers[first : first + 100]
        ]
        client.KV.Txn(rpc.TxnRequest(success=[rpc.RequestOp(request_put=put) for put in puts]))


def wait_for_checkpoint(node, revision):
    wait_until("a checkpoint", lambda: node.metric("keyway_index_checkpoint_revision") >= revision)
    # The response to a hash follows the store's write of all that was applied.
    node.client.put(b"marker", b"")
    node.client.hash_kv(0)


def start_filled(make_cluster, size=1, **options):
    cluster = make_cluster(size, start=False, check="cheap", limits=CHECKPOINT_OFTEN, **options)
    for node in cluster:
        if node.storage == "rocksdb":
            node.storage_options = ['compression = "none"']
    client = cluster.start().leader().client
    client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=LEASE, TTL=3600))
    write_keys(client, range(KEY_COUNT))
    for node in cluster:
        wait_for_checkpoint(node, 10)
    return cluster


def read_state(node, old_revision=10):
    client = node.client
    lease = client.Lease.LeaseTimeToLive(rpc.LeaseTimeToLiveRequest(ID=LEASE, keys=True))
    return {
        "keys": [pair.SerializeToString() for pair in client.KV.Range(rpc.RangeRequest(**EVERY_KEY)).kvs],
        "old count": client.KV.Range(
            rpc.RangeRequest(revision=old_revision, count_only=True, **EVERY_KEY)
        ).count,
        "leased": list(lease.keys),
        "hash": client.hash_kv(0).hash,
    }


def restart(node):
    """Returns the log of the new process."""
    known = len(node.log())
    node.start().wait_ready()
    return node.log()[known:]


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
    node.start()
    wait_until("the scrub", lambda: "state_damaged" in node.log()[known:])
    wait_until("the client port", lambda: node.client.get(make_key(6), serializable=True))

    assert "index_checkpoint_loaded" in node.log()[known:]
    with pytest.raises(grpc.RpcError):
        node.client.get(make_key(5), serializable=True)
    assert node.client.get(make_key(6), serializable=True).kvs[0].value == make_value(6)
    node.stop()
    known = len(node.log())
    node.start()
    wait_until("the scan", lambda: "the values of revision 2 are damaged" in node.log()[known:])
    assert "index_checkpoint_loaded" not in node.log()[known:]


@pytest.mark.slow
def test_a_snapshot_replaces_the_checkpoint(make_cluster):
    cluster = start_filled(make_cluster, 3, snapshot_entries=10)
    leader, follower = cluster.leader(), cluster.followers()[0]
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

    def run_ctl(*arguments):
        done = subprocess.run([paths.KEYWAYCTL, *arguments], capture_output=True, text=True, timeout=60)
        assert done.returncode == 0, done.stdout + done.stderr

    store, rewritten = node.data_dir / "storage", node.data_dir / "rewritten"
    engine = f"storage-{node.storage}"
    source = (f"--from-plugin={engine}", f"--from=dir={store}")
    run_ctl("store", "rewrite", *source, f"--to-plugin={engine}", f"--to=dir={rewritten}")
    shutil.rmtree(store)
    rewritten.rename(store)
    assert "index_checkpoint_loaded" in restart(node)
    assert read_state(node) == before
    node.stop()

    run_ctl("member", "recover", "--config", node.config_path, "--yes")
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
