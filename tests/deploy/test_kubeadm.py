# SPDX-License-Identifier: Apache-2.0
"""packaging/kubernetes against a real kubeadm. compat/kubeadm.sh upgrades and resets whole nodes, on request."""

import os
import shutil
import subprocess

import yaml

from harness import paths, peers

FOLDER = paths.ROOT / "packaging/kubernetes"
INIT_CONFIGURATION = {
    "apiVersion": "kubeadm.k8s.io/v1beta4",
    "kind": "InitConfiguration",
    "localAPIEndpoint": {"advertiseAddress": "10.0.0.1"},
    "nodeRegistration": {"name": "control-plane", "criSocket": "unix:///nonexistent"},
}


def describe(pod):
    container = pod["spec"]["containers"][0]
    flags = dict(word.split("=", 1) for word in container["command"][1:])
    volumes = {volume["name"]: volume["hostPath"]["path"] for volume in pod["spec"]["volumes"]}
    kept = ("--name", "--data-dir", "--quota-backend-bytes", "--auto-compaction-retention")
    return container["image"], volumes["etcd-data"], {flag: flags[flag] for flag in kept}


def test_an_upgrade_replaces_the_static_pod_by_one_with_the_same_image_and_data(need, tmp_path):
    """`kubeadm upgrade` writes its manifest with the same function as this phase."""
    cluster = yaml.safe_load((FOLDER / "kubeadm.yaml").read_text()) | {"kubernetesVersion": "v1.34.0"}
    (tmp_path / "kubeadm.yaml").write_text(yaml.safe_dump_all([cluster, INIT_CONFIGURATION]))
    command = [need(peers.kubernetes) / "kubeadm", "init", "phase", "etcd", "local", "--dry-run"]
    environment = {**os.environ, "KUBEADM_INIT_DRYRUN_DIR": str(tmp_path)}

    subprocess.run([*command, "--config", tmp_path / "kubeadm.yaml"], check=True, env=environment)

    generated, shipped = (yaml.safe_load((folder / "etcd.yaml").read_text()) for folder in (tmp_path, FOLDER))
    assert describe(generated) == describe(shipped)


def test_a_reset_without_an_api_server_deletes_the_data_of_the_static_pod(need, make_root):
    root = make_root()
    shutil.copy(FOLDER / "etcd.yaml", root.folder)
    root.run("install", "-D", "/run/test/etcd.yaml", "/etc/kubernetes/manifests/etcd.yaml")
    root.run("rm", "-f", "/etc/kubernetes/admin.conf")
    root.run("install", "-D", "/dev/null", "/var/lib/keyway/storage/data.mdb")
    shutil.copy(need(peers.kubernetes) / "kubeadm", root.folder)

    root.run("/run/test/kubeadm", "reset", "phase", "remove-etcd-member")

    assert root.run("find", "/var/lib/keyway", "-mindepth", "1") == ""
