# SPDX-License-Identifier: Apache-2.0
"""A cluster from `keywayctl cluster init`, whose files come only from its install scripts and the manual's edits."""

import pathlib
import shlex
import types
from collections.abc import Callable, Iterable
from random import Random

from harness import manual, pki
from harness.admin_machine import AdminMachine
from harness.client import Client
from operations.deployment import Deployment, OperatedCluster, OperatedNode

MACHINE_COUNT = 8
START_PAGE = "docs/start/cluster.md"


def find_command(section: str, start: str) -> str:
    """Returns the first command of the manual's section that begins with `start`."""
    commands = [command for command in manual.read_commands(section) if command.startswith(start)]
    assert commands, f"{section} has no command {start!r}"
    return str(commands[0])


class InstalledNode(OperatedNode):
    """The service on one host of the admin machine."""

    scheme = "https"

    def __init__(self, cluster: InstalledCluster, name: str) -> None:
        super().__init__(cluster, name)
        self.directory = cluster.admin.host(self.number)
        self.data_dir = self.directory / "data"
        self.audit_dir = self.directory / "data-audit"  # The host's /var/lib/keyway-audit.

    @property
    def endpoint(self) -> str:
        return f"{self.name}:{self.cluster.admin.client_port}"

    @property
    def config_path(self) -> pathlib.Path:
        return pathlib.Path(self.directory / "etc/keyway.toml")

    def config(self) -> str:
        return self.config_path.read_text()


class InstalledCluster(OperatedCluster):
    KINDS = {"keyway": InstalledNode}

    def __init__(self, label: str) -> None:
        super().__init__(0, label)
        self.admin = AdminMachine(self.directory)
        self.client_files = self.get_client_files("root")
        for number in range(1, MACHINE_COUNT + 1):
            self.new_node(f"127.0.0.{number}")

    def get_client_files(self, user: str) -> pki.ClientFiles:
        folder = self.directory / "keyway-cluster/clients" / user
        return pki.ClientFiles(folder / "ca.pem", pki.Certificate(folder / "cert.pem", folder / "key.pem"))


class YearDeployment(Deployment):
    """The writer is the user `app`, and the checks are root's."""

    def __init__(self, note: Callable[[str], None]) -> None:
        super().__init__(1, note)
        self.model.is_only_writer = False
        self.app_clients: dict[InstalledNode, Client] = {}
        self.has_audit_log = False

    def _create_machines(self, seed: int) -> None:
        self.cluster = InstalledCluster("year")
        self.admin = self.cluster.admin
        self.spare = OperatedCluster(1, "year-drill", pki=pki.session()).one

    def _configure(self, _choices: Random) -> None:
        self.members, self.schedule_directory = self.machines[:3], None
        self.backup_directory = self.directory / "backups"
        self.export_directory = self.directory / "exports"
        self.export_directory.mkdir()
        self.spare.write_certificates()

    def _write(self, node: InstalledNode) -> None:
        if node not in self.app_clients:
            self.app_clients[node] = Client(node.endpoint, self.cluster.get_client_files("app"))
        self.model.write(types.SimpleNamespace(name=node.name, client=self.app_clients[node]))

    def start(self) -> None:
        self.run(find_command(f"{START_PAGE}#Steps", "keywayctl cluster init"))
        self.install(self.members)
        self.run(find_command(f"{START_PAGE}#Steps", ". "))
        self.start_members(self.members)
        for command in manual.read_commands(f"{START_PAGE}#Give an application access"):
            if command.startswith("keywayctl "):
                self.run(command)
        self.run("keywayctl role grant-permission app readwrite head")
        self.run("keywayctl role grant-permission app readwrite key/ --prefix")
        self._writer.start()

    def close(self) -> None:
        try:
            super().close()
        finally:
            self.reconnect()

    def localize(self, text: str) -> str:
        text = text.replace("/var/backups/keyway", str(self.backup_directory))
        return text.replace("/var/tmp", str(self.export_directory))

    def run(self, command: str) -> str:
        """Runs a command on the admin machine."""
        self.note(f"$ {command}")
        return str(self.admin.check(self.localize(command)))

    def run_on(self, node: InstalledNode, command: str) -> str:
        return self.run(f"echo {shlex.quote(command)} | ssh root@{node.name} sh -e")

    def install(self, nodes: Iterable[InstalledNode]) -> None:
        """Copies the files that shared.toml names, and runs the install scripts."""
        for node in nodes:
            node.config_path.parent.mkdir(parents=True, exist_ok=True)
            node.audit_dir.mkdir(mode=0o700, exist_ok=True)
            if self.keys:
                pki.replace_file(node.config_path.with_name("master.key"), self.key_file.read_text())
            output = self.run(f"ssh root@{node.name} sh < keyway-cluster/members/{node.name}/install.sh")
            assert "Warning" not in output, output

    def share_settings(self, sections: str) -> None:
        """Installs further settings on all members, without restarting them."""
        with (self.directory / "keyway-cluster/shared.toml").open("a") as shared:
            shared.write("\n" + self.localize(sections))
        self.run(find_command(f"{START_PAGE}#Change the settings", "keywayctl cluster update"))
        self.install(self.members)

    def start_members(self, nodes: Iterable[InstalledNode]) -> None:
        """Starts these nodes, and waits until the cluster has exactly `members`."""
        for node in nodes:
            node.launch()
        self.wait_for_voters(self.members)

    def restart_members(self) -> None:
        for node in self.members:
            self.restart(node)

    def reconnect(self) -> None:
        """Makes all clients read their certificates again."""
        with self._writing:
            for node in self.machines:
                node.close_client()
            while self.app_clients:
                self.app_clients.popitem()[1].close()

    def change_certificates(self, command: str) -> None:
        """Runs a command that rewrites the certificates, and gives the members and the clients their new files."""
        with self._writing:  # A client must not read half of its new files.
            self.run(command)
        offsets = {node: len(node.log()) for node in self.members}
        self.install(self.members)
        for node, offset in offsets.items():
            node.wait_for_log("tls_material_loaded port=client", offset)
        self.reconnect()
