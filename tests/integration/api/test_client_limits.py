# SPDX-License-Identifier: Apache-2.0
"""The ranking of clients and their rate limits: `keywayctl top`, `keywayctl limit` and the RPCs behind them."""

import contextlib
import json
import os
import pathlib
import queue
import subprocess
import tarfile

import pytest

from harness import paths
from harness.client import Client, grpc, prefix_end, rpc
from harness.cluster import wait_settled, wait_until
from harness.console_api import add_reader, b64, log_in, require_login, send
from harness.ctl import ctl_at as ctl
from harness.ctl import run_ctl
from harness.doctor import wait_for_doctor
from harness.wall_clock import WallClock

ROOT = "--user=root:root"
WAITING = "keyway_admission_waiting_requests"


@pytest.fixture
def start(make_cluster):
    def start_cluster(size, **options):
        cluster = make_cluster(size, of="keyway", tls="0", **options)
        wait_settled(cluster)
        return cluster

    return start_cluster


def wait_for_metric(node, name, value):
    wait_until(f"{name} is {value}", lambda: node.metric(name) == value)


def start_put(client, key, timeout=120):
    request = rpc.PutRequest(key=key, value=b"v")
    call = client.channel.unary_unary("/etcdserverpb.KV/Put", rpc.PutRequest.SerializeToString)
    return call.future(request, timeout=timeout)


def block_prefix(node, *flags):
    """Puts the rule for /slow/ so deep into debt that its requests wait for as long as it exists."""
    ctl(node, "limit", "set", "--prefix=/slow/", "--bytes=1B", *flags)
    wait_for_metric(node, "keyway_admission_rules", 1)
    node.client.put(b"/slow/debt", b"v" * 3000)


def open_watch(client, prefix):
    """Returns the responses, and the queue that keeps the stream open."""
    requests = queue.Queue()
    requests.put(
        rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=prefix, range_end=prefix_end(prefix)))
    )
    responses = client.Watch.Watch(iter(requests.get, None))
    assert next(responses).created
    return responses, requests


def test_top_does_not_wait_for_background_work_or_yield_its_cpu(start):
    node = start(1).one
    threads = pathlib.Path(f"/proc/{node.pid}/task")
    tasks = wait_until(  # A thread may end while the names are read.
        "the threads", lambda: {(task / "comm").read_text().strip(): task for task in threads.iterdir()}
    )

    def count_sleeps():
        return int(
            (tasks["kw-report"] / "status").read_text().split("\nvoluntary_ctxt_switches:")[1].split()[0]
        )

    before = count_sleeps()
    ctl(node, "top")

    wait_until("the report's own thread has run", lambda: count_sleeps() > before)
    assert os.getpriority(os.PRIO_PROCESS, int(tasks["kw-report"].name)) == os.getpriority(
        os.PRIO_PROCESS, node.pid
    )


def test_top_merges_the_members_and_a_limit_reaches_all_of_them(start):
    cluster = start(3)
    a, b, c = cluster
    for number in range(30):
        a.client.put(b"/scanned/x/%d" % number, b"")
    responses, requests = open_watch(c.client, b"/large/x/")
    filtered = rpc.RangeRequest(key=b"/scanned/x/", range_end=b"/scanned/x0", min_mod_revision=1 << 40)
    expected = {"requests": "/often/x/", "bytes": "/large/x/", "keys": "/scanned/x/", "watch": "/large/x/"}

    def send_traffic():
        for _ in range(10):
            a.client.get(b"/often/x/1")
            b.client.get(b"/often/x/2")
        for _ in range(3):
            b.client.KV.Range(filtered)
        a.client.put(b"/large/x/1", b"v" * 50_000)
        next(responses)

    def wait_for_report(what, read):
        """A report covers only the last few seconds, so the traffic continues."""
        return wait_until(what, lambda: send_traffic() or read(), interval=0.3)

    def has_its_leader(order):
        table = ctl(a, "top", "--sort", order, "--rows=1", "-w", "simple")
        return table.split("PREFIX\n")[1].split(",")[0] == expected[order]

    def read_top_level():
        top = send(a.endpoint, "/v3/keyway/top", {"prefix_depth": 1}).json
        return b64(b"/often/") in [row.get("name") for row in top.get("prefixes", [])] and top

    top = wait_for_report("/often/ is ranked", read_top_level)
    for order in expected:
        wait_for_report(f"the leader by {order}", lambda order=order: has_its_leader(order))
    wait_for_report("the total", lambda: json.loads(ctl(a, "top", "-w", "json"))["total"].get("requests"))
    requests.put(None)
    assert [row["name"] for row in top["addresses"]] == ["MTI3LjAuMC4x"]  # 127.0.0.1
    assert sum(member.get("load", {}).get("requests", 0) for member in top["members"]) == pytest.approx(
        top["total"]["requests"]
    )

    ctl(a, "limit", "set", "--address=127.1.2.3/8", "--bytes=1B")
    wait_for_metric(b, "keyway_admission_rules", 1)
    b.client.put(b"debt", b"v" * 3000)
    waiting = start_put(b.client, b"key")
    wait_for_metric(b, WAITING, 1)
    row = "-, 127.0.0.0/8, -, -, 1 B, -, never, 1\n"
    wait_until("c has the report of b", lambda: ctl(c, "limit", "list", "-w", "simple") == row)
    ctl(b, "limit", "remove", "--address=127.0.0.0/8")
    waiting.result()

    ctl(a, "limit", "set", "--prefix=/kept/", "--requests=1")
    b.kill()
    c.kill()
    assert f"{b.name} is not included" in ctl(a, "top")
    assert "/kept/" in ctl(a, "limit", "list")


def test_root_finds_the_rules_in_the_settings_the_doctor_and_the_support_bundle(start, tmp_path):
    node = start(1).one
    assert "also has" not in ctl(node, "settings", "list")
    node.client.put(b"/t/secret/1", b"v")
    add_reader(node.client, "alice", b"/app/")
    require_login(node.client)
    ctl(node, ROOT, "limit", "set", "--prefix=/a/", "--bytes=1Gi", "--expires=1d")
    ctl(node, ROOT, "quota", "set", "/t/", "--each-child", "--keys=1", "--bytes=1Gi")
    assert "1.1 GB, -, in 23h" in ctl(node, ROOT, "limit", "list", "-w", "simple")
    assert ctl(node, ROOT, "settings", "list").endswith(
        "has 1 limit rule (`keywayctl limit list`) and 1 quota rule (`keywayctl quota list`).\n"
    )
    assert "also has" not in ctl(node, ROOT, "settings", "list", "-w", "simple")

    def diagnose(user):
        command = [paths.KEYWAYCTL, "--endpoints", node.endpoint, user, "doctor"]
        return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False).stdout

    wait_until("the doctor names the prefix", lambda: "storage quota of /t/" in diagnose(ROOT), interval=0.3)
    assert "storage quota of a prefix" in diagnose("--user=alice:alice")

    ctl(node, ROOT, "support-bundle", tmp_path / "bundle.tar")
    with tarfile.open(tmp_path / "bundle.tar") as bundle:
        files = {name.split("/", 1)[1]: bundle.extractfile(name).read() for name in bundle.getnames()}
    assert json.loads(files["limits.json"])["limits"][0]["bytes_per_second"] == 1 << 30
    (quota,) = json.loads(files["quotas.json"])["quotas"]
    assert quota["child_count"] == 1
    assert "children" not in quota


def test_a_limited_client_waits_and_is_refused_only_when_the_queue_is_full(start):
    node = start(1, observers=["[[observer]]", 'plugin = "audit-file"', 'log = ["writes"]']).one
    block_prefix(node, "--queue=3")
    expiring = start_put(node.client, b"/slow/late", timeout=0.2)
    assert expiring.exception().code() == grpc.StatusCode.DEADLINE_EXCEEDED
    node.client.put(b"/other", b"v")  # The node has then seen the expired request.
    wait_for_metric(node, WAITING, 0)

    waiting = [start_put(node.client, b"/slow/%d" % number) for number in range(3)]
    wait_for_metric(node, WAITING, 3)
    refusal = start_put(node.client, b"/slow/refused").exception()
    assert refusal.code() == grpc.StatusCode.RESOURCE_EXHAUSTED
    assert "prefix=/slow/" in refusal.details()
    assert node.metric('keyway_admission_refused_total{plugin="rate-limit"}') == 1
    node.client.put(b"/other", b"v")
    node.client.get(b"/slow/health")
    waiting.pop().cancel()
    wait_for_metric(node, WAITING, 2)
    assert not any(call.done() for call in waiting)

    ctl(node, "limit", "remove", "--prefix=/slow/")
    for call in waiting:
        call.result()
    assert ctl(node, "get", "--prefix", "/slow/", "--keys-only").split() == [
        "/slow/0",
        "/slow/1",
        "/slow/debt",
    ]
    audit_log = node.data_dir / "observer" / "audit.log"
    wait_until("the refusal is audited", lambda: "/slow/refused" in audit_log.read_text())


def test_delayed_lists_leave_the_buffer_to_other_clients(start):
    node = start(1).one
    for number in range(3):
        node.client.put(b"/large/%d" % number, b"v" * 1_000_000)
    for batch in range(15):  # The kernel reads so many keys in several steps.
        puts = [rpc.PutRequest(key=b"/slow/%d/%d" % (batch, number)) for number in range(100)]
        node.client.KV.Txn(rpc.TxnRequest(success=[rpc.RequestOp(request_put=put) for put in puts]))
    block_prefix(node)
    with contextlib.ExitStack() as stack:
        request = rpc.RangeRequest(key=b"/slow/", range_end=b"/slow0")
        lists = []
        for _ in range(8):
            call = stack.enter_context(Client(node.endpoint)).channel.unary_unary(
                "/etcdserverpb.KV/Range", rpc.RangeRequest.SerializeToString, rpc.RangeResponse.FromString
            )
            lists += [call.future(request, timeout=120) for _ in range(5)]
        wait_for_metric(node, WAITING, 40)
        assert len(node.client.prefix(b"/large/")) == 3

        ctl(node, "limit", "remove", "--prefix=/slow/")
        assert [len(call.result().kvs) for call in lists] == [1501] * 40


def test_delayed_single_reads_leave_the_buffer_to_other_clients(start):
    node = start(1).one
    block_prefix(node)
    ctl(node, "limit", "set", "--prefix=/slow/large", "--exempt")
    wait_for_metric(node, "keyway_admission_rules", 2)
    node.client.put(b"/slow/large", b"v" * 100_000)
    ctl(node, "limit", "remove", "--prefix=/slow/large")
    wait_for_metric(node, "keyway_admission_rules", 1)
    with Client(node.endpoint) as client:
        call = client.channel.unary_unary(
            "/etcdserverpb.KV/Range", rpc.RangeRequest.SerializeToString, rpc.RangeResponse.FromString
        )
        # The first reads of a connection reserve 256 KiB each, so fewer than 800 would fit.
        reads = [call.future(rpc.RangeRequest(key=b"/slow/large"), timeout=120) for _ in range(900)]
        wait_for_metric(node, WAITING, 900)
        for read in reads[3:]:
            read.cancel()
        wait_for_metric(node, WAITING, 3)
        ctl(node, "limit", "remove", "--prefix=/slow/")
        assert [len(read.result().kvs[0].value) for read in reads[:3]] == [100_000] * 3


def test_delayed_large_writes_leave_the_buffer_to_other_clients(start):
    node = start(1).one
    block_prefix(node)
    large = rpc.PutRequest(key=b"/slow/large", value=b"v" * 1_000_000).SerializeToString()
    with Client(node.endpoint) as client:
        call = client.channel.unary_unary("/etcdserverpb.KV/Put")
        writes = [call.future(large, timeout=120) for _ in range(100)]
        wait_for_metric(node, WAITING, 100)
        refusal = call.future(large, timeout=120).exception()
        assert refusal.code() == grpc.StatusCode.RESOURCE_EXHAUSTED
        assert "96 MiB" in refusal.details()
        small = start_put(node.client, b"/slow/small")
        wait_for_metric(node, WAITING, 101)
        node.client.put(b"/other", b"v" * 1_000_000)
        for write in writes:
            write.cancel()
        wait_for_metric(node, WAITING, 1)
        again = call.future(large, timeout=120)
        wait_for_metric(node, WAITING, 2)
        ctl(node, "limit", "remove", "--prefix=/slow/")
        small.result()
        again.result()


def test_rules_expire_survive_a_restart_and_do_not_hold_up_a_stop(make_cluster):
    node = make_cluster(1, of="keyway", tls="0", start=False).one
    clock = WallClock(node)
    node.cluster.start()
    block_prefix(node)
    waiting = start_put(node.client, b"/slow/1")
    wait_for_metric(node, WAITING, 1)
    assert node.stop() == 0
    assert waiting.exception().code() == grpc.StatusCode.UNAVAILABLE

    node.start()
    node.client.put(b"/slow/debt", b"v" * 3000)
    waiting = start_put(node.client, b"/slow/1")
    wait_for_metric(node, WAITING, 1)
    ctl(node, "limit", "set", "--prefix=/slow/", "--bytes=1B", "--expires=1s")
    clock.advance(3600)
    waiting.result()
    node.client.put(b"/slow/debt", b"v" * 3000)
    start_put(node.client, b"/slow/2").result()
    wait_until("the rule is not listed", lambda: ctl(node, "limit", "list", "-w", "simple") == "")
    assert ", expired, " in ctl(node, "limit", "list", "--all", "-w", "simple")


def test_a_restored_cluster_enforces_the_rules(start, make_cluster, label, tmp_path):
    node = start(1).one
    block_prefix(node, "--expires=150m")
    ctl(node, "snapshot", "save", tmp_path / "backup.db")
    restored = make_cluster(1, start=False, of="keyway", tls="0", name=f"{label}-restored").one
    restored.directory.mkdir(parents=True)
    restored.config_path.write_text(restored.config())
    ctl(node, "snapshot", "restore", tmp_path / "backup.db", "--config", restored.config_path)
    restored.start()

    assert "/slow/, -, 1 B, -, in 2h" in ctl(restored, "limit", "list", "-w", "simple")
    restored.client.put(b"/slow/debt", b"v" * 3000)
    waiting = start_put(restored.client, b"/slow/1")
    wait_for_metric(restored, WAITING, 1)
    waiting.cancel()


def test_a_slowed_watch_loses_no_event(start):
    node = start(1).one
    ctl(node, "limit", "set", "--address=127.0.0.1", "--prefix=/w/", "--bytes=1B")
    ctl(node, "limit", "set", "--prefix=/w/key", "--exempt")
    wait_for_metric(node, "keyway_admission_rules", 2)
    responses, requests = open_watch(node.client, b"/w/")
    node.client.put(b"/w/key", b"v" * 100)
    assert len(next(responses).events) == 1
    for number in range(5):
        node.client.put(b"/w/key", b"%d" % number)
    wait_for_metric(node, "etcd_debugging_mvcc_slow_watcher_total", 1)
    assert node.metric("keyway_admission_watch_pauses_total") == 1

    ctl(node, "limit", "remove", "--address=127.0.0.1", "--prefix=/w/")
    assert [event.kv.value for event in next(responses).events] == [b"0", b"1", b"2", b"3", b"4"]
    requests.put(None)


def test_only_root_sees_clients_and_a_limit_spares_renewals_health_and_administration(start):
    node = start(1).one
    lease = node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=600)).ID
    node.client.put(b"/app/large", b"v" * 3000)
    add_reader(node.client, "alice", b"/app/")
    require_login(node.client)
    for command in (["top"], ["limit", "list"], ["limit", "set", "--prefix=/a", "--exempt"]):
        assert "needs the role root" in ctl(node, "--user=alice:alice", *command, code=1)
    assert send(node.endpoint, "/v3/keyway/top", {}, log_in(node.client, "alice")).status == 403
    wait_until(
        "alice is ranked",
        lambda: ctl(node, "--user=alice:alice", "get", "/app/large") and "│ alice " in ctl(node, ROOT, "top"),
        interval=0.3,
    )

    ctl(node, ROOT, "limit", "set", "--for-user=root", "--bytes=1B")
    wait_for_metric(node, "keyway_admission_rules", 1)
    ctl(node, ROOT, "get", "/app/large")
    request = rpc.RangeRequest(key=b"/app/large").SerializeToString()
    metadata = [("authorization", log_in(node.client, "root")["Authorization"])]
    waiting = node.client.channel.unary_unary("/etcdserverpb.KV/Range").future(request, metadata=metadata)
    wait_for_metric(node, WAITING, 1)
    waiting.cancel()
    assert node.metric('keyway_admission_delayed_total{plugin="rate-limit"}') >= 1
    ctl(node, "--user=alice:alice", "get", "/app/large")
    ctl(node, ROOT, "lease", "keep-alive", "--once", f"{lease:x}")
    ctl(node, ROOT, "endpoint", "health")
    ctl(node, ROOT, "user", "list")
    ctl(node, ROOT, "limit", "remove", "--for-user=root")
    ctl(node, ROOT, "get", "/app/large")


def test_bad_input_changes_nothing_and_a_disabled_plugin_is_reported(start):
    node = start(1, observers=["[[admission]]", 'plugin = "rate-limit"', "enabled = false"]).one
    for arguments, code, text in [
        (["set", "--requests=1"], 128, "--for-user, --address or --prefix"),
        (["set", "--prefix=/a"], 1, "needs a rate"),
        (["set", "--prefix=/a", "--requests=-1"], 128, "must not be negative"),
        (["set", "--prefix=/a", "--bytes=lots"], 128, "--bytes needs a size"),
        (["set", "--prefix=/a", "--priority=top"], 128, "low, normal or high"),
        (["set", "--prefix=/a", "--requests=1", "--queue=99999"], 1, "at most 50000"),
        (["set", "--address=127.0.0.1:80", "--requests=1"], 1, "without a port"),
        (["set", "--prefix=" + "p" * 5000, "--requests=1"], 1, "shorter prefix"),
        (["remove", "--prefix=/a"], 0, "There is no limit for prefix /a"),
    ]:
        assert text in ctl(node, "limit", *arguments, code=code)
    past = {"limit": {"selector": {"user": "a"}, "exempt": True, "expires_ms": 1}}
    assert send(node.endpoint, "/v3/keyway/limits/set", past).status == 400
    assert send(node.endpoint, "/v3/keyway/top", {"prefix_depth": 5}).status == 400
    assert "limits" not in json.loads(ctl(node, "limit", "list", "--all", "-w", "json"))

    block_prefix(node)
    node.client.put(b"/slow/1", b"v")
    listed = run_ctl(node, "limit", "list")
    assert "does not enforce limits" in listed.stdout + listed.stderr
    wait_for_doctor(node, "does not enforce the")


def test_a_rule_that_probably_misses_its_client_gets_a_warning(start):
    node = start(1).one

    def warn(*arguments):
        command = [paths.KEYWAYCTL, "--endpoints", node.endpoint, *arguments]
        return subprocess.run(command, capture_output=True, text=True, timeout=60, check=True).stderr

    limit = ["limit", "set", "--requests=100"]
    assert warn(*limit, "--prefix=/a/") == ""
    assert "applies to all users" in warn(*limit, "--user=alice", "--prefix=/a/")
    assert "authentication is disabled" in warn(*limit, "--for-user=alice")
    add_reader(node.client, "alice", b"/a/")
    require_login(node.client)
    assert warn(ROOT, *limit, "--prefix=/a/") == warn(ROOT, *limit, "--for-user=alice") == ""
    assert "alicee has no account" in warn(ROOT, *limit, "--for-user=alicee")
