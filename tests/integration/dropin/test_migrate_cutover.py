# SPDX-License-Identifier: Apache-2.0
"""The trial, the cutover and the way back of `keywayctl migrate`, between etcd and Keyway."""

import contextlib
import json
import signal
import subprocess
import urllib.request

import pytest

from harness import paths, peers
from harness.background import Background
from harness.backups import everything, hash_at
from harness.client import grpc, rpc
from harness.cluster import wait_until
from harness.ctl import ctl, run_keywayctl
from harness.migration import FailingProxy
from harness.migration_pair import is_writable, make_pair_fixture, wait_for_line  # noqa: F401

pytestmark = pytest.mark.slow
ROOT = "--user=root:root's"


def read_metrics(pair):
    with urllib.request.urlopen(f"http://{pair.metrics_address}/metrics", timeout=30) as response:
        lines = response.read().decode().splitlines()
    rows = (line.removeprefix("keyway_migration_").split() for line in lines if not line.startswith("#"))
    return {name: float(value) for name, value in rows}


def check_same(pair):
    old, new = pair.old.one, pair.new.one
    assert everything(old.client) == everything(new.client)
    assert hash_at(old, old.client.revision()) == hash_at(new, old.client.revision())


def test_the_check_lists_what_would_not_carry_over(make_pair):
    limits = ["[limits]", 'request_bytes_max = "512KiB"']
    pair = make_pair(etcd_flags=["--max-txn-ops=500"], limits=limits)
    config = ("--config", pair.new.one.config_path)

    said = pair.run("check", *config, code=1)

    assert "Problem: The key large holds 1.0 MB" in said
    assert "accepts more operations in a transaction" in said and "may grow beyond" in said
    assert "Correct the problems" in pair.run("trial", *config, code=1)
    assert not pair.new.one.data_dir.exists()
    pair.old.one.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"large"))
    assert "accepts larger requests" in pair.run("check", *config)


def test_the_trial_claims_no_copy_in_a_directory_with_other_data(make_pair):
    pair = make_pair()
    store = pair.new.one.data_dir / "storage"
    store.mkdir(parents=True)
    (store / "data.mdb").touch()

    with pair.start("trial", "--config", pair.new.one.config_path) as trial:
        wait_for_line(trial, "Waiting for")

        assert trial.out.read_text().startswith("No copy was made")


def test_a_migration_of_a_newer_format_is_refused_by_name(make_pair):
    pair = make_pair()
    with pair.trial():
        pass
    for node in (pair.old.one, pair.new.one):
        role = rpc.AuthRoleAddRequest(name="keyway-migration-format-7")
        node.client.Auth.RoleAdd(role, metadata=[("keyway-migration", "1")])
    refusal = "has a migration of format 7"

    for command in ("status", "cutover --yes", "cutover --yes --accept-loss", "end --yes --accept-loss"):
        assert refusal in pair.run(*command.split(), code=1)
    with pair.start("trial") as trial:  # The service reports its errors, and keeps running.
        wait_until("the refusal", lambda: refusal in trial.out.read_text() + trial.err.read_text())

    assert is_writable(pair.old.one) and not is_writable(pair.new.one)


def test_the_copy_is_read_only_and_outlasts_a_stopped_trial(make_pair):
    pair = make_pair()
    old, new = pair.old.one, pair.new.one
    with pair.trial("--verify-interval=200ms"):
        assert new.client.get(b"leased").kvs and not is_writable(new)
        for command in (["lease", "grant", 60], ["lease", "revoke", "7000000000000001"], ["compaction", 24]):
            assert (
                "read-only copy" in run_keywayctl(f"--endpoints={new.endpoint}", *command, code=None).stderr
            )
        revision = old.client.put(b"later", b"1").header.revision
        wait_until("the metrics", lambda: read_metrics(pair)["verified_revision"] == revision)
        assert read_metrics(pair)["lag_revisions"] == 0
        wait_until("the status", lambda: pair.read_status()["verified_revision"] == revision)
    # The migration's header lets a lease with a short TTL onto the copy, which nobody renews.
    header = [("keyway-migration", "1")]
    new.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=5, TTL=2), metadata=header)
    wait_until("the trial's lock expires", lambda: "Nothing is replicating" in pair.run("status", code=None))
    seen = []

    def has_been_renewed():
        seen.append(new.client.Lease.LeaseTimeToLive(rpc.LeaseTimeToLiveRequest(ID=5)).TTL)
        assert seen[-1] >= 0
        return 0 in seen and seen[-1] > 0

    wait_until("the lease outlives its TTL", has_been_renewed, interval=0.05)


@pytest.mark.parametrize(
    "program", [peers.etcd, pytest.param(peers.etcd_3_5, marks=pytest.mark.release)], ids=["3.7", "3.5"]
)
def test_a_round_trip_keeps_keys_leases_and_users(make_pair, program):
    pair = make_pair(ROOT, program=program)
    old, new = pair.old.one, pair.new.one
    ctl("auth", "enable", node=old)

    def dump(node):
        found = json.loads(ctl(ROOT, "get", "--prefix", "", "-w", "json", node=node))
        return found["header"]["revision"], found["kvs"]

    with pair.trial() as trial:
        ctl(ROOT, "user", "add", "bob:bob's", node=old)
        assert "the role root" in pair.run("check", "--from-user=bob:bob's", code=1)
        assert "Plan:" in pair.run("cutover", code=1)
        ctl(ROOT, "put", "before", "1", node=old)

        assert "Switched at revision" in pair.run("cutover", "--yes")

        assert "corrupt cluster" in ctl(ROOT, "put", "forgotten", "1", node=old, code=1)
        assert "already serves" in pair.run("cutover", "--yes")
        lease = ctl(ROOT, "lease", "grant", 600, node=new).split()[1]
        ctl(ROOT, "put", "after", "2", f"--lease={lease}", node=new)
        ctl(ROOT, "user", "add", "carol:carol's", node=new)
        ctl(ROOT, "user", "grant-role", "carol", "ops", node=new)
        ctl(ROOT, "user", "passwd", "bob", "--interactive=false", node=new, input=b"changed\n")
        ctl(ROOT, "user", "delete", "alice", node=new)
        assert "has caught up" in pair.run("unfence")
        ctl(ROOT, "put", "followed", "3", node=new)
        pair.wait_level()

        assert "Switched at revision" in pair.run("cutover", "--back", "--yes")

        assert dump(old) == dump(new)
        assert "TTL(600s)" in ctl(ROOT, "lease", "timetolive", lease, node=old)
        assert ctl(ROOT, "user", "list", node=old).split() == ["bob", "carol", "root"]
        ctl("--user=carol:carol's", "put", "k/carol", "1", node=old)
        assert "permission denied" in ctl("--user=bob:changed", "get", "k", node=old, code=1)
        assert "read-only copy" in ctl(ROOT, "put", "forgotten", "1", node=new, code=1)
        pair.wait_level()
        assert dump(old) == dump(new)
        pair.run("end", "--yes")
        assert trial.wait() == 0
    assert ctl(ROOT, "role", "list", node=old).split() == ["ops"]
    assert "has ended" in pair.run("trial") and "cannot switch" in pair.run("cutover", "--yes", code=1)


def test_etcd_3_4_never_gets_an_empty_password(make_pair):
    pair = make_pair(program=peers.etcd_3_4)
    old, new = pair.old.one, pair.new.one
    with pair.trial():
        pair.run("cutover", "--yes")
    ctl("user", "passwd", "alice", "--interactive=false", node=new, input=b"changed\n")

    said = pair.run("cutover", "--back", "--yes", code=1)

    assert "user alice" in said and "the new cluster serves" in said and is_writable(new)
    pair.run("cutover", "--back", "--yes", "--skip-passwords")
    ctl("auth", "enable", node=old)
    assert old.client.Auth.Authenticate(rpc.AuthenticateRequest(name="alice", password="alice's")).token


class KillingProxy(FailingProxy):
    """Signals a process just before or after its call that changes a mark for the given time."""

    def __init__(self, node, plan):
        super().__init__(node)
        self.plan = plan

    def service(self, details):
        name = details.method.rpartition("/")[2]
        if name not in ("Alarm", "RoleAdd", "RoleDelete"):
            return super().service(details)

        def pass_on(request, context):
            is_change = name != "Alarm" or rpc.AlarmRequest.FromString(request).action != 0
            is_change = is_change and b"keyway-migration-member-" not in request
            if is_change and self.plan.is_due():
                context.abort(grpc.StatusCode.UNAVAILABLE, "killed")
            try:
                response = self.channel.unary_unary(details.method)(request)
            except grpc.RpcError as error:
                context.abort(error.code(), error.details())
            if is_change:
                self.plan.is_due()
            return response

        return grpc.unary_unary_rpc_method_handler(pass_on)


class KillPlan:
    def __init__(self):
        self.left, self.victim, self.number, self.action = 0, None, signal.SIGKILL, None

    def is_due(self):
        self.action()
        self.left -= 1
        if self.left == 0:
            wait_until("the process is known", lambda: self.victim).process.send_signal(self.number)
        return self.left == 0


@pytest.fixture
def interrupt_cutover(tmp_path):
    """Runs a cutover through proxies, signals it at the given point, and returns its exit status."""
    proxies, plan = [], KillPlan()

    def run(pair, point, *words, number=signal.SIGKILL, at_each_point=lambda: None):
        if not proxies:
            proxies.extend(KillingProxy(cluster.one, plan) for cluster in (pair.old, pair.new))
        plan.left, plan.victim, plan.number, plan.action = point, None, number, at_each_point
        ends = [f"--from={proxies[0].endpoint}", f"--endpoints={proxies[1].endpoint}"]
        with Background(
            tmp_path / "killed", [paths.KEYWAYCTL, "migrate", "cutover", "--yes", *ends, *words]
        ) as one:
            plan.victim = one
            return one.process.wait(180)

    yield run
    for proxy in proxies:
        proxy.server.stop(None)


@pytest.mark.parametrize(
    "kill_points",
    [(2, 4, 6), pytest.param((1, 3, 5, 7, 8), marks=pytest.mark.release)],
    ids=["after", "others"],
)
def test_a_rerun_finishes_a_cutover_that_was_killed_at_any_step(make_pair, interrupt_cutover, kill_points):
    """The points lie before and after each change of a mark: three on the way there, and four on the way back.

    A client writes at each point, so one write is acknowledged just before the fence.
    """
    pair = make_pair()
    old, new = pair.old.one, pair.new.one
    with pair.trial():
        pass  # Each cutover replicates by itself, so the kill also stops the replication.
    acknowledged = {}

    def write(node):
        key = b"acknowledged/%d" % len(acknowledged)
        with contextlib.suppress(grpc.RpcError):
            acknowledged[key] = node.client.put(key, b"1").header.revision

    for point in kill_points:
        for source, target, words, points in ((old, new, [], 6), (new, old, ["--back"], 8)):
            write(source)

            code = interrupt_cutover(pair, point, *words, at_each_point=lambda at=source: write(at))
            pair.run("cutover", "--yes", *words)

            assert code == (-signal.SIGKILL if point <= points else 0)
            assert not is_writable(source)
            check_same(pair)
            write(target)
            if target is new:
                pair.run("unfence")
    stored = {one.key: one.mod_revision for one in old.client.prefix(b"acknowledged/")}
    assert stored == acknowledged and len(stored) >= 6 * len(kill_points)


def test_an_interrupted_or_failed_cutover_leaves_the_source_serving(make_pair, interrupt_cutover):
    pair = make_pair()
    old, new = pair.old.one, pair.new.one
    with pair.trial():
        assert interrupt_cutover(pair, 2, number=signal.SIGINT) == 1
        assert is_writable(old) and not is_writable(new)

        interrupt_cutover(pair, 2)
        assert pair.read_status()["phase"] == "switching"
        new.stop()
        assert "cannot connect" in pair.run("cutover", "--yes", code=1)
        pair.run("cutover", "--back", "--yes")
        assert is_writable(old)


def test_a_write_to_the_old_cluster_is_reported_and_listed(make_pair):
    pair = make_pair()
    old, new = pair.old.one, pair.new.one
    with pair.trial() as trial:
        pair.run("cutover", "--yes")
        pair.run("unfence")
        trial.wait_for("Caught up", 2)
        revision = old.client.put(b"order", b"canceled").header.revision
        new.client.put(b"order", b"paid")

        listed = f"Only the old cluster has these writes:\n  revision {revision}: put order (8 bytes)\n"
        wait_until("the report", lambda: listed in trial.err.read_text())
        wait_until("the metric", lambda: read_metrics(pair)["diverged"] == 1)
        for command in (
            "status",
            "unfence",
            "cutover --yes",
            "cutover --back --yes",
            "end --yes",
        ):
            assert listed in pair.run(*command.split(), code=1), command
        assert f"revision {revision}: put order" in pair.run("--finish", code=1)
        assert is_writable(new) and ctl("get", "order", f"--rev={revision}", node=old) == "order\ncanceled\n"
        assert listed in pair.run("end", "--yes", "--accept-loss")
        assert listed in pair.run("status", code=1)


def test_a_difference_is_found_after_unequal_compactions(make_pair):
    """The copy has the same number of keys and the same last key."""
    pair = make_pair()
    old, new = pair.old.one, pair.new.one
    with pair.trial():
        pass
    header = [("keyway-migration", "1")]
    old.client.put(b"order", b"paid")
    new.client.KV.Put(rpc.PutRequest(key=b"order", value=b"canceled"), metadata=header)
    old.client.put(b"last", b"1")
    revision = new.client.KV.Put(rpc.PutRequest(key=b"last", value=b"1"), metadata=header).header.revision
    new.client.KV.Compact(rpc.CompactionRequest(revision=revision), metadata=header)

    for words in (["--finish"], ["cutover", "--yes"], ["status", "--verify"]):
        assert f"order was written at revision {revision - 1}" in pair.run(*words, code=1)
    assert is_writable(old)


def test_a_copy_behind_a_compaction_starts_again_and_its_data_is_kept(make_pair):
    pair = make_pair(size=3)
    old, first = pair.old.one, pair.new.one
    with pair.trial():
        pass
    for number in range(3):
        revision = old.client.put(b"missed", b"%d" % number).header.revision
    old.client.KV.Compact(rpc.CompactionRequest(revision=revision))
    with pair.start("trial") as trial:
        wait_until("the report", lambda: "keywayctl migrate restart" in trial.err.read_text())
        assert "cannot catch up" in pair.run("status", code=1)
        assert "is running" in pair.run("restart", "--config", first.config_path, code=1)
        for node in pair.new:
            node.stop()

        for node in pair.new:
            pair.run("restart", "--config", node.config_path, *([] if node is first else ["--join"]))
        pair.new.start()

        trial.wait_for("Caught up")
        assert all(node.client.get(b"missed").kvs for node in pair.new) and not is_writable(first)
        assert list((first.data_dir / "storage" / "removed-1").iterdir())
        pair.run("cutover", "--yes")
        assert "only copy" in pair.run("restart", "--config", first.config_path, code=1)


def test_the_trial_reports_a_compaction_that_overtakes_the_fenced_cluster(make_pair):
    pair = make_pair()
    new = pair.new.one
    with pair.trial() as trial:
        assert "no fence to lift" in pair.run("unfence")
        pair.run("cutover", "--yes")
        assert new.endpoint in pair.run("cutover")
        wait_until("the phase", lambda: 'phase{phase="copy-fenced",primary="new"}' in read_metrics(pair))
        assert read_metrics(pair)["overtaken"] == 0
        revisions = [new.client.put(b"later", b"1").header.revision for _ in range(3)]

        new.client.KV.Compact(rpc.CompactionRequest(revision=revisions[-1]))

        wait_until("the metric", lambda: read_metrics(pair)["overtaken"] == 1)
        wait_until("the report", lambda: "the old cluster cannot catch up" in trial.err.read_text())


def test_the_way_back_without_keyway_states_the_loss_and_ends_old_watches(make_pair):
    pair = make_pair()
    old, new = pair.old.one, pair.new.one
    with pair.trial() as trial:
        pair.run("cutover", "--yes")
        pair.run("unfence")
        trial.wait_for("Caught up", 2)
        kept = new.client.put(b"kept", b"1").header.revision
        pair.wait_level()
    lost = new.client.put(b"lost", b"1").header.revision
    new.kill()

    said = pair.run("cutover", "--back", "--yes", code=1)

    assert f"The last replicated revision on the old cluster is {kept}" in said and "--accept-loss" in said
    assert old.client.revision() == kept
    assert "advance the old cluster by" in said
    pair.run("cutover", "--back", "--yes", "--accept-loss", "--bump-revision=1000")
    revision, pairs = everything(old.client)
    assert revision > kept + 1000 and max(one.mod_revision for one in pairs) == kept
    watch = run_keywayctl(f"--endpoints={old.endpoint}", "watch", "lost", f"--rev={lost + 1}", code=None)
    assert "compacted" in watch.stderr and is_writable(old)
    assert "already serves" in pair.run("cutover", "--back", "--yes")
    with pair.start("trial"):
        new.start()
        wait_until("the fence", lambda: "CORRUPT" in ctl("alarm", "list", node=new))
    assert f"revision {lost}: put lost" in pair.run("status", code=1)
    old.stop()  # The replaced cluster alone must not pass for the source of an interrupted cutover.
    pair.run("cutover", "--yes", code=1)
    assert not is_writable(new)


def test_a_forced_return_hides_no_loss_and_no_second_writable_cluster(make_pair):
    pair = make_pair()
    old, new = pair.old.one, pair.new.one
    with pair.trial():
        pair.run("cutover", "--yes")
    new.kill()
    assert "has received nothing since the cutover" in pair.run("cutover", "--back", code=1)
    new.start()
    new.client.put(b"kept", b"1")
    pair.run("unfence")
    lost = new.client.put(b"lost", b"1").header.revision
    new.kill()
    assert old.client.put(b"early", b"1").header.revision == lost

    pair.run("cutover", "--back", "--yes", "--accept-loss", "--bump-revision=10")

    assert "add --accept-loss" in pair.run("end", "--yes", code=1)
    new.start()
    said = pair.run("status", code=1)
    assert f"has these writes:\n  revision {lost}: put lost (1 bytes)\n" in said
    assert "Both clusters accept writes" in said
    new.kill()
    pair.run("end", "--yes", "--accept-loss")


def test_a_primary_that_has_lost_its_data_stops_the_trial(make_pair):
    pair = make_pair()
    old, new = pair.old.one, pair.new.one
    with pair.trial() as trial:
        old.stop()
        old.data_dir.rename(pair.folder / "lost")
        old.start()

        wait_until("the report", lambda: "replication has stopped" in trial.err.read_text())
        assert "alice" in ctl("user", "list", node=new)


def test_the_status_reports_a_stopped_trial_after_the_foreign_write_was_repeated(make_pair):
    pair = make_pair()
    old, new = pair.old.one, pair.new.one
    with pair.trial() as trial:
        new.client.KV.Put(rpc.PutRequest(key=b"order", value=b"1"), metadata=[("keyway-migration", "1")])
        wait_until("the report", lambda: "replication has stopped" in trial.err.read_text())

        old.client.put(b"order", b"1")

        assert "Replication stopped at" in pair.run("status", code=1)


def test_an_end_that_is_confirmed_after_a_cutover_changes_nothing(make_pair):
    pair = make_pair()
    with pair.trial():
        command = [paths.KEYWAYCTL, *pair.make_arguments("end")]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as end:
            assert "Plan:" in end.stdout.readline()
            pair.run("cutover", "--yes")

            end.communicate("y\n")

        assert is_writable(pair.new.one) and end.returncode == 1


def test_after_a_finish_no_command_disables_authentication_or_claims_a_way_back(make_pair):
    pair = make_pair(ROOT)
    new = pair.new.one
    with pair.trial():
        pass
    pair.run("--finish")
    ctl("auth", "enable", node=new)

    pair.run("--finish")

    assert "true" in ctl(ROOT, "auth", "status", node=new)
    assert "No keys were compared" in pair.run("status", "--verify", code=1)
    new.kill()
    assert "may lack the other cluster's writes" in pair.run("cutover", "--back", "--yes", code=1)


def test_the_status_reports_users_and_leases_and_disarm_leaves_the_fence(make_pair):
    pair = make_pair()
    old = pair.old.one
    with pair.trial():
        pass
    ctl("role", "add", "auditors", node=old)
    assert "differ in: role auditors" in pair.run("status", code=1)
    pair.run("cutover", "--yes")
    assert "differ in" not in pair.run("status", code=None)

    fence = old.client.Maintenance.Alarm(rpc.AlarmRequest()).alarms[0]
    assert "fence of a migration" in ctl("alarm", "disarm", node=old, code=1)
    assert not is_writable(old)
    assert "CORRUPT" in ctl("alarm", "disarm", "--lift-fence", node=old)
    # Only an open cluster grants a lease, so the fence is set again afterwards.
    old.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=5, TTL=10))
    old.client.KV.Put(rpc.PutRequest(key=b"short", lease=5))
    old.client.Maintenance.Alarm(rpc.AlarmRequest(action=1, memberID=fence.memberID, alarm=fence.alarm))

    lease = rpc.LeaseTimeToLiveRequest(ID=5)
    wait_until("the expiry", lambda: old.client.Lease.LeaseTimeToLive(lease).TTL < 0, interval=0.5)

    def is_reported():
        said = pair.run("status", code=None)
        return "Nothing has renewed lease" in said and "lease 0000000000000005 has run out" in said

    wait_until("the report", is_reported, interval=0.5)


def test_unfence_and_end_wait_for_the_lock_of_a_cutover(make_pair):
    pair = make_pair()
    with pair.trial():
        pair.old.one.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=0x6B7780_2_000000001, TTL=3600))

        with pair.start("unfence") as unfence, pair.start("end", "--yes") as end:
            for command in (unfence, end):
                assert command.wait() == 1 and "another cutover" in command.err.read_text()

        assert pair.read_status()["phase"] == "following"
