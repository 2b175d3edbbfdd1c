# SPDX-License-Identifier: Apache-2.0
"""Clients whose requests fail, and clients that make the requests of others fail."""

import contextlib
import http.client

from harness.client import rpc
from harness.cluster import wait_until
from harness.fault_matrix.row import Expected, Steps, row
from harness.fault_matrix.scene import Scene, put
from harness.leaks import FAULTY_ADDRESS, FaultyClient
from harness.migration_pair import MigrationPair


@row("requests_refused")
def rule_that_refuses_requests(scene: Scene) -> Steps:
    node = scene.start(1).one
    scene.run_ctl("limit", "set", "--prefix=/blue/", "--requests=2", "--queue=1")
    client = scene.enter_context(contextlib.closing(FaultyClient(node)))
    request = rpc.PutRequest(key=b"/blue/job", value=b"v").SerializeToString()
    scene.keep_sending(lambda: client.call(b"KV/Put", [request] * 6), 0.1)
    scene.keep_writing(node)
    finding = yield Expected(
        "cluster", "^refused .* because of the limit for .*/blue/", client=FAULTY_ADDRESS
    )
    scene.follow(finding, "limit remove")


@row("requests_delayed", is_long=True)
def forgotten_limit_that_delays_requests(scene: Scene) -> Steps:
    node = scene.start(1).one
    scene.run_ctl("limit", "set", "--prefix=/blue/", "--requests=1")
    scene.keep_sending(lambda: node.client.get(b"/blue/job"), 0.01)
    finding = yield Expected("cluster", "^delayed requests .* because of the limit for .*/blue/")
    scene.follow(finding, "limit remove")


@row("client_blocked")
def forgotten_block(scene: Scene) -> Steps:
    scene.start(1)
    scene.run_ctl("limit", "set", f"--address={FAULTY_ADDRESS}", "--block")
    finding = yield Expected("cluster", "^blocks all requests", client=FAULTY_ADDRESS)
    scene.follow(finding, "limit remove")


@row("closed_prefix_in_use")
def forgotten_client_of_a_moved_prefix(scene: Scene) -> Steps:
    """The client only lists and watches, like an API server whose cache has been dropped."""
    node = scene.start(1).one
    put(node, b"/blue/job")
    scene.run_ctl("prefix", "close", "/blue/")
    client = scene.enter_context(contextlib.closing(FaultyClient(node)))
    listing = rpc.RangeRequest(key=b"/blue/", range_end=b"/blue0").SerializeToString()
    create = rpc.WatchCreateRequest(key=b"/blue/", range_end=b"/blue0")
    watch = rpc.WatchRequest(create_request=create).SerializeToString()

    def list_and_watch() -> None:
        client.call(b"KV/Range", [listing] * 10)
        client.call(b"Watch/Watch", [watch], stays_open=True)

    stop = scene.keep_sending(list_and_watch, 0.5)
    finding = yield Expected("cluster", "^refuses the closed prefix /blue/ to ", client=FAULTY_ADDRESS)
    assert FAULTY_ADDRESS in scene.follow(finding, "prefix list")
    scene.expect_advice(finding, "stop it")
    stop()


@row("watches_exhausted")
def leaked_watches(scene: Scene) -> Steps:
    node = scene.start(1, api_options=['stream_memory_bytes = "2MiB"']).one
    client = scene.enter_context(contextlib.closing(FaultyClient(node)))
    watch = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"/blue/config")).SerializeToString()
    wait_until(
        "a watch is refused", lambda: client.call(b"Watch/Watch", [watch] * 100, stays_open=True) < 100
    )
    finding = yield Expected(node.name, "^refuses new watches", client=FAULTY_ADDRESS)
    scene.follow(finding, "disconnect")


@row("connections_exhausted")
def leaked_connections(scene: Scene) -> Steps:
    node = scene.start(1, api_options=["max_connections = 400"]).one
    for _ in range(345):
        connection = http.client.HTTPConnection(node.endpoint, timeout=60, source_address=(FAULTY_ADDRESS, 0))
        scene.callback(connection.close)
        connection.request("GET", "/version")
        connection.getresponse().read()
    finding = yield Expected(node.name, "of at most 400 client connections", client=FAULTY_ADDRESS)
    scene.follow(finding, "disconnect")


@row("requests_failing")
def requests_that_time_out(scene: Scene) -> Steps:
    """The way to the leader takes longer than the client waits, but a read with more patience succeeds."""
    cluster = scene.make_linked_cluster()
    node = scene.start().followers()[0]
    links = cluster.list_links(node)
    for relay in links:
        relay.round_trip_s = 0.4
    stop = scene.keep_sending(lambda: node.client.put(b"/blue/job", b"v", timeout=0.2), 0)
    finding = yield Expected(node.name, r"failed \d+ of \d+ recent requests", client="127.0.0.1")
    assert "/blue/" in scene.follow(finding, "top")
    for relay in links:
        relay.round_trip_s = 0
    stop()  # A busy machine could miss so short a deadline too.


@row("migration_fence")
def clients_left_at_the_old_cluster(scene: Scene) -> Steps:
    old = scene.start(1)
    put(old.one, b"/app/config")
    pair = MigrationPair(old, scene.make_cluster(1, name="new"), old.directory)
    scene.enter_context(pair.trial())
    pair.run("cutover", "--yes")
    pair.run("end", "--yes")
    finding = yield Expected("cluster", "fenced by a migration")
    assert "disarm" not in finding["do"]
    scene.cluster = pair.new
    scene.follow(finding, "migrate status", ETCD=old.one.endpoint)
    put(pair.new.one, b"/app/config")
