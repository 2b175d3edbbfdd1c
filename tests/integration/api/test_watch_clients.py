# SPDX-License-Identifier: Apache-2.0
"""Watches of ordinary gRPC clients, with the limits and habits that such clients have."""

import urllib.request

import pytest

from harness import http2, paths, pki
from harness.client import grpc, rpc
from harness.cluster import wait_until

VALUE = b"v" * 300_000
PUTS = 40


@pytest.fixture
def channel(request):
    """Opens a channel with gRPC's own defaults: no response above 4 MB."""
    if pki.is_on():
        pytest.skip("the same with TLS")
    opened = []

    def open_one(node):
        opened.append(grpc.insecure_channel(node.endpoint, options=[("grpc.use_local_subchannel_pool", 1)]))
        return opened[-1]

    yield open_one
    for one in opened:
        one.close()


def watch(channel, **create):
    """The responses of a new watch, which exists already; its stream stays open."""
    requests = iter([rpc.WatchRequest(create_request=rpc.WatchCreateRequest(**create))])
    # An iterator that ends would close our half of the stream: harmless, the watch lives on.
    call = channel.stream_stream(
        "/etcdserverpb.Watch/Watch",
        request_serializer=rpc.WatchRequest.SerializeToString,
        response_deserializer=rpc.WatchResponse.FromString,
    )(requests, timeout=60 * paths.SLOWNESS)
    assert next(call).created
    return call


def metrics(node):
    with urllib.request.urlopen(f"http://{node.endpoint}/metrics") as reply:
        return reply.read().decode()


@pytest.mark.parametrize("past", [False, True], ids=["live", "history"])
def test_watch_of_many_megabytes_reaches_a_client_with_grpcs_default_limit(make_cluster, kind, channel, past):
    if kind == "etcd":
        pytest.skip("etcd answers with up to 1,000 old revisions at once, whatever their size")
    node = make_cluster(1, start=False, election_ms=30_000).one  # The stalled puts must not time out.
    stall, _ = node.flush_switches()
    node.start()
    first = node.client.revision() + 1
    create = {"key": b"k", "prev_kv": True, "start_revision": first if past else 0}
    responses = None if past else watch(channel(node), **create)
    put = node.client.channel.unary_unary("/etcdserverpb.KV/Put")
    request = rpc.PutRequest(key=b"k", value=VALUE).SerializeToString()
    stall.touch()  # So that many are applied at once.
    under_way = [put.future(request, timeout=60 * paths.SLOWNESS) for _ in range(PUTS)]
    wait_until("all are proposed", lambda: f"etcd_server_proposals_pending {PUTS}\n" in metrics(node))
    stall.unlink()
    for call in under_way:
        call.result()
    responses = responses or watch(channel(node), **create)

    revisions = []
    while len(revisions) < PUTS:
        response = next(responses)
        revisions += [event.kv.mod_revision for event in response.events]
        assert all(event.prev_kv.value == VALUE for event in response.events if event.kv.version > 1)
    assert revisions == list(range(first, first + PUTS))


@pytest.mark.parametrize("watches", [1, 20_000])  # The kernel goes through many in several turns.
def test_progress_does_not_speak_for_a_watch_that_was_created_after_the_question(make_cluster, kind, watches):
    """Its client would go on from there, without the history that is still to come."""
    if kind == "etcd":
        pytest.skip("etcd answers by two ways, in either order")
    node = make_cluster(1).one
    node.client.put(b"b", b"v")
    node.stop()  # History that has to be read from the store takes longer.
    node.start()
    with node.connect() as connection, connection.makefile("rb") as frames:

        def send(*requests):
            messages = b"".join(http2.grpc_message(rpc.WatchRequest(**one).SerializeToString()) for one in requests)
            connection.sendall(http2.frame(0, 0, 1, messages))

        def responses():
            body = b""
            while head := frames.read(9):
                payload = frames.read(int.from_bytes(head[:3], "big"))
                if head[3] == 0 and payload:
                    body += payload
                    connection.sendall(b"".join(http2.frame(8, 0, to, len(payload).to_bytes(4, "big")) for to in (0, 1)))
                while len(body) >= (end := 5 + int.from_bytes(body[1:5], "big")):
                    yield rpc.WatchResponse.FromString(body[5:end])
                    body = body[end:]

        connection.sendall(http2.PREFACE + http2.SETTINGS + http2.frame(1, 4, 1, http2.grpc_headers(b"Watch/Watch")))
        heard = responses()
        for done in range(0, watches, 1000):
            count = min(1000, watches - done)
            send(*[{"create_request": {"key": b"a"}}] * count)
            assert all(next(heard).created for _ in range(count))

        send({"progress_request": {}}, {"create_request": {"key": b"b", "start_revision": 1}})

        assert [next(heard).watch_id for _ in range(3)] in ([-1, watches, watches], [watches, watches, -1])


def test_ten_thousand_time_outs_leave_the_watches_of_their_connection(make_cluster, kind, channel):
    """The disk stalls for a moment, and the deadlines of all that is under way pass."""
    if kind == "etcd":
        pytest.skip("about Keyway's bounds")
    node = make_cluster(1, start=False).one
    stall, _ = node.flush_switches()
    node.start()
    shared = channel(node)
    responses = watch(shared, key=b"k")
    put = shared.unary_unary("/etcdserverpb.KV/Put", response_deserializer=rpc.PutResponse.FromString)
    request = rpc.PutRequest(key=b"other").SerializeToString()
    stall.touch()
    for _ in range(10):
        under_way = [put.future(request, timeout=0.2 * paths.SLOWNESS) for _ in range(1000)]
        assert {call.code() for call in under_way} == {grpc.StatusCode.DEADLINE_EXCEEDED}
    stall.unlink()

    wait_until("the node writes again", lambda: put(request, timeout=1))
    revision = put(rpc.PutRequest(key=b"k").SerializeToString()).header.revision
    assert [event.kv.mod_revision for event in next(responses).events] == [revision]
