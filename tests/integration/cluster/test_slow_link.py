# SPDX-License-Identifier: Apache-2.0
"""Members whose machines share a slow link with all that they send: heartbeats must pass large writes."""

import contextlib
import os
import re
import shutil
import subprocess
import sys
import time

import pytest

from harness import paths
from harness.cluster import DIE_WITH_PARENT, wait_until

pytestmark = pytest.mark.elections

MEMBERS = (1, 2, 3)
VALUE_BYTES = 256 << 10
LINK_BYTES_PER_S = 1_250_000
CONFIG = """
[node]
name = "m{member}"
data_dir = "{directory}/m{member}"
[cluster]
token = "slow-link"
[cluster.members]
m1 = "http://10.97.0.1:2380"
m2 = "http://10.97.0.2:2380"
m3 = "http://10.97.0.3:2380"
[transport]
plugin = "{transport}"
listen_urls = ["http://10.97.0.{member}:2380"]
[[api]]
plugin = "api-etcd"
listen = ["http://127.0.0.1:2379"]
[[metrics]]
plugin = "metrics-prometheus"
"""


class Machine:
    """A network namespace without a name: it goes with its processes, so even a test that is killed leaves nothing."""

    def __init__(self, ends):
        holder = ["unshare", "--net", "sh", "-c", "echo made && exec cat"]
        process = ends.enter_context(subprocess.Popen(holder, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        assert process.stdout.readline() == b"made\n"
        self.pid = process.pid
        self.inside = ["nsenter", f"--target={self.pid}", "--net"]

    def run(self, command):
        subprocess.run([*self.inside, "sh", "-c", command], check=True, timeout=20)


@contextlib.contextmanager
def network(rate):
    """A machine for each member, on one bridge."""
    with contextlib.ExitStack() as ends:
        switch = Machine(ends)
        switch.run("ip link add name hub type bridge && ip link set dev hub up")
        machines = {member: Machine(ends) for member in MEMBERS}
        for member, machine in machines.items():
            switch.run(f"ip link add name port{member} type veth peer name e0 netns {machine.pid}")
            switch.run(f"ip link set port{member} master hub up")
            machine.run(f"ip addr add 10.97.0.{member}/24 dev e0 && ip link set e0 up && ip link set lo up")
            machine.run(f"tc qdisc add dev e0 root tbf rate {rate} burst 32kbit latency 100ms")
        yield machines


def totals(machine):
    """What its member has applied of puts, and the bytes that it has sent to other members."""
    page = subprocess.run(
        [*machine.inside, sys.executable, "-c",
         "import urllib.request as r; print(r.urlopen('http://127.0.0.1:2379/metrics').read().decode())"],
        capture_output=True, check=True, timeout=20, text=True,
    ).stdout  # fmt: skip

    def total(name):
        return sum(float(value) for value in re.findall(rf"^{name}(?:{{.*}})? (\S+)$", page, re.M))

    return total("etcd_mvcc_put_total"), total("etcd_network_peer_sent_bytes_total")


def carried(machine):
    """Bytes that it has sent."""
    with open(f"/proc/{machine.pid}/net/dev") as devices:
        [line] = [line for line in devices if line.strip().startswith("e0:")]
    return int(line.split(":")[1].split()[8])


def last_busy(machine):
    """Returns when the link was last half full. Heartbeats, and the health checks after the load, take less than that."""
    busy, before = time.monotonic(), carried(machine)
    while time.monotonic() < busy + 2:
        time.sleep(0.1)
        now = carried(machine)
        if now - before > 0.5 * 0.1 * LINK_BYTES_PER_S:
            busy = time.monotonic()
        before = now
    return busy


@pytest.mark.parametrize("transport", ["transport-tcp", "transport-grpc"])
def test_large_writes_on_a_slow_link_do_not_cost_the_leader(kind, transport, tmp_path):
    if kind == "etcd" or os.geteuid() != 0 or not (shutil.which("ip") and shutil.which("tc")):
        pytest.skip("about Keyway's transports; needs root, and ip and tc of iproute2")
    if transport == "transport-grpc" and paths.SANITIZED == "tsan":
        pytest.skip("not built: tests/sanitizers/README.md")
    logs = {member: tmp_path / f"m{member}.log" for member in MEMBERS}
    with network("10mbit") as machines, contextlib.ExitStack() as nodes:
        for member in MEMBERS:
            config = tmp_path / f"m{member}.toml"
            config.write_text(CONFIG.format(member=member, directory=tmp_path, transport=transport))
            node = subprocess.Popen(
                [*DIE_WITH_PARENT, *machines[member].inside, paths.KEYWAYD, "--config", config],
                stdout=logs[member].open("w"), stderr=subprocess.STDOUT,
            )  # fmt: skip
            nodes.callback(node.wait, 30)
            nodes.callback(node.terminate)

        def elected():
            return [member for member, log in logs.items() if "leader_elected" in log.read_text()]

        [leader] = wait_until("a leader", elected)
        time.sleep(1)  # All have heard of it.
        begin = time.monotonic()
        subprocess.run(
            [*machines[leader].inside, paths.LOADGEN, "--endpoints", "127.0.0.1:2379", "--mode", "put",
             "-c", "16", "-m", "1", "--value-size", str(VALUE_BYTES),
             "--duration", "15", "--tolerate-errors"],
            capture_output=True, check=True, timeout=60,
        )  # fmt: skip

        # Counts that are equal say nothing while the next entry is on its way, and to ask for them takes seconds.
        seconds = last_busy(machines[leader]) - begin

        def arrived():
            """Everywhere, also what clients have given up."""
            counts = {totals(machine)[0] for machine in machines.values()}
            return counts.pop() if len(counts) == 1 else None

        puts = wait_until("all have all", arrived, 60, 0.1)
        texts = {member: log.read_text() for member, log in logs.items()}
        assert sum(text.count("leader_elected") for text in texts.values()) == 1, texts
        useful = 2 * puts * VALUE_BYTES  # To two members.
        sent = totals(machines[leader])[1]
        # 0.996 but for a message that is sent again if a member has heard nothing for a moment.
        assert useful >= 0.85 * sent, f"{useful / sent:.3f} of what was sent is new"
        # Headers take 0.04 of the link, and TCP needs time to find out what it carries.
        goodput = useful / seconds / LINK_BYTES_PER_S
        assert goodput >= 0.9, f"{goodput:.3f} of the link: {puts:.0f} writes in {seconds:.1f} s"
