# SPDX-License-Identifier: Apache-2.0
"""One afternoon: a real etcd moves to three members of Keyway, is backed up there, loses two of them, is recovered, and
goes back to a real etcd. Clients write all the time, but for the two moments in which they are led to other servers,
and each write that was acknowledged is there after each step, at its revision. The pages in docs/operate
have the commands.
"""

import json

import pytest

from harness import loadgen, paths, peers
from harness.backups import hash_at, put_all, restore, start_etcd
from harness.client import grpc, rpc
from harness.cluster import wait_until
from harness.ctl import ctl
from harness.loadgen import under_way
from harness.migration import start_migration
from harness.recovery import join, recover

OBJECTS = 20_000 // paths.SLOWNESS
LEASE = 0x7000000000000001  # Of put_all().
RATE = 100  # Writes a second at each member.


class Record:
    """Writers, and all that they were ever acknowledged."""

    def __init__(self):
        self.acknowledged = {}
        self.writers = None

    def write_to(self, nodes):
        self.writers = loadgen.Writers(nodes, f"written/{len(self.acknowledged)}", RATE)
        for node in nodes:
            under_way(node, RATE)

    def stop(self):
        new = self.writers.stop()
        assert new
        self.acknowledged |= new

    def check(self, node, up_to=None):
        """`up_to`: a revision, for what ends there."""
        expected = {key: at for key, at in self.acknowledged.items() if up_to is None or at <= up_to}
        loadgen.verify(node.client.prefix(b"written/"), expected)
        objects = rpc.RangeRequest(key=b"/registry/", range_end=b"/registry0", count_only=True)
        assert node.client.KV.Range(objects).count == OBJECTS
        lease = node.client.Lease.LeaseTimeToLive(rpc.LeaseTimeToLiveRequest(ID=LEASE, keys=True))
        assert (lease.grantedTTL, list(lease.keys)) == (3600, [b"leased"])


def start_full_etcd(make_cluster, label):
    etcd = make_cluster(1, of="etcd", name=f"{label}-etcd", tls="0").one
    put_all(etcd.client)
    loadgen.run(
        etcd.endpoint,
        *["--mode", "put", "-c", 10, "-m", 20, "--order", "sequential", "--prefix", "/registry/pods/"],
        *["--value-size", 256, "--count", OBJECTS],
    )
    return etcd


def move(etcd, make_cluster, record):
    """To three members, which follow the etcd until its clients have come over."""
    cluster = make_cluster(3, start=False, storage="mixed", tls="0")
    following = start_migration(etcd, cluster)
    under_way(cluster.one, RATE)
    record.stop()
    following.kill()
    following.communicate()
    assert "both clusters are the same" in ctl("migrate", f"--from={etcd.endpoint}", "--finish", node=cluster.one)
    revision = etcd.client.revision()
    for node in cluster:
        record.check(node)
        assert hash_at(node, revision) == hash_at(etcd, revision)
    etcd.stop()
    return cluster


def back_up(cluster, folder):
    """A full backup and two increments, while clients write. Returns them, and the last one's revision."""
    files = [folder / name for name in ("full.db", "monday.inc", "tuesday.inc")]
    for file, base in zip(files, [None, *files]):
        under_way(cluster.one, RATE)
        before = cluster.one.client.revision()
        ctl("snapshot", "save", file, *(["--base", base] if base else []), node=cluster.one)
        revision = json.loads(ctl("snapshot", "status", file, "-w", "json"))["revision"]
        assert revision >= before
    return files, revision


def lose_two(cluster):
    """One after the other: what is acknowledged when two are left, both have. Returns the third one."""
    last = cluster.followers()[0]
    for lost in [node for node in cluster if node is not last]:
        lost.kill()
        if len(cluster.pids) == 2:
            wait_until("two go on", lambda: last.client.put(b"two", b"left"))
    with pytest.raises(grpc.RpcError):
        last.client.put(b"one", b"left", timeout=1)
    return last


def test_an_etcd_moves_in_loses_two_members_and_moves_out(kind, make_cluster, need, label, tmp_path):
    if kind == "etcd":
        pytest.skip("about keywayctl")
    need(peers.etcd)
    record = Record()
    etcd = start_full_etcd(make_cluster, label)
    record.write_to([etcd])
    cluster = move(etcd, make_cluster, record)

    record.write_to(list(cluster))
    files, saved = back_up(cluster, tmp_path)
    last = lose_two(cluster)
    record.stop()
    assert last.stop() == 0
    recover(last)
    last.start()
    record.check(last)
    spare = make_cluster(1, start=False, name=f"{label}-spare", tls="0").one
    restore(spare, *files, "--keep-revisions")
    spare.start()
    record.check(spare, up_to=saved)
    spare.kill()

    record.write_to([last])
    for node in cluster:
        if node is not last:
            join(cluster, node, last)
    record.stop()
    cluster.hashes_agree()
    for node in cluster:
        record.check(node)

    ctl("export", tmp_path / "keyway.db", node=cluster.one)
    back = start_etcd(make_cluster(1, of="etcd", start=False, name=f"{label}-back", tls="0"), tmp_path / "keyway.db", need)
    record.check(back)
    revision = cluster.one.client.revision()
    assert hash_at(back, revision) == hash_at(cluster.one, revision)
    record.write_to([back])
    record.stop()
    record.check(back)
    back.client.Auth.AuthEnable(rpc.AuthEnableRequest())
    assert back.client.Auth.Authenticate(rpc.AuthenticateRequest(name="alice", password="alice's")).token
