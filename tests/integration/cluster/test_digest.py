# SPDX-License-Identifier: Apache-2.0
"""A member whose store holds something else than what was applied stops, before it tells it to a client."""

import re

import pytest

from harness import loadgen
from harness.client import grpc, rpc
from harness.cluster import wait_until
from harness.store_damage import NEEDLE, SCRUB_WAIT_S, flip, forge, put_needle, start

INTERVAL = ['digest_interval = "500ms"']


def reason(node):
    """Why the node stopped, as its log says at the end."""
    return re.findall(r"node_failed reason=(.*)", node.log())[-1]


def answer(node, key):
    """The value that this member gives on its own word, or None if it answers with an error."""
    try:
        request = rpc.RangeRequest(key=key, serializable=True)
        return node.client.KV.Range(request, timeout=5).kvs[0].value
    except (grpc.RpcError, IndexError):
        return None


def test_changed_value_is_never_told_and_the_member_stops(make_cluster):
    cluster = start(make_cluster(3, start=False, check="cheap", check_options=INTERVAL))
    put_needle(cluster)
    victim = cluster.followers()[0]
    victim.kill()
    victim.start()  # Nothing is in its cache now.
    assert flip(victim.data_dir / "storage", NEEDLE) > 0
    for index in range(0, 200, 20):
        value = answer(victim, b"hay/%05d" % index)
        assert value is None or value == NEEDLE + b"%05d" % index
    assert victim.wait_exit(SCRUB_WAIT_S) != 0
    assert f"storage-{victim.storage} " in reason(victim)
    rest = [node for node in cluster if node is not victim]
    assert rest[0].client.get(b"hay/00000").kvs[0].value == NEEDLE + b"00000"
    rest[0].client.put(b"after", b"1")


def test_scrub_finds_what_nobody_reads(make_cluster):
    cluster = start(make_cluster(3, start=False, check="cheap", check_options=INTERVAL))
    put_needle(cluster)
    victim = cluster.followers()[0]
    assert flip(victim.data_dir / "storage", NEEDLE) > 0
    assert victim.wait_exit(SCRUB_WAIT_S) != 0
    assert f"storage-{victim.storage} " in reason(victim)
    victim.launch()
    assert victim.wait_exit() != 0
    assert "keywayctl member remove" in victim.log()
    assert cluster.leader() is not victim


@pytest.mark.parametrize("leads", [False, True], ids=["follower", "leader"])
def test_member_that_differs_from_the_majority_fences_itself(make_cluster, leads):
    """Its store agrees with itself, so that only the comparison with the others can tell."""
    # Only a leader starts comparisons. If the victim is to lead, the others must not start one.
    options = ['digest_interval = "24h"'] if leads else INTERVAL
    cluster = make_cluster(3, storage="lmdb", check="cheap", check_options=options)
    put_needle(cluster)
    victim = cluster.followers()[0]
    transfer = rpc.MoveLeaderRequest(targetID=cluster.member_id(victim))
    assert victim.stop() == 0
    forge(victim.data_dir)
    cluster.options["check_options"] = INTERVAL
    logged = len(victim.log())

    def has_exited():
        if leads and victim.alive():
            cluster.leader().client.Maintenance.MoveLeader(transfer)
        return not victim.alive()

    victim.launch()
    wait_until("the victim exits", has_exited, interval=0.1)
    assert victim.process.returncode != 0
    assert not leads or "leader_elected" in victim.log()[logged:]
    assert "state differs from that of the majority at index" in victim.log()
    assert "(storage-lmdb)" in victim.log()
    victim.launch()
    assert victim.wait_exit() != 0
    assert "this member has fenced itself" in victim.log()
    cluster.leader().client.put(b"after", b"1")


def test_no_alarm_under_load_compaction_and_snapshots(make_cluster):
    cluster = make_cluster(3, check="cheap", check_options=['digest_interval = "100ms"'])
    writers = loadgen.Load(
        cluster.endpoints,
        *["--mode", "put", "-c", 3, "-m", 10, "--order", "random", "--key-space", 600],
        *["--value-size", 100, "--duration", 600, "--tolerate-errors"],
    )
    client = cluster.leader().client
    for round_number in range(8):
        lease = client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=600)).ID
        before = client.revision()
        wait_until("more revisions", lambda b=before: client.revision() > b + 600, interval=0.01)
        client.KV.Compact(rpc.CompactionRequest(revision=client.revision() - 150))
        if round_number % 2:
            client.Lease.LeaseRevoke(rpc.LeaseRevokeRequest(ID=lease))
        if round_number == 4:
            follower = cluster.followers()[0]
            follower.kill()
            follower.start()
    writers.stop()
    cluster.hashes_agree()
    assert all(node.alive() for node in cluster)
    assert not any("digest" in node.log().replace(str(cluster.directory), "") for node in cluster)
