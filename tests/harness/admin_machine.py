# SPDX-License-Identifier: Apache-2.0
"""An admin machine whose `ssh` runs commands on simulated hosts, each a folder with its own loopback address."""

import os
import pathlib
import subprocess

from harness import paths
from harness.busy_machine import read_member_variables
from harness.cluster import free_port

STAND_INS = {
    # The remote command gets the host's folder in place of /etc/keyway and /var/lib/keyway.
    "ssh": 'export HOST_ROOT="$PWD/hosts/${1#root@}"; shift; mkdir -p "$HOST_ROOT"; cd "$HOST_ROOT"\n'
    'relocate() { sed "s|/etc/keyway|$HOST_ROOT/etc|g; s|/var/lib/keyway|$HOST_ROOT/data|g"; }\n'
    'relocate | sh -c "$(echo "$*" | relocate)"',
    "scp": 'ssh "${2%%:*}" cp "$PWD/$1" "$(echo "${2#*:}" | grep . || echo .)" < /dev/null',
    # The number of starts identifies a run of the service.
    "systemctl": 'echo "$1" >> "$HOST_ROOT/systemctl.log"\n[ "$1" != show ] || grep -c start "$HOST_ROOT/systemctl.log" || true',
    "chgrp": "",
    "chown": "",
}


class AdminMachine:
    """The manual's addresses 10.0.0.N become 127.0.0.N. Node N of `cluster` runs once that host starts its service."""

    def __init__(self, folder, cluster=()):
        self.folder, self.cluster = folder, cluster
        self.client_port, self.peer_port = str(free_port()), str(free_port())
        self.loaded = ""  # The last `.` command, which applies to all later commands.
        (folder / "bin").mkdir()
        for name, text in STAND_INS.items():
            (folder / "bin" / name).write_text(f"#!/bin/sh\n{text}\n")
            (folder / "bin" / name).chmod(0o755)

    def localize(self, text):
        ports = f"--client-port {self.client_port} --peer-port {self.peer_port}"
        return text.replace("10.0.0.", "127.0.0.").replace("cluster init 127", f"cluster init {ports} 127")

    def host(self, number) -> pathlib.Path:
        return self.folder / "hosts" / f"127.0.0.{number}"

    def run(self, command):
        script = self.loaded + self.localize(command)
        if command.startswith(". "):
            self.loaded = command + "\n"
        done = subprocess.run(
            ["sh", "-ec", script],
            cwd=self.folder,
            env={
                "PATH": f"{self.folder / 'bin'}:{paths.BUILD / 'bin'}:{os.environ['PATH']}",
                **read_member_variables(),
            },
            text=True,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            check=False,
        )
        self.start_services()
        return done

    def check(self, command):
        done = self.run(command)
        assert done.returncode == 0, f"{command}: {done.stdout}"
        return done.stdout

    def start_services(self):
        for node in self.cluster:
            log = self.host(node.number) / "systemctl.log"
            if node.process is None and log.exists() and "start" in log.read_text().split():
                node.config = (self.host(node.number) / "etc/keyway.toml").read_text
                node.launch()
