# SPDX-License-Identifier: Apache-2.0
"""A storage plugin that keeps nothing over a restart, and says so: its member loses nothing."""

import concurrent.futures
import tempfile

import pytest

from harness import paths
from harness.client import rpc
from harness.cluster import KeywayNode, add_member, outrun, wait_until

PLUGIN = paths.BUILD / "tests" / "mutants" / "mutant-storage.so"
REAL = paths.BUILD / "lib" / "keyway" / "plugins" / "storage-lmdb.so"


@pytest.fixture(autouse=True)
def volatile_store(kind, monkeypatch):
    """That of the last member, or of the one that the option `volatile` numbers: it empties its directory at each start."""
    if kind != "keyway":
        pytest.skip("about Keyway's engines")
    config = KeywayNode.config

    def with_volatile_store(self):
        if self.number != self.cluster.options.get("volatile", len(self.cluster.nodes)):
            return config(self)
        lines = f'plugin = "{PLUGIN}"\nreal = "{REAL}"\nmutant = "keeps-nothing"'
        return config(self).replace(f'plugin = "storage-{self.storage}"', lines)

    monkeypatch.setattr(KeywayNode, "config", with_volatile_store)


def put(node, begin, count):
    names = [f"key-{number:05}".encode() for number in range(begin, begin + count)]
    with concurrent.futures.ThreadPoolExecutor(20) as pool:
        list(pool.map(lambda name: node.client.put(name, name), names))


def test_a_volatile_store_in_memory_is_no_finding(make_cluster):
    with tempfile.TemporaryDirectory(dir="/dev/shm") as memory:
        node = make_cluster(1, start=False, encryption="0", storage_options=[f'dir = "{memory}/storage"']).one
        node.wrapper = ["env", "--unset=KEYWAY_TEMPORARY_DATA"]
        node.start()
        assert "data_not_durable" not in node.log()
        node.kill()


def is_whole(node, count):
    """Whether the member itself has all keys; it may still be catching up."""
    wanted = rpc.RangeRequest(key=b"key-", range_end=b"key.", serializable=True)
    kvs = node.client.KV.Range(wanted).kvs
    assert all(kv.key == kv.value for kv in kvs)
    return len(kvs) == count


def test_a_single_node_on_a_volatile_store_has_all_its_data_after_a_kill(make_cluster):
    node = make_cluster(1, snapshot_entries=10).one
    for begin in (0, 1000):
        put(node, begin, 1000)
        node.kill()
        node.start()
        assert is_whole(node, begin + 1000)


def test_a_member_on_a_volatile_store_has_all_data_after_a_kill(make_cluster):
    cluster = make_cluster(3, snapshot_entries=10)
    first, second, last = cluster
    put(first, 0, 500)
    last.kill()
    put(first, 500, 100)
    last.start()
    wait_until("it has what was written meanwhile", lambda: is_whole(last, 600))

    # The others give up their logs while it is away: what it lacks comes with a snapshot, also after the next restart.
    last.kill()
    put(first, 600, 1500)
    outrun(first, second)
    last.start()
    wait_until("it has the snapshot", lambda: is_whole(last, 2100))
    wait_until("its log begins there", lambda: last.metric("keyway_log_first_index") > 1)
    earlier = last.log().count("store_is_empty")  # Its first restart may have brought a snapshot too.
    for restarts in (1, 2):
        last.kill()
        last.start()
        wait_until("it has another snapshot", lambda: is_whole(last, 2100))
        assert last.log().count("store_is_empty") == earlier + restarts
    cluster.hashes_agree()


# Its vote counts from the moment it is added, so without a snapshot nobody could write any more.
def test_a_single_node_grows_by_a_member_on_a_volatile_store(make_cluster):
    cluster = make_cluster(1, snapshot_entries=10, volatile=2)
    put(cluster.one, 0, 200)
    outrun(cluster.one)

    added = add_member(cluster, "forgetful", learner=False).launch()
    assert "keeps-nothing" in added.config() and "keeps-nothing" not in cluster.one.config()

    wait_until("it has the snapshot", lambda: is_whole(added, 200))
    added.wait_for_log("applied snapshot")
    put(cluster.one, 200, 10)
