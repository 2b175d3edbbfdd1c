# SPDX-License-Identifier: Apache-2.0
"""Storage quotas by prefix, as operators and clients see them. kernel/state/quota_check_test.cc tests the margins."""

import base64
import json
import random
import re

import pytest

from harness.client import grpc, prefix_end, rpc
from harness.cluster import add_member, outrun, wait_until
from harness.console_api import add_reader, log_in, require_login, send
from harness.doctor import wait_for_doctor
from harness.versions import run_ctl

ROOT = "--user=root:root"


@pytest.fixture
def start(make_cluster):
    def start_cluster(size, **options):
        return make_cluster(size, of="keyway", tls="0", **options)

    return start_cluster


def run_quota(node, *arguments, code=0):
    return run_ctl(node.endpoint, "quota", *arguments, code=code)


def list_quotas(node, *flags):
    return json.loads(run_quota(node, "list", "-w", "json", *flags)).get("quotas", [])


def find_refusal(node, key, value=b"v", lease=0):
    """Puts the key, and returns the message of its refusal or None."""
    try:
        node.client.KV.Put(rpc.PutRequest(key=key, value=value, lease=lease))
    except grpc.RpcError as error:
        if error.code() != grpc.StatusCode.RESOURCE_EXHAUSTED:
            raise
        return error.details()
    return None


def read_metrics(node, name):
    """Returns the values of a metric by the text of their labels."""
    page = send(node.endpoint, "/metrics", method="GET").body.decode()
    return {
        labels: float(value) for labels, value in re.findall(rf"^{name}{{(.*)}} (\S+)$", page, re.MULTILINE)
    }


def test_every_member_names_the_full_prefix_and_raises_no_alarm(start):
    cluster = start(3)
    node = cluster.followers()[0]
    run_quota(node, "set", "/t/", "--each-child", "--keys=2")
    run_quota(node, "set", "/trial/", "--keys=1", "--report-only")
    for key in (b"/t/a/1", b"/t/a/2", b"/t/b/1", b"/trial/1", b"/trial/2"):
        node.client.put(key, b"v")

    revision = node.client.revision()
    for member in cluster:
        assert 'prefix "/t/a/" is limited to 2 keys' in find_refusal(member, b"/t/a/3")
    reply = send(node.endpoint, "/v3/kv/put", {"key": b"/t/a/3"})
    assert (reply.status, "/t/a/" in reply.json["message"]) == (429, True)
    lease = node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=60)).ID
    assert (
        "/t/a/" in send(node.endpoint, "/v3/lock/lock", {"name": b"/t/a/l", "lease": lease}).json["message"]
    )
    assert node.client.revision() == revision
    assert run_ctl(node.endpoint, "alarm", "list") == ""
    assert node.metric("keyway_prefix_quota_refusals_total") == 5

    children, trial = list_quotas(node)
    assert (children["child_count"], children["keys"], children["violations"]) == (2, 2, 5)
    assert [base64.b64decode(child["prefix"]) for child in children["children"]] == [b"/t/a/", b"/t/b/"]
    assert (trial["keys"], trial["violations"]) == (2, 1)
    expected = {
        f'mode="enforced",prefix="/t/",rule="{children["id"]}",scope="each-child"': 1,
        f'mode="report-only",prefix="/trial/",rule="{trial["id"]}",scope="prefix"': 2,
    }
    wait_until("the metrics", lambda: read_metrics(node, "keyway_prefix_quota_used_ratio") == expected)
    wait_for_doctor(node, "100 % of the storage quota of /t/")
    wait_until(
        "the finding",
        lambda: b"storage quota of /t/" in send(node.endpoint, "/v3/keyway/cluster/inspect", {}).body,
    )

    run_quota(node, "remove", "/t/", "--each-child")
    run_quota(node, "remove", "/trial/")
    assert find_refusal(node, b"/t/a/3") is None
    wait_until("the metrics are gone", lambda: not read_metrics(node, "keyway_prefix_quota_used_ratio"))
    cluster.hashes_agree()


def test_a_limit_below_the_usage_stops_growth_but_not_the_cleanup(start):
    node = start(1).one
    for number in range(10):
        node.client.put(b"/t/a/%d" % number, b"v" * 2000)
    run_quota(node, "set", "/t/", "--each-child", "--bytes=1kB")
    node.kill()
    node.start()

    assert "1000 bytes" in find_refusal(node, b"/t/a/new")
    assert find_refusal(node, b"/t/a/0", b"v" * 4000)
    for number in range(10):
        assert find_refusal(node, b"/t/a/%d" % number, b"v" * 2100) is None
    node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"/t/a/", range_end=prefix_end(b"/t/a/")))
    assert find_refusal(node, b"/t/a/new") is None


def test_bad_input_gets_a_clear_error_and_nospace_blocks_no_change(start):
    node = start(1).one
    assert "--keys or --bytes" in run_quota(node, "set", "/a/", code=128)
    assert "--bytes needs a size" in run_quota(node, "set", "/a/", "--bytes=lots", code=128)
    assert "negative" in run_quota(node, "set", "/a/", "--keys=-1", code=128)
    assert "shorter prefix" in run_quota(node, "set", "a" * 5000, "--keys=1", code=1)
    assert "no quota for /a/" in run_quota(node, "remove", "/a/")
    assert send(node.endpoint, "/v3/keyway/quotas/set", {"prefix": b"/a/", "keys_max": -1}).status == 400
    assert list_quotas(node) == []

    alarm = rpc.AlarmRequest(
        action="ACTIVATE", alarm="NOSPACE", memberID=node.client.status().header.member_id
    )
    node.client.Maintenance.Alarm(alarm)
    run_quota(node, "set", "", "--bytes=1.5GiB")
    assert [quota["bytes_max"] for quota in list_quotas(node)] == [3 << 29]
    run_quota(node, "remove", "")


def test_the_number_of_metric_series_is_bounded(start):
    node = start(1).one
    node.client.put(b'/z"}\n\xff/key', b"v")
    for prefix in [*(b"/%d/" % number for number in range(110)), b'/z"}\n\xff/']:
        assert send(node.endpoint, "/v3/keyway/quotas/set", {"prefix": prefix, "keys_max": 1}).status == 200
    assert len(list_quotas(node)) == 111
    wait_until(
        "the fullest quota", lambda: 1 in read_metrics(node, "keyway_prefix_quota_used_ratio").values()
    )
    series = read_metrics(node, "keyway_prefix_quota_used_ratio")
    assert len(series) == 100
    assert 'prefix="/z%22%7d%0a%ff/"' in max(series, key=series.get)


def test_only_root_sees_all_quotas_and_changes_them_and_the_audit_log_records_it(start):
    node = start(1, observers=["[[observer]]", 'plugin = "audit-file"', 'log = ["denied"]']).one
    add_reader(node.client, "alice", b"/app/")
    require_login(node.client)
    run_quota(node, ROOT, "set", "/secret-tenant/", "--keys=5")
    for command in (["set", "/app/", "--keys=9"], ["remove", "/secret-tenant/"]):
        assert "needs the role root" in run_quota(node, "--user=alice:alice", *command, code=1)

    assert list_quotas(node, "--user=alice:alice") == []
    (quota,) = list_quotas(node, ROOT)
    (labels,) = wait_until("the metric", lambda: read_metrics(node, "keyway_prefix_quota_used_ratio"))
    assert quota["id"] in labels
    assert "secret-tenant" not in labels
    inspection = send(node.endpoint, "/v3/keyway/cluster/inspect", {}, log_in(node.client, "alice"))
    assert (inspection.status, b"secret-tenant" in inspection.body) == (200, False)

    def find_record():
        lines = (node.data_dir / "observer" / "audit.log").read_text().splitlines()
        return [record for record in map(json.loads, lines) if record.get("value") == "keys=5 bytes=0"]

    (record,) = wait_until("the audit record", find_record)
    assert (record["user"], record["kind"], record["subject"]) == (
        "root",
        "rule_set",
        "prefix:/secret-tenant/",
    )


def test_rules_survive_a_backup_and_restore(start, make_cluster, label, tmp_path):
    node = start(1).one
    run_quota(node, "set", "/a/", "--keys=1", "--bytes=1MiB")
    run_quota(node, "set", "/a/", "--each-child", "--keys=7", "--report-only")
    node.client.put(b"/a/b/1", b"v")
    run_ctl(node.endpoint, "snapshot", "save", tmp_path / "backup.db")

    restored = make_cluster(1, start=False, of="keyway", tls="0", name=f"{label}-restored").one
    restored.directory.mkdir(parents=True)
    restored.config_path.write_text(restored.config())
    run_ctl(node.endpoint, "snapshot", "restore", tmp_path / "backup.db", "--config", restored.config_path)
    restored.start()
    assert list_quotas(restored) == list_quotas(node)
    assert '"/a/"' in find_refusal(restored, b"/a/2")


@pytest.mark.slow
def test_usage_matches_the_keys_after_lease_expiry_compaction_a_restart_and_a_snapshot(start):
    seed = random.randrange(1 << 32)
    print("seed", seed)
    draw = random.Random(seed)
    cluster = start(1, snapshot_entries=10)
    first = cluster.one
    run_quota(first, "set", "/t/", "--keys=20")

    def write(node, lease=0):
        keys = {pair.key for pair in node.client.prefix(b"/t/")}
        for _ in range(60):
            key = b"/t/%d" % draw.randrange(40)
            fits = key in keys or len(keys) < 20
            assert (find_refusal(node, key, b"v" * draw.randrange(300), lease) is None) == fits
            keys |= {key} if fits else set()

    def check_usage(node):
        pairs = list(node.client.prefix(b"/t/"))
        (quota,) = list_quotas(node)
        assert (quota.get("keys", 0), quota.get("bytes", 0)) == (len(pairs), sum(p.ByteSize() for p in pairs))

    write(first)
    check_usage(first)
    puts = [{"request_put": {"key": pair.key, "lease": 7}} for pair in first.client.prefix(b"/t/")[:5]]
    first.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=7, TTL=8))
    first.client.KV.Txn(rpc.TxnRequest(success=puts))
    wait_until("the lease expires", lambda: len(first.client.prefix(b"/t/")) <= 15)
    check_usage(first)
    write(first)
    first.client.KV.Compact(rpc.CompactionRequest(revision=first.client.revision(), physical=True))
    first.kill()
    first.start()
    check_usage(first)
    outrun(first)
    late = add_member(cluster, "b", learner=False).start()
    write(late)
    check_usage(late)
    cluster.hashes_agree()
