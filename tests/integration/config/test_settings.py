# SPDX-License-Identifier: Apache-2.0
"""A configuration that does not fit the data directory: the start says what differs and what to do."""

import os
import subprocess

import pytest

from harness import paths
from harness.cluster import free_port, wait_settled, wait_until

pytestmark = pytest.mark.usefixtures("keyway_only")


def last_words(node):
    assert node.wait_exit() != 0
    return node.log().splitlines()[-1]


def test_settings_corrected_after_the_first_start_are_not_ignored(make_cluster):
    cluster = make_cluster(3, start=False)
    first = cluster.nodes["a"]
    right, cluster.token = cluster.token, "mistyped"
    first.launch()
    wait_until("the directory is there", lambda: "cluster_bootstrapped" in first.log())
    first.stop()
    cluster.token = right

    cluster.start()

    assert "unused_bootstrap_discarded" in first.log()
    assert len({node.client.put(b"k", b"1").header.cluster_id for node in cluster}) == 1


def test_a_cluster_founded_by_mistake_is_not_joined_with(make_cluster):
    cluster = make_cluster(3, start=False)
    a, b = cluster.nodes["a"], cluster.nodes["b"]
    a.launch()
    wait_until("the directory is there", lambda: "cluster_bootstrapped" in a.log())
    a.stop()
    a.state = "existing"

    a.launch()

    wait_until("it gives up that cluster", lambda: "unused_bootstrap_discarded" in a.log())
    for node in (b, cluster.nodes["c"]):
        node.launch()
    wait_settled(cluster)
    assert "joined_cluster" in a.log()


def test_the_data_of_an_etcd_is_not_taken_for_an_empty_directory(make_cluster):
    node = make_cluster(1, start=False).one
    store = node.data_dir / "member" / "snap" / "db"
    store.parent.mkdir(parents=True)
    store.touch()

    node.launch()

    assert "holds the data of an etcd" in last_words(node)


def test_directories_of_two_members_exchanged(make_cluster):
    cluster = make_cluster(3)
    a, b = cluster.nodes["a"], cluster.nodes["b"]
    a.stop(), b.stop()
    a.data_dir, b.data_dir = b.data_dir, a.data_dir

    a.launch()

    assert 'belongs to member \\"b\\"' in last_words(a)


def test_a_node_that_was_alone_does_not_serve_as_one_of_three(make_cluster):
    a = make_cluster(3, start=False).nodes["a"]
    a.name, a.initial_members = "default", {"default": a}
    a.start()
    a.stop()
    a.name, a.initial_members = "a", None

    a.launch()

    assert "belongs to a single-member cluster of" in last_words(a)
    assert "empty its data directory" in last_words(a)


def test_peer_url_that_only_the_configuration_has(make_cluster):
    node = make_cluster(1).one
    node.stop()
    node.peer_port = free_port()

    node.start()

    node.wait_for_log("peer_urls_differ")
    assert "keywayctl member update" in node.log()


def test_a_check_by_root_finds_what_the_service_cannot_read(make_cluster):
    if os.geteuid() != 0:
        pytest.skip("only root can act as somebody else")
    node = make_cluster(1, start=False, tls=True).one
    node.directory.mkdir(parents=True, exist_ok=True)
    node.config_path.write_text(node.config())
    node.write_certificates()
    node.data_dir.mkdir(exist_ok=True)
    os.chown(node.data_dir, 65534, 65534)
    key = node.tls_dir / "server-key.pem"
    key.chmod(0o600)
    command = [paths.KEYWAYD, "--config", node.config_path, "--check-config"]

    done = subprocess.run(command, capture_output=True, text=True)

    assert done.returncode == 2, done.stderr
    assert f'"{key}": Permission denied: let user 65534 read it' in done.stderr, done.stderr
