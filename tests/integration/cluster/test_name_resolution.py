# SPDX-License-Identifier: Apache-2.0
"""Members and commands find each other by name wherever etcd's do. sdk/cpp/resolve_test.cc has the resolver's rules."""

import os
import re
import socket
import struct
import time
import urllib.request

import pytest

from harness import network
from harness.cluster import EtcdNode, KeywayNode, Node, wait_until
from harness.ctl import run_ctl, run_keywayctl
from harness.doctor import wait_for_doctor
from harness.names import (
    NXDOMAIN,
    REFUSED,
    SERVFAIL,
    TYPE_AAAA,
    TYPE_SRV,
    NameServer,
    ResolverFiles,
    TunnelProxy,
    encode_addresses,
    encode_name,
)

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("keyway_only")]
TRANSPORTS = pytest.mark.parametrize("transport", ["tcp", "grpc"])
FIRST, SECOND = "127.0.2.1", "127.0.2.2"  # The addresses of name servers.


class Zone(dict):
    """The IPv4 address of each member's name."""

    def answer(self, name, kind):
        return encode_addresses(kind, self[name]) if name in self else NXDOMAIN


def has_dial_error(node):
    with urllib.request.urlopen(f"{node.client_url}/metrics", timeout=60) as reply:
        return re.search(r"(?m)^keyway_peer_dial_failing.* [1-9]$", reply.read().decode())


@pytest.fixture
def zone():
    return Zone({f"{name}.db.test": f"127.0.1.{number}" for number, name in enumerate("abc", 1)})


@pytest.fixture
def files(tmp_path):
    if not network.can_isolate():
        pytest.skip("needs root, for network and mount namespaces")
    made = ResolverFiles(tmp_path)
    made.resolv_conf.write_text(f"nameserver {FIRST}\n")
    return made


@pytest.fixture
def make_named_cluster(make_cluster, monkeypatch, files, zone):
    """Returns stopped members with names in their peer URLs. Each listens at the address that its name has in `zone`."""

    def make(size, variables=(), listens_by_name=False, **options):
        for kind in (Node, KeywayNode):
            monkeypatch.setattr(kind, "peer_host", property(lambda node: f"{node.name}.db.test"))
        cluster = make_cluster(size, start=False, tls="0", **options)
        for node in cluster:
            node.wrapper = [*files.wrapper, "env", *variables]
            if not listens_by_name:
                listen_by_address(node)
        return cluster

    def listen_by_address(node):
        def make_url():
            return f"http://{zone[node.peer_host]}:{node.peer_port}"

        if isinstance(node, EtcdNode):
            command = node.command
            node.command = lambda: [*command(), f"--listen-peer-urls={make_url()}"]
        else:
            config = node.config
            node.config = lambda: config().replace(f'urls = ["{node.peer_url}"]', f'urls = ["{make_url()}"]')

    return make


@TRANSPORTS
def test_a_member_is_found_past_a_failing_domain_through_a_new_server_and_at_a_new_address(
    make_named_cluster, files, zone, transport
):
    """The search list is that of a pod whose machine's own domain is down. All records have a TTL of an hour."""

    def answer(name, kind):
        return SERVFAIL if name.endswith(".office.test") else zone.answer(name, kind)

    search = "search svc.test office.test\noptions ndots:5\n"
    files.resolv_conf.write_text(f"nameserver {FIRST}\n{search}")
    with NameServer(FIRST, answer) as first, NameServer(SECOND, answer):
        cluster = make_named_cluster(3, transport=transport, listens_by_name=True).start()
        c = cluster.nodes["c"]

        files.resolv_conf.write_text(f"nameserver {SECOND}\n{search}")
        first.answer = lambda *_: REFUSED
        assert c.stop() == 0
        zone[c.peer_host] = "127.0.1.9"
        c.start()

        c.client.put(b"key", b"value")


@TRANSPORTS
def test_doctor_quotes_the_dialers_errors_without_a_leader(make_named_cluster, files, zone, transport):
    with NameServer(FIRST, zone.answer) as server:
        cluster = make_named_cluster(3, transport=transport).start()
        a, b, c = cluster
        assert [node.stop() for node in cluster] == [0, 0, 0]
        files.resolv_conf.write_text("")  # At a boot, DHCP has not written the file yet.
        for node in cluster:
            node.launch()

        quote = f" to c ({c.peer_url}) fail with \"name 'c.db.test': the name server "
        said = wait_for_doctor(cluster, quote)
        assert "has no leader" in said and "firewall" not in said, said

        server.answer = lambda name, kind: encode_addresses(kind, "127.0.1.9")
        files.resolv_conf.write_text(f"nameserver {FIRST}\n")
        wait_until("the new error", lambda: "Connection refused" in run_ctl(a, "doctor", code=1).stdout)

        server.answer = zone.answer
        b.wait_settled()
        wait_until("no error is left", lambda: not any(map(has_dial_error, cluster)))


def test_members_connect_if_responses_are_slow_and_aaaa_queries_are_dropped(make_named_cluster, zone):
    with NameServer(
        FIRST, lambda name, kind: None if kind == TYPE_AAAA else zone.answer(name, kind)
    ) as server:
        server.delay_s = 3.5
        make_named_cluster(2).start().one.client.put(b"key", b"value")


def test_a_command_finds_its_endpoint_past_a_failing_domain_and_a_silent_address(make_cluster, files):
    node = make_cluster(1, tls="0").one
    files.resolv_conf.write_text(f"nameserver {FIRST}\nsearch office.test db.test\n")

    def answer(name, kind):
        if name.endswith(".office.test"):
            return REFUSED
        if name == "_etcd-client._tcp.svc.db.test" and kind == TYPE_SRV:
            return [struct.pack("!3H", 0, 0, node.client_port) + encode_name("a.db.test")]
        return encode_addresses(kind, "127.0.1.9", "127.0.0.1") if name == "a.db.test" else NXDOMAIN

    # A listener with a full backlog drops further connection requests.
    silent = ("127.0.1.9", node.client_port)
    with NameServer(FIRST, answer), socket.create_server(silent, backlog=0), socket.create_connection(silent):
        for flag in (f"--endpoints=a:{node.client_port}", "--discovery-srv=svc"):
            done = run_keywayctl(flag, "--dial-timeout=10m", "put", "key", "value", wrapper=files.wrapper)
            assert done.stdout == "OK\n"


def test_a_command_outwaits_a_silent_first_name_server(make_cluster, files):
    node = make_cluster(1, tls="0").one
    files.resolv_conf.write_text(f"nameserver {SECOND}\nnameserver {FIRST}\n")
    silent = NameServer(SECOND, lambda *_: None)
    with silent, NameServer(FIRST, lambda _, kind: encode_addresses(kind, "127.0.0.1")):
        run_keywayctl(f"--endpoints=a.test:{node.client_port}", "put", "key", "value", wrapper=files.wrapper)


def test_a_slow_lookup_does_not_use_up_the_dial_timeout(make_cluster, files):
    node = make_cluster(1, tls="0").one
    with NameServer(FIRST, lambda _, kind: encode_addresses(kind, "127.0.0.1")) as server:
        server.delay_s = 2.5
        run_keywayctl(f"--endpoints=a.test:{node.client_port}", "put", "key", "value", wrapper=files.wrapper)


def test_under_etcds_name_peers_use_the_proxy_even_if_it_accepts_too_early(make_named_cluster, zone):
    """Only the proxy knows the names, because no name server runs."""
    with TunnelProxy(zone.get) as proxy:
        proxy.holds_dead_tunnels = True
        cluster = make_named_cluster(2, of="drop-in", variables=[f"HTTP_PROXY={proxy.url}"])
        a, b = cluster
        a.launch()
        wait_until("a tunnel to the stopped member", lambda: proxy.requests)
        b.start()

        a.client.put(b"key", b"value")


def test_keywayd_ignores_the_proxy_by_default(make_named_cluster, zone):
    with TunnelProxy(zone.get) as proxy, NameServer(FIRST, zone.answer):
        make_named_cluster(2, variables=[f"HTTP_PROXY={proxy.url}", f"http_proxy={proxy.url}"]).start()
    assert proxy.requests == []


def test_a_command_uses_https_proxy_unless_it_is_exempted_or_fails(make_cluster, files):
    node = make_cluster(1, tls="0").one
    files.hosts.write_text("127.0.0.1 near.test\n")

    def put(host, code=0, **variables):
        flag = f"--endpoints={host}:{node.client_port}"
        environment = {"PATH": os.environ["PATH"], "HTTPS_PROXY": proxy.url, **variables}
        return run_keywayctl(flag, "put", "key", "value", wrapper=files.wrapper, env=environment, code=code)

    def route(host):
        time.sleep(2.5 if host == "slow.test" else 0)
        return {"far.test": "127.0.0.1", "slow.test": "127.0.0.1"}.get(host)

    with TunnelProxy(route) as proxy:
        put("near.test", NO_PROXY=".test")
        assert proxy.requests == []
        put("far.test")
        put("slow.test")
        put("near.test")
        assert (
            f"through the proxy {proxy.url} of HTTPS_PROXY: status 502" in put("other.test", code=None).stderr
        )
