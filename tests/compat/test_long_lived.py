# SPDX-License-Identifier: Apache-2.0
"""A watch and a keep-alive of each client resume with a new single sign-on token when the old one expires.

Each program watches a key with one login, and renews a lease with another. It prints each value and "renewed". If its
library reports an error, it prints "interrupted", logs in again with the password in a file, and resumes.
"""

import contextlib
import os
import pathlib
import sys
import time
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from harness import oidc, paths, peers
from harness.auth import enable_auth, log_in
from harness.background import Background
from harness.client import rpc
from harness.cluster import wait_until

pytestmark = pytest.mark.release

TTL_S = int(3 * paths.SLOWNESS)
PASSWORD = "of root"
ISSUER = "https://static.invalid"


class Clients:
    """The running programs of all clients, and the values that their watches must print."""

    def __init__(self, stack: contextlib.ExitStack, need: Callable[..., Any], folder: pathlib.Path) -> None:
        self.stack, self.folder = stack, folder
        node_binary, node_folder = need(peers.node)
        self.programs = {
            "go": [need(peers.go_tour)],
            "node": [node_binary, node_folder / "long_lived.js"],
            "python": [sys.executable, pathlib.Path(__file__).parent / "long_lived_etcd3.py"],
            "rust": [need(peers.rust_tour)],
        }
        self.tools = {"etcdctl-3.4": need(peers.debian_etcdctl), "etcdctl-3.7": need(peers.etcdctl)}
        self.watchers: list[Background] = []
        self.values: list[str] = []

    def prepare(self, node: Any) -> None:
        self.node = node
        self.lease = node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=600)).ID
        enable_auth(node.client)
        self.write()

    def log_in(self) -> list[tuple[str, str]]:
        return [("token", log_in(self.node, "root", PASSWORD))]

    def set_password(self, password: str) -> None:
        (self.folder / "new").write_text(password)
        os.replace(self.folder / "new", self.folder / "password")

    def run(self, name: str, command: list[Any]) -> Background:
        variables = peers.environment_of_clients(self.node.cluster) | {
            "KEYWAY_TEST_USER": "root",
            "KEYWAY_TEST_PASSWORD_FILE": self.folder / "password",
            "KEYWAY_TEST_LEASE": self.lease,
        }
        own = [f"{name}={value}" for name, value in variables.items() if os.environ.get(name) != value]
        return self.stack.enter_context(
            Background(self.folder / name.replace(".", ""), ["env", *own, *command])
        )

    def start_programs(self) -> None:
        for name, command in self.programs.items():
            self.watchers.append(self.run(name, [*command, self.node.endpoint]))

    def start_tool(self, name: str, *arguments: str) -> Background:
        login = f"--user=root:{(self.folder / 'password').read_text()}"
        command = [self.tools[name], f"--endpoints={self.node.client_url}", login, *arguments]
        return self.run(f"{name}-{arguments[0]}", command)

    def write(self) -> None:
        self.values.append(f"value-{len(self.values):05}")
        request = rpc.PutRequest(key=b"a/long", value=self.values[-1].encode())
        self.node.client.KV.Put(request, metadata=self.log_in())

    def check_progress(self) -> None:
        """Checks that each keep-alive still runs, and that each watch has printed every value once."""
        for program in self.watchers:
            program.wait_for("renewed", program.out.read_text().count("renewed") + 1)
        self.write()
        for watcher in self.watchers:
            watcher.wait_for(self.values[-1])
            ignored = ("renewed", "interrupted")
            lines = [line for line in watcher.read_lines() if not line.startswith(ignored)]
            assert lines == self.values, watcher.out.stem


@pytest.fixture
def clients(kind: str, need: Callable[..., Any], tmp_path: pathlib.Path) -> Iterator[Clients]:
    if kind == "etcd":
        pytest.skip("about Keyway's own options")
    with contextlib.ExitStack() as stack:
        yield Clients(stack, need, tmp_path)


def test_clients_survive_the_end_of_single_sign_on_streams(
    make_cluster: Callable[..., Any], clients: Clients, tmp_path: pathlib.Path
) -> None:
    key = oidc.Key(tmp_path, "first")
    (tmp_path / "keys.json").write_text(oidc.format_key_set(key))
    section = oidc.make_section(ISSUER, jwks_file=tmp_path / "keys.json", group_roles=["dev=root"])
    clients.prepare(make_cluster(1, tls="1", observers=section).one)
    tools = []
    for name in clients.tools:
        clients.set_password(key.issue(ISSUER, exp=time.time() + 2 * TTL_S))
        tools.append(clients.start_tool(name, "watch", "a/long", "--rev=1"))
        tools[-1].wait_for(clients.values[0])
    clients.start_programs()

    def have_all_watches_ended() -> bool:
        clients.set_password(key.issue(ISSUER, exp=time.time() + TTL_S))
        clients.write()
        # The watch and the keep-alive of a program each report their end.
        outputs = [watcher.out.read_text().partition(clients.values[0])[2] for watcher in clients.watchers]
        return all(output.count("interrupted") >= 3 for output in outputs)

    wait_until("the tokens of all watches expire", have_all_watches_ended, interval=0.2)
    clients.set_password(key.issue(ISSUER))
    clients.check_progress()

    for tool in tools:  # etcdctl cannot get another token.
        assert tool.wait() != 0
        assert "the token expired" in tool.err.read_text() and "panic" not in tool.err.read_text()
        values = [line for line in tool.read_lines() if line not in ("PUT", "a/long")]
        assert values == clients.values[: len(values)]
