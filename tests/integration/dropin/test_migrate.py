# SPDX-License-Identifier: Apache-2.0
"""`keywayctl migrate` from the first byte on: it copies a living etcd into a new cluster, and follows.
What it does with revisions and leases on the way is in test_backup.py."""

import contextlib
import itertools
import os
import pty
import subprocess
import threading
import time
from concurrent import futures

import pytest

from harness import loadgen, paths, peers
from harness.backups import everything, hash_at, put_all
from harness.client import grpc, rpc
from harness.cluster import DIE_WITH_PARENT, wait_until
from harness.ctl import ctl
from harness.migration import FailingProxy, follow, start_migration, wait_for_copy


@pytest.fixture
def old(kind, make_cluster, need, label):
    if kind == "etcd":
        pytest.skip("about keywayctl")
    need(peers.etcd)
    etcd = make_cluster(1, of="etcd", name=f"{label}-etcd", tls="0").one
    put_all(etcd.client)
    return etcd


def test_one_command_copies_a_living_etcd_and_follows_it(old, make_cluster):
    cluster = make_cluster(3, start=False, storage="mixed", tls="0")
    first = cluster.one
    process = start_migration(old, cluster)
    old.client.put(b"later", b"1")
    wait_until("it follows", lambda: first.client.get(b"later").kvs)
    process.kill()
    process.communicate()
    old.client.put(b"later", b"2")

    # --finish goes on from there; and all is there on each member.
    finish = ("migrate", f"--from={old.endpoint}", "--config", first.config_path, "--finish")
    assert "both clusters are the same" in ctl(*finish, node=first)

    revision = old.client.revision()
    for node in cluster:
        wait_until("it has all", lambda node=node: node.client.revision() == revision)
        assert everything(node.client) == everything(old.client)
        assert hash_at(node, revision) == hash_at(old, revision)
    assert {path.name for path in first.data_dir.iterdir()}.isdisjoint({"migration.db"})
    assert "name the same cluster" in ctl("migrate", "trial", f"--from={first.endpoint}", node=first, code=128)
    assert "needs a subcommand or --finish" in ctl("migrate", f"--from={old.endpoint}", node=first, code=128)


def test_users_that_change_during_a_migration_are_the_same_at_its_end(old, make_cluster):
    auth = old.client.Auth
    for name in ("bob", "carol"):
        auth.UserAdd(rpc.AuthUserAddRequest(name=name, password="old"))
    auth.RoleAdd(rpc.AuthRoleAddRequest(name="gone"))
    auth.UserGrantRole(rpc.AuthUserGrantRoleRequest(user="alice", role="gone"))
    new = make_cluster(1, start=False, tls="0")
    process = start_migration(old, new)
    process.kill()  # Otherwise it might copy the changes before --finish does.
    process.communicate()

    auth.UserChangePassword(rpc.AuthUserChangePasswordRequest(name="bob", password="bob's"))
    auth.UserDelete(rpc.AuthUserDeleteRequest(name="carol"))
    auth.UserAdd(rpc.AuthUserAddRequest(name="dave", password="dave's"))
    auth.UserAdd(rpc.AuthUserAddRequest(name="machine", options={"no_password": True}))
    auth.RoleDelete(rpc.AuthRoleDeleteRequest(role="gone"))
    auth.RoleAdd(rpc.AuthRoleAddRequest(name="readers"))
    permission = {"permType": 0, "key": b"r", "range_end": b"s"}
    auth.RoleGrantPermission(rpc.AuthRoleGrantPermissionRequest(name="readers", perm=permission))
    auth.RoleRevokePermission(rpc.AuthRoleRevokePermissionRequest(role="ops", key=b"k", range_end=b"l"))
    for name in ("dave", "alice"):
        auth.UserGrantRole(rpc.AuthUserGrantRoleRequest(user=name, role="readers"))
    finish = ("migrate", f"--from={old.endpoint}", "--finish")

    assert "Copied the changes to users and roles." in ctl(*finish, node=new.one)

    assert "Copied the changes" not in ctl(*finish, node=new.one)
    mine = new.one.client.Auth
    for each in (mine, auth):
        users = each.UserList(rpc.AuthUserListRequest()).users
        assert list(users) == ["alice", "bob", "dave", "machine", "root"]
        assert list(each.RoleList(rpc.AuthRoleListRequest()).roles) == ["ops", "readers"]
        assert list(each.UserGet(rpc.AuthUserGetRequest(name="alice")).roles) == ["ops", "readers"]
        assert not each.RoleGet(rpc.AuthRoleGetRequest(role="ops")).perm
        assert each.RoleGet(rpc.AuthRoleGetRequest(role="readers")).perm[0].range_end == b"s"
    mine.AuthEnable(rpc.AuthEnableRequest())
    for name in ("alice", "bob", "dave"):
        assert mine.Authenticate(rpc.AuthenticateRequest(name=name, password=f"{name}'s")).token


def test_a_user_whom_the_etcd_has_deleted_cannot_log_in_to_the_new_cluster(old, make_cluster, tmp_path):
    """Both had made as many changes to users, and so they were not compared."""
    new, _ = follow(old, make_cluster, tmp_path)
    finish = ("migrate", f"--from={old.endpoint}", "--finish")
    old.client.Auth.UserAdd(rpc.AuthUserAddRequest(name="dave", password="dave's"))
    ctl(*finish, node=new)
    old.client.Auth.UserDelete(rpc.AuthUserDeleteRequest(name="dave"))

    ctl(*finish, node=new)

    assert "dave" not in new.client.Auth.UserList(rpc.AuthUserListRequest()).users


def test_a_migration_does_not_lose_a_revision_when_somebody_else_writes(old, make_cluster, tmp_path):
    class SharedProxy(FailingProxy):
        calls = itertools.count()

        def service(self, details):
            if details.method.endswith("/Txn") and next(self.calls) == 10:
                self.client.KV.Put(rpc.PutRequest(key=b"mine", value=b"1"), metadata=[("keyway-migration", "1")])
            return super().service(details)

    new, _ = follow(old, make_cluster, tmp_path)
    change(old.client, 0, 10)
    proxy = SharedProxy(new)

    said = ctl("migrate", f"--from={old.endpoint}", "--finish", node=proxy, code=1)

    assert "another client has written to it" in said and "put mine (1 bytes)" in said
    proxy.server.stop(None)


def test_finish_does_not_wait_for_ever_after_an_etcd_that_was_away_for_a_moment(old, make_cluster, tmp_path):
    new, _ = follow(old, make_cluster, tmp_path)
    proxy = FailingProxy(old)
    proxy.failing = {"Range"}
    command = [*DIE_WITH_PARENT, paths.KEYWAYCTL, f"--endpoints={new.endpoint}", "migrate", f"--from={proxy.endpoint}"]
    process = subprocess.Popen([*command, "--finish"], stdout=subprocess.PIPE)
    wait_until("it asks twice", lambda: len(proxy.failed) > 1)
    proxy.failing = set()

    assert b"both clusters are the same" in process.communicate(timeout=120)[0]
    proxy.server.stop(None)


@pytest.mark.parametrize("lost", ({"Txn": 1}, {"LeaseRevoke": 1}, {"Range": 3}), ids=str)
def test_a_lost_answer_to_the_end_of_many_keys_does_not_end_the_migration(old, make_cluster, tmp_path, lost):
    """What they have in common cannot be found when they are gone, or if nobody answers."""
    client = old.client
    client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=71, TTL=3600))
    for begin in range(0, 300, 100):
        keys = [b"s/%03d/a" % number for number in range(begin, begin + 100)]
        puts = [rpc.RequestOp(request_put=rpc.PutRequest(key=key, value=b"v", lease=71)) for key in keys]
        client.KV.Txn(rpc.TxnRequest(success=puts))
        client.put(b"s/%03d/b" % begin, b"between them")
    new, _ = follow(old, make_cluster, tmp_path)
    if "Txn" in lost:
        client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"s/", range_end=b"s0"))
    else:
        client.Lease.LeaseRevoke(rpc.LeaseRevokeRequest(ID=71))
    proxy = FailingProxy(new)
    proxy.losing = lost

    assert "both clusters are the same" in ctl("migrate", f"--from={old.endpoint}", "--finish", node=proxy)

    assert not proxy.losing
    assert everything(new.client) == everything(client)
    proxy.server.stop(None)


def test_a_migration_goes_on_and_leases_live_though_a_new_member_hangs(old, make_cluster):
    cluster = make_cluster(3, start=False, tls="0")
    process = start_migration(old, cluster)
    other = next(node for node in cluster if node is not cluster.one)
    old.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=0x77, TTL=10))
    keep = [*DIE_WITH_PARENT, paths.KEYWAYCTL, f"--endpoints={old.endpoint}", "lease", "keep-alive", "77"]
    keeper = subprocess.Popen(keep, stdout=subprocess.DEVNULL)
    old.client.KV.Put(rpc.PutRequest(key=b"short", value=b"v", lease=0x77))
    wait_until("it follows", lambda: other.client.get(b"short").kvs)

    threading.Timer(0.2, cluster.one.pause).start()
    change(old.client, 0, 200)  # Some of it is on its way to the one that hangs, and ends before that goes on.

    wait_until("it goes on", lambda: other.client.revision() == old.client.revision())
    time.sleep(12)  # Longer than the lease lives by itself.
    assert other.client.get(b"short").kvs
    cluster.one.resume()
    change(old.client, 200, 400)
    wait_until("it follows", lambda: other.client.revision() == old.client.revision())
    for each in (process, keeper):
        each.kill()
        each.communicate()


def test_a_migration_outlives_the_token_of_its_login(kind, make_cluster, need, label):
    """It is wanted again when the new cluster was away. And a password is asked for once, at the beginning."""
    if kind == "etcd":
        pytest.skip("about keywayctl")
    need(peers.etcd)
    old = make_cluster(1, of="etcd", start=False, name=f"{label}-etcd", tls="0").one
    command = old.command()
    old.command = lambda: [*command, "--auth-token-ttl=1"]
    old.start()
    put_all(old.client)
    old.client.Auth.AuthEnable(rpc.AuthEnableRequest())
    new = make_cluster(1, start=False, tls="0").one
    new.directory.mkdir(parents=True)
    new.config_path.write_text(new.config())
    master, terminal = pty.openpty()
    process = subprocess.Popen(
        [*DIE_WITH_PARENT, paths.KEYWAYCTL, f"--endpoints={new.endpoint}", "--user=root", "migrate", "trial",
         f"--from={old.endpoint}", "--config", new.config_path],
        stdin=terminal, stdout=subprocess.PIPE, stderr=subprocess.PIPE, start_new_session=True,
    )  # fmt: skip
    assert process.stderr.read(len("Password: ")) == b"Password: "
    os.write(master, b"root's\n")
    wait_for_copy(process)
    new.launch()
    assert b"Caught up at revision" in process.stdout.readline()

    time.sleep(3)  # The token has ended.
    new.stop()
    ctl("--user=root:root's", "put", "k/later", "1", node=old)
    assert any(b"resuming from revision" in line for line in process.stderr)
    new.launch()
    get = [paths.KEYWAYCTL, f"--endpoints={new.endpoint}", "--user=root:root's", "get", "k/later"]
    wait_until("it follows", lambda: subprocess.run(get, capture_output=True).stdout)
    process.kill()
    process.communicate()
    for end in (master, terminal):
        os.close(end)


def test_history_that_the_etcd_has_compacted_does_not_fill_the_new_cluster(old, make_cluster, tmp_path):
    new, start = follow(old, make_cluster, tmp_path)
    migration = start()
    change(old.client, 0, 300)
    wait_until("the compaction cannot overtake the copy", lambda: new.client.revision() == old.client.revision())
    compacted = old.client.revision() - 5
    old.client.KV.Compact(rpc.CompactionRequest(revision=compacted))

    change(old.client, 300, 600)

    wait_until("the new one is compacted as well", lambda: new.client.hash_kv().compact_revision == compacted)
    migration.kill()
    migration.communicate()


def test_a_copy_does_not_go_where_it_would_be_lost(old, make_cluster):
    """Members that say "new" would found a cluster without it; and half a copy is not taken for one."""
    cluster = make_cluster(3, start=False, tls="0")
    node = cluster.one
    node.directory.mkdir(parents=True)
    migrate = ("migrate", f"--from={old.endpoint}", "--config", node.config_path, "--finish")
    node.config_path.write_text(node.config())
    assert 'write [cluster] state = "existing" into' in ctl(*migrate, node=node, code=1)
    assert not node.data_dir.exists()

    node.state = "existing"
    node.config_path.write_text(node.config())
    (node.data_dir / "storage").mkdir(parents=True)
    (node.data_dir / "storage" / "data.mdb").write_bytes(b"half")
    (node.data_dir / "migration.db").write_bytes(b"")
    assert "was interrupted: empty that directory" in ctl(*migrate, node=node, code=1)


def change(client, begin, end):
    """Revisions of all kinds; some keys live only for a moment, as locks do."""
    for number in range(begin, end):
        key = b"changed/%d" % (number % 50)
        client.put(key, b"%d" % number)
        client.put(b"lock", b"%d" % number)
        client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"lock"))
        puts = [rpc.RequestOp(request_put=rpc.PutRequest(key=key + b"/%d" % i, value=b"v")) for i in range(3)]
        client.KV.Txn(rpc.TxnRequest(success=puts))
        client.KV.DeleteRange(rpc.DeleteRangeRequest(key=key + b"/", range_end=key + b"0"))


class DisorderlyProxy(FailingProxy):
    """Of transactions that are on their way together, each third one arrives behind the next one, each fifth one twice, and
    each seventh one not at all; of each eleventh one the answer is lost."""

    def __init__(self, node):
        super().__init__(node)
        self.count, self.answered = itertools.count(1), threading.Event()
        self.late, self.twice, self.lost, self.unanswered = 0, 0, 0, 0

    def service(self, details):
        if not details.method.endswith("/Txn"):
            return super().service(details)
        call = self.channel.unary_unary(details.method)

        def pass_on(request, context):
            number = next(self.count)
            if number % 3 == 0:
                self.answered.clear()
                self.late += self.answered.wait(0.1)  # None may be behind it.
            # The first one is sent alone if it fails, and then its error counts.
            is_first = not any(op.HasField("request_range") for op in rpc.TxnRequest.FromString(request).success)
            if number % 7 == 0 and not is_first:
                self.lost += 1
                context.abort(grpc.StatusCode.UNAVAILABLE, "lost")
            try:
                if number % 5 == 0:
                    call(request)
                    self.twice += 1
                answer = call(request)
            except grpc.RpcError as error:
                context.abort(error.code(), error.details())
            finally:
                self.answered.set()
            if number % 11 == 0 and not is_first:
                self.unanswered += 1
                context.abort(grpc.StatusCode.UNAVAILABLE, "lost on the way back")
            return answer

        return grpc.unary_unary_rpc_method_handler(pass_on)


def test_revisions_count_once_and_in_their_order_however_they_arrive(kind, make_cluster, label, tmp_path):
    if kind == "etcd":
        pytest.skip("about keywayctl")
    old = make_cluster(1, name=f"{label}-old", tls="0").one
    new, _ = follow(old, make_cluster, tmp_path)
    change(old.client, 0, 60)
    proxy = DisorderlyProxy(new)

    assert "both clusters are the same" in ctl("migrate", f"--from={old.endpoint}", "--finish", node=proxy)

    assert proxy.late and proxy.twice and proxy.lost and proxy.unanswered
    assert everything(new.client) == everything(old.client)
    proxy.server.stop(None)


@contextlib.contextmanager
def keep_busy(primary, copy):
    """50 clients write to the primary. They pause while the copy is far behind, so no machine is too slow to follow."""
    is_over = threading.Event()

    def write():
        copied = copy.client.revision()
        while not is_over.wait(0.01):
            with contextlib.suppress(grpc.RpcError):  # The copy may be restarting.
                copied = copy.client.revision()
            if primary.client.revision() - copied < 2000:
                loadgen.run(primary.endpoint, "--mode", "put", "-c", 50, "--rate", 2000 // paths.SLOWNESS,
                            "--order", "random", "--count", 1000, "--tolerate-errors")  # fmt: skip

    with futures.ThreadPoolExecutor(1) as pool:
        writer = pool.submit(write)
        try:
            yield
        finally:
            is_over.set()
            writer.result()


def test_a_migration_follows_a_busy_cluster_though_it_or_the_new_one_is_killed(kind, make_cluster, label, tmp_path):
    """It repeated one revision after the other, and never caught up with more than one writer."""
    if kind == "etcd":
        pytest.skip("about keywayctl")
    old = make_cluster(1, name=f"{label}-old", tls="0").one
    new, start = follow(old, make_cluster, tmp_path)
    with keep_busy(old, new):
        for _ in range(5):
            migration = start()
            reached = new.client.revision()
            wait_until("it follows", lambda reached=reached: new.client.revision() > reached + 100)
            migration.kill()
            migration.communicate()
            change(old.client, 0, 10)
        migration = start()  # Level, while 50 clients write.
        new.kill()
        new.start()
    wait_until("it has all", lambda: new.client.revision() == old.client.revision())
    migration.kill()
    migration.communicate()

    assert "both clusters are the same" in ctl("migrate", f"--from={old.endpoint}", "--finish", node=new)
    assert everything(new.client) == everything(old.client)
