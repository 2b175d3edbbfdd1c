# SPDX-License-Identifier: Apache-2.0
"""[cluster] state = "auto", safe stops and initial authentication, with real processes."""

import os
import subprocess
import urllib.error
import urllib.request

import pytest

from harness import paths
from harness.auto import add_auto_nodes, lose_disk, make_auto_cluster, probe, wait_for_log, wait_for_voters
from harness.client import grpc, rpc
from harness.cluster import add_member, free_port, wait_until
from harness.doctor import wait_for_doctor
from harness.versions import run_ctl


def assert_has_value(*nodes):
    for node in nodes:
        assert node.client.get(b"key").kvs[0].value == b"value"


@pytest.mark.parametrize(
    "options",
    [
        pytest.param({"tls": "1", "transport": "tcp"}, id="tcp-tls"),
        pytest.param({"tls": "1", "transport": "grpc"}, id="grpc-tls", marks=pytest.mark.slow),
        pytest.param({"of": "drop-in"}, id="etcd-flags", marks=pytest.mark.slow),
    ],
)
@pytest.mark.slow
def test_cluster_bootstraps_and_replaces_its_leader_after_a_disk_loss(make_cluster, options):
    cluster = make_auto_cluster(make_cluster, 3, **options)
    if cluster.pki is not None:
        cluster.token = "keyway-cluster"  # The certificates alone authenticate the peers.
    cluster.start()
    cluster.one.client.put(b"key", b"value")
    leader = cluster.leader()
    old_id = cluster.member_id(leader)

    lose_disk(leader)
    leader.launch()

    wait_for_voters(*cluster)
    assert cluster.member_id(leader) != old_id
    assert_has_value(leader)


@pytest.mark.slow
def test_nodes_wait_for_a_silent_member_and_say_so(make_cluster):
    a, b, c = make_auto_cluster(make_cluster, 3)
    a.launch()
    b.launch()
    wait_for_log(a, f"no response from c ({c.peer_url})")
    assert "cluster_bootstrapped" not in a.log() + b.log()
    assert [probe(a, path) for path in ("/keyway/alive", "/readyz", "/keyway/safe-to-stop")] == [
        200,
        503,
        200,
    ]
    c.start()
    wait_for_voters(a, b, c)


@pytest.mark.slow
def test_lost_majority_waits_until_the_survivor_is_recovered(make_cluster):
    a, b, c = make_auto_cluster(make_cluster, 3).start()
    a.client.put(b"key", b"value")
    assert_has_value(a)
    for node in (b, c):
        lose_disk(node)
    for node in (b, c):
        node.launch()
    wait_for_log(b, "the cluster has no leader")
    assert b.log().count("cluster_bootstrapped") == 1

    assert a.stop() == 0
    run_ctl(a.endpoint, "member", "recover", "--config", a.config_path, "--yes")
    a.launch()
    wait_for_voters(a, b, c)
    assert_has_value(b, c)


@pytest.mark.slow
@pytest.mark.parametrize("size", [1, 3])
def test_cluster_grows_shrinks_and_grows_again_with_the_old_volumes(make_cluster, size):
    cluster = make_auto_cluster(make_cluster, size).start()
    kept = list(cluster)
    cluster.one.client.put(b"key", b"value")
    added = add_auto_nodes(cluster, "xy")
    for node in added:
        node.launch()
    wait_for_voters(*cluster)
    cluster.move_leader(added[0])
    added[1].kill()  # It does not learn of its removal.

    keep = "--keep=unknown," + ",".join(node.name for node in kept)
    assert run_ctl(cluster.endpoints, "member", "prune", keep).count("removed from cluster") == 2
    assert "removed from" not in run_ctl(cluster.endpoints, "member", "prune", keep)
    wait_for_voters(*kept)
    wait_for_log(added[0], "removed_member_idle")
    assert [probe(added[0], path) for path in ("/keyway/alive", "/readyz")] == [200, 503]
    assert added[0].stop() == 0

    for node in added:
        node.launch()
    wait_for_voters(*added, *kept)
    assert_has_value(*added)
    for node in added:
        assert sorted(path.name for path in (node.data_dir / "removed-1").iterdir()) == ["log", "storage"]


def test_prune_refuses_to_remove_all_voters(make_cluster):
    node = make_cluster(1, of="keyway").one
    assert "names no voter" in run_ctl(node.endpoint, "member", "prune", "--keep=typo", code=1)
    assert "--keep" in run_ctl(node.endpoint, "member", "prune", code=128)


@pytest.mark.parametrize(
    ("state", "token", "reason"),
    [("new", None, "only if its own [cluster] state"), ("auto", "keyway-cluster", "do not authenticate")],
)
@pytest.mark.slow
def test_node_is_not_admitted_unless_the_cluster_allows_it(make_cluster, state, token, reason):
    cluster = make_auto_cluster(make_cluster, 3, tls="0")
    cluster.token = token or cluster.token
    for node in cluster:
        node.state = state
    a, _, c = cluster.start()
    old_id = cluster.member_id(c)
    lose_disk(c)
    c.state = "auto"
    wait_for_log(c.launch(), reason)
    assert old_id in [member.ID for member in a.client.Cluster.MemberList(rpc.MemberListRequest()).members]


def test_node_takes_the_member_id_that_an_operator_has_added(make_cluster):
    cluster = make_cluster(1, of="keyway")
    node = add_member(cluster, "b", learner=False)
    node.state = "auto"
    node.start()
    assert cluster.member_id(node) == node.member_id


@pytest.mark.slow
def test_sigterm_waits_while_another_voter_is_down(make_cluster):
    cluster = make_auto_cluster(make_cluster, 3, cluster_options=['safe_stop_timeout = "24h"'])
    a, b, c = cluster.start()
    wait_until("a is safe to stop", lambda: probe(a, "/keyway/safe-to-stop") == 200)
    c.kill()
    wait_until("a is needed", lambda: probe(a, "/keyway/safe-to-stop") == 503)

    a.process.terminate()
    wait_for_log(a, "stop_delayed")
    wait_until("a write", lambda: a.client.put(b"key", b"value"))
    c.launch()
    assert a.wait_exit() == 0
    wait_until("a write without a", lambda: b.client.put(b"key", b"value"))

    # Once every voter has been told to stop, none of them waits.
    for node in (b, c):
        node.process.terminate()
    assert [b.wait_exit(), c.wait_exit()] == [0, 0]


@pytest.mark.slow
def test_a_cluster_shuts_down_although_a_voter_has_crashed(make_cluster):
    a, b, c = make_auto_cluster(make_cluster, 3, cluster_options=['safe_stop_timeout = "24h"']).start()
    wait_until("a is safe to stop", lambda: probe(a, "/keyway/safe-to-stop") == 200)
    c.kill()
    wait_until("a is needed", lambda: probe(a, "/keyway/safe-to-stop") == 503)
    a.process.terminate()
    wait_for_log(a, "stop_delayed")
    wait_until("a write", lambda: b.client.put(b"key", b"value"))

    b.process.terminate()

    assert [a.wait_exit(), b.wait_exit()] == [0, 0]


def test_probe_port_answers_while_the_store_loads(make_cluster):
    node = make_auto_cluster(make_cluster, 1, tls="0").one
    stall, _ = node.flush_switches()
    port = free_port()
    config = node.config().replace("[[api]]\n", f'[[api]]\nprobe_listen = ["http://127.0.0.1:{port}"]\n')
    node.config = lambda: config
    node.directory.mkdir(parents=True)
    os.mkfifo(stall)  # Each flush waits until it reads its delay from this pipe.

    def read_readiness():
        try:
            return urllib.request.urlopen(f"http://127.0.0.1:{port}/readyz").read()
        except urllib.error.HTTPError as error:
            return error.read()
        except urllib.error.URLError:
            delays.write(b"0\n")  # Some flushes come before the port opens.
            raise

    with stall.open("r+b", buffering=0) as delays:
        node.launch()
        assert wait_until("the probe port", read_readiness) == b"the node is loading its store\n"
        assert urllib.request.urlopen(f"http://127.0.0.1:{port}/keyway/alive").read() == b"ok\n"
        stall.unlink()
    node.wait_settled()


@pytest.mark.slow
def test_new_cluster_starts_from_a_backup_only_once(make_cluster, label, tmp_path):
    source = make_cluster(1, of="keyway", name=f"{label}-source").one
    source.client.put(b"key", b"value")
    run_ctl(source.endpoint, "snapshot", "save", tmp_path / "backup.db")
    options = [
        f'restore_from = ["{tmp_path / "backup.db"}"]',
        'restore_flags = ["--bump-revision=1000", "--mark-compacted"]',
    ]
    cluster = make_auto_cluster(make_cluster, 3, cluster_options=options).start()
    a, b, _ = cluster
    wait_for_voters(*cluster)
    assert_has_value(*cluster)
    assert b.client.put(b"later", b"1").header.revision > 1000

    lose_disk(a)
    a.launch()
    wait_for_voters(*cluster)
    assert a.client.get(b"later").kvs[0].value == b"1"
    assert a.log().count("restore_started") == 1


@pytest.mark.parametrize("state", ["new", pytest.param("auto", marks=pytest.mark.slow)])
def test_initial_root_password_is_applied_once_and_before_any_client(make_cluster, tmp_path, state):
    (tmp_path / "password").write_text("first secret\n")
    option = f'initial_root_password_file = "{tmp_path / "password"}"'
    cluster = make_auto_cluster(make_cluster, 1 if state == "new" else 3, tls="0", cluster_options=[option])
    for node in cluster:
        node.state = state
        node.launch()
    node = cluster.one

    def is_refused():
        with pytest.raises(grpc.RpcError) as refusal:
            node.client.put(b"key", b"anonymous", timeout=1)
        return "user name is empty" in refusal.value.details()

    wait_until("authentication", is_refused, interval=0.002)
    change = [paths.KEYWAYCTL, f"--endpoints={node.endpoint}", "--user=root:first secret", "user", "passwd"]
    subprocess.run([*change, "root", "--interactive=false"], input=b"second\n", check=True)
    run_ctl(node.endpoint, "--user=root:second", "auth", "disable")
    assert not node.client.get(b"key").kvs
    run_ctl(node.endpoint, "auth", "enable")
    assert node.stop() == 0
    node.launch()
    wait_until("authentication", is_refused)
    run_ctl(node.endpoint, "--user=root:second", "put", "key", "value")


@pytest.mark.parametrize("size", [1, pytest.param(3, marks=pytest.mark.slow)])
def test_initial_root_password_stops_a_start_with_authentication_disabled(make_cluster, tmp_path, size):
    cluster = make_cluster(size, of="keyway", tls="0")
    node = cluster.one
    node.client.put(b"key", b"secret")
    run_ctl(node.endpoint, "user", "add", "root:old")
    assert node.stop() == 0
    (tmp_path / "password").write_text("new")
    node.cluster_options = [f'initial_root_password_file = "{tmp_path / "password"}"']

    def has_exited_without_serving():
        with pytest.raises(grpc.RpcError):
            node.client.get(b"key", serializable=True, timeout=0.2)
        return not node.alive()

    node.launch()
    wait_until("the exit", has_exited_without_serving, interval=0.002)
    assert node.wait_exit() == 1
    assert "has a root user and authentication is disabled" in node.log()

    node.cluster_options = []
    assert node.start().client.get(b"key").count == 1


def test_doctor_reports_that_authentication_was_disabled_under_initial_auth(make_cluster):
    cluster = make_cluster(1, of="keyway", tls="1", cluster_options=["initial_auth = true"])
    cluster.one.client.Auth.AuthDisable(rpc.AuthDisableRequest())

    wait_for_doctor([cluster.one], "would refuse to start again")


def test_initial_auth_without_a_password_uses_certificates(make_cluster):
    cluster = make_cluster(1, of="keyway", start=False, tls="1", cluster_options=["initial_auth = true"])
    node = cluster.one.launch()
    wait_for_log(node, "ready to serve client requests")
    node.client.put(b"key", b"value")  # The harness has the certificate of root.
    other = cluster.pki.client_files("other").ctl_arguments()
    assert "permission denied" in run_ctl(node.client_url, *other, "put", "key", "value", code=1)


@pytest.mark.parametrize(
    ("option", "message"),
    [
        ("initial_auth = true", "root would have no way to log in"),
        ('initial_root_password_file = "/nonexistent"', "initial_root_password_file: /nonexistent"),
        ('initial_root_password_file = "empty"', "the file is empty"),
        ('restore_from = ["backup.db"]', 'needs state = "auto"'),
    ],
)
def test_node_does_not_start_if_an_option_cannot_be_applied(make_cluster, option, message):
    node = make_cluster(1, of="keyway", start=False, tls="0", cluster_options=[option]).one
    node.directory.mkdir(parents=True)
    (node.directory / "empty").write_text("\n")
    assert node.launch().wait_exit() == 2
    assert message in node.log()


def test_environment_overrides_the_file(tmp_path):
    config = tmp_path / "keyway.toml"
    config.write_text('[cluster.members]\na = "http://127.0.0.1:1"\n"b \\"1\\"" = "http://127.0.0.1:2"\n')
    environment = {
        "KEYWAY_NODE_NAME": 'b "1"',
        "KEYWAY_ADVERTISE_CLIENT_URLS": "http://127.0.0.1:3,http://127.0.0.1:4",
        "KEYWAY_CLUSTER_TOKEN": "hidden",
        "KEYWAY_CLUSTER_STATE": "auto",
    }

    def check(**changes):
        command = [paths.KEYWAYD, "--check-config", "--config", config]
        env = {**os.environ, **environment, **changes}
        return subprocess.run(command, env=env, capture_output=True, text=True, check=False)

    printed = check().stdout
    assert 'name = "b \\"1\\""  # environment' in printed
    assert 'advertise_client_urls = ["http://127.0.0.1:3", "http://127.0.0.1:4"]  # environment' in printed
    assert 'token = "***"  # environment' in printed
    assert 'state = "auto"  # environment' in printed
    refused = check(KEYWAY_CLUSTER_STATE="later")
    assert refused.returncode == 2
    assert "environment variable): cluster.state" in refused.stderr
