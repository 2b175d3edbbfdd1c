# SPDX-License-Identifier: Apache-2.0
"""Clusters of three, set up in the ways that people run. A host is a folder with a loopback address of its own."""

import dataclasses
import os
import pathlib
import shutil
import subprocess
import tomllib

from harness import paths
from harness.admin_machine import AdminMachine
from harness.busy_machine import read_member_variables
from harness.cluster import free_port, wait_until
from harness.encryption import new_key
from harness.launcher import KEYWAY_ETCD, Launched
from harness.manual import read_blocks, read_commands

BACKUP_PAGE = "docs/operate/backup.md"
RECOVERY_PAGE = "docs/operate/disaster-recovery.md"
OFFLINE_PAGE = "docs/operate/offline-recovery.md"
OFFLINE_RESTORE = f"{OFFLINE_PAGE}#Restore a backup"


@dataclasses.dataclass
class Host:
    name: str
    address: str
    folder: pathlib.Path
    members: dict[str, str]  # The peer URLs that its configuration lists.
    state: str = "new"
    server: Launched | None = None

    @property
    def config(self) -> pathlib.Path:
        return self.folder / "etc/keyway.toml"

    @property
    def data(self) -> pathlib.Path:
        return self.folder / "data"


class Setup:
    """Runs the commands of the manual. The subclasses differ only as far as the pages say that they must."""

    scheme = "http"
    save_flags = ""
    encryption = ""  # The section [encryption].

    def __init__(self, folder: pathlib.Path) -> None:
        self.folder, self.admin = folder, AdminMachine(folder)
        self.client_port, self.peer_port = self.admin.client_port, self.admin.peer_port
        self.probe_port = self.client_port
        self.token = "token-of-the-manual"
        self.backup = self.localize(read_blocks(BACKUP_PAGE, "toml")[0])
        urls = {name: f"{self.scheme}://127.0.0.{i}:{self.peer_port}" for i, name in enumerate("abcd", 1)}
        self.all_hosts = [
            Host(name, f"127.0.0.{i}", self.admin.host(i), {each: urls[each] for each in "abc"})
            for i, name in enumerate(urls, 1)
        ]
        *self.hosts, self.spare = self.all_hosts
        self.spare.members = urls
        self.login = "export KEYWAYCTL_ENDPOINTS=" + ",".join(map(self.get_client_url, self.hosts))
        for host in self.all_hosts:
            host.config.parent.mkdir(parents=True)

    def get_client_url(self, host: Host) -> str:
        return f"{self.scheme}://{host.address}:{self.client_port}"

    def localize(self, text: str) -> str:
        text = text.replace("/var/backups/keyway", str(self.folder / "backups")).replace(
            "10.0.0.", "127.0.0."
        )
        return text.replace(":2379", f":{self.client_port}").replace(":2380", f":{self.peer_port}")

    def try_run(self, command: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            ["sh", "-ec", f"{self.login}\n{command}"],
            cwd=self.folder,
            env={"PATH": f"{paths.BUILD / 'bin'}:{os.environ['PATH']}", **read_member_variables()},
            text=True,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            check=False,
        )

    def run(self, command: str) -> str:
        done = self.try_run(command)
        assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
        return done.stdout

    def repeat(self, command: str, expected: str = "") -> str:
        """Runs a command until it succeeds and prints `expected`."""

        def attempt() -> list[str]:
            done = self.try_run(command)
            if done.returncode != 0 or expected not in done.stdout:  # The wait reports its last error.
                raise ValueError(done.stdout + done.stderr)
            return [done.stdout]

        return str(wait_until(command, attempt, interval=0.2)[0])

    def install(self) -> None:
        """Writes the files that the hosts have before their first start."""

    def launch(self, host: Host) -> Launched:
        return Launched(host.folder / "keyway.log", ["--config", str(host.config)], program=paths.KEYWAYD)

    def start_without_waiting(self, *hosts: Host) -> None:
        for host in hosts:
            host.server = self.launch(host)

    def start(self, *hosts: Host) -> None:
        self.start_without_waiting(*hosts)
        for host in hosts:
            assert host.server is not None
            host.server.wait_ready()

    def stop(self, *hosts: Host) -> None:
        for host in hosts:
            if host.server is not None:
                host.server.kill()

    def lose_disks(self, host: Host) -> None:
        shutil.rmtree(host.data)

    def get_place_flags(self, host: Host) -> str:
        return f"--config {host.config}"


class Encrypted(Setup):
    """Each member has a master key, and its log on another disk."""

    def install(self) -> None:
        key = self.folder / "master.key"
        key.touch(0o640)
        key.write_text(new_key())
        self.encryption, self.save_flags = (
            f'[encryption]\nkey_file = "{key}"\n',
            f"--encryption-key-file {key}",
        )

    def write_config(self, host: Host) -> None:
        members = "".join(f'{name} = "{url}"\n' for name, url in host.members.items())
        url = self.get_client_url(host)
        host.config.write_text(
            f'[node]\nname = "{host.name}"\ndata_dir = "{host.data}"\nadvertise_client_urls = ["{url}"]\n'
            f'[cluster]\ntoken = "{self.token}"\nstate = "{host.state}"\n[cluster.members]\n{members}'
            f'[log]\ndir = "{host.folder}/other/log"\n[[api]]\nplugin = "api-etcd"\nlisten = ["{url}"]\n'
            f'[[metrics]]\nplugin = "metrics-prometheus"\n{self.encryption}{self.backup}'
        )

    def launch(self, host: Host) -> Launched:
        self.write_config(host)
        return super().launch(host)

    def lose_disks(self, host: Host) -> None:
        super().lose_disks(host)
        shutil.rmtree(host.folder / "other/log")

    def get_place_flags(self, host: Host) -> str:
        self.write_config(host)
        return super().get_place_flags(host)


class EtcdFlags(Setup):
    def install(self) -> None:
        (self.folder / "base.toml").write_text(self.backup)

    def list_member_flags(self, host: Host) -> list[str]:
        return [
            f"--name={host.name}",
            f"--data-dir={host.data}",
            "--initial-cluster=" + ",".join(f"{name}={url}" for name, url in host.members.items()),
            f"--initial-cluster-token={self.token}",
            f"--base-config={self.folder / 'base.toml'}",
        ]

    def launch(self, host: Host) -> Launched:
        client, peer = self.get_client_url(host), host.members[host.name]
        flags = [
            *self.list_member_flags(host),
            f"--initial-cluster-state={host.state}",
            f"--listen-client-urls={client}",
            f"--advertise-client-urls={client}",
            f"--listen-peer-urls={peer}",
            f"--initial-advertise-peer-urls={peer}",
        ]
        return Launched(host.folder / "keyway.log", flags, program=KEYWAY_ETCD)

    def get_place_flags(self, host: Host) -> str:
        generated = host.data / "keyway.toml"
        return f"--config {generated}" if generated.exists() else " ".join(self.list_member_flags(host))


class Certificates(Setup):
    """`cluster init` has made the certificates, the user root without a password, and state = "auto"."""

    scheme = "https"

    def install(self) -> None:
        self.probe_port = str(free_port())
        self.admin.check(f"keywayctl cluster init 10.0.0.1 10.0.0.2 10.0.0.3 --probe-port {self.probe_port}")
        with (self.folder / "keyway-cluster/shared.toml").open("a") as shared:
            shared.write(self.backup)
        for command in read_commands("docs/start/cluster.md#Change the settings"):
            self.admin.check(command)
        self.login = ". keyway-cluster/clients/root/env"

    def launch(self, host: Host) -> Launched:
        # The hosts share one machine, so each needs its own address for the probes.
        text = host.config.read_text().replace(
            f"127.0.0.1:{self.probe_port}", f"{host.address}:{self.probe_port}"
        )
        old_url = tomllib.loads(text)["cluster"]["members"][host.address]
        old_url = old_url if isinstance(old_url, str) else old_url[0]
        host.config.write_text(text.replace(old_url, host.members[host.name]))
        return super().launch(host)
