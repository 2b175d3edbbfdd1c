# SPDX-License-Identifier: Apache-2.0
"""The rows of the client matrix. A row is a client with a route: all members, one member, or the balancer.

The program of a library has the arguments ENDPOINTS, NAME and LEASE_TTL, and its credentials in KEYWAY_TEST_*. It holds
a lease on /leases/NAME and the lock /locks/NAME, watches /tick, and writes and reads four times a second. It keeps the
library's defaults and retries nothing. It prints "write ok", "read ok", "watch ok VERSION" and "ACTIVITY failed ERROR".
"""

import contextlib
import functools
import itertools
import json
import pathlib
import re
import shlex
import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from typing import Any

from harness import paths, peers
from harness.background import Background
from harness.client import rpc
from harness.client_matrix.cluster import PASSWORD, USER, MatrixCluster
from harness.cluster import free_port
from harness.control_plane import ControlPlane

# PostgreSQL refuses to run as root. The other namespaces remove its processes and shared memory when Patroni is killed.
UNPRIVILEGED = [
    "unshare",
    "--map-user=65534",
    "--map-group=65534",
    "--ipc",
    "--pid",
    "--mount-proc",
    "--kill-child",
]
# Without a cache of bytecode, each of these programs would compile the standard library at its start.
PYTHON = ["PYTHONDONTWRITEBYTECODE=", f"PYTHONPYCACHEPREFIX={paths.ROOT}/build/pycache", sys.executable]
# A new leader extends every lease by an election timeout, which must not pass for a renewal.
LEASE_EXTENSION_S = 1


class Row:
    """A running client. An activity has survived an event if it has no failure, and makes progress afterwards."""

    activities: tuple[str, ...]

    def __init__(self, cluster: MatrixCluster, client: str, route: str) -> None:
        self.cluster, self.client, self.route = cluster, client, route
        self.name = f"{client}-{route}".replace(".", "_")
        self.endpoints = cluster.list_endpoints(route)

    def start(self, stack: contextlib.ExitStack, lease_ttl_s: int) -> None:
        raise NotImplementedError

    def is_ready(self) -> bool:
        raise NotImplementedError

    def list_failures(self, activity: str) -> list[str]:
        """Returns all failures since the start, oldest first."""
        raise NotImplementedError

    def track_progress(self, activity: str) -> Callable[[], bool]:
        """Returns a check of whether the activity has made progress since this call."""
        raise NotImplementedError

    def read_keys(self, prefix: str) -> Any:
        return self.cluster.bystander.client.prefix(prefix.encode())

    def track_renewal(self, prefix: str) -> Callable[[], bool]:
        """A lease was renewed if it has more time left than it could have otherwise."""
        start_s, pairs = time.monotonic(), self.read_keys(prefix)

        def is_renewed() -> bool:
            elapsed_s = time.monotonic() - start_s
            lease = self.cluster.bystander.client.Lease.LeaseTimeToLive(
                rpc.LeaseTimeToLiveRequest(ID=pairs[0].lease)
            )
            return bool(max(lease.grantedTTL + LEASE_EXTENSION_S - elapsed_s, 0) < lease.TTL)

        return is_renewed if pairs else lambda: False


class Library(Row):
    activities = ("write", "read", "watch", "lease", "lock")

    def start(self, stack: contextlib.ExitStack, lease_ttl_s: int) -> None:
        files = self.cluster.anonymous_files
        variables = {
            "CACERT": files.ca,
            "CERT": files.own.cert,
            "KEY": files.own.key,
            "USER": USER,
            "PASSWORD": PASSWORD,
        }
        command = ["env", *(f"KEYWAY_TEST_{name}={value}" for name, value in variables.items())]
        command += [*install_client(self.client), ",".join(self.endpoints), self.name, str(lease_ttl_s)]
        self.program = stack.enter_context(Background(self.cluster.log_directory / self.name, command))

    def read_results(self, activity: str, result: str) -> list[str]:
        return re.findall(rf"(?m)^{activity} {result} ?(.*)\n", self.program.out.read_text())

    def is_ready(self) -> bool:
        assert self.program.process.poll() is None, f"{self.name} has exited: {self.program.err.read_text()}"
        return all(self.read_results(activity, "ok") for activity in ("write", "read", "watch"))

    def list_failures(self, activity: str) -> list[str]:
        failures = self.read_results(activity, "failed")
        if activity == "watch":
            pairs = itertools.pairwise(map(int, self.read_results("watch", "ok")))
            failures += [f"version {new} followed {old}" for old, new in pairs if new != old + 1]
        if self.program.process.poll() is not None:
            failures.append(f"the program has exited: {self.program.err.read_text()[-500:]}")
        return failures

    def track_progress(self, activity: str) -> Callable[[], bool]:
        if activity in ("lease", "lock"):
            return self.track_renewal(f"/{activity}s/{self.name}")
        if activity == "watch":
            version = self.read_keys("/tick")[0].version
            return lambda: int(self.read_results("watch", "ok")[-1]) > version
        count = len(self.read_results(activity, "ok"))
        # Four more requests reach every member of a client that rotates.
        return lambda: len(self.read_results(activity, "ok")) >= count + 4


@functools.cache
def make_database() -> pathlib.Path:
    """Returns an empty data directory of PostgreSQL, which each Patroni copies."""
    folder: pathlib.Path = paths.WORK / "postgres"
    shutil.rmtree(folder, ignore_errors=True)
    options = ["--username=postgres", "--auth=trust", "--no-sync", "--no-locale", "--wal-segsize=1"]
    settings = [
        "fsync=off",
        "shared_buffers=1MB",
        "unix_socket_directories=",
        "dynamic_shared_memory_type=sysv",
    ]
    options += [f"--set={setting}" for setting in settings]
    subprocess.run(
        [*UNPRIVILEGED, peers.postgres().with_name("initdb"), *options, folder],
        check=True,
        stdout=subprocess.DEVNULL,
    )
    return folder


class Patroni(Row):
    """One Patroni with a PostgreSQL primary."""

    activities = ("primary",)

    def make_config(self, folder: pathlib.Path, port: int) -> dict[str, Any]:
        files, database = self.cluster.anonymous_files, f"127.0.0.1:{port}"
        # Patroni stays with the first host until it fails. Version 3.3 does not log in to discover the other members.
        hosts: dict[str, Any] = {"hosts": self.endpoints, "use_proxies": True}
        if self.route == "all" and not self.client.startswith("patroni-3"):
            hosts = {"host": self.endpoints[0]}
        return {
            "scope": self.name,
            "name": "primary",
            "restapi": {"listen": f"127.0.0.1:{free_port()}"},
            "watchdog": {"mode": "off"},
            "etcd3": {
                **hosts,
                "protocol": "https",
                "cacert": files.ca,
                "cert": files.own.cert,
                "key": files.own.key,
                "username": USER,
                "password": PASSWORD,
            },
            # With the default of 10 s, only chance would put a renewal into a short fault.
            "bootstrap": {"dcs": {"loop_wait": 1}},
            "postgresql": {
                "listen": database,
                "connect_address": database,
                "bin_dir": peers.postgres().parent,
                "data_dir": folder / "data",
                "pgpass": folder / "pgpass",
                "authentication": {role: {"username": "postgres"} for role in ("superuser", "replication")},
            },
        }

    def start(self, stack: contextlib.ExitStack, lease_ttl_s: int) -> None:
        folder, port = self.cluster.directory / self.name, free_port()
        shutil.copytree(make_database(), folder / "data")
        (folder / "patroni.yml").write_text(json.dumps(self.make_config(folder, port), default=str))
        # Patroni adopts a running primary seconds sooner than it starts one.
        start = [
            f"{peers.postgres().parent}/pg_ctl",
            "start",
            f"--pgdata={folder}/data",
            f"--options=-h 127.0.0.1 -p {port}",
        ]
        script = f'{shlex.join(start)} && "$@"'
        command = [
            *UNPRIVILEGED,
            "sh",
            "-c",
            script,
            "sh",
            *install_client(self.client),
            folder / "patroni.yml",
        ]
        self.program = stack.enter_context(Background(self.cluster.log_directory / self.name, command))

    def count_cycles(self) -> int:
        """Patroni logs this line when it has renewed its lease, and has found PostgreSQL running as the primary."""
        return self.program.err.read_text().count("no action. I am (primary), the leader with the lock")

    def is_ready(self) -> bool:
        assert self.program.process.poll() is None, f"{self.name} has exited: {self.program.err.read_text()}"
        return self.count_cycles() > 0

    def list_failures(self, activity: str) -> list[str]:
        return re.findall(r"(?i)demot(?:ing|ed) self.*", self.program.err.read_text())

    def track_progress(self, activity: str) -> Callable[[], bool]:
        count = self.count_cycles()
        return lambda: self.count_cycles() >= count + 2


class Kubernetes(Row):
    """An API server and a scheduler, which exits if it cannot renew its leadership."""

    activities = ("primary",)

    def start(self, stack: contextlib.ExitStack, lease_ttl_s: int) -> None:
        folder = self.cluster.log_directory / self.name
        folder.mkdir()
        plane = stack.enter_context(ControlPlane(peers.kubernetes(), [self.cluster.victim], folder))
        plane.stop_controllers()
        plane.start("kube-scheduler", f"--kubeconfig={folder}/kubeconfig", "--secure-port=0")
        self.scheduler = plane.processes[-1]

    def count_renewals(self) -> int:
        return sum(pair.version for pair in self.read_keys("/registry/leases/kube-system/kube-scheduler"))

    def is_ready(self) -> bool:
        return self.count_renewals() > 0

    def list_failures(self, activity: str) -> list[str]:
        return [] if self.scheduler.poll() is None else ["kube-scheduler has exited"]

    def track_progress(self, activity: str) -> Callable[[], bool]:
        count = self.count_renewals()
        return lambda: self.count_renewals() >= count + 2


def install_client(client: str) -> list[Any]:
    """Returns the client's command, or raises peers.Unavailable."""
    match client.split("-"):
        case ["go"]:
            return [peers.go_matrix()]
        case ["node"]:
            return [peers.node()[0], peers.node()[1] / "matrix.js"]
        case ["jetcd"]:
            return list(peers.java("Matrix"))
        case ["rust"]:
            return [peers.rust_tour()]
        case ["python", library]:
            # The etcd3 package was generated for an older protobuf than ours.
            variables = [
                f"PYTHONPATH={peers.matrix_packages()}",
                "PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION=python",
            ]
            return ["env", *variables, *PYTHON, peers.MATRIX_SOURCES / "python_rows.py", library]
        case ["patroni", version]:
            peers.postgres()
            return ["env", f"PYTHONPATH={peers.patroni(version)}", *PYTHON, "-m", "patroni"]
        case ["kubernetes"]:
            return [peers.kubernetes() / "kube-scheduler"]
    raise ValueError(f"unknown client {client}")


ROUTES = ("all", "one", "balancer")
# The Python libraries accept only one endpoint.
CLIENTS: dict[str, tuple[type[Row], tuple[str, ...]]] = {
    "kubernetes": (Kubernetes, ("one",)),
    "patroni-3.3.5": (Patroni, ROUTES),
    "patroni-4.1.6": (Patroni, ROUTES),
    "go": (Library, ROUTES),
    "jetcd": (Library, ROUTES),
    "node": (Library, ROUTES),
    "python-etcd3": (Library, ("one", "balancer")),
    "python-etcd3gw": (Library, ("one", "balancer")),
    "rust": (Library, ROUTES),
}
CI_CLIENTS = [client for client in CLIENTS if client not in ("kubernetes", "jetcd", "rust")]
