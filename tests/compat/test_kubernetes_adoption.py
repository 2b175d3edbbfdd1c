# SPDX-License-Identifier: Apache-2.0
"""Three TLS members of etcd go to Keyway and back in place, while one kube-apiserver process keeps running."""

import contextlib
import itertools
import json
import ssl
import threading
import urllib.request

import pytest

from harness import peers
from harness.adoption import (
    LOGS_INFO,
    read_current_log,
    return_to_etcd,
    start_keyway,
    stop_together,
)
from harness.cluster import wait_settled, wait_until
from harness.control_plane import (
    WAIT_S,
    ControlPlane,
    on_keyway_by_itself,  # noqa: F401
)

STEPS = ["adoption_importing", "adoption_sealed", "adoption_committed", "joined_cluster", "ready to serve"]


class ConfigMapWriter(threading.Thread):
    def __init__(self, port):
        super().__init__(daemon=True)
        self.url = f"https://127.0.0.1:{port}/api/v1/namespaces/default/configmaps"
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.context.check_hostname, self.context.verify_mode = False, ssl.CERT_NONE
        self.versions, self.stopping = {}, threading.Event()

    def request(self, body=None):
        headers = {"Authorization": "Bearer secret", "Content-Type": "application/json"}
        request = urllib.request.Request(self.url, body and json.dumps(body).encode(), headers)
        with urllib.request.urlopen(request, timeout=60, context=self.context) as response:
            return json.load(response)

    def run(self):
        for number in itertools.count():
            if self.stopping.wait(0.02):
                return
            with contextlib.suppress(OSError, ValueError):
                metadata = self.request({"metadata": {"name": f"load-{number}"}})["metadata"]
                self.versions[metadata["name"]] = metadata["resourceVersion"]

    def check_writes(self, node):
        """Waits for new writes, and looks for all acknowledged ones in the store, past the API server's cache."""
        count = len(self.versions) + 30
        wait_until("objects are created", lambda: len(self.versions) > count, WAIT_S)
        acknowledged = dict(self.versions)
        pairs = wait_until("a read", lambda: list(node.client.prefix(b"/registry/configmaps/default/")))
        stored = {pair.key.decode().rpartition("/")[2]: str(pair.mod_revision) for pair in pairs}
        assert {name: stored.get(name) for name in acknowledged} == acknowledged
        items = wait_until("a list", self.request, WAIT_S)["items"]
        assert set(acknowledged) <= {item["metadata"]["name"] for item in items}


def kill_at(step, log_offsets):
    def find_member():
        return next((node for node, offset in log_offsets.items() if step in node.log()[offset:]), None)

    node = wait_until(f"a member logs {step}", find_member, WAIT_S, interval=0.002)
    node.kill()
    print(f"killed {node.name} at {step}, after", read_current_log(node).splitlines()[-1:])
    start_keyway(node)


@pytest.mark.release
def test_the_members_go_to_keyway_and_back_with_a_kill_at_each_step(make_cluster, need, tmp_path):
    programs = need(peers.kubernetes)
    need(peers.etcd)
    need(peers.etcdutl)
    cluster = make_cluster(3, of="etcd", tls="1", etcd_flags=LOGS_INFO)
    a, b, c = cluster
    with ControlPlane(programs, cluster, tmp_path) as plane, contextlib.ExitStack() as stack:
        plane.stop_controllers()  # They would exit when they lose their leadership.
        writer = ConfigMapWriter(plane.port)
        writer.start()
        stack.callback(writer.stopping.set)
        writer.check_writes(a)
        for is_all_at_once in (True, False):
            if is_all_at_once:
                stop_together(cluster)
            a.kill()  # One at a time, this ends etcd uncleanly, and the other members cover its writes.
            log_offsets = {}
            for node in cluster:
                stop_together([node])
                log_offsets[node] = len(node.log())
                start_keyway(node)
                if node is a:
                    kill_at("adoption_waiting", log_offsets)
                if node is a and not is_all_at_once:
                    writer.check_writes(b)
            for step in STEPS:
                kill_at(step, log_offsets)
            wait_settled(cluster)
            writer.check_writes(a)
            cluster.hashes_agree()

            a.kill()
            writer.check_writes(b)
            b.kill()
            return_to_etcd(cluster)
            c.kill()
            writer.check_writes(c.launch())
        assert plane.api_server.poll() is None
        print(len(writer.versions), "objects kept their revisions")
