# SPDX-License-Identifier: Apache-2.0
"""Helpers for clusters with [cluster] state = "auto"."""

import shutil
import urllib.error
import urllib.request
from collections.abc import Callable
from typing import Any

from harness.client import rpc
from harness.cluster import wait_settled, wait_until


def make_auto_cluster(make_cluster: Callable[..., Any], size: int, **options: Any) -> Any:
    """Returns a cluster that is not started. Its nodes keep their initial member list when others are added."""
    cluster = make_cluster(size, start=False, **{"of": "keyway", **options})
    for node in cluster:
        node.state = "auto"
        node.initial_members = dict(cluster.nodes)
    return cluster


def add_auto_nodes(cluster: Any, names: str) -> list[Any]:
    """Returns new nodes that list all nodes so far, and each other. They are not started."""
    nodes = [cluster.new_node(name) for name in names]
    for node in nodes:
        node.state = "auto"
        node.initial_members = dict(cluster.nodes)
    return nodes


def lose_disk(node: Any) -> None:
    node.kill()
    shutil.rmtree(node.data_dir)


def probe(node: Any, path: str) -> int:
    """Returns the HTTP status of a GET on the node's client port."""
    files = node.cluster.client_files
    try:
        with urllib.request.urlopen(node.client_url + path, context=files and files.context()) as reply:
            return int(reply.status)
    except urllib.error.HTTPError as error:
        return error.code


def wait_for_log(node: Any, text: str) -> None:
    wait_until(f"{node.name} logs {text!r}", lambda: text in node.log())


def wait_for_voters(*nodes: Any) -> None:
    """Waits until these nodes are settled, and checks that they are ready, are voters, and are the only members."""
    wait_settled(nodes)
    for node in nodes:
        wait_until(f"{node.name} is ready", lambda node=node: probe(node, "/readyz") == 200, interval=0.05)
    members = nodes[0].client.Cluster.MemberList(rpc.MemberListRequest(linearizable=True)).members
    expected = {(node.name, node.client.status().header.member_id, False) for node in nodes}
    assert {(member.name, member.ID, member.isLearner) for member in members} == expected
