# SPDX-License-Identifier: Apache-2.0
"""Runs Kubernetes' API server and controllers on a cluster."""

import contextlib
import http.client
import json
import os
import ssl
import subprocess

import pytest

from harness.cluster import DIE_WITH_PARENT, free_port, wait_until

WAIT_S = 300
POLL_S = 1  # Each poll starts kubectl.
KUBECONFIG = """
apiVersion: v1
kind: Config
clusters: [{{name: it, cluster: {{server: "https://127.0.0.1:{port}", insecure-skip-tls-verify: true}}}}]
users: [{{name: it, user: {{token: secret}}}}]
contexts: [{{name: it, context: {{cluster: it, user: it}}}}]
current-context: it
"""


@pytest.fixture(autouse=True)
def on_keyway_by_itself(kind):
    if kind == "etcd":
        pytest.skip("about Keyway")
    variant = [
        os.environ.get(f"KEYWAY_{name}") or default for name, default in (("STORAGE", "lmdb"), ("TLS", "0"))
    ]
    if variant != ["lmdb", "0"]:
        pytest.skip("it chooses its variant itself: once is enough")


def make_store_flags(cluster):
    """Returns the API server's flags for a cluster, or for a list of some members."""
    files = next(iter(cluster)).cluster.client_files
    tls = {"ca": files.ca, "cert": files.own.cert, "key": files.own.key} if files else {}
    servers = ",".join(node.client_url for node in cluster)
    return {"--etcd-servers": servers} | {f"--etcd-{kind}file": path for kind, path in tls.items()}


def send_request(port, method, path, body=None):
    """Calls an API server as its administrator, and returns the response's status and text."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
    headers = {"Authorization": "Bearer secret", "Content-Type": kind}
    connection = http.client.HTTPSConnection("127.0.0.1", port, timeout=60, context=context)
    with contextlib.closing(connection):
        connection.request(method, path, body and json.dumps(body), headers)
        response = connection.getresponse()
        return response.status, response.read().decode()


class ControlPlane:
    """An API server and the controllers on a cluster. Its log and files are in `folder`."""

    def __init__(self, programs, cluster, folder, has_controllers=True):
        self.programs, self.folder, self.processes = programs, folder, []
        self.port, key = free_port(), folder / "accounts.key"
        subprocess.run(["openssl", "genrsa", "-out", key, "2048"], check=True, capture_output=True)
        (folder / "tokens.csv").write_text("secret,admin,admin,system:masters\n")
        (folder / "kubeconfig").write_text(KUBECONFIG.format(port=self.port))
        self.start_api_server(cluster)
        if has_controllers:
            self.start_controllers()

    def start_api_server(self, cluster):
        """`cluster` can also be a list of some members, or a dictionary of the store's flags."""
        port, folder, key = self.port, self.folder, self.folder / "accounts.key"
        store = cluster if isinstance(cluster, dict) else make_store_flags(cluster)
        self.start(
            "kube-apiserver", f"--secure-port={port}", "--bind-address=127.0.0.1", "--advertise-address=192.0.2.1",
            *(f"{flag}={value}" for flag, value in store.items()),
            f"--token-auth-file={folder}/tokens.csv", "--authorization-mode=AlwaysAllow",
            "--service-account-issuer=https://keyway.test", f"--service-account-key-file={key}",
            f"--service-account-signing-key-file={key}", "--service-cluster-ip-range=10.0.0.0/24",
        )  # fmt: skip
        self.api_server = self.processes[-1]
        self.wait_ready()

    def wait_ready(self):
        for path in ("/readyz", "/api/v1/namespaces/default"):
            wait_until(f"{path} is served", lambda path=path: self.ctl("get", "--raw", path), WAIT_S, POLL_S)

    def restart_api_server(self, cluster):
        self.api_server.kill()
        self.api_server.wait()
        self.start_api_server(cluster)

    def start_controllers(self, *flags):
        self.start("kube-controller-manager", f"--kubeconfig={self.folder}/kubeconfig", f"--secure-port={free_port()}",
                   f"--service-account-private-key-file={self.folder}/accounts.key", *flags)  # fmt: skip
        self.controllers = self.processes[-1]

    def stop_controllers(self):
        self.controllers.kill()
        self.controllers.wait()

    def start(self, name, *flags):
        command = [*DIE_WITH_PARENT, self.programs / name, f"--cert-dir={self.folder / name}", *flags]
        with open(self.folder / f"{name}.log", "wb") as log:
            self.processes.append(subprocess.Popen(command, stdout=log, stderr=subprocess.STDOUT))

    def ctl(self, *arguments):
        command = [self.programs / "kubectl", f"--kubeconfig={self.folder}/kubeconfig", *arguments]
        done = subprocess.run(command, capture_output=True, text=True, timeout=WAIT_S)
        if done.returncode != 0:
            raise ValueError(done.stderr)
        return done.stdout

    def wait_pods(self, count):
        wait_until(
            f"{count} pods",
            lambda: len(self.ctl("get", "pods", "-o", "name").split()) == count,
            WAIT_S,
            POLL_S,
        )

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for process in self.processes:
            process.kill()
            process.wait()
