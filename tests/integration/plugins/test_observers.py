# SPDX-License-Identifier: Apache-2.0
"""What a node tells of its work: the audit log, also on a full disk, traces, and metrics."""

import http.server
import json
import re
import ssl
import threading
import time

import pytest

from harness import disk, pki
from harness.auth import enable_auth, log_in, refusal
from harness.client import open_channel, prefix_end, rpc
from harness.cluster import free_port, wait_until
from harness.observers import TRACE, audit, samples_of

pytestmark = pytest.mark.usefixtures("keyway_only")


ALL = '["reads", "writes", "watches", "auth", "admin", "denied"]'


def lines_of(node):
    text = (node.data_dir / "observer" / "audit.log").read_text()
    return [json.loads(line) for line in text.split("\n")[:-1]]  # The last line may be incomplete.


def test_audit_log_tells_who_asked_for_what_and_no_secret(make_cluster):
    node = make_cluster(1, observers=audit(f"log = {ALL}")).one
    client = node.client
    enable_auth(client)
    alice = [("token", log_in(node, "alice", "of alice")), ("traceparent", TRACE)]
    assert refusal(log_in, node, "alice", "guessed") != ""
    client.KV.Put(rpc.PutRequest(key=b"a1", value=b"hidden"), metadata=alice)
    refusal(lambda: client.KV.Put(rpc.PutRequest(key=b"b1", value=b"hidden"), metadata=alice))
    client.KV.Range(rpc.RangeRequest(key=b"a", range_end=prefix_end(b"a")), metadata=alice)
    refusal(lambda: client.KV.Range(rpc.RangeRequest(key=b"a"), metadata=[("token", "forged")]))
    watch = client.Watch.Watch(
        iter([rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"a1"))]), metadata=alice
    )
    assert next(watch).created
    watch.cancel()

    lines = wait_until(
        "the end of the watch",
        lambda: (found := lines_of(node)) and found[-1]["kind"] == "watch_cancel" and found,
    )

    ours = [line for line in lines if line.get("user") == "alice"]
    assert [(line["kind"], line["code"]) for line in ours] == [
        ("put", "OK"),
        ("put", "PERMISSION_DENIED"),
        ("range", "OK"),
        ("watch_create", "OK"),
        ("watch_cancel", "OK"),
    ]
    put, denied, read, created, _ = ours
    assert put["writes"] == ["a1"] and put["revision"] > 1 and put["traceparent"] == TRACE
    assert put["address"].startswith("127.0.0.1:") or node.scheme == "https"
    assert denied["writes"] == ["b1"] and read["reads"] == [["a", "b"]] and created["reads"] == ["a1"]
    logins = [(line.get("subject"), line["code"]) for line in lines if line["kind"] == "login"]
    assert logins == [("alice", "OK"), ("alice", "INVALID_ARGUMENT"), (None, "UNAUTHENTICATED")]
    grant = next(line for line in lines if line["kind"] == "role_grant_permission")
    assert grant["subject"] == "a" and grant["reads"] == grant["writes"] == [["a", "b"]]
    secrets = ["hidden", "of alice", "of root", "guessed", alice[0][1]]
    assert [secret for secret in secrets if secret in json.dumps(lines)] == []


def test_malformed_requests_are_in_the_audit_log_and_cannot_fill_it(make_cluster, stopwatch):
    started = time.monotonic()
    node = make_cluster(1, observers=audit()).one
    node.client.put(b"k", b"v")
    channel = open_channel(node.endpoint, node.cluster.client_files)

    def ask(name, message):
        return refusal(channel.unary_unary(name), message)

    assert "unknown method" in ask("/etcdserverpb.KV/Nothing", b"")
    assert "cannot parse" in ask("/etcdserverpb.KV/Put", b"\xff")
    watch = channel.stream_stream("/etcdserverpb.Watch/Watch")
    assert "cannot parse" in refusal(next, watch(iter([b"\xff"])))
    assert "key is not provided" in refusal(node.client.put, b"", b"v")

    def refused():
        return [line for line in lines_of(node) if line["kind"] == "refused"]

    told = wait_until("four lines", lambda: len(found := refused()) == 4 and found)
    assert [(line["subject"], line["code"]) for line in told] == [
        ("/etcdserverpb.KV/Nothing", "UNIMPLEMENTED"),
        ("/etcdserverpb.KV/Put", "INTERNAL"),
        ("/etcdserverpb.Watch/Watch", "INTERNAL"),
        ("/etcdserverpb.KV/Put", "INVALID_ARGUMENT"),
    ]
    many = channel.unary_unary("/etcdserverpb.KV/Put")
    sent = 4

    def has_left_lines_out():  # More than 100 within a second, and one later.
        nonlocal sent
        sent += len([call.exception() for call in [many.future(b"\xff") for _ in range(500)]])
        return any("id" in line for line in refused())

    wait_until("a line counts those that were left out", has_left_lines_out, interval=0.3)
    lines = refused()
    assert len(lines) < sum(1 + line.get("id", 0) for line in lines) <= sent
    assert len(lines) <= 100 * (time.monotonic() - started + 2)
    stopwatch.check(len(lines) < sent / 2, (len(lines), sent))


@pytest.mark.skipif(not disk.is_possible(), reason="needs root and mkfs.ext4, to have a full disk")
@pytest.mark.parametrize("when_full", ["wait", "drop"])
def test_full_disk_of_an_audit_log_blocks_clients_or_drops_lines_as_configured(when_full, make_cluster):
    cluster = make_cluster(1, start=False)
    node, data_dir = cluster.one, cluster.one.data_dir
    small = disk.Disk(node, mib=32)
    node.data_dir = data_dir
    try:
        options = [f'dir = "{small.folder}/audit"', 'file_bytes = "256KiB"']
        options += ['when_full = "drop"'] if when_full == "drop" else []  # The default is to wait.
        cluster.options["observers"] = audit(*options)
        cluster.start()
        small.fill()

        def put():  # The keys are in the log, so what waits for it is as large.
            return node.client.put(b"k" * 1_000_000, b"v")

        if when_full == "wait":
            assert "too many requests" in refusal(lambda: [put() for _ in range(200)])
        else:
            lost = ("keyway_audit_lost_total", frozenset())
            wait_until("a line that is lost", lambda: put() and samples_of(node)[lost] > 0, interval=0.01)
            for _ in range(50):  # More than may wait.
                put()

        node.wait_for_log("audit_not_written")
        assert node.alive()
        small.make_room()
        wait_until("clients are served again", lambda: node.client.put(b"after", b"v"))
        wait_until("lines are written again", lambda: "audit_written_again" in node.log())
    finally:
        node.close()
        small.close()


def test_slow_disk_is_named_in_the_line_of_a_slow_request(make_cluster):
    cluster = make_cluster(1, start=False)
    stall, _ = cluster.one.flush_switches()
    cluster.start()
    stall.write_text("520")  # The node reads its clock once per iteration, so it can measure slightly less.

    cluster.one.client.put(b"k", b"v")

    line = wait_until("the line", lambda: re.search(r"slow_request kind=put .*", cluster.one.log()))[0]
    assert "longest_phase=raft" in line
    assert int(re.search(r"took_ms=(\d+)", line)[1]) >= 500
    assert int(re.search(r"log_ms=(\d+)", line)[1]) >= 450


class TraceCollector(http.server.ThreadingHTTPServer):
    """Keeps the spans that are posted to it."""

    def __init__(self, port, certificate=None):
        self.spans = []
        collector = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
                assert self.path == "/v1/traces" and self.headers["Content-Type"] == "application/json"
                for resource in body["resourceSpans"]:
                    collector.spans += [span for scope in resource["scopeSpans"] for span in scope["spans"]]
                self.send_response(200)
                self.end_headers()
                self.wfile.write(b"{}")

            def log_message(self, *_):
                pass

        super().__init__(("127.0.0.1", port), Handler)
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificate.cert, certificate.key)
            self.socket = context.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


def test_trace_of_a_client_goes_on_in_the_node_and_a_missing_collector_disturbs_nobody(make_cluster):
    port = free_port()
    options = ["[[observer]]", 'plugin = "traces-otlp"', f'collector = "http://127.0.0.1:{port}"',
               "queue_requests = 100"]  # fmt: skip
    node = make_cluster(1, observers=options).one
    traced = [("traceparent", TRACE)]

    for _ in range(700):  # Nobody is there. The first go out in vain, the others fill the queue.
        node.client.KV.Put(rpc.PutRequest(key=b"k"), metadata=traced)
    wait_until("drops", lambda: samples_of(node)[("keyway_traces_dropped_total", frozenset())] > 0)

    with TraceCollector(port) as collector:
        node.client.get(b"not traced")  # It has no traceparent, and the rate is 0.

        def reads():  # Again and again, since the queue may still be full.
            node.client.KV.Range(rpc.RangeRequest(key=b"k"), metadata=traced)
            return [span for span in collector.spans if span["name"] == "range"]

        spans = wait_until("a read", reads, timeout=60)
        _, trace, parent, _ = TRACE.split("-")
        assert {(span["traceId"], span["parentSpanId"]) for span in spans} == {(trace, parent)}
        below = [span["name"] for span in collector.spans if span["parentSpanId"] == spans[0]["spanId"]]
        assert set(below) <= {"inbox", "admission", "raft", "apply_queue", "apply"} and below


def test_trace_of_a_put_has_the_log_within_raft_and_goes_to_known_collectors_only(make_cluster, tmp_path):
    made, port, ca_file = pki.session(), free_port(), tmp_path / "ca.pem"
    pki.replace_file(ca_file, made.members.cert.read_text())
    options = ["[[observer]]", 'plugin = "traces-otlp"', f'collector = "https://127.0.0.1:{port}"',
               f'ca_file = "{ca_file}"']  # fmt: skip
    node = make_cluster(1, observers=options).one

    with TraceCollector(port, made.issue("collector")) as collector:

        def put():
            node.client.KV.Put(rpc.PutRequest(key=b"k"), metadata=[("traceparent", TRACE)])
            return "traces_not_sent" in node.log()

        wait_until("a refusal", put)
        assert "certificate" in node.log() and collector.spans == []
        pki.replace_file(ca_file, made.authority.cert.read_text())
        wait_until("spans", lambda: any(span["name"] == "log" for span in collector.spans), timeout=60)

    names = {span["spanId"]: span["name"] for span in collector.spans}
    assert {names[span["parentSpanId"]] for span in collector.spans if span["name"] == "log"} == {"raft"}
    assert {names[span["parentSpanId"]] for span in collector.spans if span["name"] == "raft"} == {"put"}


# Of contrib/mixin of etcd 3.5 to 3.7 (alerts and dashboard) and of the dashboard on etcd.io, with the labels by
# which they select and sum up.
DASHBOARD = """
    etcd_server_has_leader etcd_server_leader_changes_seen_total
    etcd_server_proposals_failed_total etcd_server_proposals_pending
    etcd_server_proposals_committed_total etcd_server_proposals_applied_total
    etcd_disk_wal_fsync_duration_seconds_bucket{le etcd_disk_backend_commit_duration_seconds_bucket{le
    etcd_mvcc_db_total_size_in_bytes etcd_mvcc_db_total_size_in_use_in_bytes etcd_server_quota_backend_bytes
    etcd_network_client_grpc_received_bytes_total etcd_network_client_grpc_sent_bytes_total
    etcd_network_peer_received_bytes_total{From etcd_network_peer_sent_bytes_total{To
    etcd_network_peer_sent_failures_total{To etcd_network_peer_round_trip_time_seconds_bucket{To,le
    grpc_server_started_total{grpc_type,grpc_service,grpc_method
    grpc_server_handled_total{grpc_type,grpc_service,grpc_method,grpc_code
    grpc_server_handling_seconds_bucket{grpc_type,grpc_service,grpc_method,le
    process_resident_memory_bytes""".split()
# Those that tell nothing while all is well.
MAY_BE_ZERO = ("failed", "failures", "pending")


def test_etcds_dashboard_and_alerts_find_all_their_metrics(make_cluster):
    node = make_cluster(3).leader()
    for i in range(100):
        node.client.put(b"%d" % i, b"v" * 1000)
    refusal(lambda: node.client.KV.Put(rpc.PutRequest()))

    def has_all():  # Round trips and sizes are sampled from time to time.
        samples, faults = samples_of(node), []
        for wanted in DASHBOARD:
            name, _, labels = wanted.partition("{")
            value = samples.get((name, frozenset(filter(None, labels.split(",")))))
            may_be_zero = any(part in name for part in MAY_BE_ZERO)
            if value is None or (value == 0 and not may_be_zero):
                faults.append(f"{wanted}: {value}")
        if faults:
            raise ValueError(faults)  # The wait reports its last error.
        return True

    wait_until("all metrics have a value", has_all, interval=0.1)
