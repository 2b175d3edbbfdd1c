# SPDX-License-Identifier: Apache-2.0
"""The option `compression` of transport-tcp, in clusters of real processes."""

import re
import urllib.request
from collections.abc import Callable
from typing import Any

import pytest

from harness.client import rpc
from harness.cluster import Cluster, KeywayNode, add_member, outrun, wait_until
from harness.ctl import ctl_at
from harness.releases import build_latest_release

pytestmark = pytest.mark.slow

ZSTD = ['compression = "zstd"']
VALUE = b'"f:status":{},' * 20_000


def read_sent_bytes(sender: KeywayNode, receiver_id: int) -> tuple[float, float]:
    """Returns the bytes for the receiver before and after compression."""
    files = sender.cluster.client_files
    with urllib.request.urlopen(f"{sender.client_url}/metrics", context=files and files.context()) as reply:
        samples = dict(re.findall(rf'^(\w+){{To="{receiver_id:x}"}} (\S+)', reply.read().decode(), re.M))
    before, after = "keyway_peer_sent_uncompressed_bytes_total", "etcd_network_peer_sent_bytes_total"
    return float(samples[before]), float(samples[after])


def wait_for_compression(sender: KeywayNode, receiver: KeywayNode, is_on: bool) -> None:
    """Writes through `sender`. The value passes to `receiver` if either of the two leads."""
    cluster = sender.cluster
    receiver_id = cluster.member_id(receiver)

    def has_expected_ratio() -> bool:
        if cluster.leader() not in (sender, receiver):
            cluster.leader().client.Maintenance.MoveLeader(
                rpc.MoveLeaderRequest(targetID=receiver_id), timeout=10
            )
        start = read_sent_bytes(sender, receiver_id)
        sender.client.put(b"key", VALUE)
        before, after = (
            end - begin for begin, end in zip(start, read_sent_bytes(sender, receiver_id), strict=True)
        )
        return before >= len(VALUE) and (after < before / 10 if is_on else after == before)

    wait_until(f"compression from {sender.name} to {receiver.name} is {is_on}", has_expected_ratio)


def test_a_reload_and_a_setting_switch_compression_and_snapshots_shrink(
    make_cluster: Callable[..., Cluster],
) -> None:
    cluster = make_cluster(2, of="keyway", transport="tcp", tls="1", snapshot_entries=10)
    a, b = cluster
    tls = cluster.client_files.ctl_arguments()
    a.transport_options = ZSTD
    a.config_path.write_text(a.config())
    ctl_at(a, *tls, "reload")
    wait_for_compression(a, b, is_on=True)
    wait_for_compression(b, a, is_on=False)

    ctl_at(a, *tls, "settings", "set", "transport.compression", "none")
    wait_for_compression(a, b, is_on=False)
    ctl_at(a, *tls, "settings", "set", "transport.compression", "zstd")
    wait_for_compression(b, a, is_on=True)
    assert "peer_replaced" not in a.log() + b.log()

    for number in range(20):
        wait_until("a write", lambda number=number: a.client.put(b"%d" % number, VALUE))
    outrun(a, b)
    c = add_member(cluster, "c").launch()
    wait_until("c has the data", lambda: c.client.get(b"19", serializable=True).kvs)
    assert c.client.get(b"19", serializable=True).kvs[0].value == VALUE
    assert "snapshot_install_started" in c.log()
    for node in (a, b):
        node.wait_for_log(f"peer_connected peer={c.member_id:x}")
    before, after = map(sum, zip(*(read_sent_bytes(node, c.member_id) for node in (a, b)), strict=True))
    assert before > 20 * len(VALUE) and after < before / 2


def test_compression_works_in_both_directions_with_the_latest_release(
    make_cluster: Callable[..., Cluster], need: Callable[..., Any]
) -> None:
    program = need(build_latest_release) / "bin" / "keywayd"
    cluster = make_cluster(
        2, of="keyway", start=False, storage="lmdb", transport="tcp", transport_options=ZSTD
    )
    new, old = cluster
    old.program = program
    cluster.start()

    wait_for_compression(new, old, is_on=True)
    wait_for_compression(old, new, is_on=True)

    cluster.hashes_agree()
