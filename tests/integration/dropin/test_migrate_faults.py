# SPDX-License-Identifier: Apache-2.0
"""A migration keeps its way back and its single writer when a machine, a member or a disk fails."""

import threading
import urllib.request

import pytest

from harness.backups import everything
from harness.client import grpc, rpc
from harness.cluster import wait_until
from harness.ctl import ctl, run_keywayctl
from harness.migration import FailingProxy
from harness.migration_pair import is_writable, make_pair_fixture  # noqa: F401
from harness.versions import NEWEST_VERSION, read_versions

pytestmark = pytest.mark.slow
HEADER = [("keyway-migration", "1")]
TAKE_OVER = ("cutover", "--back", "--yes", "--accept-loss")
WAY_BACK_CURRENT = 0x6B7780_A_000000000
TRIAL_ON_ANOTHER_MACHINE = 0x6B7780_B_000000001


class HookProxy(FailingProxy):
    """Runs `action` before it passes on the first call of `method`."""

    def __init__(self, node, method, action):
        super().__init__(node)
        self.method, self.actions, self.lock = method, [action], threading.Lock()

    def service(self, details):
        with self.lock:
            if details.method.endswith(f"/{self.method}") and self.actions:
                self.actions.pop()()
        return super().service(details)


class ForgingProxy(FailingProxy):
    """Answers each method in `forged` itself, with that message or status code."""

    def __init__(self, node):
        super().__init__(node)
        self.forged = {}

    def service(self, details):
        forged = self.forged.get(details.method.rpartition("/")[2])

        def respond(_, context):
            if isinstance(forged, grpc.StatusCode):
                context.abort(forged, "forged")
            yield forged.SerializeToString()

        return super().service(details) if forged is None else grpc.stream_stream_rpc_method_handler(respond)


def switch(pair):
    pair.run("cutover", "--yes")
    pair.run("unfence")


def read_ttl(node, lease):
    return node.client.Lease.LeaseTimeToLive(rpc.LeaseTimeToLiveRequest(ID=lease)).TTL


def wait_for_renewal(node, lease):
    seen = []

    def has_grown():
        seen.append(read_ttl(node, lease))
        return seen[-1] > min(seen)

    wait_until("a renewal", has_grown, interval=0.2)


def wait_for_way_back(pair, is_lost):
    def is_reported():
        done = run_keywayctl(f"--endpoints={pair.new.endpoints}", "doctor", "-w", "json", code=None)
        return done.stdout and ("way_back_lost" in done.stdout) == is_lost

    wait_until(f"doctor's verdict that lost is {is_lost}", is_reported, interval=1)


def add_trial_machine(node):
    request = rpc.LeaseGrantRequest(ID=TRIAL_ON_ANOTHER_MACHINE, TTL=3600)
    node.client.Lease.LeaseGrant(request, metadata=HEADER)


def wait_for_trial_machines(pair, count):
    def is_counted():
        with urllib.request.urlopen(f"http://{pair.metrics_address}/metrics", timeout=60) as response:
            return f"\nkeyway_migration_trial_machines {count}\n" in response.read().decode()

    wait_until(f"{count} machines with a trial", is_counted, interval=0.2)


def test_the_loss_of_the_second_trial_is_reported_even_after_a_restart_of_the_first(make_pair):
    pair = make_pair()
    new = pair.new.one
    with pair.trial():
        add_trial_machine(new)
        wait_for_trial_machines(pair, 2)
        switch(pair)
    ctl("lease", "revoke", f"{TRIAL_ON_ANOTHER_MACHINE:x}", node=new)  # It would expire.

    with pair.trial() as last:
        wait_for_trial_machines(pair, 1)
        assert "no other machine runs a trial" in last.err.read_text()
        assert "second trial" in pair.run("status", "-w", "json", code=None)
        wait_for_way_back(pair, is_lost=True)

        add_trial_machine(new)

        wait_for_way_back(pair, is_lost=False)


def test_the_cutover_asks_for_a_second_trial_which_keeps_the_way_back(make_pair):
    pair = make_pair()
    old, new = pair.old.one, pair.new.one
    with pair.trial() as first, pair.start("trial"):
        wait_until("the warning", lambda: "only one machine" in pair.run("cutover", "--dry-run"))
        add_trial_machine(new)
        assert "second trial" not in pair.run("cutover", "--yes") + pair.run("unfence")

        first.process.kill()

        new.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=7, TTL=40))
        new.client.KV.Put(rpc.PutRequest(key=b"masterlease", lease=7))
        pair.wait_level()
        wait_for_renewal(old, 7)
        assert "Switched at revision" in pair.run("cutover", "--back", "--yes")


def test_doctor_reports_a_lost_way_back_until_the_migration_ends(make_pair):
    pair = make_pair()
    old, new = pair.old.one, pair.new.one
    with pair.trial():
        switch(pair)
        wait_until("the heartbeat", lambda: read_ttl(new, WAY_BACK_CURRENT) > 0)
    run_keywayctl(
        f"--endpoints={new.endpoint}", "lease", "revoke", f"{WAY_BACK_CURRENT:x}", code=None
    )  # It would expire.
    wait_for_way_back(pair, is_lost=True)
    with pair.trial():
        wait_for_way_back(pair, is_lost=False)

        ctl("lease", "revoke", "7000000000000001", node=old)  # An expiry has the same effect.

        wait_for_way_back(pair, is_lost=True)
    old.stop()
    assert "--accept-loss" in pair.run("end", "--yes", code=1)
    pair.run("end", "--yes", "--accept-loss")
    wait_for_way_back(pair, is_lost=False)


def test_one_endpoint_finds_the_other_members_even_while_it_is_down(make_pair):
    pair = make_pair(size=3)
    old, (first, second, _) = pair.old.one, pair.new
    pair.ends = (old.endpoint, first.endpoint)
    with pair.trial():
        first.wait_settled()
        assert read_versions(first.endpoint)["cluster_version"] == NEWEST_VERSION
        switch(pair)

        first.stop()

        revision = wait_until("a write", lambda: second.client.put(b"later", b"1")).header.revision
        wait_until("the trial continues", lambda: old.client.revision() >= revision)
    assert "every key, lease and user is the same" in pair.run(*TAKE_OVER)
    second.client.revision()  # The member has applied the mark.
    assert is_writable(old) and not is_writable(second)


def test_a_recorded_url_that_leads_to_another_cluster_is_not_used(make_pair):
    pair = make_pair()
    old, new = pair.old.one, pair.new.one
    with pair.trial():
        pass
    ctl("role", "add", f"keyway-migration-member-{1:016x}-{new.client_url}", node=new)
    old.stop()

    said = pair.run("status", code=1)

    assert f"{new.client_url} leads to another cluster" in said and "Old:       unreachable" in said
    pair.ends = (f"https://{old.endpoint}", new.endpoint)
    assert f"{new.client_url} has no TLS" in pair.run("status", code=1)


@pytest.mark.release
def test_leases_are_renewed_while_the_only_listed_member_of_etcd_hangs(make_pair):
    pair = make_pair(etcd_size=3)
    leader, follower, _ = pair.old.leader_first()
    pair.ends = (follower.endpoint, pair.new.one.endpoint)
    with pair.trial():
        switch(pair)
        pair.new.one.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=7, TTL=40))
        wait_until("the lease", lambda: read_ttl(leader, 7) > 0)

        follower.pause()

        wait_for_renewal(leader, 7)
        follower.resume()


def test_the_opposite_cutover_cancels_a_takeover(make_pair):
    pair = make_pair()
    old, new = pair.old.one, pair.new.one
    with pair.trial() as trial:
        pair.run("cutover", "--yes")
        revision = new.client.put(b"order", b"1").header.revision
        new.kill()
        with pair.start(*TAKE_OVER, "--bump-revision=100000000"):
            wait_until("the bump", lambda: old.client.revision() > revision)
        new.start()
        wait_until("the fence", lambda: "CORRUPT" in ctl("alarm", "list", node=new))

        pair.run("cutover", "--yes")

        wait_until("the report", lambda: "a canceled switch" in trial.err.read_text())
        assert new.client.get(b"order").kvs and is_writable(new) and not is_writable(old)
        assert "a canceled switch" in pair.run("unfence", code=1)


def test_a_takeover_opens_no_cluster_beside_a_source_that_has_returned(make_pair):
    pair = make_pair()
    old, new = pair.old.one, pair.new.one
    with pair.trial():
        pass
    source = FailingProxy(old)
    source.failing = {"RoleList"}
    target = HookProxy(new, "Compact", source.failing.clear)
    pair.ends = (source.endpoint, target.endpoint)
    take_over = ("cutover", "--yes", "--accept-loss", "--bump-revision=5")
    target.failing = {"Put"}
    assert "finishes it" in pair.run(*take_over, code=1)
    target.failing = set()

    assert "the old cluster is back" in pair.run(*take_over, code=1)

    assert is_writable(old) and not is_writable(new)
    pair.run(*take_over)
    assert is_writable(new) and not is_writable(old)
    for proxy in (source, target):
        proxy.server.stop(None)


def test_a_lifted_fence_stops_a_cutover_and_is_reported_after_the_end(make_pair):
    pair = make_pair()
    old, new = pair.old.one, pair.new.one
    with pair.trial():
        pass

    def disarm():
        ctl("alarm", "disarm", "--lift-fence", node=old)

    proxy = HookProxy(old, "RoleAdd", disarm)
    pair.ends = (proxy.endpoint, new.endpoint)
    assert "was lifted during the cutover" in pair.run("cutover", "--yes", code=1)
    assert is_writable(old) and not is_writable(new)
    proxy.server.stop(None)
    pair.ends = None
    pair.run("cutover", "--yes")
    pair.run("end", "--yes")
    assert pair.read_status()["problems"] == []

    disarm()

    for command in ("status", "cutover"):
        assert "Both clusters accept writes" in pair.run(command, code=1)
    old.client.put(b"invoice", b"1")
    assert "put invoice" in pair.run("end", "--yes")
    assert not is_writable(old)


def test_nested_transactions_replicate_in_both_directions(make_pair):
    pair = make_pair()
    old, new = pair.old.one, pair.new.one
    with pair.trial():
        pass

    def nest(*operations):
        return {"request_txn": {"success": operations}}

    many = [nest(*({"request_put": {"key": b"%d/%d" % (i, j)}} for j in range(50))) for i in range(6)]
    twice = [nest({"request_put": {"key": b"brief"}}), nest({"request_delete_range": {"key": b"brief"}})]
    for source, words in ((old, []), (new, ["--back"])):
        for operations in (many, twice):
            source.client.KV.Txn(rpc.TxnRequest(success=operations))

        pair.run("cutover", "--yes", *words)

        assert everything(old.client) == everything(new.client)


@pytest.mark.release
def test_replication_resumes_after_a_limit_and_an_unwritable_temporary_directory(make_pair, monkeypatch):
    pair = make_pair()
    old, new = pair.old.one, pair.new.one
    with pair.trial():
        pass
    ctl("settings", "set", "limits.txn_ops_max", "5", node=new)
    old.client.KV.Txn(rpc.TxnRequest(success=[{"request_put": {"key": b"%d" % i}} for i in range(9)]))
    ctl("role", "add", "auditors", node=old)
    folder = pair.folder / "temporary"
    folder.symlink_to("/proc")  # Not even root can create a file there.
    monkeypatch.setenv("TMPDIR", str(folder))
    with pair.start("trial") as trial:
        wait_until("the report", lambda: "exceeds a limit" in trial.err.read_text())
        assert any("replicating" in one or "not advance" in one for one in pair.read_status()["problems"])
        ctl("settings", "set", "limits.txn_ops_max", "128", node=new)
        wait_until("the warning", lambda: str(folder) in trial.err.read_text())

        folder.unlink()
        folder.mkdir()

        wait_until("the role", lambda: "auditors" in ctl("role", "list", node=new), interval=1)
        assert everything(old.client) == everything(new.client)


def test_a_first_copy_that_fails_names_the_cause_and_can_be_repeated(make_pair):
    pair = make_pair()
    new = pair.new.one
    restart = ("restart", "--config", new.config_path)
    new.data_dir.symlink_to(pair.folder / "unmounted" / "disk")
    assert f"cannot create {new.data_dir}" in pair.run(*restart, code=1)
    new.data_dir.unlink()
    source = ForgingProxy(pair.old.one)
    source.forged["Snapshot"] = grpc.StatusCode.INTERNAL
    pair.ends = (source.endpoint, new.endpoint)

    assert "the copy of the source cluster failed" in pair.run(*restart, code=1)

    source.forged.clear()
    assert "Copied" in pair.run(*restart)
    assert "cannot listen" in pair.run("trial", f"--metrics-address={pair.old.one.endpoint}", code=1)
    source.server.stop(None)


@pytest.mark.release
def test_a_cutover_leaves_a_faulty_source_serving(make_pair):
    pair = make_pair()
    old, new = pair.old.one, pair.new.one
    with pair.trial():
        pass
    source = ForgingProxy(old)
    pair.ends = (source.endpoint, new.endpoint)
    faults = [
        ("Watch", rpc.WatchResponse(canceled=True, cancel_reason="overload"), "canceled the watch: overload"),
        ("Snapshot", grpc.StatusCode.INTERNAL, "cannot take the snapshot"),
        ("AuthStatus", rpc.AuthStatusResponse(authRevision=1000), "lacks its latest changes of users"),
        ("LeaseLeases", rpc.LeaseLeasesResponse(), "a member lags"),
        ("Alarm", rpc.AlarmResponse(), "did not store the change of its CORRUPT alarm"),
    ]
    old.client.put(b"later", b"1")
    for method, response, report in faults:
        source.forged = {method: response}
        with pair.start("cutover", "--yes") as cutover:
            wait_until(report, lambda report=report: report in cutover.err.read_text())
            assert cutover.stop() != 0
        assert is_writable(old) and not is_writable(new)
    source.forged = {}
    assert "exceeds --max-pause" in pair.run("cutover", "--yes", "--max-pause=1ns", code=1)
    assert "Switched at revision" in pair.run("cutover", "--yes")
    source.server.stop(None)
