# SPDX-License-Identifier: Apache-2.0
"""Two Kubernetes API servers share one cluster, as docs/operate/shared-kubernetes.md describes."""

import contextlib
import itertools
import json
import shlex
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import paths, peers
from harness.cluster import DIE_WITH_PARENT, free_port, wait_until
from harness.control_plane import send_request
from harness.manual import read_blocks, read_commands
from harness.versions import NEWEST_VERSION, read_versions, run_ctl

PAGE = "docs/operate/shared-kubernetes.md"
REPORTS = "/apis/example.com/v1/namespaces/default/reports"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/default/leases"
SCHEMA = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
DEFINITION = {
    "metadata": {"name": "reports.example.com"},
    "spec": {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"plural": "reports", "kind": "Report"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": SCHEMA}],
    },
}


class ApiServer:
    """A kube-apiserver with the page's flags, which logs in to the store as the user `tenant`."""

    def __init__(self, programs, cluster, tenant, folder):
        self.port, files = free_port(), cluster.pki.client_files(tenant)
        folder.mkdir()
        key = folder / "accounts.key"
        subprocess.run(["openssl", "genrsa", "-out", key, "2048"], check=True, capture_output=True)
        (folder / "tokens.csv").write_text("secret,admin,admin,system:masters\n")
        flags = dict(
            line.split("=", 1) for line in read_blocks(PAGE, "text")[0].replace("blue", tenant).split()
        )
        flags |= {
            "--etcd-servers": ",".join(node.client_url for node in cluster),
            "--etcd-cafile": files.ca,
            "--etcd-certfile": files.own.cert,
            "--etcd-keyfile": files.own.key,
            "--secure-port": self.port,
            "--bind-address": "127.0.0.1",
            "--advertise-address": "192.0.2.1",
            "--cert-dir": folder,
            "--token-auth-file": folder / "tokens.csv",
            "--authorization-mode": "AlwaysAllow",
            "--service-account-issuer": "https://keyway.test",
            "--service-account-key-file": key,
            "--service-account-signing-key-file": key,
            "--service-cluster-ip-range": "10.0.0.0/24",
        }
        command = [*DIE_WITH_PARENT, programs / "kube-apiserver", *(f"{n}={v}" for n, v in flags.items())]
        with open(folder / "log", "wb") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=subprocess.STDOUT)

    def close(self):
        self.process.kill()
        self.process.wait()

    def send(self, method, path, body=None):
        return send_request(self.port, method, path, body)

    def call(self, method, path, body=None):
        status, text = self.send(method, path, body)
        assert status < 300, f"{method} {path}: {text}"
        return json.loads(text)

    def wait_for(self, path):
        def is_served():
            assert self.process.poll() is None
            with contextlib.suppress(OSError):
                return self.send("GET", path)[0] == 200
            return False

        wait_until(path, is_served, 180 * paths.SLOWNESS, 0.5)

    def create_report(self, name):
        metadata = {"name": name, "finalizers": ["example.com/cleanup"]}
        report = {"apiVersion": "example.com/v1", "kind": "Report", "metadata": metadata, "text": "x" * 2000}
        return self.send("POST", REPORTS, report)


@pytest.fixture
def tenants(kind, make_cluster, need, tmp_path):
    """Returns a function that runs keywayctl as root, and the API servers of the tenants blue and green."""
    if kind == "etcd":
        pytest.skip("etcd has no quotas by prefix")
    programs = need(peers.control_plane)
    cluster = make_cluster(3, of="keyway", tls="1")
    endpoint, tls = cluster.one.client_url, cluster.client_files.ctl_arguments()
    wait_until(
        "the cluster version", lambda: read_versions(endpoint, *tls)["cluster_version"] == NEWEST_VERSION
    )

    def run_as_root(*arguments):
        return run_ctl(endpoint, *tls, *arguments)

    run_as_root("user", "add", "root:root")
    run_as_root("user", "grant-role", "root", "root")
    run_as_root("auth", "enable")
    with contextlib.ExitStack() as stack:
        servers = []
        for tenant in ("blue", "green"):
            for command in read_commands(PAGE):
                run_as_root(*shlex.split(command.replace("blue", tenant))[1:])
            servers.append(ApiServer(programs, cluster, tenant, tmp_path / tenant))
            stack.callback(servers[-1].close)
        for server in servers:
            server.wait_for("/readyz")
            server.call("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", DEFINITION)
            server.wait_for(REPORTS)
            server.wait_for("/api/v1/namespaces/default")
            server.call("POST", LEASES, {"metadata": {"name": "leader"}, "spec": {"holderIdentity": "a"}})
        yield run_as_root, *servers


@contextlib.contextmanager
def flood(server):
    """Creates reports from several threads. The list that it yields gets the responses."""
    responses, numbers, stop = [], itertools.count(), threading.Event()

    def create_reports():
        while not stop.is_set():
            responses.append(server.create_report(f"flood-{next(numbers)}"))

    with ThreadPoolExecutor(8) as pool:
        futures = [pool.submit(create_reports) for _ in range(8)]
        try:
            yield responses
        finally:
            stop.set()
    for future in futures:
        future.result()


def renew_lease(server, number):
    spec = {"holderIdentity": "a" * number, "renewTime": f"2030-01-01T00:00:{number:02}.000000Z"}
    assert server.call("PATCH", f"{LEASES}/leader", {"spec": spec})["spec"] == spec


def delete_report(server, name):
    assert server.call("DELETE", f"{REPORTS}/{name}")["metadata"]["deletionTimestamp"]
    server.call("PATCH", f"{REPORTS}/{name}", {"metadata": {"finalizers": None}})
    assert server.send("GET", f"{REPORTS}/{name}")[0] == 404


def test_a_tenant_that_fills_its_quota_and_floods_harms_neither_tenant(tenants):
    run_as_root, blue, green = tenants
    run_as_root("quota", "set", "/blue/example.com/", "--bytes=100KiB")
    with flood(blue) as responses:
        wait_until("refusals", lambda: sum(status != 201 for status, _ in responses) > 100, 120, 0.1)
        names = [item["metadata"]["name"] for item in blue.call("GET", REPORTS)["items"]]
        assert 20 < len(names) < 50
        for number in range(1, 11):
            status, text = green.create_report(f"report-{number}")
            assert status == 201, text
            renew_lease(green, number)
            renew_lease(blue, number)
        delete_report(green, "report-1")
        delete_report(blue, names[0])

        # An operator now freezes the whole tenant, far below its usage.
        run_as_root("quota", "set", "/blue/", "--keys=1", "--bytes=1KiB")
        renew_lease(blue, 20)
        for name in names[1:]:
            delete_report(blue, name)
        for server in (blue, green):
            server.wait_for("/readyz")
    refusals = {json.loads(text)["message"] for status, text in responses if status != 201}
    assert all('storage quota exceeded: prefix "/blue/' in message for message in refusals), refusals
    assert run_as_root("alarm", "list") == ""

    run_as_root("quota", "remove", "/blue/")
    assert blue.create_report("after-the-cleanup")[0] == 201
