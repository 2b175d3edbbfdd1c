# SPDX-License-Identifier: Apache-2.0
"""A damaged record in the log of one member: told apart from a torn tail, and mended from the others."""

import re

import pytest

from harness import loadgen, paths
from harness.cluster import wait_settled, wait_until
from harness.log_damage import damage_entry, save_store


@pytest.fixture
def need_keyway(kind):
    if kind == "etcd":
        pytest.skip("about Keyway's log")


def first_writes(cluster):
    """The first flushes of each log, and in each engine too: a hash has it written first."""
    for number in range(60):
        cluster.one.client.put(b"first/%d" % number, b"v" * 100)
        wait_settled(cluster)  # Else a slow one flushes many at once.
    for node in cluster:
        node.client.hash_kv(0)


def write_in_separate_flushes(node):
    """Returns the revision of each key."""
    keys = [b"last/%010d" % number for number in range(10)]
    return {key: node.client.put(key, b"%d" % number).header.revision for number, key in enumerate(keys)}


def rebuilt(node, size):
    return re.search(r"log_rebuilt .*waits_for_leader=(true|false)", node.log()[size:])


@pytest.mark.parametrize("recent", [False, True], ids=["old-record", "newest-records"])
@pytest.mark.slow
def test_a_damaged_record_is_mended_from_the_others(make_cluster, need_keyway, recent):
    """Old: the engine has it already. Among the newest: the member waits for its leader to send it."""
    cluster = make_cluster(3, log_options=paths.REAL_SEGMENTS)
    first_writes(cluster)
    victim = cluster.followers()[0]
    restore_store = save_store(victim)
    writers = loadgen.Writers(list(cluster), "mend", rate=500)
    loadgen.under_way(victim, 300)
    write_in_separate_flushes(victim)
    victim.kill()
    if recent:
        restore_store()
    size = len(victim.log())
    name, offset = damage_entry(victim, recent)
    victim.start()
    acknowledged = writers.stop()
    verdict = rebuilt(victim, size)
    assert verdict, f"{name} at {offset}: {victim.log()[size:]}"
    assert name in victim.log()[size:]
    loadgen.verify(victim.client.prefix(b"mend/"), acknowledged)
    cluster.hashes_agree()
    assert (verdict[1] == "true") == recent
    if recent:
        victim.wait_for_log("log_repaired", size)


def test_members_that_wait_for_a_log_elect_nobody_without_it(make_cluster, need_keyway):
    """Of two members, one with a damaged record among its newest: it neither leads nor forgets its vote."""
    cluster = make_cluster(3, log_options=paths.REAL_SEGMENTS)
    first_writes(cluster)
    leader, victim, other = cluster.leader_first()
    restore_store = save_store(victim)
    writers = loadgen.Writers(list(cluster), "wait", rate=500)
    loadgen.under_way(leader, 300)
    other.kill()  # From here on, what is acknowledged is on the leader and the victim.
    loadgen.under_way(leader)
    write_in_separate_flushes(victim)
    victim.kill()
    leader.kill()
    acknowledged = writers.stop()
    restore_store()
    size = len(victim.log())
    damage_entry(victim, True)
    victim.launch()
    other.launch()
    assert wait_until("the log is rebuilt", lambda: rebuilt(victim, size))[1] == "true"
    wait_until("the other member listens", other.client.status)
    # Neither has all that was acknowledged: the one knows, the other must not get its vote.
    for _ in range(3):
        with pytest.raises(Exception, match="(?i)no leader|deadline|unavailable|timed out"):
            other.client.put(b"too-early", b"", timeout=1)
    leader.start()
    wait_settled(cluster)
    for node in cluster:
        loadgen.verify(node.client.prefix(b"wait/"), acknowledged)
    cluster.hashes_agree()


@pytest.mark.parametrize("is_stored", [False, True])
def test_a_single_node_says_what_is_lost(make_cluster, need_keyway, is_stored):
    node = make_cluster(1).one
    restore_store = save_store(node)
    acknowledged = write_in_separate_flushes(node)
    node.client.hash_kv()  # This waits for the store.
    node.kill()
    size = len(node.log())
    name, _ = damage_entry(node, True)
    if is_stored:
        node.start()
        assert rebuilt(node, size)
        loadgen.verify(node.client.prefix(b"last/"), acknowledged)
    else:
        restore_store()
        assert node.launch().wait_exit() == 1
        said = node.log()[size:]
        assert re.search(rf"the log is damaged: {name} at offset \d+.*no other voter has the rest", said), said
