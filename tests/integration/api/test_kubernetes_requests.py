# SPDX-License-Identifier: Apache-2.0
"""The requests of keyway-kubeload, as a proxy sees them, and its reaction to a watch that misbehaves."""

import asyncio
import collections
import dataclasses
import functools
import sys
import time

import grpc
import pytest

from harness import paths
from harness.client import rpc

sys.path.insert(0, str(paths.ROOT / "tests/bench"))

import kubernetes_workload as workloads  # noqa: E402

pytestmark = pytest.mark.slow

TINY = workloads.Workload(
    nodes=300,
    pods=100,
    pod_rate=10,
    api_servers=1,
    object_bytes=300,
    compaction_interval_s=60,
    duration_s=1.5,
)
PODS = b"/registry/pods/"
REQUEST_TYPES = {"Range": rpc.RangeRequest, "Txn": rpc.TxnRequest, "Watch": rpc.WatchRequest}


class RecordingProxy(grpc.GenericRpcHandler):
    """Forwards every call to a member. It uses asyncio, because a thread for each watch would overload the machine."""

    def __init__(self):
        self.channel = None
        self.requests = collections.defaultdict(list)
        self.pod_progress_requests = 0
        self.has_read_pod = asyncio.Event()

    async def edit_pod_response(self, response):
        """Can change or delay a response of the watch on pods. Returns whether it is forwarded."""
        return True

    def service(self, details):
        return grpc.stream_stream_rpc_method_handler(functools.partial(self.forward, details.method))

    async def forward(self, path, requests, _):
        method, is_pod_watch = path.rpartition("/")[2], False

        async def record():
            nonlocal is_pod_watch
            async for message in requests:
                request = REQUEST_TYPES[method].FromString(message) if method in REQUEST_TYPES else message
                self.requests[method].append(request)
                if method == "Watch":
                    is_pod_watch |= request.create_request.key == PODS
                    self.pod_progress_requests += is_pod_watch and request.HasField("progress_request")
                if method == "Range" and request.key.startswith(PODS) and not request.range_end:
                    self.has_read_pod.set()
                yield message

        async for message in self.channel.stream_stream(path)(record()):
            if not is_pod_watch:
                yield message
            elif await self.edit_pod_response(response := rpc.WatchResponse.FromString(message)):
                yield response.SerializeToString()

    def run_generator(self, workload, endpoint):
        with workloads.start_generator(workload, endpoint, None) as load:
            try:
                assert load.stdout.readline(), load.stderr.read()
                self.requests["Txn"].clear()  # These are the fill's.
                report = workloads.follow_traffic(load, workloads.Observer())
            except BaseException:
                load.kill()
                raise
            errors = load.stderr.read()
        workloads.check_exit_status(load.returncode, errors, {})
        return report

    def run(self, node, workload):
        """Returns the generator's report. Raises RuntimeError if the generator has found a wrong result."""

        async def serve():
            async with grpc.aio.insecure_channel(node.endpoint) as self.channel:
                server = grpc.aio.server(handlers=[self])
                port = server.add_insecure_port("127.0.0.1:0")
                await server.start()
                try:
                    return await asyncio.to_thread(self.run_generator, workload, f"127.0.0.1:{port}")
                finally:
                    await server.stop(0)

        return asyncio.run(serve())


@pytest.fixture
def node(make_cluster):
    return make_cluster(1, tls="0").one


def list_watches(proxy):
    return [one.create_request for one in proxy.requests["Watch"] if one.HasField("create_request")]


def test_an_api_server_reads_from_its_cache_and_watches_without_prev_kv(node, stopwatch):
    proxy, start = RecordingProxy(), time.monotonic()
    report = proxy.run(node, TINY)

    assert [(one.progress_notify, one.prev_kv) for one in list_watches(proxy)] == [(True, False)] * 59
    assert len(proxy.requests["RangeStream"]) >= 59
    assert proxy.requests["Txn"] and not any(txn.failure for txn in proxy.requests["Txn"])
    probes = [one for one in proxy.requests["Range"] if one == rpc.RangeRequest(key=PODS.rstrip(b"/"))]
    assert len(probes) >= report["read"]["count"] > 0
    assert 0 < proxy.pod_progress_requests <= 1 + 10 * (time.monotonic() - start)
    stopwatch.check(not proxy.has_read_pod.is_set(), "a read waited for 3 s and went to the store")


def test_an_old_api_server_reads_from_the_store_and_watches_with_prev_kv(node):
    proxy = RecordingProxy()
    proxy.run(node, dataclasses.replace(TINY, old_api_servers=1))

    assert [(one.progress_notify, one.prev_kv) for one in list_watches(proxy)] == [(True, True)] * 59
    assert not proxy.requests["RangeStream"]
    assert all(bool(txn.failure) == bool(txn.compare[0].mod_revision) for txn in proxy.requests["Txn"])
    assert proxy.has_read_pod.is_set()


def test_reads_repeat_their_progress_request_and_then_go_to_the_store_while_the_watch_stalls(node):
    class StallingProxy(RecordingProxy):
        requests_during_stall = 0

        async def edit_pod_response(self, response):
            if not response.created and not self.has_read_pod.is_set():
                await asyncio.wait_for(self.has_read_pod.wait(), 60)
                self.requests_during_stall = self.pod_progress_requests
            return True

    proxy, start = StallingProxy(), time.monotonic()
    proxy.run(node, dataclasses.replace(TINY, duration_s=4))

    # About 100 reads have waited.
    assert 2 <= proxy.requests_during_stall <= 1 + 10 * (time.monotonic() - start)


@pytest.mark.parametrize("old_api_servers", [0, 1])
@pytest.mark.parametrize("successor", ["update", "delete"])
def test_a_lost_event_fails_the_run(node, successor, old_api_servers):
    created = set()

    class LossyProxy(RecordingProxy):
        async def edit_pod_response(self, response):
            """A new pod is created and updated several times. An old pod is updated once, and then deleted."""
            events = list(response.events)
            created.update(event.kv.key for event in events if event.kv.version == 1)
            for event in events:
                if event.kv.version == 2 and (event.kv.key in created) == (successor == "update"):
                    response.events.remove(event)
            return bool(response.events) or not events

    with pytest.raises(RuntimeError, match="that shows a lost event"):
        LossyProxy().run(node, dataclasses.replace(TINY, old_api_servers=old_api_servers))
