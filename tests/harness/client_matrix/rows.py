# SPDX-License-Identifier: Apache-2.0
"""The rows of the client matrix. A row is a client with a route, which MatrixCluster.list_endpoints() resolves.

The program of a library has the arguments ENDPOINTS, NAME and LEASE_TTL, and its credentials in KEYWAY_TEST_*. It holds
a lease on /leases/NAME and the lock /locks/NAME, and writes and reads four times a second. It writes /quiet/NAME, then
watches that key, and then watches /tick. It keeps the library's defaults and retries nothing. It prints "write ok",
"read ok", "watch ok VERSION", "quiet ok VERSION" and "ACTIVITY failed ERROR".

Go's program does not write /quiet/NAME. It prints "quiet opened", and writes nothing until /tick exists.

A program that requires a leader holds no lock. It also prints "ACTIVITY served TIME" after each success, and
"ACTIVITY told TIME" after each `no leader`, in seconds since the epoch.
"""

import contextlib
import functools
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
from harness.auth import log_in
from harness.background import Background
from harness.client import rpc
from harness.client_matrix.cluster import PASSWORD, USER, MatrixCluster
from harness.client_matrix.events import USUAL_ROUTES
from harness.client_matrix.rules import Check, list_wrong_events
from harness.cluster import free_port, wait_until
from harness.control_plane import ControlPlane
from harness.pki import ClientFiles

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
        self.quiet_key = f"/quiet/{self.name}".encode()

    @classmethod
    def list_checks(cls, route: str) -> list[tuple[str, Check]]:
        """Returns the activities, each with every check that applies to it."""
        return [(activity, Check.SURVIVAL) for activity in cls.activities]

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

    def list_wrong_events(self, activity: str) -> list[str]:
        """Only a row with Check.EVENTS needs this."""
        raise NotImplementedError

    def list_times(self, activity: str, result: str) -> list[float]:
        """Returns when the activity was "served" or "told". Only a row with Check.SILENCE needs this."""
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


def describe_files(files: ClientFiles) -> dict[str, Any]:
    return {"CACERT": files.ca, "CERT": files.own.cert, "KEY": files.own.key}


class Library(Row):
    activities: tuple[str, ...] = ("write", "read", "watch", "quiet", "lease", "lock")

    @classmethod
    def list_checks(cls, route: str) -> list[tuple[str, Check]]:
        return [*super().list_checks(route), ("watch", Check.EVENTS), ("quiet", Check.EVENTS)]

    def make_variables(self) -> dict[str, Any]:
        return describe_files(self.cluster.anonymous_files) | {"USER": USER, "PASSWORD": PASSWORD}

    def start(self, stack: contextlib.ExitStack, lease_ttl_s: int) -> None:
        # These versions were written before the watches began.
        self._old_versions = {"watch": self.read_version(b"/tick")}
        variables = self.make_variables()
        command = ["env", *(f"KEYWAY_TEST_{name}={value}" for name, value in variables.items())]
        command += [*install_client(self.client), ",".join(self.endpoints), self.name, str(lease_ttl_s)]
        self.program = stack.enter_context(Background(self.cluster.log_directory / self.name, command))

    def read_results(self, activity: str, result: str) -> list[str]:
        return re.findall(rf"(?m)^{activity} {result} ?(.*)\n", self.program.out.read_text())

    def is_ready(self) -> bool:
        assert self.program.process.poll() is None, f"{self.name} has exited: {self.program.err.read_text()}"
        assert not self.list_failures("watch"), f"{self.name} has no watch: {self.list_failures('watch')}"
        if not all(self.read_results(activity, "ok") for activity in ("write", "read", "watch")):
            return False
        self._old_versions["quiet"] = self.read_version(self.quiet_key)
        return True

    def read_version(self, key: bytes) -> int:
        return sum(pair.version for pair in self.cluster.bystander.client.get(key).kvs)

    def list_versions(self, activity: str) -> list[int]:
        return [int(version) for version in self.read_results(activity, "ok")]

    def list_wrong_events(self, activity: str) -> list[str]:
        # The key /tick may change between the start of the program and the start of its watch.
        return list_wrong_events(
            self.list_versions(activity), self._old_versions[activity], activity == "quiet"
        )

    def list_failures(self, activity: str) -> list[str]:
        failures = self.read_results(activity, "failed")
        if self.program.process.poll() is not None:
            failures.append(f"the program has exited: {self.program.err.read_text()[-500:]}")
        return failures

    def track_progress(self, activity: str) -> Callable[[], bool]:
        if activity in ("lease", "lock"):
            return self.track_renewal(f"/{activity}s/{self.name}")
        if activity == "watch":
            version = self.read_version(b"/tick")
            return lambda: max(self.list_versions("watch")) > version
        if activity == "quiet":
            self.cluster.bystander.client.put(self.quiet_key, b"")
            version = self.read_version(self.quiet_key)
            return lambda: version in self.list_versions("quiet")
        count = len(self.read_results(activity, "ok"))
        # Four more requests reach every member of a client that rotates.
        return lambda: len(self.read_results(activity, "ok")) >= count + 4


class Go(Library):
    """Starts before all other writers, so that its quiet watch begins at the very revision of the key's put."""

    def await_quiet_watch(self) -> None:
        self.program.wait_for("quiet opened")


class LeaderRequiringGo(Go):
    """Go's client with WithRequireLeader. The client's name ends with its kind of login."""

    activities = ("write", "read", "watch", "quiet", "lease")

    @classmethod
    def list_checks(cls, route: str) -> list[tuple[str, Check]]:
        # A quiet watch that has moved to a healthy member is rightly silent.
        audible = [activity for activity in cls.activities if (activity, route) != ("quiet", "all")]
        return [*super().list_checks(route), *((activity, Check.SILENCE) for activity in audible)]

    def make_variables(self) -> dict[str, Any]:
        if self.client == "go-certificate":
            variables = describe_files(self.cluster.client_files)
        elif self.client == "go-token":
            token = wait_until("a login", lambda: log_in(self.cluster.victim, USER, PASSWORD))
            variables = describe_files(self.cluster.anonymous_files) | {"TOKEN": token}
        else:
            variables = super().make_variables()
        return variables | {"REQUIRE_LEADER": 1}

    def is_ready(self) -> bool:
        return super().is_ready() and bool(self.list_times("lease", "served"))

    def list_times(self, activity: str, result: str) -> list[float]:
        return [float(text) for text in self.read_results(activity, result)]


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
        case ["go", *_]:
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


LIBRARY_ROUTES = (*USUAL_ROUTES, "leader")
REQUIRED_LEADER_ROUTES = ("all", "one", "isolated", "leader")
# The Python libraries accept only one endpoint.
PYTHON_ROUTES = ("one", "balancer", "leader")
CLIENTS: dict[str, tuple[type[Row], tuple[str, ...]]] = {
    "kubernetes": (Kubernetes, ("one",)),
    "patroni-3.3.5": (Patroni, USUAL_ROUTES),
    "patroni-4.1.6": (Patroni, USUAL_ROUTES),
    "go": (Go, LIBRARY_ROUTES),
    "go-password": (LeaderRequiringGo, REQUIRED_LEADER_ROUTES),
    "go-token": (LeaderRequiringGo, REQUIRED_LEADER_ROUTES),
    "go-certificate": (LeaderRequiringGo, REQUIRED_LEADER_ROUTES),
    "jetcd": (Library, LIBRARY_ROUTES),
    "node": (Library, LIBRARY_ROUTES),
    "python-etcd3": (Library, PYTHON_ROUTES),
    "python-etcd3gw": (Library, PYTHON_ROUTES),
    "rust": (Library, LIBRARY_ROUTES),
}
CI_CLIENTS = [client for client in CLIENTS if client not in ("kubernetes", "jetcd", "rust")]
