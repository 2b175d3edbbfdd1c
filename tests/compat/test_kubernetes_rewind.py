# SPDX-License-Identifier: Apache-2.0
"""A deleted Kubernetes namespace comes back from the continuous backup, by the recipe in the manual."""

import json

import pytest

from harness import peers
from harness.cluster import wait_until
from harness.control_plane import (
    ControlPlane,
    on_keyway_by_itself,  # noqa: F401
)
from harness.ctl import run_ctl
from harness.rewind import compact_after_backup, make_backup_section, read_clock


def create(plane, path, kind, name, version="v1", owner=None, **fields):
    """Creates an object in the namespace shop, and returns a reference that makes it an owner."""
    metadata = {"name": name, "namespace": "shop", "ownerReferences": [owner] if owner else []}
    path.write_text(json.dumps({"apiVersion": version, "kind": kind, "metadata": metadata, **fields}))
    uid = plane.ctl("create", "-f", path, "-o=jsonpath={.metadata.uid}")
    return {"apiVersion": version, "kind": kind, "name": name, "uid": uid}


def create_owned_claim(plane, path):
    """The owner's key sorts after the claim's, and more than one transaction of a rewind lies between them."""
    owner = create(plane, path, "ServiceAccount", "database")
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    create(plane, path, "PersistentVolumeClaim", "data", owner=owner, spec=spec)
    secrets = [
        {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": f"s{n}", "ownerReferences": [owner]}}
        for n in range(120)
    ]
    path.write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": secrets}))
    plane.ctl("-n", "shop", "create", "-f", path)


def wait_for_garbage_collector(plane):
    """Waits until the collector has deleted an object whose owner never existed."""
    owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "none", "uid": "none"}
    create(plane, plane.folder / "orphan.json", "ConfigMap", "orphan", owner=owner)
    wait_until("the orphan is deleted", lambda: "orphan" not in plane.ctl("-n", "shop", "get", "cm"), 300, 1)


@pytest.mark.slow
def test_the_recipe_brings_a_namespace_back_after_compaction(make_cluster, need, tmp_path):
    backups = tmp_path / "backups"
    cluster = make_cluster(1, tls="1", observers=make_backup_section(backups))
    node = cluster.one
    with ControlPlane(need(peers.control_plane), cluster, tmp_path) as plane:

        def list_objects():
            kinds = "configmaps,secrets,deployments,replicasets,pods,serviceaccounts,persistentvolumeclaims"
            objects = plane.ctl(
                "-n", "shop", "get", kinds, "-o=custom-columns=:.metadata.name,:.metadata.uid"
            )
            return objects.split()

        for namespace in ("shop", "other"):
            plane.ctl("create", "namespace", namespace)
            plane.ctl("-n", namespace, "create", "configmap", "prices", "--from-literal=tea=3")
        plane.ctl("-n", "shop", "create", "secret", "generic", "login", "--from-literal=password=secret")
        plane.ctl("-n", "shop", "create", "deployment", "web", "--image=web", "--replicas=2")
        create_owned_claim(plane, tmp_path / "objects.json")
        wait_until(
            "two pods", lambda: len(plane.ctl("-n", "shop", "get", "pods", "-o=name").split()) == 2, 300, 1
        )
        wait_until("the published CA", lambda: "kube-root-ca.crt" in list_objects(), 300, 1)
        objects, time = list_objects(), read_clock()

        plane.ctl("delete", "namespace", "shop")
        plane.ctl("-n", "other", "delete", "configmap", "prices")
        assert list_objects() == []
        compact_after_backup(node)
        assert "has been compacted" in run_ctl(node, "get", "/registry/", "--time", time, code=1).stderr

        plane.stop_controllers()
        rewind = ("rewind", "/registry/", "--time", time, "--kubernetes-namespace=shop", "--from", backups)
        run_ctl(node, *rewind, "--yes")
        plane.start_controllers("--leader-elect=false")  # The lease of the killed process would last 15 s.
        wait_for_garbage_collector(plane)
        assert "0 to create" in run_ctl(node, *rewind, "--missing-only", "--dry-run").stdout

        wait_until("kubectl lists the same objects", lambda: list_objects() == objects, 300, 1)
        wait_until(
            "two pods", lambda: len(plane.ctl("-n", "shop", "get", "pods", "-o=name").split()) == 2, 300, 1
        )
        assert plane.ctl("get", "namespace", "shop", "-o=jsonpath={.status.phase}") == "Active"
        assert plane.ctl("-n", "shop", "get", "configmap", "prices", "-o=jsonpath={.data.tea}") == "3"
        assert "prices" not in plane.ctl("-n", "other", "get", "configmaps")
