# SPDX-License-Identifier: Apache-2.0
"""A member whose engine has lost or changed something, and that no majority can do without: it goes on with reads of
what is intact, says so, and `keywayctl member recover` ends that state."""

import struct
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import paths
from harness.client import grpc, rpc
from harness.cluster import outrun, wait_until
from harness.ctl import ctl
from harness.lmdb_file import LmdbFile
from harness.recovery import RULED_OUT, join, recover
from harness.store_damage import SCRUB_WAIT_S, flip, forge, put_needle, start

pytestmark = pytest.mark.usefixtures("keyway_only")

KEYS = 300


def value(number):
    """Of one key only, so that its bytes are found in the files."""
    return b"value-%05d-" % number * 10


def fill(cluster):
    client = cluster.leader().client
    for number in range(KEYS):
        client.put(b"k/%05d" % number, value(number))
    revision = client.revision()
    for node in cluster:
        wait_until(f"{node.name} has it stored", lambda n=node: n.client.hash_kv(revision).hash)


def make(make_cluster, size, storage):
    cluster = start(make_cluster(size, start=False, storage=storage, check="cheap"))
    fill(cluster)
    if storage == "rocksdb":
        # One table: else the clock decides where tables begin, and so which keys share a block with the meta table.
        for node in cluster:
            node.client.Maintenance.Defragment(rpc.DefragmentRequest())
    return cluster


def http(node, path):
    try:
        with urllib.request.urlopen(f"http://{node.endpoint}{path}", timeout=60) as reply:
            return reply.status, reply.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def refused(call, *arguments):
    """The text of the error with which a call ends, which must be etcd's of a corrupt member."""
    with pytest.raises(grpc.RpcError) as caught:
        call(*arguments)
    assert caught.value.code() == grpc.StatusCode.DATA_LOSS, caught.value
    assert caught.value.details() == "etcdserver: corrupt cluster"


def is_read_only(node):
    refused(node.client.put, b"k", b"1")
    refused(node.client.Lease.LeaseGrant, rpc.LeaseGrantRequest(TTL=60))
    refused(node.client.KV.Compact, rpc.CompactionRequest(revision=5))
    wait_until("the probes know", lambda: "CORRUPT" in http(node, "/readyz")[1])
    code, text = http(node, "/readyz")
    assert code == 503 and "[-]data_corruption failed: alarm activated: CORRUPT" in text, text
    assert http(node, "/health") == (503, '{"health":"false","reason":"ALARM CORRUPT"}\n')
    assert http(node, "/livez")[0] == 200
    assert any("alarm:CORRUPT" in error for error in node.client.status().errors)


def read(node, number, serializable=False):
    """The value, None if the key is not there; "refused" if the member does not say."""
    try:
        pairs = node.client.get(b"k/%05d" % number, serializable=serializable).kvs
        return pairs[0].value if pairs else None
    except grpc.RpcError as error:
        if error.code() != grpc.StatusCode.DATA_LOSS:
            raise
        return "refused"


def test_a_watch_does_not_skip_what_a_page_has_lost_under_a_running_node(make_cluster):
    node = make(make_cluster, 1, "lmdb").one
    assert node.stop() == 0
    node.start()
    with open(node.data_dir / "storage" / "data.mdb", "r+b", 0) as file:
        file.seek(LmdbFile(node).find_record_page(value(100)) + 12)
        file.write(struct.pack("H", 18))  # The page has one record.
    create = rpc.WatchCreateRequest(key=b"k/", range_end=b"k0", start_revision=2)
    revision, is_cancelled = 1, False
    for answer in node.client.Watch.Watch(iter([rpc.WatchRequest(create_request=create)]), timeout=30):
        for event in answer.events:
            revision += 1
            assert event.kv.mod_revision == revision
        if is_cancelled := answer.canceled:
            break
    assert is_cancelled and "corrupt" in answer.cancel_reason


def test_single_node_with_a_damaged_value_serves_the_others(make_cluster):
    node = make(make_cluster, 1, "lmdb").one
    assert node.stop() == 0
    assert flip(node.data_dir / "storage", value(100)) > 0
    node.launch()
    wait_until("it answers", lambda: read(node, 0) == value(0))
    for number in range(KEYS):
        assert read(node, number) == (value(number) if number != 100 else "refused")
    refused(node.client.prefix, b"k/")
    assert len(node.client.prefix(b"k/002")) == 100
    is_read_only(node)
    assert "state_damaged" in node.log() and "k/00100" not in node.log()
    node.kill()  # Nor does another start forget it.
    node.launch()
    wait_until("it answers", lambda: read(node, 0) == value(0))
    is_read_only(node)

    node.kill()
    notes = recover(node)["notes"]
    assert any('"k/00100" at revision' in note for note in notes), notes
    assert (node.data_dir / "storage.recovered").is_dir()  # Nothing is written into a damaged store.
    node.start()
    wait_until("readiness", lambda: http(node, "/readyz")[0] == 200)
    assert not node.client.status().errors
    assert {pair.key: pair.value for pair in node.client.prefix(b"k/")} == {
        b"k/%05d" % number: value(number) for number in range(KEYS) if number != 100
    }
    node.client.put(b"k/00100", value(100))
    node.kill()
    node.start()
    assert read(node, 100) == value(100)


def lose_page(node, needle):
    """Zeros the page of the record with `needle` in it."""
    file = LmdbFile(node)
    file.zero_page(file.find_record_page(needle))
    file.save()


@pytest.mark.parametrize("storage", ["lmdb", "rocksdb"])
def test_single_node_with_a_damaged_block_tells_nothing_wrong(make_cluster, storage):
    """The engine cannot read the block at all, so nobody knows which keys were in it. With LMDB each start died, and
    so did the recovery."""
    node = make(make_cluster, 1, storage).one
    assert node.stop() == 0
    if storage == "lmdb":
        lose_page(node, value(100))
    else:
        assert flip(node.data_dir / "storage", value(100)) > 0
    node.launch()
    wait_until("it answers", lambda: read(node, 0, serializable=True) == value(0))
    found = [read(node, number, serializable=True) for number in range(KEYS)]
    there = [number for number in range(KEYS) if found[number] is not None]
    assert all(found[number] == value(number) for number in there)
    assert KEYS - 100 < len(there) < KEYS
    assert read(node, 0) == "refused"
    is_read_only(node)

    node.kill()
    told = ctl("member", "recover", "--data-dir", node.data_dir, "--yes")
    assert "a part cannot be read" in told and "storage.recovered" in told
    node.start()
    assert [pair.key for pair in node.client.prefix(b"k/")] == [b"k/%05d" % number for number in there]
    node.client.put(b"k", b"1")
    assert node.client.hash_kv(0).hash  # Reads all of it.


def zeros(data, at):
    data[page_of(at(1000))] = bytes(4096)


def an_earlier_page(data, at):
    data[page_of(at(1000))] = data[page_of(at(500))]


def a_later_page(data, at):
    data[page_of(at(1000))] = data[page_of(at(2500))]


def a_key_that_leaps_to_a_later_revision(data, at):
    data[at(1000) + 5] ^= 1


def a_key_that_leaps_within_its_revision(data, at):
    data[at(1000) + 9] ^= 1


def a_key_that_leaps_before_zeros(data, at):
    last = max(sub for sub in range(800, 1000) if page_of(at(sub)) != page_of(at(1000)))
    data[at(last) + 5] ^= 1
    zeros(data, at)


def page_of(offset):
    return slice(offset // 4096 * 4096, offset // 4096 * 4096 + 4096)


@pytest.mark.parametrize(
    "damage, lost_max",
    [
        (zeros, 99),
        (an_earlier_page, 99),
        (a_later_page, 99),
        (a_key_that_leaps_to_a_later_revision, 0),
        (a_key_that_leaps_within_its_revision, 0),
        (a_key_that_leaps_before_zeros, 99),
    ],
)
def test_a_damaged_page_of_a_large_delete_costs_no_other_page(make_cluster, damage, lost_max):
    """All keys behind it came back, or all later writes were lost, or each start and the recovery aborted."""
    node = make_cluster(1, storage="lmdb", check="off").one
    for first in range(0, 3000, 100):
        puts = [rpc.PutRequest(key=b"gone/%04d" % number) for number in range(first, first + 100)]
        node.client.KV.Txn(rpc.TxnRequest(success=[rpc.RequestOp(request_put=put) for put in puts]))
    revision = node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"gone/", range_end=b"gone0")).header.revision
    node.client.put(b"k/00000", value(0))
    node.client.hash_kv()  # This waits for the store.
    assert node.stop() == 0
    path = node.data_dir / "storage" / "data.mdb"
    data = bytearray(path.read_bytes())
    damage(data, lambda sub: data.index(struct.pack(">QI", revision, sub) + b"\n\tgone/"))
    path.write_bytes(data)

    node.launch()
    wait_until("it answers", lambda: read(node, 0, serializable=True) == value(0))
    is_read_only(node)
    node.kill()
    recover(node)
    node.start()
    assert min(1, lost_max) <= len(node.client.prefix(b"gone/")) <= lost_max  # Those of a page.
    assert read(node, 0) == value(0)
    node.client.put(b"k", b"1")


def mislead_branches(node):
    """LMDB still has all records, and does not find one by its key. Returns the file as it is then."""
    path = node.data_dir / "storage" / "data.mdb"
    data = bytearray(path.read_bytes())
    for page in range(0, len(data), 4096):
        flags, lower, _, _, second = struct.unpack_from("5H", data, page + 10)
        if flags == 1 and lower > 20:  # A branch: its second child now seems to begin one record later.
            data[page + second + 8 + 11] ^= 1
    path.write_bytes(data)
    return data


def test_a_recovery_heals_a_store_that_does_not_find_what_it_has(make_cluster):
    """All records were there, so it wrote into the damaged tree, and the node was corrupt again. The second time, the
    damaged store of the first was in the way of the copy."""
    node = make(make_cluster, 1, "lmdb").one
    for kept in ("storage.recovered", "storage.recovered.2"):
        assert node.stop() == 0
        mislead_branches(node)
        node.launch()
        wait_until("it answers", lambda: read(node, 0) == value(0))
        assert "refused" in [read(node, number, serializable=True) for number in range(KEYS)]

        node.kill()
        data = (node.data_dir / "storage" / "data.mdb").read_bytes()  # The node may have written a checkpoint.
        assert any("lookups by key miss" in note for note in recover(node)["notes"])
        assert (node.data_dir / kept / "data.mdb").read_bytes()[8192:] == data[8192:]
        node.start()
        assert [read(node, number) for number in range(KEYS)] == [value(number) for number in range(KEYS)]
        node.client.put(b"k", b"1")


def test_an_entry_that_needs_a_record_which_is_not_found_does_not_fail_each_recovery(make_cluster):
    node = make(make_cluster, 1, "lmdb").one
    assert node.stop() == 0
    mislead_branches(node)
    node.start()
    # It stays in the log: the member cannot tell whether all the values are not empty.
    filled = rpc.Compare(key=b"k/", range_end=b"k0", target="VALUE", result="GREATER", value=b"")
    put = rpc.RequestOp(request_put=rpc.PutRequest(key=b"k", value=b"1"))
    with ThreadPoolExecutor(1) as pool:
        txn = pool.submit(node.client.KV.Txn, rpc.TxnRequest(compare=[filled], success=[put]))
        node.wait_for_log("is missing from the store")
        node.kill()
    assert isinstance(txn.exception(), grpc.RpcError)
    assert any("lookups by key miss" in note for note in recover(node)["notes"])
    node.start()
    assert [read(node, number) for number in range(KEYS)] == [value(number) for number in range(KEYS)]
    assert node.client.get(b"k").kvs[0].value == b"1"


def test_the_copy_of_a_damaged_store_lies_where_the_store_does(make_cluster):
    """It was made inside the store if `dir` ended with a slash, and took the place of a link, on the link's disk."""
    cluster = make_cluster(1, start=False, storage="lmdb", check="cheap")
    node = cluster.one
    store, link = node.directory / "disk" / "store", node.directory / "link"
    store.mkdir(parents=True)
    link.symlink_to(store)
    node.storage_options = [f'dir = "{link}/"']
    fill(start(cluster))
    assert node.stop() == 0
    assert flip(store, value(100)) > 0
    ctl("member", "recover", "--config", node.config_path, "--yes")
    assert link.is_symlink() and sorted(path.name for path in store.parent.iterdir()) == ["store", "store.recovered"]
    node.start()
    assert len(node.client.prefix(b"k/")) == KEYS - 1
    node.client.put(b"k", b"1")


def test_a_start_that_is_refused_deletes_nothing(make_cluster):
    """Without the mark of what is applied, all records were taken for those of a batch whose end is missing."""
    cluster = make_cluster(1, storage="lmdb", check="cheap", snapshot_entries=100, log_options=['segment_bytes = "16KiB"'])
    node = cluster.one
    fill(cluster)
    outrun(node)
    assert node.stop() == 0
    assert flip(node.data_dir / "storage", b"applied") > 0
    assert node.launch().wait_exit(90 * paths.SLOWNESS) != 0
    assert "entries are missing" in node.log()

    assert flip(node.data_dir / "storage", b"appmied") > 0
    node.start()
    assert len(node.client.prefix(b"k/")) == KEYS


@pytest.mark.parametrize("storage", ["lmdb", "rocksdb"])
def test_single_node_finds_damage_while_it_runs(make_cluster, storage):
    node = make(make_cluster, 1, storage).one
    node.kill()
    node.start()  # Nothing is in its cache now.
    assert flip(node.data_dir / "storage", value(100)) > 0
    assert read(node, 100) == "refused"
    assert read(node, 0) == value(0) and read(node, KEYS - 1) == value(KEYS - 1)
    is_read_only(node)

    # An error that passes is forgotten.
    damaged = bytearray(value(100))
    damaged[len(damaged) // 2] ^= 1
    assert flip(node.data_dir / "storage", bytes(damaged)) > 0
    wait_until("it is sound again", lambda: node.client.put(b"k", b"1"), SCRUB_WAIT_S)
    assert read(node, 100) == value(100)
    wait_until("readiness", lambda: http(node, "/readyz")[0] == 200)


def test_two_of_three_members_are_damaged(make_cluster):
    """Neither can be spared, so both stay; they are replaced while the cluster serves reads."""
    cluster = make(make_cluster, 3, "lmdb")
    sound, first, second = cluster.leader_first()
    for node in (first, second):
        assert node.stop() == 0
        assert flip(node.data_dir / "storage", value(100)) > 0
    for node in (first, second):
        node.launch()
    for node in (first, second):
        wait_until("it answers", lambda n=node: read(n, 0) == value(0))
        assert read(node, 100) == "refused"
    assert read(sound, 100) == value(100)
    for node in cluster:
        wait_until(f"{node.name} knows", lambda n=node: http(n, "/readyz")[0] == 503)
        is_read_only(node)

    ctl("member", "remove", f"{cluster.member_id(first):x}", node=sound)
    join(cluster, first, sound)
    assert second.wait_exit(90 * paths.SLOWNESS) == RULED_OUT  # A majority is sound now.
    assert "this member fences itself" in second.log()
    wait_until("writes work again", lambda: sound.client.put(b"k", b"1"))
    assert read(first, 100) == value(100)


def test_members_that_differ_without_a_majority_stay(make_cluster):
    """Both agree with themselves; nobody can tell which one is right."""
    interval = 2 * paths.SLOWNESS
    cluster = make_cluster(2, storage="lmdb", check="cheap", check_options=[f'digest_interval = "{interval}s"'])
    put_needle(cluster)
    other, changed = cluster.leader_first()
    assert changed.stop() == 0
    forge(changed.data_dir)
    changed.launch()
    for node in cluster:
        wait_until(f"{node.name} knows", lambda n=node: "state_damaged" in n.log())
        wait_until("it says so", lambda n=node: http(n, "/readyz")[0] == 503)
        is_read_only(node)
        assert len(node.client.prefix(b"hay/")) == 200
    for node in cluster:
        node.kill()
        node.launch()
    for node in cluster:  # It is not forgotten.
        wait_until("it answers", lambda n=node: n.client.prefix(b"hay/"))
        is_read_only(node)

    for node in cluster:
        node.kill()
    assert any("states differ" in note for note in recover(other)["notes"])
    other.start()
    other.client.put(b"k", b"1")
    join(cluster, changed, other)
    cluster.hashes_agree()
