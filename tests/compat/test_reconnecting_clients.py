# SPDX-License-Identifier: Apache-2.0
"""etcd's Go client logs in for each stream that it reopens, so a restart makes all its instances log in at once."""

import base64
import json
import signal

import pytest

from harness import auth, peers
from harness.background import Background
from harness.client import rpc
from harness.cluster import wait_until

# These are the bcrypt hashes of the clients' password, by cost.
HASHES = {
    4: b"$2a$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW",
    8: b"$2a$08$abcdefghijklmnopqrstuuKxCcvB7KZ7.BpDoK0bh6qM7Dl1/xiJa",
    10: b"$2a$10$abcdefghijklmnopqrstuuqflPDzB6gcMhKa1rZqKiun2YGL5sa2u",
}


def set_cost(node, cost):
    """Gives alice the hash of this cost, and returns a token of root."""
    token = auth.log_in(node, "root", "of root")
    request = rpc.AuthUserChangePasswordRequest(name="alice", hashedPassword=base64.b64encode(HASHES[cost]))
    node.client.Auth.UserChangePassword(request, metadata=[("token", token)])
    return auth.log_in(node, "root", "of root")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("clients", "cost", "short_ttl_s"), [(200, 8, 6), pytest.param(2000, 10, 60, marks=pytest.mark.release)]
)
def test_all_clients_resume_their_watches_after_a_restart(
    clients, cost, short_ttl_s, make_cluster, need, tmp_path
):
    program = need(peers.go_reconnect)
    node = make_cluster(1).one
    auth.enable_auth(node.client)
    set_cost(node, 4)  # This only shortens the setup.
    long_ttl_s = 5 * short_ttl_s
    flags = [f"-clients={clients}", f"-short-ttl={short_ttl_s}", f"-long-ttl={long_ttl_s}"]
    with Background(tmp_path / "clients", [program, f"-endpoint={node.endpoint}", *flags]) as load:
        wait_until("the clients are ready", lambda: load.read_lines() or load.process.poll(), 600)
        assert load.read_lines() == ["ready"], load.err.read_text()
        load.process.send_signal(signal.SIGSTOP)
        node.kill()
        node.launch().close_client()
        wait_until("root logs in", lambda: auth.log_in(node, "root", "of root"))
        auth.put(node, set_cost(node, cost), b"a")
        load.process.send_signal(signal.SIGCONT)
        assert load.process.wait(1200) == 0, load.err.read_text()
        outcomes = json.loads(load.read_lines()[-1])

    print(outcomes)  # How many leases outlast the logins depends on the machine, as on etcd.
    assert {name: count for name, count in outcomes.items() if "watch" in name} == {"watch resumed": clients}
    assert outcomes.get(f"lease of {long_ttl_s} s renewed", 0) > 0
