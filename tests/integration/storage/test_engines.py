# SPDX-License-Identifier: Apache-2.0
"""Members on different engines, and a member that changes its engine: nothing acknowledged is lost."""

import json
import pathlib
import subprocess

import pytest

from harness import loadgen, paths
from harness.client import rpc
from harness.cluster import add_member, promote_member, start_together, wait_until
from harness.loadgen import Writers, under_way, verify

pytestmark = pytest.mark.usefixtures("keyway_only")

OTHER = {"lmdb": "rocksdb", "rocksdb": "lmdb"}


def rewrite_command(source, from_dir, target, to_dir, *more):
    return [
        str(paths.KEYWAYCTL), "store", "rewrite",
        "--from-plugin", f"storage-{source}", "--from", f"dir={from_dir}",
        "--to-plugin", f"storage-{target}", "--to", f"dir={to_dir}", *more,
    ]  # fmt: skip


def rewrite(*arguments, code=0):
    """Runs keywayctl store rewrite; returns what it printed."""
    done = subprocess.run(
        rewrite_command(*arguments), capture_output=True, text=True, timeout=120 * paths.SLOWNESS
    )
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout if code == 0 else done.stderr


def store_directory(node):
    """Where the node keeps its store now."""
    for line in node.storage_options:
        if line.startswith("dir = "):
            return pathlib.Path(line.split('"')[1])
    return node.data_dir / "storage"


def change_engine(node):
    """Rewrites the store of a stopped node into the other engine and configures that."""
    source, target = node.storage, OTHER[node.storage]
    new = node.data_dir / f"storage-{target}"
    report = json.loads(rewrite(source, store_directory(node), target, new, "-w", "json"))
    node.storage, node.storage_options = target, [f'dir = "{new}"']
    return report


@pytest.mark.slow
def test_mixed_cluster_keeps_acknowledged_writes_over_kills(make_cluster):
    cluster = make_cluster(3, storage="mixed")
    assert [node.storage for node in cluster] == ["lmdb", "rocksdb", "rocksdb"]
    nodes = list(cluster)
    everything = {}
    for round_number in range(6):
        victim = nodes[round_number % 3]
        writers = Writers(cluster, f"mixed/{round_number}")
        under_way(cluster.leader())

        victim.kill()
        under_way(next(node for node in nodes if node is not victim), 20)
        victim.start()
        acknowledged = writers.stop()

        everything.update(acknowledged)
        verify(victim.client.prefix(b"mixed/%d/" % round_number), acknowledged)
        cluster.hashes_agree()
    for node in nodes:
        verify(node.client.prefix(b"mixed/"), everything)
    for node in nodes:  # All at once.
        node.kill()
    start_together(nodes)
    for node in nodes:
        verify(node.client.prefix(b"mixed/"), everything)
    cluster.hashes_agree()


@pytest.mark.parametrize("engine", ["lmdb", "rocksdb"])
@pytest.mark.slow
def test_engine_is_changed_by_rewriting_the_store_under_load(make_cluster, engine):
    cluster = make_cluster(3, storage=engine)
    loadgen.run(
        cluster.one.endpoint,
        *["--order", "sequential", "--prefix", "old/", "-c", "4", "-m", "8"],
        *["--value-size", "300", "--count", "5000"],
    )
    changed = cluster.followers()[0]
    others = [node for node in cluster if node is not changed]
    writers = Writers(others, "rewritten")
    under_way(others[0])

    assert changed.stop() == 0
    report = change_engine(changed)
    under_way(others[0], 20)
    changed.start()
    under_way(others[0])
    acknowledged = writers.stop()

    assert changed.storage == OTHER[engine] and report["to"]["plugin"] == f"storage-{OTHER[engine]}"
    assert report["pairs"] > 0  # What the store had not yet at the stop is in the log.
    cluster.hashes_agree()
    verify(changed.client.prefix(b"rewritten/"), acknowledged)
    assert len(changed.client.prefix(b"old/")) == 5000
    # And over a restart, on what it wrote since.
    changed.kill()
    changed.start()
    verify(changed.client.prefix(b"rewritten/"), acknowledged)
    cluster.hashes_agree()


def test_engine_is_changed_by_replacing_the_member_under_load(make_cluster):
    cluster = make_cluster(3, storage="lmdb")
    gone = cluster.followers()[0]
    others = [node for node in cluster if node is not gone]
    gone_id = cluster.member_id(gone)
    writers = Writers(others, "replaced")
    under_way(others[0])

    remove = rpc.MemberRemoveRequest(ID=gone_id)
    wait_until("MemberRemove", lambda: others[0].client.Cluster.MemberRemove(remove))
    gone.close()
    del cluster.nodes[gone.name]
    added = add_member(cluster, "d", via=others[0])
    added.storage = "rocksdb"
    promote_member(added.start(), others[0])
    under_way(others[0])
    acknowledged = writers.stop()

    assert (added.data_dir / "storage" / "db" / "CURRENT").exists()
    cluster.hashes_agree()
    verify(added.client.prefix(b"replaced/"), acknowledged)


# ---- what a rewrite refuses -----------------------------------------------------------------------


@pytest.fixture(params=["lmdb", "rocksdb"])
def node(make_cluster, request):
    node = make_cluster(1, storage=request.param).one
    for number in range(50):
        node.client.put(b"k/%02d" % number, b"v" * 100)
    return node


def test_rewrite_refuses_a_store_in_use(node):
    new = node.data_dir / "new"
    said = rewrite(node.storage, store_directory(node), OTHER[node.storage], new, code=1)
    assert "another process uses" in said and str(store_directory(node)) in said, said
    assert not new.exists() and not pathlib.Path(f"{new}.rewrite").exists()
    assert node.client.put(b"k", b"v")  # Nothing happened to the node.


def test_rewrite_refuses_wrong_places_and_options(node):
    old, new, engine = store_directory(node), node.data_dir / "new", node.storage
    assert node.stop() == 0
    other = OTHER[engine]
    taken = node.data_dir / "taken"
    taken.mkdir()
    (taken / "file").write_text("x")
    assert "not empty" in rewrite(engine, old, other, taken, code=1)
    assert (taken / "file").read_text() == "x"
    assert "not empty" in rewrite(engine, old, other, old, code=1)
    assert "no such directory" in rewrite(engine, node.data_dir / "none", other, new, code=1)
    assert "this plugin did not write" in rewrite(other, old, engine, new, code=1)
    assert "no such option" in rewrite(engine, old, other, new, "--to", "sise=1", code=3)
    assert "dir" in rewrite(engine, old, other, new, "--to", "dir=x", code=3)
    refusal = rewrite("none", old, other, new, code=3)
    assert "storage-none.so: No such file or directory; available plugins: " in refusal and ", storage-lmdb, " in refusal
    log = paths.KEYWAYCTL.parents[1] / "lib" / "keyway" / "plugins" / "log-segmented.so"
    command = rewrite_command(engine, old, other, new)
    command[command.index("--to-plugin") + 1] = str(log)
    done = subprocess.run(command, capture_output=True, text=True, timeout=30)
    assert done.returncode == 3 and "keyway.kv-store/1" in done.stderr, done.stderr
    assert not new.exists()
    # An empty directory will do, and the node goes on with it.
    new.mkdir(mode=0o700)
    rewrite(engine, old, other, new)
    node.storage, node.storage_options = other, [f'dir = "{new}"']
    node.start()
    assert len(node.client.prefix(b"k/")) == 50


def test_node_refuses_the_directory_of_another_engine(node):
    """A wrong plugin name in the configuration must not look like a lost disk."""
    assert node.stop() == 0
    own = node.storage
    node.storage = OTHER[own]
    node.launch()
    assert node.wait_exit() != 0
    assert "keywayctl store rewrite" in node.log()
    node.storage = own
    node.start()
    assert len(node.client.prefix(b"k/")) == 50


def test_rewrite_of_a_damaged_store_fails_and_names_the_file(make_cluster):
    node = make_cluster(1, storage="rocksdb").one
    for number in range(300):
        node.client.put(b"k/%03d" % number, b"%03d" % number * 400)
    node.client.hash_kv()  # This waits for the store.
    assert node.stop() == 0
    tables = sorted((store_directory(node) / "db").glob("*.sst"), key=lambda path: path.stat().st_size)
    with open(tables[-1], "r+b") as table:
        table.seek(tables[-1].stat().st_size // 3)
        table.write(b"damage")
    new = node.data_dir / "new"

    said = rewrite("rocksdb", store_directory(node), "lmdb", new, code=1)

    assert tables[-1].name in said, said
    assert not new.exists()
