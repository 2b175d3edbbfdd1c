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


def run(command):
    subprocess.run(command, shell=True, check=True, capture_output=True, timeout=20)


@contextlib.contextmanager
def machines(rate):
    """A network namespace for each member, kwslow1 to 3, on one bridge."""
    try:
        run("ip link add kwslow type bridge && ip link set kwslow up")
        for member in MEMBERS:
            inside = f"ip -n kwslow{member}"
            run(f"ip netns add kwslow{member} && ip link add kws{member} type veth peer name e0 netns kwslow{member}")
            run(f"ip link set kws{member} master kwslow up && {inside} addr add 10.97.0.{member}/24 dev e0")
            run(f"{inside} link set e0 up && {inside} link set lo up")
            run(f"tc -n kwslow{member} qdisc add dev e0 root tbf rate {rate} burst 32kbit latency 100ms")
        yield
    finally:
        for member in MEMBERS:  # the links by name: with their namespace they would go later, when the next test wants the name
            subprocess.run(["ip", "link", "del", f"kws{member}"], capture_output=True, timeout=20)
            subprocess.run(["ip", "netns", "del", f"kwslow{member}"], capture_output=True, timeout=20)
        subprocess.run(["ip", "link", "del", "kwslow"], capture_output=True, timeout=20)


def totals(member):
    """What it has applied of puts, and the bytes that it has sent to other members."""
    page = subprocess.run(
        ["ip", "netns", "exec", f"kwslow{member}", sys.executable, "-c",
         "import urllib.request as r; print(r.urlopen('http://127.0.0.1:2379/metrics').read().decode())"],
        capture_output=True, check=True, timeout=20, text=True,
    ).stdout  # fmt: skip

    def total(name):
        return sum(float(value) for value in re.findall(rf"^{name}(?:{{.*}})? (\S+)$", page, re.M))

    return total("etcd_mvcc_put_total"), total("etcd_network_peer_sent_bytes_total")


def carried(member):
    """Bytes that its machine has sent."""
    with open("/proc/net/dev") as devices:
        [line] = [line for line in devices if f"kws{member}:" in line]
    return int(line.split(":")[1].split()[0])


def last_busy(member):
    """When its link last carried more than heartbeats, which take less than a hundredth of it."""
    busy, before = time.monotonic(), carried(member)
    while time.monotonic() < busy + 2:
        time.sleep(0.1)
        now = carried(member)
        if now - before > 0.01 * LINK_BYTES_PER_S:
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
    with machines("10mbit"), contextlib.ExitStack() as nodes:
        for member in MEMBERS:
            config = tmp_path / f"m{member}.toml"
            config.write_text(CONFIG.format(member=member, directory=tmp_path, transport=transport))
            node = subprocess.Popen(
                [*DIE_WITH_PARENT, "ip", "netns", "exec", f"kwslow{member}", paths.KEYWAYD, "--config", config],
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
            ["ip", "netns", "exec", f"kwslow{leader}", paths.LOADGEN, "--endpoints", "127.0.0.1:2379", "--mode", "put",
             "-c", "16", "-m", "1", "--value-size", str(VALUE_BYTES),
             "--duration", "15", "--tolerate-errors"],
            capture_output=True, check=True, timeout=60,
        )  # fmt: skip

        # Counts that are equal say nothing while the next entry is on its way, and to ask for them takes seconds.
        seconds = last_busy(leader) - begin

        def arrived():
            """Everywhere, also what clients have given up."""
            counts = {totals(member)[0] for member in MEMBERS}
            return counts.pop() if len(counts) == 1 else None

        puts = wait_until("all have all", arrived, 60, 0.1)
        texts = {member: log.read_text() for member, log in logs.items()}
        assert sum(text.count("leader_elected") for text in texts.values()) == 1, texts
        useful = 2 * puts * VALUE_BYTES  # To two members.
        sent = totals(leader)[1]
        # 0.996 but for a message that is sent again if a member has heard nothing for a moment.
        assert useful >= 0.85 * sent, f"{useful / sent:.3f} of what was sent is new"
        # Headers take 0.04 of the link, and TCP needs time to find out what it carries.
        goodput = useful / seconds / LINK_BYTES_PER_S
        assert goodput >= 0.9, f"{goodput:.3f} of the link: {puts:.0f} writes in {seconds:.1f} s"
