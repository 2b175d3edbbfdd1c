# SPDX-License-Identifier: Apache-2.0
"""Members whose peer URLs are Unix sockets, with and without TLS."""

import contextlib
import pathlib
import tempfile

import pytest

from harness.client import rpc
from harness.cluster import KeywayNode, add_member, free_port, wait_until
from harness.launcher import Launched
from harness.relay import Relay
from harness.versions import run_ctl

pytestmark = pytest.mark.usefixtures("keyway_only")


@pytest.fixture
def sockets():
    """A folder with a short path, because the path of a socket may have only 107 bytes."""
    with tempfile.TemporaryDirectory() as folder:
        yield pathlib.Path(folder)


def use_sockets(monkeypatch, make_url):
    monkeypatch.setattr(KeywayNode, "peer_url", property(make_url))


@pytest.mark.parametrize("transport", ["tcp", "grpc"])
@pytest.mark.parametrize("scheme", ["unix", "unixs"])
def test_members_on_relative_sockets_form_a_cluster_and_add_one(
    make_cluster, monkeypatch, sockets, scheme, transport
):
    use_sockets(monkeypatch, lambda node: f"{scheme}://{node.peer_host}:{node.peer_port}")
    cluster = make_cluster(2, start=False, transport=transport, tls="1" if scheme == "unixs" else "0")
    for node in cluster:
        node.wrapper = ["env", f"--chdir={sockets}"]
    cluster.start()
    cluster.one.client.put(b"k", b"v")
    learner = add_member(cluster, "c")
    learner.wrapper = cluster.one.wrapper
    learner.start()
    request = rpc.RangeRequest(key=b"k", serializable=True)
    wait_until("the learner has the key", lambda: learner.client.KV.Range(request).kvs)
    assert len(list(sockets.iterdir())) == 3


@pytest.mark.parametrize("transport", ["tcp", "grpc"])
def test_a_certificate_must_fit_the_name_of_the_socket(make_cluster, monkeypatch, sockets, transport):
    use_sockets(monkeypatch, lambda node: f"unixs://{sockets}/other.invalid:{node.peer_port}")
    a, b = make_cluster(2, start=False, transport=transport, tls="1")
    a.launch()
    b.launch()
    wait_until(
        "the refusal",
        lambda: any("peer_unreachable" in line and "mismatch" in line for line in a.log().splitlines()),
    )
    assert "peer_connected" not in a.log() + b.log()


@pytest.mark.slow
@pytest.mark.parametrize("transport", ["tcp", "grpc"])
def test_a_handshake_may_take_longer_than_connect_timeout(make_cluster, monkeypatch, sockets, transport):
    use_sockets(monkeypatch, lambda node: f"unixs://{node.peer_host}:{node.peer_port}")
    a, b = make_cluster(2, start=False, transport=transport, tls="1")
    for node in (a, b):
        (sockets / node.name).mkdir()
        node.wrapper = ["env", f"--chdir={sockets / node.name}"]
    with contextlib.closing(Relay(round_trip_s=1.1)) as relay:
        name = b.peer_url.removeprefix("unixs://")
        relay.add_route(sockets / a.name / name, sockets / b.name / name)
        b.launch()
        a.launch()
        wait_until("the connection", lambda: "peer_connected" in a.log())


def test_etcds_flags_generate_certificates_for_sockets(sockets):
    peers = {"a": "unixs://a.invalid:1", "b": f"unixs://{sockets}/b.sock"}
    endpoints = {name: f"127.0.0.1:{free_port()}" for name in peers}
    members = [
        Launched(
            sockets / f"{name}.log",
            [
                f"--name={name}",
                "--peer-auto-tls",
                "--initial-cluster=" + ",".join(map("=".join, peers.items())),
                f"--listen-peer-urls={url}",
                f"--initial-advertise-peer-urls={url}",
                f"--listen-client-urls=http://{endpoints[name]}",
                f"--advertise-client-urls=http://{endpoints[name]}",
            ],
        )
        for name, url in peers.items()
    ]
    try:
        for member in members:
            member.wait_ready()
        run_ctl(endpoints["a"], "put", "k", "v")
        assert run_ctl(endpoints["b"], "get", "k") == "k\nv\n"
        added = run_ctl(endpoints["a"], "member", "add", "c", "--learner", "--peer-urls=unixs://c.invalid:1")
        assert "c=unixs://c.invalid:1" in added
    finally:
        for member in members:
            member.kill()
