# SPDX-License-Identifier: Apache-2.0
"""Every client does its tour against Keyway and etcd; the transcripts must be the same."""

import difflib
import os
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import paths, peers, pki
from harness.client import rpc
from harness.peers import environment_of_clients

HERE = paths.ROOT / "tests" / "compat"
TOUR_SECONDS_MAX = 600


def etcdctl_37(need):
    return [sys.executable, HERE / "tour_etcdctl.py", need(peers.etcdctl)]


def etcdctl_debian(need):
    return [sys.executable, HERE / "tour_etcdctl.py", need(peers.debian_etcdctl)]


def go_client(need):
    return [need(peers.go_tour)]


def python_grpc(need):
    return [sys.executable, HERE / "tour_grpc.py"]


def python_etcd3(need):
    return [sys.executable, HERE / "tour_etcd3.py"]


def node_etcd3(need):
    binary, directory = need(peers.node)
    return [binary, directory / "tour.js"]


def java_jetcd(need):
    return need(peers.java)


def rust_client(need):
    return [need(peers.rust_tour)]


TOURS = [etcdctl_37, etcdctl_debian, go_client, python_grpc, python_etcd3, node_etcd3]
TOURS += [java_jetcd, rust_client]


def clusters_with_users(tour, tls):
    """The clusters on which root does the tour, who is answered as anybody is where there are no users."""
    if tour in (java_jetcd, rust_client):  # They also have a part for users who may less.
        return ["etcd", "one", "three"]
    # PyPI's etcd3 sends a password's token over TLS only.
    return [] if tour is python_grpc or (tour is python_etcd3 and not tls) else ["three"]


def enable_users(node):
    """From now on who asks must be a user. Returns what tells the clients to be root."""
    auth, password = node.client.Auth, "of root"
    auth.UserAdd(rpc.AuthUserAddRequest(name="root", password=password))
    auth.UserGrantRole(rpc.AuthUserGrantRoleRequest(user="root", role="root"))
    auth.AuthEnable(rpc.AuthEnableRequest())
    return {"KEYWAY_TEST_USER": "root", "KEYWAY_TEST_PASSWORD": password, "ETCDCTL_USER": f"root:{password}"}


def take_tour(command, cluster, log, as_user=False):
    """Returns the transcript. On three nodes the client talks to a follower, which must forward."""
    node = cluster.one if len(cluster.nodes) == 1 else cluster.followers()[0]
    environment = environment_of_clients(cluster)
    if as_user:
        environment |= enable_users(node)
    done = subprocess.run(
        [*map(str, command), node.endpoint],
        capture_output=True,
        text=True,
        errors="backslashreplace",
        timeout=TOUR_SECONDS_MAX,
        env=environment,
    )
    log.write_text(done.stdout + done.stderr, errors="backslashreplace")
    if done.returncode != 0:
        return done.stdout + f"\nthe tour ended with {done.returncode}: {done.stderr}"
    return done.stdout


def compare(command, clusters, kind, with_users=(), clean=lambda text: text):
    """Takes the tour on all of them; fails if one differs from that named etcd. Root does it on those `with_users`.
    `command` may be one for each. `clean` takes away what may differ.
    """
    commands = command if isinstance(command, dict) else dict.fromkeys(clusters, command)
    for cluster in clusters.values():
        cluster.start()

    with ThreadPoolExecutor() as pool:
        running = {
            name: pool.submit(
                take_tour, commands[name], cluster, cluster.log_directory / "transcript.txt", name in with_users
            )
            for name, cluster in clusters.items()
        }
        transcripts = {name: clean(tour.result()) for name, tour in running.items()}

    expected = transcripts["etcd"].splitlines(keepends=True)
    assert len(expected) > 20, f"the tour on etcd failed: {transcripts['etcd']}"
    assert "the tour ended with" not in transcripts["etcd"], transcripts["etcd"][-3000:]
    differences = ""
    for name in clusters.keys() - {"etcd"}:
        differences += "".join(
            difflib.unified_diff(
                expected,
                transcripts[name].splitlines(keepends=True),
                fromfile="etcd",
                tofile=f"{kind}, {name} node{'s' if name == 'three' else ''}",
                n=1,
            )
        )
    if differences:
        pytest.fail(f"answers differ:\n{differences}", pytrace=False)


def take_tours(tour, kind, make_cluster, need, label, tls):
    command = tour(need)
    need(peers.etcd)
    options = {"start": False, "tls": "1" if tls else "0"}
    clusters = {
        "etcd": make_cluster(1, name=f"{label}-etcd", of="etcd", **options),
        "one": make_cluster(1, name=f"{label}-one", **options),
        "three": make_cluster(3, name=f"{label}-three", **options),
    }
    compare(command, clusters, kind, clusters_with_users(tour, tls))


@pytest.mark.parametrize("tour", TOURS, ids=lambda tour: tour.__name__)
def test_tour_is_the_same_as_on_etcd(tour, kind, make_cluster, need, label):
    take_tours(tour, kind, make_cluster, need, label, tls=pki.is_on())


@pytest.mark.skipif(pki.is_on(), reason="this run does all tours over TLS")
def test_etcd3_of_pypi_logs_in_over_tls(kind, make_cluster, need, label):
    take_tours(python_etcd3, kind, make_cluster, need, label, tls=True)


# KEYWAY_ETCDCTL=all does each version with and without TLS and users.
COMMANDS = [(peers.etcdctl, True, True), (peers.debian_etcdctl, False, False)]
if os.environ.get("KEYWAY_ETCDCTL") == "all":
    versions = (peers.etcdctl, peers.debian_etcdctl)
    COMMANDS = [(version, tls, users) for version in versions for tls in (False, True) for users in (False, True)]


@pytest.mark.parametrize(("version", "tls", "users"), COMMANDS)
def test_each_command_of_etcdctl_is_answered_as_by_etcd(version, tls, users, kind, make_cluster, need, label):
    command = [sys.executable, HERE / "tour_commands.py", *(["--users"] if users else []), need(version)]
    need(peers.etcd)
    options = {"start": False, "tls": "1" if tls else "0"}
    clusters = {
        "etcd": make_cluster(1, name=f"{label}-etcd", of="etcd", **options),
        "one": make_cluster(1, name=f"{label}-one", **options),
    }
    compare(command, clusters, kind)


def without_what_may_differ(text):
    """etcdctl logs in JSON, both have a version of their own, and keywayctl counts keys for any format."""
    text = "".join(line for line in text.splitlines(keepends=True) if '"level"' not in line)
    text = re.sub(r"(?m)^\$ get .*--count-only.*\n(?:  .*\n)*", "", text.replace("keywayctl", "etcdctl"))
    text = re.sub(r"(?m)^(   API version: .*\n)(?:   .*\n)*", r"\1", text)  # keywayctl adds its commit and formats.
    return re.sub(r"(?m)^(   etcdctl version: ).*", r"\1<version>", text)


@pytest.mark.parametrize(
    "tour",
    ["tour_etcdctl.py", "tour_commands.py --without-snapshot", "tour_commands.py --without-snapshot --users"],
)
def test_keywayctl_says_what_etcdctl_says(tour, kind, make_cluster, need, label):
    """To two clusters of Keyway. Where it says something else, docs/compatibility.md has the reason."""
    if not paths.KEYWAYCTL.exists():
        pytest.skip("keywayctl is not built")
    script, *options = tour.split()
    tools = {"etcd": need(peers.etcdctl), "one": paths.KEYWAYCTL}
    commands = {name: [sys.executable, HERE / script, *options, tool] for name, tool in tools.items()}
    clusters = {name: make_cluster(1, name=f"{label}-{name}", start=False) for name in tools}
    compare(commands, clusters, kind, clean=without_what_may_differ)
