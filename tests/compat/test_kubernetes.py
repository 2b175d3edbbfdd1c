# SPDX-License-Identifier: Apache-2.0
"""Keyway below Kubernetes: a control plane that runs on it, and what kubeadm makes of packaging/kubernetes."""

import json
import os
import pathlib
import re
import subprocess
from collections.abc import Callable
from typing import Any

import pytest

from harness import paths, peers
from harness.admin_machine import AdminMachine
from harness.cluster import wait_until
from harness.control_plane import (
    WAIT_S,
    ControlPlane,
    on_keyway_by_itself,  # noqa: F401
)
from harness.manual import read_blocks, read_commands

RECIPE = "docs/start/kubernetes.md#Kubernetes on a cluster of `cluster init`"
ETCD = paths.BUILD / "bin" / "etcd"
INIT_CONFIGURATION = """
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: 10.0.0.1}
"""


def run_workload(plane: ControlPlane, kill_leader: Callable[[], object]) -> None:
    plane.ctl("create", "deployment", "web", "--image=web", "--replicas=20")
    plane.wait_pods(20)
    kill_leader()
    plane.ctl("scale", "deployment", "web", "--replicas=40")
    plane.wait_pods(40)
    pods = plane.ctl("get", "pods", "--chunk-size=7", "-o", "name").split()
    assert len(set(pods)) == 40
    plane.ctl("delete", "deployment", "web")
    plane.wait_pods(0)


def test_a_control_plane_runs_on_it_and_a_member_dies(make_cluster, need, tmp_path):
    programs = need(peers.control_plane)
    cluster = make_cluster(3, tls="1")
    with ControlPlane(programs, cluster, tmp_path) as plane:
        run_workload(plane, lambda: cluster.leader().kill())


def generate_api_server_flags(kubeadm: pathlib.Path, configuration: str, folder: pathlib.Path) -> dict[str, str]:
    """Returns the store's flags in the pod that kubeadm makes of a ClusterConfiguration."""
    folder.mkdir()
    (folder / "kubeadm.yaml").write_text(configuration + "kubernetesVersion: v1.34.0" + INIT_CONFIGURATION)
    subprocess.run(
        [kubeadm, "init", "phase", "control-plane", "apiserver", "--dry-run", "--config", folder / "kubeadm.yaml"],
        check=True, capture_output=True, timeout=60, env={**os.environ, "KUBEADM_INIT_DRYRUN_DIR": str(folder)},
    )  # fmt: skip
    return dict(re.findall(r"(?m)^ +- (--etcd-\w+)=(\S+)$", (folder / "kube-apiserver.yaml").read_text()))


def kill_leader_of(admin: AdminMachine) -> None:
    def find_leader() -> list[Any]:
        statuses = json.loads(admin.run("keywayctl endpoint status -w json").stdout)
        urls = [one["Endpoint"] for one in statuses if one["Status"].get("leader") == one["Status"]["header"]["member_id"]]
        return [node for node in admin.cluster if any(f"127.0.0.{node.number}:" in url for url in urls)]

    wait_until("a leader", find_leader)[0].kill()


def test_a_control_plane_runs_on_a_cluster_of_cluster_init_and_compacts(
    make_cluster: Any, need: Any, tmp_path: pathlib.Path
) -> None:
    """It follows the manual. Unlike the newest API server, this release also asks for previous values in its watches."""
    programs = need(peers.kubernetes)
    admin = AdminMachine(tmp_path, make_cluster(3, start=False, tls="0"))
    *start, check_health = read_commands("docs/start/cluster.md#Steps")
    for command in start:
        admin.check(command)
    wait_until("the cluster is healthy", lambda: admin.run(check_health).returncode == 0)

    def localize(text: str) -> str:
        text = admin.localize(text).replace(":2379", f":{admin.client_port}")
        return text.replace("/etc/kubernetes/pki", str(tmp_path / "pki"))

    *setup, check_compaction = read_commands(RECIPE)
    for command in setup:
        admin.check(localize(command))
    flags = dict(line.split("=", 1) for line in localize(read_blocks(RECIPE, "text")[0]).split())
    configuration = localize(read_blocks(RECIPE, "yaml")[0])
    assert generate_api_server_flags(programs / "kubeadm", configuration, tmp_path / "kubeadm") == flags

    with ControlPlane(programs, flags | {"--etcd-compaction-interval": "5s"}, tmp_path) as plane:
        wait_until("a compaction", lambda: admin.run(check_compaction).stdout.strip().strip("0").isdigit(), WAIT_S, 1)
        wait_until("old revisions are gone", lambda: "compacted" in admin.run("keywayctl get any --rev=1").stdout)
        run_workload(plane, lambda: kill_leader_of(admin))
    log = (tmp_path / "kube-apiserver.log").read_text()
    assert re.findall(r"(?i).*permission ?denied.*", log) == []


def test_the_pod_that_kubeadm_makes_is_understood(need, tmp_path):
    kubeadm = need(peers.kubernetes) / "kubeadm"
    folder = paths.ROOT / "packaging" / "kubernetes"
    text = (folder / "kubeadm.yaml").read_text()
    # What it would ask the network for.
    text = text.replace("kind: ClusterConfiguration", "kind: ClusterConfiguration\nkubernetesVersion: v1.34.0")
    (tmp_path / "kubeadm.yaml").write_text(text + INIT_CONFIGURATION)

    subprocess.run(
        [kubeadm, "init", "phase", "etcd", "local", "--dry-run", "--config", tmp_path / "kubeadm.yaml"],
        check=True, capture_output=True, timeout=60, env={**os.environ, "KUBEADM_INIT_DRYRUN_DIR": str(tmp_path)},
    )  # fmt: skip

    pod = (tmp_path / "etcd.yaml").read_text()
    tag = re.search(r"image: registry\.example\.com/keyway/etcd:(\S+)", pod)[1]
    assert re.fullmatch(r"\d+\.\d+\.\d+", tag), "`kubeadm upgrade` refuses it"
    flags = re.findall(r"^ +- (--\S+)$", pod, re.MULTILINE)
    assert "--data-dir=/var/lib/keyway" in flags
    printed = subprocess.run([ETCD, "--print-config", *flags], capture_output=True, text=True, cwd=tmp_path)
    assert printed.returncode == 0, printed.stderr
    assert 'data_dir = "/var/lib/keyway"' in printed.stdout


def run_kubeadm(need):
    image = paths.BUILD / "package" / "keyway-image.tar"
    subprocess.run([paths.ROOT / "tests" / "compat" / "kubeadm.sh", need(peers.kubernetes), image], check=True)


needs_kubeadm = pytest.mark.skipif(
    not os.environ.get("KEYWAY_KUBEADM"), reason="KEYWAY_KUBEADM=1 runs it, as root, after `make package`"
)


@needs_kubeadm
@pytest.mark.parametrize("static_pod", ["", "1"], ids=["generated", "hand-written"])
@pytest.mark.disk
def test_kubeadm_makes_a_control_plane_of_three_nodes(need, monkeypatch, static_pod):
    monkeypatch.setenv("KEYWAY_STATIC_POD", static_pod)
    run_kubeadm(need)


@needs_kubeadm
@pytest.mark.disk
def test_a_kubeadm_cluster_goes_from_etcd_to_keyway_and_back(need, monkeypatch, tmp_path):
    programs = {
        "etcd/etcd": need(peers.etcd_3_6),
        "etcd/etcdutl": need(peers.etcdutl_3_6),
        "keyway/etcd": ETCD,
        "keyway/etcdutl": paths.KEYWAYCTL,
    }
    for name, program in programs.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).symlink_to(program)
    monkeypatch.setenv("KEYWAY_ADOPTION_PROGRAMS", str(tmp_path))
    run_kubeadm(need)
