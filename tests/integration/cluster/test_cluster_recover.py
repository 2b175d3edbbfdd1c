# SPDX-License-Identifier: Apache-2.0
"""`keywayctl cluster recover` makes the survivors of a lost majority a working cluster."""

import base64
import shutil
import time

import pytest

from harness.auth import enable_auth
from harness.auto import lose_disk, make_auto_cluster, wait_for_voters
from harness.client import grpc, rpc
from harness.cluster import add_member, wait_settled, wait_until
from harness.ctl import run_ctl
from harness.online_restore import claim_lock, renew_lease, restore_online, restore_until
from harness.sites import TwoSites, list_voters

pytestmark = pytest.mark.usefixtures("keyway_only")


def recover(nodes, *flags, **options):
    done = run_ctl(nodes, "cluster", "recover", *flags, **options)
    return done.stdout + done.stderr


@pytest.mark.slow
def test_a_survivor_serves_and_the_lost_members_become_voters_again(make_cluster, tmp_path):
    cluster = make_auto_cluster(make_cluster, 3).start()
    a, b, c = cluster
    kept = claim_lock(a, b"lock", 600)
    assert "Nothing was changed" in recover(a, "--yes")
    assert "b is not lost" in recover(a, "--lost=b,c", "--yes", code=1)
    wait_settled(cluster)
    a.kill()
    cluster.leader()
    lost = b.client.put(b"lost", b"1").header
    lose_disk(c)
    b.kill()
    c.launch()
    a.launch()
    wait_until(
        "both run", lambda: a.client.status().header.revision and not c.client.status().header.member_id
    )

    assert 'no member "d"' in recover(a, "--lost=b,d", "--yes", code=1)
    assert "the voter b does not answer" in recover(a, "--yes", code=1)
    assert "the voter c does not answer" in recover(a, input="b\n", code=1)
    said = recover(a, input="b, c\n")
    assert "a (voter) has applied revision" in said and "c (voter) has lost its data" in said
    now = a.client.put(b"new", b"1").header
    assert now.cluster_id == lost.cluster_id and now.revision > lost.revision + 1_000_000
    assert renew_lease(a, kept) == 0 and a.client.get(b"lock/%x" % kept).kvs
    assert "Nothing was changed" in recover(a, "--lost=b", "--yes")
    assert "cluster recover" in run_ctl(a, "cluster", "history").stdout
    wait_until("c is a voter", lambda: list_voters(a) == {"a", "c"})

    b.launch()
    wait_until("b is fenced", lambda: b.metric("keyway_site_fenced") == 1)
    assert "b is a voter again" in run_ctl(a, "site", "rejoin", "--yes", "-o", tmp_path / "lost.jsonl").stdout
    assert base64.b64encode(b"lost").decode() in (tmp_path / "lost.jsonl").read_text()
    wait_for_voters(a, b, c)
    cluster.hashes_agree()


@pytest.mark.slow
def test_two_survivors_of_five_keep_the_newest_data_and_a_password_works(make_cluster):
    cluster = make_cluster(5, tls="0")
    a, b, *others = cluster
    enable_auth(a.client)
    login = "--user=root:of root"
    run_ctl(a, login, "get", "k")
    a.kill()
    wait_until("a write", lambda: run_ctl(b, login, "put", "k", "newest", code=None).returncode == 0)
    for node in others:
        node.kill()
    a.launch()
    wait_until(
        "a runs", lambda: "has no sites" in run_ctl(a, login, "site", "failover", "x", code=None).stderr
    )
    assert "permission denied" in recover(a, "--user=alice:of alice", "--lost=c,d,e", "--yes", code=None)
    assert "Its voters are a, b" in recover(a, login, "--lost=c,d,e", "--yes")
    assert "newest" in run_ctl(a, login, "get", "k").stdout


@pytest.mark.slow
def test_an_unfinished_restore_is_reported_and_members_are_replaced_by_hand(make_cluster, tmp_path):
    cluster = make_cluster(3, tls="0")
    a, b, c = cluster
    file = tmp_path / "empty.db"
    run_ctl(a, "snapshot", "save", file)
    a.client.put(b"k", b"v")
    lost_ids = [cluster.member_id(node) for node in (b, c)]
    with restore_until("start", a, tmp_path, file):
        b.kill()
        c.kill()
    said = recover(a, "--lost=b,c", "--yes")
    assert "It still refuses clients: a restore is under way" in said and "serves again" not in said
    restore_online(a, file)
    for member_id in lost_ids:
        run_ctl(a, "member", "remove", f"{member_id:x}")
    for node in (b, c):
        del cluster.nodes[node.name]
    add_member(cluster, "d", learner=False).start()
    assert list_voters(a) == {"a", "d"} and not a.client.get(b"k").kvs


def test_a_cluster_with_a_quorum_is_not_recovered(make_cluster):
    cluster = make_cluster(3)
    leader, _, lost = cluster.leader_first()
    lost.kill()
    assert "member remove" in recover(leader, f"--lost={lost.name}", "--yes", code=1)
    assert len(list_voters(leader)) == 3


def test_a_new_claim_waits_for_the_holder_of_a_lost_lock(make_cluster):
    cluster = make_cluster(3)
    a, b, c = cluster
    b.kill()
    c.kill()
    before = time.monotonic()
    recover(a, "--lost=b,c", "--yes")
    lease = a.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=600)).ID
    a.client.KV.Put(rpc.PutRequest(key=b"services/api/%x" % lease, lease=lease))
    assert "lock_claim_delayed" not in a.log()
    fixed_key = rpc.TxnRequest()  # The Python clients lock like this.
    fixed_key.compare.add(key=b"/locks/job", target="CREATE", create_revision=0)
    fixed_key.success.add(request_put=rpc.PutRequest(key=b"/locks/job", lease=lease))
    with pytest.raises(grpc.RpcError, match="(?i)deadline"):
        a.client.KV.Txn(fixed_key, timeout=1)
    assert "locked" in run_ctl(a, "lock", "--ttl=3", "lock", "echo", "locked").stdout
    assert time.monotonic() - before >= 3


@pytest.mark.slow
def test_the_rest_of_a_standby_site_takes_over(label):
    with TwoSites(label, east=1, west=3) as sites:
        sites.start()
        survivor = sites.west[0]
        sites.east[0].client.put(b"k", b"v")
        survivor.client.revision()
        for node in sites:
            if node is not survivor:
                node.kill()
        assert "cluster recover" in run_ctl(survivor, "site", "failover", "west", "--yes", code=1).stderr
        assert "Its voters are west1" in recover(survivor, "--lost=east1", "--yes")
        assert survivor.client.get(b"k").kvs
        shutil.rmtree(sites.west[1].data_dir)
        sites.west[1].launch()
        wait_until("west2 is a voter", lambda: list_voters(survivor) == {"west1", "west2"})
