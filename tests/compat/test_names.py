# SPDX-License-Identifier: Apache-2.0
"""What programs compare byte by byte: texts of errors, and names of metrics. All of etcd's are there, but for
those with a reason.
"""

import fnmatch
import re
import urllib.request

from harness import paths, peers
from harness.client import rpc
from harness.cluster import wait_until
from harness.watcher import Watcher

# Why Keyway has no such error.
NEVER_SENT = {
    "cluster ID mismatch": "members say it to each other, not to clients",
    "cluster version not found during downgrade": "each member knows the version from its start on",
    "context deadline exceeded": "also etcd sends it without `etcdserver: `",
    "not capable": "of members of etcd 3.0 and older",
    "request canceled": "the client has left",
    "watch canceled": "the client has left",
    "request timed out, possibly due to connection lost": "docs/compatibility.md",
    "request timed out, waiting for the applied index took too long": "docs/compatibility.md",
}
# etcd sends these without a status.
UNKNOWN = ["too many requests", "re-configuration failed due to not enough started members"]


def errors_in(*files):
    """{text: code}"""
    texts = "".join(file.read_text() for file in files)
    found = re.findall(r'\b(?:KW_|codes\.)(\w+),\s*"etcdserver: ([^"]*)"', texts)
    return {text: code for code, text in found}


def test_error_texts_and_codes_are_those_of_etcd(need):
    etcd = errors_in(need(peers.etcd_api_sources) / "v3rpc" / "rpctypes" / "error.go")
    etcd = {text: re.sub(r"(?<!^)(?=[A-Z])", "_", code).upper() for text, code in etcd.items()}
    etcd |= dict.fromkeys(UNKNOWN, "UNKNOWN")
    # The plugin alone sees the field with the client's version.
    own = errors_in(paths.ROOT / "sdk/include/keyway/etcd_error.h", paths.ROOT / "plugins/api-etcd/http2/stream.cc")

    assert len(etcd) == 63 and NEVER_SENT.keys() <= etcd.keys()
    assert own == {text: code for text, code in etcd.items() if text not in NEVER_SENT}


def metrics_of(node):
    """{name: (type, names of labels)}"""
    with urllib.request.urlopen(f"{node.client_url}/metrics") as answer:
        text = answer.read().decode()
    found = {}
    for name, kind in re.findall(r"^# TYPE (\w+) (\w+)", text, re.MULTILINE):
        sample = re.search(rf"^{name}(?:_bucket)?(?:{{(.*)}})? ", text, re.MULTILINE)
        labels = set(re.findall(r'(\w+)="', sample[1] or "")) - {"le"}
        found[name] = (kind, labels)
    return found


def test_metrics_of_etcd_are_there_or_named_in_the_page(make_cluster, label, need):
    need(peers.etcd)
    page = (paths.ROOT / "docs" / "compatibility.md").read_text()
    left_out = re.findall(r"`(etcd_[\w*]+)`", page[page.index("## Metrics"):])
    etcd, keyway = (make_cluster(3, name=f"{label}-{of}", of=of, tls="0").one for of in ("etcd", "keyway"))
    wait_until("the id, which it tells after a moment", lambda: "etcd_server_id" in metrics_of(keyway))
    theirs, ours = metrics_of(etcd), metrics_of(keyway)

    def is_left_out(name):
        return any(fnmatch.fnmatch(name, one) for one in left_out)

    theirs = {name: told for name, told in theirs.items() if not re.match("(go|process|promhttp|os)_", name)}
    assert {name for name in theirs.keys() - ours.keys() if not is_left_out(name)} == set()
    assert {name for name in ours if is_left_out(name)} == set()
    assert {name: ours[name] for name in theirs.keys() & ours.keys()} == {
        name: told for name, told in theirs.items() if name in ours
    }


def test_metrics_count_what_those_of_etcd_count(make_cluster, label, need):
    """A transaction counted as one put, whatever it put."""
    need(peers.etcd)
    counted = (
        ["etcd_mvcc_put_total", "etcd_mvcc_txn_total", "etcd_mvcc_hash_rev_duration_seconds_count"]
        + [f"etcd_debugging_lease_{what}_total" for what in ("granted", "renewed")]
        + [f"etcd_debugging_mvcc_{what}_total" for what in ("events", "db_compaction_keys", "keys")]
    )

    def do(node):
        client = node.client
        puts = [rpc.RequestOp(request_put=rpc.PutRequest(key=b"k%d" % i, value=b"v")) for i in range(3)]
        client.KV.Txn(rpc.TxnRequest(success=puts))
        client.put(b"k0", b"w")
        watcher = Watcher(node, b"k")
        wait_until("all events", lambda: len(watcher.seen) == 4)
        watcher.stop()
        client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=7, TTL=600))
        next(client.Lease.LeaseKeepAlive(iter([rpc.LeaseKeepAliveRequest(ID=7)])))
        client.KV.Compact(rpc.CompactionRequest(revision=client.revision(), physical=True))
        client.hash_kv(0)

    def counts(node):
        with urllib.request.urlopen(f"{node.client_url}/metrics") as answer:
            values = dict(re.findall(r"^(\w+) (\S+)$", answer.read().decode(), re.MULTILINE))
        return {name: float(values[name]) for name in counted}

    etcd, keyway = (make_cluster(1, name=f"{label}-{of}", of=of, tls="0").one for of in ("etcd", "keyway"))
    do(etcd)
    do(keyway)
    try:
        wait_until("the same counts", lambda: counts(etcd) == counts(keyway))
    except TimeoutError:
        assert counts(keyway) == counts(etcd)
    assert counts(etcd)["etcd_mvcc_put_total"] == 4
