# SPDX-License-Identifier: Apache-2.0
"""The commands and the configuration of docs/operate/tls.md work as the page shows."""

import os
import re
import shutil
import subprocess

import pytest

from harness import manual, paths, pki
from harness.cluster import free_port, wait_until

PAGE = "docs/operate/tls.md"
SETUP = f"{PAGE}#Set up a three-node mTLS cluster with users"


class Admin:
    """The admin machine. The members run on 127.0.0.x and read their files from its directory."""

    def __init__(self, folder):
        self.folder = folder
        self.ports = {":2379": f":{free_port()}", ":2380": f":{free_port()}"}
        self.environment = {"PATH": f"{paths.BUILD / 'bin'}:{os.environ['PATH']}"}
        shutil.copy(paths.ROOT / "packaging/examples/mtls/make-certs.sh", folder)

    def localize(self, text):
        for port, free in self.ports.items():
            text = text.replace(port, free)
        return text.replace("10.0.0.", "127.0.0.").replace("/etc/keyway/certs", f"{self.folder}/certs")

    def run(self, command):
        return subprocess.run(
            ["sh", "-c", self.localize(command)],
            cwd=self.folder,
            env=self.environment,
            check=False,
            text=True,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )

    def follow(self, step):
        if step.command.startswith("export "):
            self.environment |= dict(re.findall(r"(\w+)=(\S+)", self.localize(step.command)))
            return
        done = self.run(step.command)
        if step.output is None:
            assert done.returncode == 0, done.stdout
        else:
            assert done.stdout.splitlines() == step.output


def start_members(cluster, admin):
    (page_text,) = manual.read_blocks(SETUP, "toml")
    for node in cluster:
        text = page_text.replace('name = "a"', f'name = "{node.name}"').replace("node-a", f"node-{node.name}")
        text = re.sub(r"(10\.0\.0\.1|0\.0\.0\.0):2379", f"10.0.0.{node.number}:2379", text)
        text = admin.localize(text.replace("/var/lib/keyway", str(node.data_dir)))
        node.config = lambda text=text: text
        node.start()
        checked = admin.run(f"keywayd --config {node.config_path} --check-config >/dev/null")
        assert (checked.returncode, checked.stdout) == (0, "")
    wait_until("all are ready", lambda: all("ready to serve" in node.log() for node in cluster))


def wait_for_reload(cluster, change):
    """Runs `change` and waits until every member has loaded new files for both ports."""

    def counts():
        return [
            node.log().count(f"tls_material_loaded port={port}")
            for node in cluster
            for port in ("client", "peer")
        ]

    before = counts()
    change()
    wait_until("the files are loaded", lambda: all(map(int.__gt__, counts(), before)))


def rotate_authorities(cluster, admin):
    old, new = admin.folder / "certs", admin.folder / "new"
    trust = ["ca.pem", "clients-ca.pem", "crl.pem", "clients-crl.pem"]
    commands = ["init", "client root", *(f"node {node.name} 10.0.0.{node.number}" for node in cluster)]
    for command in commands:
        assert admin.run(f"./make-certs.sh {command} ./new").returncode == 0

    def install(names, keeps_old=False):
        for name in names:
            kept = (old / name).read_text() if keeps_old else ""
            pki.replace_file(old / name, kept + (new / name).read_text())

    wait_for_reload(cluster, lambda: install(trust, keeps_old=True))
    wait_for_reload(cluster, lambda: install(path.name for path in new.glob("node-*.pem")))
    wait_for_reload(cluster, lambda: install(trust))


@pytest.mark.slow
def test_setup_renewal_revocation_and_rotation(make_cluster, tmp_path):
    admin, cluster = Admin(tmp_path), make_cluster(3, start=False, tls="0")
    for step in manual.read_steps(SETUP):
        if step.command.startswith("systemctl"):
            start_members(cluster, admin)
        elif not step.command.startswith(("ssh", "scp", "keywayd")):
            admin.follow(step)

    for heading in ("Renew a certificate", "Revoke a certificate"):
        for step in manual.read_steps(f"{PAGE}#{heading}"):
            admin.follow(step)
    wait_until("alice is refused", lambda: admin.run("keywayctl put /app/k v").returncode != 0)
    assert any("reason=revoked" in node.log() for node in cluster)

    rotate_authorities(cluster, admin)
    health = (
        "KEYWAYCTL_CERT={0}/client-root.pem KEYWAYCTL_KEY={0}/client-root-key.pem keywayctl endpoint health"
    )
    wait_until("the cluster is healthy", lambda: admin.run(health.format("new")).returncode == 0)
    assert admin.run(health.format("certs")).returncode != 0
