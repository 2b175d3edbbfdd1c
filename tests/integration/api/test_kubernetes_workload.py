# SPDX-License-Identifier: Apache-2.0
"""The Kubernetes benchmark at a small size. Its checks pass on Keyway, and notice events that nobody planned."""

import collections
import concurrent.futures
import dataclasses
import sys
import threading
import time

import grpc
import pytest

from harness import paths
from harness.client import rpc
from harness.cluster import wait_until

sys.path.insert(0, str(paths.ROOT / "tests/bench"))

import kubernetes_workload as workloads  # noqa: E402
import sustained  # noqa: E402
from kubernetes_background import BackgroundLoad  # noqa: E402

SMALL = workloads.Workload(
    nodes=2000,
    pods=300,
    pod_rate=50,
    api_servers=3,
    object_bytes=2000,
    compaction_interval_s=1,
    duration_s=3.5,
    old_api_servers=1,
)
NODE_KEY = b"/registry/minions/node-0001999"


@pytest.mark.slow
def test_every_watcher_receives_every_change(make_cluster, stopwatch):
    timeline = sustained.Timeline()

    class Recorder(workloads.Observer):
        def note_second(self, line, load):
            timeline.add_second(line)
            if line["second"] == 1:
                workloads.send_command(load, "restart")

    figures = workloads.drive(make_cluster(3), SMALL, Recorder())

    # The load generator has compared the events with its writes. Their number depends on its speed.
    assert figures["watch_events"] > 0 and figures["lists"] > 0
    stopwatch.check(figures["watch_events"] > 3000 and figures["lists"] == 3, figures)
    assert all(figures[name] > 0 for name in ("cores", "heap_mib", "disk_mib", "peer_mb_per_second"))
    assert figures["start_s"] > 0 and figures["failed_requests"] == 0
    # The old API server lists its 59 types with Range at each start, and the two others with RangeStream.
    starts = 2 if "restart_s" in figures else 1
    assert figures["range_lists"] >= starts * 59 and figures["stream_lists"] >= starts * 2 * 59
    stopwatch.check(starts == 2 and figures["consistent_reads"] > 14 and figures["compactions"] > 0, figures)
    # An unfinished list prolongs the traffic.
    assert timeline.seconds >= 4 and timeline.find_window_p99_ms() > 0


@pytest.mark.slow
@pytest.mark.parametrize("action", ["put", "delete"])
def test_an_unplanned_change_fails_the_run(make_cluster, action):
    cluster = make_cluster(1)

    class Intruder(workloads.Observer):
        def prepare(self):
            if action == "put":
                cluster.one.client.put(NODE_KEY, b"other")
            else:
                cluster.one.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=NODE_KEY))

    with pytest.raises(RuntimeError, match="a wrong value|differ from the|a wrong record"):
        workloads.drive(cluster, dataclasses.replace(SMALL, duration_s=1.5), Intruder())


@pytest.mark.slow
def test_background_traffic_keeps_its_history_and_survives_restarts(make_cluster):
    cluster = make_cluster(1, tls="1")
    node = cluster.one
    # The pods need two pages, and have one and a half older versions each.
    workload = dataclasses.replace(
        SMALL,
        pods=10_100,
        object_bytes=300,
        history_bytes=15_150 * 300,
        compaction_interval_s=0.3,
        duration_s=600,
    )
    pods = rpc.RangeRequest(key=b"/registry/pods/", range_end=b"/registry/pods0", keys_only=True)

    def has_history():
        try:
            return bool(node.client.KV.Range(rpc.RangeRequest(key=NODE_KEY, revision=2)))
        except grpc.RpcError as error:
            assert error.code() == grpc.StatusCode.OUT_OF_RANGE
            return False

    with BackgroundLoad(workload, cluster.endpoints, cluster.client_files) as load:
        load.fill()
        versions = collections.Counter(record.version for record in node.client.KV.Range(pods).kvs)
        assert versions == {2: 5050, 3: 5050} and load.filled_revision == node.client.revision()

        assert load.start() > 0 and load.restart_api_servers() > 0
        calm = load.measure(0, time.monotonic())
        assert calm.writes > 0 and calm.write_p99_ms > 0 and calm.failed_requests == 0
        assert has_history()

        killed = time.monotonic()
        node.kill()
        node.close_client()
        node.start()
        load.allow_compactions()
        wait_until("the generator compacts", lambda: not has_history())
        figures = load.stop()

        # Every watch broke. The generator has checked that the resumed watches missed nothing.
        assert 3 * 59 <= load.measure(killed, time.monotonic()).failed_requests == figures["failed_requests"]


@pytest.mark.slow
def test_a_member_shows_the_background_work_of_a_sustained_run():
    with workloads.make_workload_cluster("keyway", 1, tls=1, quota_gib=4) as cluster:
        sustained.configure_background_work(cluster, is_short=True)
        node = cluster.start().one
        run = sustained.SustainedRun(node, dataclasses.replace(SMALL, compaction_interval_s=0.5))
        run.first_metrics = run.metrics = collections.defaultdict(float)
        assert len(run.list_missing_work()) == 3
        node.client.put(b"key", b"value")

        is_over = threading.Event()
        with concurrent.futures.ThreadPoolExecutor() as pool:
            work = pool.submit(run.run_beside, is_over)
            try:
                wait_until("all work is recognized", lambda: work.done() or not run.list_missing_work())
            finally:
                is_over.set()
        work.result()


def test_the_write_rate_follows_the_number_of_nodes():
    rates = [
        workloads.Workload.for_nodes(nodes, 60).writes_per_second for nodes in (5_000, 100_000, 1_000_000)
    ]
    assert list(map(round, rates)) == [1_117, 16_333, 115_333]


@pytest.mark.parametrize("store_bytes", [20_000_000, 10**9, 30 * 10**9])
def test_half_of_a_store_is_history(store_bytes):
    workload = workloads.Workload.for_store(store_bytes)

    assert workload.history_bytes == store_bytes // 2 == pytest.approx(workload.live_bytes, rel=0.01)
    assert 0 < workload.nodes <= 5000
