# SPDX-License-Identifier: Apache-2.0
"""Each long-running command of keywayctl and of etcdctl goes through the same rolling restart."""

import contextlib
import itertools
import re

import pytest

from harness import peers
from harness.background import Background, link_keywayctl
from harness.client import rpc
from harness.cluster import wait_until


class Commands:
    """The long-running commands of one tool. They use keys below `name`, so two tools can share a cluster."""

    def __init__(self, stack, tool, name, cluster, destination, folder):
        self.stack, self.name, self.cluster, self.destination = stack, name, cluster, destination
        self.command = [tool, "--endpoints", ",".join(node.endpoint for node in cluster)]
        self.command += ["--dial-timeout=60s", "--command-timeout=60s"]
        self.folder = folder / name
        self.folder.mkdir()
        self.running = {}
        self.client = next(iter(cluster)).client
        self.lease = self.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=15)).ID

    def run(self, role, *arguments):
        self.running[role] = self.stack.enter_context(
            Background(self.folder / role, [*self.command, *arguments])
        )
        return self.running[role]

    def start(self):
        name = self.name
        self.run("keep-alive", "lease", "keep-alive", f"{self.lease:x}").wait_for("keepalived")
        self.run("watch", "watch", f"{name}/data/", "--prefix", "--rev=1")
        self.run("mirror", "make-mirror", f"--prefix={name}/data/", self.destination.endpoint)
        self.run("holder", "lock", f"{name}/lock", "--ttl=60").wait_for(name)
        self.run("waiter", "lock", f"{name}/lock", "--ttl=60")
        script = f"echo started; until [ -e {self.folder}/done ]; do sleep 0.1; done; echo finished"
        self.run("job", "lock", f"{name}/job", "--ttl=60", "--", "sh", "-c", script).wait_for("started")
        self.run("leader", "elect", f"{name}/vote", "first").wait_for("first")
        self.run("candidate", "elect", f"{name}/vote", "second")
        self.run("observer", "elect", "--listen", f"{name}/vote").wait_for("first")
        for queue in ("lock", "vote"):
            wait_until(f"two keys in {queue}", lambda queue=queue: self.count(f"{name}/{queue}/") == 2)

    def count(self, prefix):
        request = rpc.RangeRequest(key=prefix.encode(), range_end=prefix.encode() + b"~", count_only=True)
        return self.client.KV.Range(request).count

    def write(self, node, value):
        key = f"{self.name}/data/key".encode()
        node.client.put(key, value.encode())
        self.running["watch"].wait_for(value)
        wait_until(f"{value} is mirrored", lambda: value.encode() in self.read_mirror())

    def read_mirror(self):
        pairs = self.destination.client.KV.Range(rpc.RangeRequest(key=f"{self.name}/data/key".encode())).kvs
        return [item for pair in pairs for item in (pair.value, pair.version)]

    def finish(self):
        """Ends each command in its usual way, and returns what a user has seen."""
        running = self.running
        self.client.Lease.LeaseRevoke(rpc.LeaseRevokeRequest(ID=self.lease))
        assert running["waiter"].read_lines() == running["candidate"].read_lines() == []
        codes = {role: running[role].stop() for role in ("holder", "leader", "watch", "mirror")}
        for role, text in (("waiter", self.name), ("candidate", "second"), ("observer", "second")):
            running[role].wait_for(text)
        codes |= {role: running[role].stop() for role in ("waiter", "observer", "candidate")}
        (self.folder / "done").touch()
        codes |= {role: running[role].wait() for role in ("job", "keep-alive")}
        seen = {role: (code, self.read_output(role)) for role, code in codes.items()}
        return {**seen, "destination": self.read_mirror(), "keys left": self.count(f"{self.name}/")}

    def read_output(self, role):
        command = self.running[role]
        lines = command.read_lines()
        if role == "keep-alive":  # The number of renewals depends on the duration of the test.
            lines = [line for line, _ in itertools.groupby(lines)]
        if role == "mirror":  # It prints a count every 30 seconds.
            lines = [line for line in lines if not line.isdigit()]
        lines += [line for line in command.err.read_text().splitlines() if '"level"' not in line]
        return [re.sub(r"[0-9a-f]{8,16}", "ID", line.replace(self.name, "NAME")) for line in lines]


def transfer_leadership_away(cluster, node, target):
    """etcdctl's watch exits if it reconnects to a member during an election, so the restart must cause none."""
    if cluster.leader() is not node:
        return
    cluster.move_leader(target)
    wait_until("all know a leader", lambda: all(one.client.status().leader for one in cluster))


@pytest.mark.parametrize("provider", [peers.debian_etcdctl, peers.etcdctl], ids=["debian", "current"])
def test_long_running_commands_outlive_a_rolling_restart_as_etcdctl_does(
    make_cluster, need, label, tmp_path, provider
):
    tools = {"theirs": need(provider), "ours": link_keywayctl(tmp_path, "etcdctl")}
    cluster = make_cluster(3, tls="0")
    destination = make_cluster(1, name=f"{label}-destination", tls="0").one
    nodes = list(cluster)
    with contextlib.ExitStack() as stack:
        sides = []
        for name, tool in tools.items():
            sides.append(Commands(stack, tool, name, cluster, destination, tmp_path))
            sides[-1].start()
            sides[-1].write(nodes[0], "before")
        for node, other in zip(nodes, nodes[1:] + nodes[:1], strict=True):
            transfer_leadership_away(cluster, node, other)
            node.stop()
            for side in sides:
                side.write(other, f"without-{node.name}")
            node.start()
        theirs, ours = (side.finish() for side in sides)
    assert ours == theirs
    assert ours["destination"] == [f"without-{nodes[-1].name}".encode(), 4]
    assert ours["keys left"] == 1
