# SPDX-License-Identifier: Apache-2.0
"""Runs the recovery and the restore of docs/start/helm.md. Processes with the chart's configuration stand in for the pods."""

import pathlib
import re
import shutil
import subprocess
import urllib.error
import urllib.request
from typing import Any

import pytest
import yaml
from page import Page

from harness import paths, peers
from harness.chart import read_pod_config
from harness.cluster import free_port, wait_until
from harness.launcher import Launched

pytestmark = pytest.mark.usefixtures("keyway_only")

SECTIONS = [f"docs/start/helm.md#{name}" for name in ("Recover from a lost majority", "Back up and restore")]
IN_FIRST_POD = "kubectl exec -it keyway-0 -- "
VALUES = {"tls": {"source": "none"}, "backup": {"existingClaim": "backups", "continuous": True}}
PASSWORD = "password-of-this-test"
ORDINALS = (0, 1, 2)


class Release:
    """The pod keyway-N has the address 127.0.0.N+1, and a folder as its volume."""

    def __init__(self, helm: pathlib.Path, folder: pathlib.Path) -> None:
        self.folder = folder
        self.pods: dict[int, Launched] = {}
        self.ports = {port: free_port() for port in ("2379", "2380", "2381")}
        (folder / "root-password").write_text(PASSWORD)
        command = [str(helm), "template", "keyway", str(paths.ROOT / "packaging/helm/keyway"), "--values=-"]
        text = subprocess.check_output(
            command, input=yaml.safe_dump(VALUES), text=True, env={"HOME": str(folder)}
        )
        objects = {(one["kind"], one["metadata"]["name"]): one for one in yaml.safe_load_all(text) if one}
        self.config = read_pod_config(objects, objects)
        self.container = objects["StatefulSet", "keyway"]["spec"]["template"]["spec"]["containers"][0]

    def get_url(self, ordinal: int, port: str) -> str:
        return f"http://127.0.0.{ordinal + 1}:{self.ports[port]}"

    def start(self, *ordinals: int) -> None:
        for ordinal in ordinals:
            text = re.sub(
                r"http://keyway-(\d)[^:]*:(2380)", lambda url: self.get_url(int(url[1]), url[2]), self.config
            )
            for port in self.ports:
                text = text.replace(f"http://0.0.0.0:{port}", self.get_url(ordinal, port))
            text = re.sub('"(/etc/keyway/root|/var/backups)', f'"{self.folder}', text)
            file = self.folder / f"{ordinal}.toml"
            file.write_text(text.replace("/var/lib/keyway", str(self.folder / f"volume-{ordinal}")))
            variables = {
                "KEYWAY_NODE_NAME": f"keyway-{ordinal}",
                "KEYWAY_CLUSTER_TOKEN": "a secret of this test",
                "KEYWAY_ADVERTISE_CLIENT_URLS": self.get_url(ordinal, "2379"),
            }
            log = self.folder / f"{ordinal}.log"
            self.pods[ordinal] = Launched(log, [f"--config={file}"], variables, paths.KEYWAYD)

    def lose_volumes(self, *ordinals: int) -> None:
        for ordinal in ordinals:
            self.pods[ordinal].kill()
            shutil.rmtree(self.folder / f"volume-{ordinal}")

    def passes_probe(self, ordinal: int, probe: str) -> bool:
        url = self.get_url(ordinal, "2381") + self.container[f"{probe}Probe"]["httpGet"]["path"]
        try:
            with urllib.request.urlopen(url):
                return True
        except urllib.error.HTTPError:
            return False

    def wait_until_ready(self) -> None:
        wait_until("all pods are ready", lambda: all(self.passes_probe(one, "readiness") for one in ORDINALS))

    def execute(self, command: str, answer: str = "") -> str:
        """Runs keywayctl with the variables of the first pod, and returns both outputs."""
        variables = {"ENDPOINTS": self.get_url(0, "2379"), "USER": "root", "PASSWORD": PASSWORD}
        done = subprocess.run(
            [str(paths.KEYWAYCTL), *command.removeprefix(IN_FIRST_POD).split()[1:]],
            env={f"KEYWAYCTL_{name}": value for name, value in variables.items()},
            cwd=self.folder,
            input=answer,
            text=True,
            capture_output=True,
            check=False,
        )
        return done.stdout + done.stderr


def follow_page(release: Release) -> None:
    page, backups = Page(*SECTIONS, lines_only=True), release.folder / "keyway"
    release.start(*ORDINALS)
    release.wait_until_ready()  # A first installation with backups needs no further step.
    assert release.execute("keywayctl put greeting hello") == "OK\n"
    preview = f"keywayctl snapshot restore {backups} --dry-run"
    wait_until("the backup has the key", lambda: "Keys: 1," in release.execute(preview), interval=0.2)

    release.lose_volumes(1, 2)
    release.start(1, 2)
    said = release.execute(page.take(f"{IN_FIRST_POD}keywayctl cluster recover"), "keyway-1 keyway-2\n")
    assert "The cluster serves again" in said, said
    release.wait_until_ready()
    assert release.execute("keywayctl get greeting") == "greeting\nhello\n"

    release.lose_volumes(*ORDINALS)
    release.start(*ORDINALS)
    release.pods[0].wait_for("that this cluster lacks")
    assert release.passes_probe(0, "startup") and release.passes_probe(0, "liveness")
    assert not release.passes_probe(0, "readiness")
    restoring = page.take(f"{IN_FIRST_POD}keywayctl restore").replace("s3://backups/keyway", str(backups))
    said = release.execute(f"{restoring} --yes")
    assert "Restored." in said, said
    release.wait_until_ready()
    assert release.execute("keywayctl get greeting") == "greeting\nhello\n"
    page.check_all_were_taken()


def test_a_release_is_recovered_and_restored_from_inside_a_pod(need: Any, tmp_path: pathlib.Path) -> None:
    release = Release(need(peers.helm), tmp_path)
    try:
        follow_page(release)
    finally:
        for pod in release.pods.values():
            pod.kill()
