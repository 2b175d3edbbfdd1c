# SPDX-License-Identifier: Apache-2.0
"""Older clients name the server in ways that are no host and port, and etcd answers them."""

import subprocess
import tempfile
from pathlib import Path

import pytest

from harness import peers, pki


def go_client(need):
    return [need(peers.old_go_client)]


def etcdctl(need):
    return [need(peers.debian_etcdctl), "--dial-timeout=60s", "--command-timeout=60s", "put", "old", "client", "--endpoints"]


@pytest.fixture
def socket():
    """A path of few letters wherever the project lies: a socket's name holds 107 bytes."""
    with tempfile.TemporaryDirectory(prefix="keyway-") as directory:
        yield Path(directory) / "client.sock"


@pytest.mark.parametrize("scheme", ["http", "unix"])
@pytest.mark.parametrize("client", [go_client, etcdctl], ids=["go-3.5.0", "etcdctl-3.4"])
def test_authority_of_an_old_client_is_accepted(
    make_cluster, kind, need, client, scheme, socket
):
    if kind == "etcd" and scheme == "unix":
        pytest.skip("etcd's address of a socket is another one")
    if pki.is_on():
        pytest.skip("about what stands in a header; the same with TLS")
    command = client(need)
    cluster = make_cluster(1, start=False)
    node = cluster.one
    node.more_client_urls = [f"unix://{socket}"]
    node.start()
    endpoint = f"http://{node.endpoint}" if scheme == "http" else f"unix://{socket}"

    done = subprocess.run([*command, endpoint], capture_output=True, text=True, timeout=150)

    assert (done.returncode, done.stdout.strip().lower()) == (0, "ok"), done.stdout + done.stderr
