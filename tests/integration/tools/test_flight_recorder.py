# SPDX-License-Identifier: Apache-2.0
"""The flight record, and who holds what: `keywayctl events`, `top` and `disconnect`."""

import contextlib
import json
import re
import shutil
from collections.abc import Callable
from typing import Any

import pytest

from harness import disk
from harness.client import Client, rpc
from harness.cluster import wait_until
from harness.console_api import add_reader, log_in, require_login, send
from harness.ctl import ctl_at as ctl
from harness.ctl import run_ctl
from harness.encryption import set_mode
from harness.leaks import FAULTY_ADDRESS, FaultyClient
from harness.observers import audit

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("keyway_only")]

ROOT = "--user=root:root"
ALICE = "--user=alice:alice"
Start = Callable[..., Any]


@pytest.fixture
def start(make_cluster: Start) -> Start:
    def start_cluster(size: int, **options: Any) -> Any:
        cluster = make_cluster(size, **{"of": "keyway", "tls": "0", "encryption": "0", **options})
        for node in cluster:
            wait_until("the member is ready", lambda node=node: "ready to serve" in node.log())
        return cluster

    return start_cluster


def wait_for_output(node: Any, pattern: str, *arguments: str, code: int | None = None) -> str:
    """Repeats a command until it prints the pattern. Any member's report may be late on a busy machine."""

    def run() -> str | None:
        done = run_ctl(node, "-w", "simple", *arguments, code=None)
        text = done.stdout + done.stderr
        return text + "\n" if code in (None, done.returncode) and re.search(pattern, text) else None

    return str(wait_until(f"{arguments} prints {pattern}", run, interval=0.3))


def read_series(node: Any, headers: dict[str, str] | None = None) -> dict[str, list[float]]:
    """Returns the recorded values of the member itself, without the gaps."""
    reply = send(node.endpoint, "/v3/keyway/records", {"since_ms": -600_000, "points": 300}, headers).json
    (member,) = (member for member in reply["members"] if member["name"] == node.name)
    return {
        one["name"]: [value for value in one["values"] if value != "NaN"] for one in member.get("series", [])
    }


def wait_for_prefix(node: Any, prefix: str) -> None:
    """Writes below `prefix` until the record has it."""

    def is_recorded() -> bool:
        node.client.put(prefix.encode() + b"key", b"v")
        return prefix in run_ctl(node, "top", "--since=1h", code=None).stdout

    wait_until(f"the record has {prefix}", is_recorded, interval=0.3)


def test_an_incident_can_be_read_afterwards_without_a_quorum(start: Start) -> None:
    cluster = start(3)
    victim = cluster.leader()
    witness, other = (node for node in cluster if node is not victim)
    wait_for_prefix(victim, "/flood/x/")
    wait_until("the file has it", lambda: b"/flood/x/" in (victim.data_dir / "flight-record").read_bytes())
    ctl(witness, "settings", "set", "limits.quota_bytes", "3GiB")
    wait_for_output(witness, "setting, limits.quota_bytes changed from 2GiB to 3GiB", "events")
    add_reader(witness.client, "alice", b"/app/")
    require_login(witness.client)
    alice, root = log_in(witness.client, "alice"), log_in(witness.client, "root")
    victim.kill()
    elected = rf"election, member ({witness.name}|{other.name}) became the leader"
    wait_for_output(witness, elected, ROOT, "events")
    victim.launch()
    crashed = f"{victim.name}, restart, started .* without a clean shutdown, and was last alive at 2"
    assert "election" not in wait_for_output(witness, crashed, ROOT, "events", "--kind=restart,setting")
    wait_for_output(witness, "/flood/x/", ROOT, "top", "--since=1h")
    wait_for_output(witness, r"\A\Z", ROOT, "events", "--since=3h", "--until=2h", code=0)

    assert "quota_bytes" not in wait_for_output(witness, elected, ALICE, "events")
    wait_for_output(witness, "role root", ALICE, "top", "--since=1h", code=1)
    assert send(witness.endpoint, "/v3/keyway/records", {}).status != 200

    def read_complete_series() -> Any:
        series = read_series(witness, root)
        return all(series.values()) and series

    series = wait_until("each series has a value", read_complete_series, interval=0.3)
    assert len(series) == 26
    assert max(series["requests_per_second"]) > 0
    assert max(series["memory_bytes"]) > 1 << 20
    assert wait_until("alice's series", lambda: read_series(witness, alice)).keys() == series.keys() - {
        "keys"
    }

    victim.kill()
    other.kill()
    lost = f"(?s)lost the connection to member {other.name}.*the events of member {other.name} are missing"
    wait_for_output(witness, lost, ROOT, "events", code=0)
    wait_for_output(witness, f"{victim.name} is not included", ROOT, "top", "--since=1h", code=0)


def test_idle_holders_are_ranked_and_an_administrator_disconnects_them(start: Start) -> None:
    near, far = start(2, observers=audit('log = ["admin"]'))
    row = f"address {FAULTY_ADDRESS}, "
    with contextlib.closing(FaultyClient(far)) as leaker, contextlib.closing(FaultyClient(far)):
        watch = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"k")).SerializeToString()
        assert leaker.call(b"Watch/Watch", [watch] * 5, stays_open=True) == 5
        grants = [rpc.LeaseGrantRequest(ID=number, TTL=3600).SerializeToString() for number in (1, 2, 3)]
        assert leaker.call(b"Lease/LeaseGrant", grants) == 3
        near.client.Lease.LeaseRevoke(rpc.LeaseRevokeRequest(ID=3))
        wait_for_output(near, row + "2, 5, 2, 0", "top", "--sort=leases", "--rows=1")
        wait_for_output(near, row + "2, 5, ", "top", "--sort=watches", "--since=1h")
        selectors = (f"--address={FAULTY_ADDRESS}", "--for-user=bob")
        wait_for_output(near, "Closed 0 connections", "disconnect", *selectors, code=0)
        wait_for_output(near, row + "2, 5, 2, 0", "top")
        wait_for_output(near, "Closed", "disconnect", "--address=127.0.0.64/28", code=0)
        wait_for_output(near, row + "0, 0, 2, 0", "top")
        with contextlib.suppress(ConnectionResetError):
            leaker.input.read()  # It returns because the member has closed the connection.

    add_reader(near.client, "alice", b"/app/")
    require_login(near.client)
    assert "role root" in ctl(near, ALICE, "disconnect", "--for-user=root", code=1)

    def is_ranked_and_disconnected() -> bool:
        with Client(near.endpoint) as alice:
            token = log_in(alice, "alice")["Authorization"].removeprefix("Bearer ")
            alice.KV.Range(rpc.RangeRequest(key=b"/app/k"), metadata=[("token", token)])
            top = run_ctl(near, ROOT, "top", "--sort=logins", "-w", "simple", code=None).stdout
            closed = run_ctl(near, ROOT, "disconnect", "--for-user=alice", code=None).stdout
        return (
            bool(re.search(r"user alice, 1, 0, 0, (0\.[1-9]|[1-9])", top))
            and "Closed 1 connection." in closed
        )

    wait_until("alice's connection and logins", is_ranked_and_disconnected)
    wait_for_output(
        near, "Closed", ROOT, "disconnect", "--for-user=root", code=0
    )  # Its own connection stays.
    wait_for_output(near, "disconnected user=alice", ROOT, "events")

    def read_audit() -> set[tuple[str, str, str]]:
        text = "".join(path.read_text() for path in (near.data_dir / "observer").glob("*.log"))
        lines = [json.loads(line) for line in text.split("\n")[:-1] if '"close_connections"' in line]
        return {(line.get("user"), line["subject"], line["code"]) for line in lines}

    expected = {("root", "user=alice", "OK"), ("alice", "user=root", "PERMISSION_DENIED")}
    wait_until("the audit log has both", lambda: expected <= read_audit())
    far.kill()
    wait_for_output(near, f"member {far.name} did not confirm", ROOT, "disconnect", "--for-user=x", code=1)


def test_the_file_follows_damage_encryption_an_emptied_directory_and_the_switch(start: Start) -> None:
    node = start(1).one
    file = node.data_dir / "flight-record"

    def restart(change: Callable[[], object]) -> None:
        assert node.stop() == 0
        change()
        node.close_client()
        node.start()

    for arguments, text in (
        (["events", "--since=soon"], '--since: "soon" is not a valid time'),
        (["events", "--until="], "--until"),
        (["events", "--since=1h", "--until=2h"], "must start before it ends"),
        (["events", "--kind=elections"], "--kind must be one of"),
        (["top", "--since=1h", "--depth=3"], "depth 2"),
        (["disconnect"], "--for-user"),
        (["disconnect", "--for-user=", "--address=127.0.0.1"], "must not be empty"),
        (["disconnect", "--address=127.0.0.1:80"], "invalid address"),
    ):
        done = run_ctl(node, *arguments, code=None)
        assert (done.returncode != 0, text in done.stderr) == (True, True), done.stderr
    assert send(node.endpoint, "/v3/keyway/records", {"points": 1001}).status == 400
    assert send(node.endpoint, "/v3/keyway/connections/close", {}).status == 400

    ctl(node, "settings", "set", "node.log_level", "error")
    ctl(node, "limit", "set", "--prefix=/tenant/", "--requests=100000")
    wait_for_prefix(node, "/tenant/x/")
    restart(lambda: file.write_bytes(file.read_bytes() + b"\xf7\x1e torn"))
    story = (
        "(?s)node.log_level changed.* limit prefix=/tenant/ set to .* stopped.* started .* became the leader"
    )
    assert "clean shutdown" not in wait_for_output(node, story, "events")

    restart(lambda: set_mode(node, "encrypt"))
    restart(lambda: None)
    assert b"tenant" not in file.read_bytes()
    wait_for_output(node, "/tenant/x/", "top", "--since=1h")

    def keep_only_the_record() -> None:
        for path in set(node.data_dir.iterdir()) - {file}:
            shutil.rmtree(path) if path.is_dir() else path.unlink()

    restart(keep_only_the_record)
    assert node.client.get(b"/tenant/x/key").count == 0
    wait_for_output(node, "(?s)bootstrapped cluster.*bootstrapped cluster", "events")

    off = ["[[metrics]]", 'plugin = "flight-recorder"', "enabled = false"]
    restart(lambda: node.cluster.options.update(observers=off))
    wait_for_output(node, "flight-recorder is missing or disabled", "events", code=1)
    wait_for_output(node, "flight-recorder is missing or disabled", "top", "--since=1h", code=1)
    wait_until("the file is deleted", lambda: not file.exists())


@pytest.mark.skipif(not disk.can_freeze(), reason="needs root and a loop device")
def test_a_full_or_hung_disk_under_the_file_harms_nothing(make_cluster: Start) -> None:
    node = make_cluster(1, start=False, tls="0", encryption="0").one
    node.storage_options.append(f'dir = "{node.directory}/storage"')
    node.cluster.options["log_options"] = [f'dir = "{node.directory}/log"']

    def wait_for_samples() -> None:
        count = len(read_series(node).get("uptime_seconds", []))
        node.client.put(b"key", b"value")
        wait_until(
            "samples", lambda: len(read_series(node).get("uptime_seconds", [])) > count + 1, interval=0.3
        )

    with contextlib.closing(disk.Disk(node, mib=8)) as small:
        node.data_dir.mkdir(mode=0o700)
        node.start()
        file = node.data_dir / "flight-record"
        wait_until("the file", file.exists)
        with small.frozen():
            wait_for_samples()
            ctl(node, "limit", "set", "--prefix=/frozen/", "--requests=1")
            wait_for_output(node, "/frozen/", "events")
        small.fill()
        file.rename(file.with_name("kept"))  # Its last block would still have room for a while.
        wait_until("the warning", lambda: "flight_record_not_saved" in node.log())
        node.client.put(b"key", b"value")
        wait_for_output(node, "/frozen/", "events")
        small.make_room()
        wait_until("the file is written again", lambda: file.exists() and b"/frozen/" in file.read_bytes())
        assert node.stop() == 0
