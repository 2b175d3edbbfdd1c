# SPDX-License-Identifier: Apache-2.0
"""A running Kubernetes control plane outlives a lost majority, the loss of all disks, and a restore by time."""

import json
import pathlib
from typing import Any

import pytest

from harness import peers
from harness.auto import lose_disk, wait_for_log
from harness.cluster import wait_settled, wait_until
from harness.continuous_backup import make_section, wait_until_saved
from harness.control_plane import (
    WAIT_S,
    ControlPlane,
    make_store_flags,
    on_keyway_by_itself,  # noqa: F401
    send_request,
)
from harness.ctl import run_ctl
from harness.online_restore import read_refusal, restore_online
from harness.rewind import read_clock
from harness.sites import TwoSites

pytestmark = pytest.mark.slow

MAPS, PODS = "/api/v1/namespaces/default/configmaps", "/api/v1/namespaces/default/pods"
REPLICA_SETS = "/apis/apps/v1/namespaces/default/replicasets"
POLL_S = 0.2

ConfigMaps = dict[str, tuple[str, dict[str, str]]]  # The UID and the data, by name.


class Workload:
    """ConfigMaps that only the test changes, and a ReplicaSet whose pods the controller manager creates."""

    def __init__(self, plane: ControlPlane) -> None:
        self.port, self.replicas = plane.port, 1
        for name in ("changed", "deleted"):
            self.call("POST", MAPS, {"metadata": {"name": name}, "data": {"state": "good"}})
        labels = {"app": "web"}
        template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "app", "image": "app"}]}}
        spec = {"replicas": self.replicas, "selector": {"matchLabels": labels}, "template": template}
        self.call("POST", REPLICA_SETS, {"metadata": {"name": "web"}, "spec": spec})
        self.wait_for_replicas()

    def call(self, method: str, path: str, body: Any = None) -> Any:
        status, text = send_request(self.port, method, path, body)
        if status >= 300:
            raise ValueError(f"{method} {path}: {status} {text}")
        return json.loads(text)

    def list_maps(self, query: str = "") -> ConfigMaps:
        items = self.call("GET", MAPS + query)["items"]
        return {item["metadata"]["name"]: (item["metadata"]["uid"], item["data"]) for item in items}

    def wait_for_maps(self, wanted: ConfigMaps) -> None:
        """Waits for the watch cache, which answers a list with resourceVersion=0. A consistent list must then agree."""
        wait_until("the watch cache", lambda: self.list_maps("?resourceVersion=0") == wanted, WAIT_S, POLL_S)
        assert wait_until("a consistent list", self.list_maps, WAIT_S, POLL_S) == wanted

    def spoil(self) -> None:
        self.call("POST", MAPS, {"metadata": {"name": "added"}, "data": {"state": "bad"}})
        self.call("PATCH", f"{MAPS}/changed", {"data": {"state": "bad"}})
        self.call("DELETE", f"{MAPS}/deleted")
        self.call("DELETE", f"{REPLICA_SETS}/web")  # Its pods stay, because no garbage collector runs.
        self.wait_for_maps(self.list_maps())

    def wait_for_replicas(self) -> None:
        def has_controller_acted() -> bool:
            seen = self.call("GET", f"{REPLICA_SETS}/web")["status"]["replicas"]
            return bool(seen == len(self.call("GET", PODS)["items"]) == self.replicas)

        wait_until(f"{self.replicas} pods", has_controller_acted, WAIT_S, POLL_S)

    def check_recovered(self, wanted: ConfigMaps) -> ConfigMaps:
        """Checks the objects, and that writes and the controller work again. Returns the new ConfigMaps."""
        self.wait_for_maps(wanted)
        assert self.call("GET", f"{REPLICA_SETS}/web")["spec"]["replicas"] == self.replicas
        self.replicas += 1
        self.call("PATCH", f"{REPLICA_SETS}/web", {"spec": {"replicas": self.replicas}})
        self.wait_for_replicas()
        name, data = f"with-{self.replicas}-replicas", {"state": "good"}
        uid = self.call("POST", MAPS, {"metadata": {"name": name}, "data": data})["metadata"]["uid"]
        self.wait_for_maps(current := wanted | {name: (uid, data)})
        return current


def enable_users(sites: TwoSites) -> dict[str, str]:
    """Returns the store flags of an API server that has its own user."""
    for user in ("root", "kubernetes"):
        run_ctl(sites.east, "user", "add", user, "--no-password")
        run_ctl(sites.east, "user", "grant-role", user, "root")
    run_ctl(sites.east, "auth", "enable")
    own = sites.pki.issue("kubernetes")
    return dict(make_store_flags(sites.east)) | {"--etcd-certfile": own.cert, "--etcd-keyfile": own.key}


def lose_majority(sites: TwoSites, workload: Workload) -> None:
    """The survivor and the standby miss the last writes, which the API server's cache has."""
    *lost, survivor = (node for node in sites.leader_first() if node in sites.east)
    (standby,) = sites.west
    standby.stop()
    survivor.client.put(b"ahead-of-the-standby", b"")
    survivor.stop()
    workload.spoil()
    for node in lost:
        lose_disk(node)
    for node in (survivor, standby):
        wait_until(f"{node.name} runs", node.launch().client.status)

    names = ",".join(node.name for node in lost)
    said = run_ctl(survivor, "cluster", "recover", f"--lost={names}", "--yes").stdout

    assert f"Its voters are {survivor.name}." in said
    for node in lost:
        node.launch()
    sites.wait_for_primary("east")


def lose_all_disks(sites: TwoSites, workload: Workload, source: list[object]) -> None:
    wait_until_saved(sites.leader())
    for node in sites:
        node.kill()
    for node in sites:
        lose_disk(node)
        node.launch()
    for node in sites.east:
        wait_for_log(node, "has data up to revision")
        assert "the new cluster waits" in read_refusal(node.client.get, b"k")
    # An empty store would answer 404.
    status, text = send_request(workload.port, "GET", f"{MAPS}/changed")
    assert status == 500 and "the new cluster waits" in text, text

    restore_online(sites.east, *source)

    sites.wait_for_primary("east")


def restore_by_time(sites: TwoSites, workload: Workload, source: list[object]) -> Any:
    """Returns a voter that is down, and has missed the restore."""
    leader, absent, _ = (node for node in sites.leader_first() if node in sites.east)
    wait_until_saved(leader)
    time = read_clock()
    workload.spoil()
    run_ctl(leader, "user", "add", "intruder", "--no-password")
    wait_settled(sites)
    absent.stop()
    wait_until_saved(leader)

    restore_online(sites.east, *source, "--time", time)

    return absent


def test_a_control_plane_outlives_a_recovery_and_two_restores(
    need: Any, label: str, tmp_path: pathlib.Path
) -> None:
    programs, backups = need(peers.control_plane), tmp_path / "backups"
    with (
        TwoSites(label, east=3, west=1, tls="1", encryption="1", limits=make_section(backups)) as sites,
        ControlPlane(programs, enable_users(sites.start()), tmp_path, has_controllers=False) as plane,
    ):
        # With leader election, the controller manager would exit after an outage of ten seconds.
        plane.start_controllers("--leader-elect=false", "--controllers=replicaset,serviceaccount")
        source: list[object] = [backups, f"--encryption-key-file={sites.master_key_file}"]
        workload = Workload(plane)
        maps = workload.list_maps()
        assert set(maps) == {"changed", "deleted"}

        lose_majority(sites, workload)
        maps = workload.check_recovered(maps)
        sites.hashes_agree()

        lose_all_disks(sites, workload, source)
        maps = workload.check_recovered(maps)
        sites.hashes_agree()

        absent = restore_by_time(sites, workload, source)
        workload.check_recovered(maps)
        absent.start()

        assert all(node.alive() for node in sites)
        sites.hashes_agree()
        sites.wait_for_primary("east")
        for node in sites:
            assert run_ctl(node, "user", "list").stdout.split() == ["kubernetes", "root"]
            assert "Authentication Status: true" in run_ctl(node, "auth", "status").stdout
            assert not run_ctl(node, "alarm", "list").stdout
        assert [process.poll() for process in plane.processes] == [None, None]
