# SPDX-License-Identifier: Apache-2.0
"""Builds the upstream test programs, and runs them in namespaces of their own."""

import functools
import hashlib
import json
import os
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from harness import paths, peers
from upstream.suite import Server

PROGRAMS = paths.PEERS / "upstream"
# The test gets a network with only a loopback interface. All its processes end with the first one.
ISOLATE = (
    *("unshare", "--net", "--pid", "--mount-proc", "--fork", "--kill-child"),
    *("sh", "-ec", 'ip link set lo up; "$@"; exit', "sh"),
)


def find_server(server: Server) -> Path:
    """Returns a program that takes etcd's flags."""
    return paths.BUILD / "bin" / "etcd" if server is Server.KEYWAY else Path(peers.etcd())


def run_go(sources: Path, *arguments: str) -> str:
    """Runs the Go tool in the module `sources`, and returns its standard output."""
    environment = {**os.environ, "GOTOOLCHAIN": "local", "CGO_ENABLED": "0"}
    environment["GOFLAGS"] = "-buildvcs=false -mod=readonly"
    environment["GOGC"] = "400"  # The compiler trades memory for CPU time.
    return subprocess.check_output([peers.go(), *arguments], cwd=sources, env=environment, text=True)


@functools.cache
def find_module(sources: Path, module: str) -> Path:
    """Returns the folder of a module that `sources` requires, and downloads it if necessary."""
    return Path(json.loads(run_go(sources, "mod", "download", "-json", module))["Dir"])


def build_go(name: str, sources: Path, command: Sequence[str], package: str) -> Path:
    """Builds a package with a command such as `test -c`, unless the module and the command are unchanged."""
    target, marker = PROGRAMS / name, PROGRAMS / f"{name}.digest"
    digest = hashlib.sha256(" ".join([*command, package]).encode())
    for file in sorted([*sources.glob("go.*"), *sources.rglob("*.go")]):
        digest.update(file.read_bytes())
    if not (target.exists() and marker.exists() and marker.read_text() == digest.hexdigest()):
        PROGRAMS.mkdir(parents=True, exist_ok=True)
        print(f"Building {package}", flush=True)
        run_go(sources, *command, "-o", str(target), package)
        marker.write_text(digest.hexdigest())
    return target


def run_isolated(
    command: Sequence[str | Path], folder: Path, variables: Mapping[str, str], log: Path, limit_s: float
) -> str:
    """Runs a command in its own network and process namespaces, which needs root, and returns its output."""
    with log.open("w") as output:
        try:
            subprocess.run(
                [*ISOLATE, *command],
                cwd=folder,
                env={**os.environ, **variables},
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                timeout=limit_s,
            )
        except subprocess.TimeoutExpired:
            output.write(f"\nThe runner killed this test after {limit_s} s.\n")
    return log.read_text(errors="replace")
