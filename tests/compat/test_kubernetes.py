# SPDX-License-Identifier: Apache-2.0
"""Keyway below Kubernetes: a control plane that runs on it, and what kubeadm makes of packaging/kubernetes."""

import os
import re
import subprocess

import pytest

from harness import paths, peers
from harness.control_plane import (
    ControlPlane,
    on_keyway_by_itself,  # noqa: F401
)

ETCD = paths.BUILD / "bin" / "etcd"
INIT_CONFIGURATION = """
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: 10.0.0.1}
"""


@pytest.mark.parametrize("release", [peers.control_plane, peers.kubernetes], ids=["newest", "with-prev-kv"])
def test_a_control_plane_runs_on_it_and_a_member_dies(make_cluster, need, tmp_path, release):
    programs = need(release)
    cluster = make_cluster(3, tls="1")
    with ControlPlane(programs, cluster, tmp_path) as plane:
        plane.ctl("create", "deployment", "web", "--image=web", "--replicas=20")
        plane.wait_pods(20)
        cluster.leader().kill()
        plane.ctl("scale", "deployment", "web", "--replicas=40")
        plane.wait_pods(40)
        pods = plane.ctl("get", "pods", "--chunk-size=7", "-o", "name").split()
        assert len(set(pods)) == 40
        plane.ctl("delete", "deployment", "web")
        plane.wait_pods(0)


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
