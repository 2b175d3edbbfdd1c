# SPDX-License-Identifier: Apache-2.0
"""A Kubernetes cluster of one node that runs real containers. kube_node.sh starts it.

The control plane, the kubelet, containerd and the pod network are real. This module stands in for two add-ons: the
cluster's DNS server and a volume provisioner. There is no kube-proxy, so a Service's name resolves to its ready pods.
"""

import contextlib
import ctypes
import http.client
import json
import os
import pathlib
import shutil
import socket
import ssl
import struct
import subprocess
import threading

from harness import paths, peers
from harness.cluster import wait_until

NODE_ADDRESS = "10.244.0.1"
LIMIT_S = int(os.environ.get("KEYWAY_POD_LIMIT_S", "240"))  # For each step.
CLONE_NEWNET = 0x40000000


def find_missing_prerequisite():
    """Returns why this machine cannot run the node, or an empty string."""
    if os.geteuid() != 0:
        return "a kubelet needs root"
    for program in ("containerd", "runc", "/usr/lib/cni/bridge"):
        if shutil.which(program) is None:
            return f"peer not available: {program} is not installed"
    return ""


def enter_network(file):
    """Moves the calling thread, and the threads and processes that it starts, into a network namespace."""
    if ctypes.CDLL(None, use_errno=True).setns(file.fileno(), CLONE_NEWNET) != 0:
        raise OSError(ctypes.get_errno(), "setns failed")


def is_ready(pod):
    conditions = {one["type"]: one["status"] for one in pod["status"].get("conditions", [])}
    return conditions.get("Ready") == "True" and "deletionTimestamp" not in pod["metadata"]


class Kubernetes:
    """While this context manager is entered, the calling thread is in the node's network."""

    def __init__(self, image, folder):
        self.image, self.folder = image, folder
        self.programs, self.helm_program = peers.kubernetes(), peers.helm()
        self.addresses = {}  # By DNS name.
        self.stopping = threading.Event()
        self.environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(folder),
            "KUBECONFIG": str(folder / "kubeconfig"),
        }

    def __enter__(self):
        with contextlib.ExitStack() as stack:
            script = pathlib.Path(__file__).with_name("kube_node.sh")
            command = ["setpriv", "--pdeathsig", "TERM", script, self.programs, paths.BUILD / "bin" / "etcd"]
            log = stack.enter_context(open(self.folder / "node.log", "wb"))
            node = subprocess.Popen(
                [*command, self.image, self.folder], stdout=log, stderr=log, env=self.environment
            )
            stack.callback(self.keep_logs)
            stack.callback(node.wait)
            stack.callback(node.terminate)

            def check_node():
                assert node.poll() is None, (self.folder / "node.log").read_text()
                return True

            self.pid = wait_until(
                "the node starts", lambda: check_node() and int((self.folder / "pid").read_text())
            )
            stack.callback(enter_network, stack.enter_context(open("/proc/thread-self/ns/net")))
            with open(f"/proc/{self.pid}/ns/net") as network:
                enter_network(network)
            self.wait(
                "the node is ready", lambda: check_node() and any(map(is_ready, self.list("/api/v1/nodes")))
            )
            for target in (self.serve_dns, self.run_add_ons):
                thread = threading.Thread(target=target)
                thread.start()
                stack.callback(thread.join)
            stack.callback(self.stopping.set)
            self.cleanup = stack.pop_all()
        return self

    def __exit__(self, *_):
        self.cleanup.close()

    def keep_logs(self):
        shutil.rmtree(paths.LOGS / "kubernetes", ignore_errors=True)
        with contextlib.suppress(OSError):
            shutil.copytree(
                self.folder / "log", paths.LOGS / "kubernetes", ignore=shutil.ignore_patterns("containers")
            )
        shutil.rmtree(self.folder, ignore_errors=True)

    @staticmethod
    def wait(what, condition):
        return wait_until(what, condition, LIMIT_S, 0.3)

    def request(self, method, path, body=None):
        """Calls the API server. A response with an error status raises ValueError."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        # Each request has its own connection, because the API server closes idle ones.
        connection = http.client.HTTPSConnection("127.0.0.1", 6443, timeout=60, context=context)
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": "Bearer secret", "Content-Type": kind}
        with contextlib.closing(connection):
            connection.request(method, path, body and json.dumps(body), headers)
            response = connection.getresponse()
            text = response.read().decode()
        if response.status >= 300:
            raise ValueError(f"{method} {path}: {text}")
        return json.loads(text)

    def list(self, path):
        return self.request("GET", path)["items"]

    def pods(self, namespace):
        return {pod["metadata"]["name"]: pod for pod in self.list(f"/api/v1/namespaces/{namespace}/pods")}

    def create_namespace(self, name, level="restricted"):
        """Creates a namespace that enforces this level of the Pod Security Standards."""
        labels = {"pod-security.kubernetes.io/enforce": level}
        self.request("POST", "/api/v1/namespaces", {"metadata": {"name": name, "labels": labels}})
        account = f"/api/v1/namespaces/{name}/serviceaccounts/default"
        self.wait("the namespace has a service account", lambda: self.request("GET", account))

    def run(self, *command):
        words = [str(word) for word in command]
        done = subprocess.run(words, capture_output=True, text=True, timeout=LIMIT_S, env=self.environment)
        if done.returncode != 0:
            raise ValueError(f"{' '.join(words)}: {done.stdout}{done.stderr}")
        return done.stdout

    def helm(self, *arguments):
        return self.run(self.helm_program, *arguments)

    def kubectl(self, *arguments):
        return self.run(self.programs / "kubectl", *arguments)

    def execute(self, namespace, pod, *command):
        return self.kubectl("exec", f"--namespace={namespace}", pod, "--", *command)

    def read_log(self, namespace, pod):
        files = sorted((self.folder / "log" / "pods").glob(f"{namespace}_{pod}_*/*/*.log"))
        return "".join(file.read_text() for file in files)

    def run_ctr(self, *arguments):
        enter = ["nsenter", f"--target={self.pid}", "--mount", "--pid"]
        return self.run(*enter, "ctr", "--namespace=k8s.io", *arguments)

    @contextlib.contextmanager
    def frozen(self, pod):
        """Suspends the processes of a pod's container."""
        container = pod["status"]["containerStatuses"][0]["containerID"].removeprefix("containerd://")
        self.run_ctr("tasks", "kill", "--signal=SIGSTOP", container)
        try:
            yield
        finally:
            self.run_ctr("tasks", "kill", "--signal=SIGCONT", container)

    def run_add_ons(self):
        while not self.stopping.wait(0.3):
            with contextlib.suppress(OSError, ValueError):
                self.update_addresses()
                self.provision_volumes()

    def update_addresses(self):
        addresses = {}
        for one in self.list("/apis/discovery.k8s.io/v1/endpointslices"):
            metadata = one["metadata"]
            service = f"{metadata['labels']['kubernetes.io/service-name']}.{metadata['namespace']}.svc.cluster.local"
            for endpoint in one["endpoints"] or []:
                if endpoint["conditions"].get("ready"):
                    addresses.setdefault(service, []).extend(endpoint["addresses"])
                    if "hostname" in endpoint:
                        addresses[f"{endpoint['hostname']}.{service}"] = endpoint["addresses"]
        self.addresses = addresses

    def provision_volumes(self):
        """Gives each new claim an empty local volume. Unlike a hostPath volume, it obeys fsGroup."""
        for claim in self.list("/api/v1/persistentvolumeclaims"):
            metadata = claim["metadata"]
            directory = self.folder / "volumes" / metadata["uid"]
            if directory.exists():
                continue
            directory.mkdir(parents=True)
            this_node = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}
            spec = {
                "capacity": claim["spec"]["resources"]["requests"],
                "accessModes": claim["spec"]["accessModes"],
                "claimRef": {key: metadata[key] for key in ("name", "namespace", "uid")},
                "local": {"path": str(directory)},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [this_node]}},
            }
            self.request(
                "POST", "/api/v1/persistentvolumes", {"metadata": {"name": metadata["uid"]}, "spec": spec}
            )

    def serve_dns(self):
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as server:
            server.bind((NODE_ADDRESS, 53))
            server.settimeout(0.2)
            while not self.stopping.is_set():
                with contextlib.suppress(OSError):
                    query, client = server.recvfrom(512)
                    server.sendto(self.answer_dns(query), client)

    def answer_dns(self, query):
        """Answers a query for A records (RFC 1035, section 4.1). An unknown name gets NXDOMAIN."""
        labels, end = [], 12
        while query[end]:
            labels.append(query[end + 1 : end + 1 + query[end]].decode().lower())
            end += 1 + query[end]
        addresses = self.addresses.get(".".join(labels), [])
        answers = addresses if query[end + 1 : end + 3] == b"\0\1" else []
        header = query[:2] + struct.pack(">5H", 0x8580 if addresses else 0x8583, 1, len(answers), 0, 0)
        records = (struct.pack(">3HIH", 0xC00C, 1, 1, 5, 4) + socket.inet_aton(one) for one in answers)
        return header + query[12 : end + 5] + b"".join(records)
