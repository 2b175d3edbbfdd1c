# SPDX-License-Identifier: Apache-2.0
"""`keywayctl prefix`, and the other tools beside a closed prefix."""

import importlib
import json
import os
import pathlib
import pty
import re
import subprocess
from concurrent import futures
from typing import Any

import pytest

from harness import peers
from harness.background import Background
from harness.backups import restore
from harness.client import ACCEPT_CLOSED, grpc, prefix_end, rpc
from harness.cluster import add_member, outrun, wait_until
from harness.console_api import add_reader, b64, log_in, require_login, send
from harness.continuous_backup import make_section, wait_until_saved
from harness.ctl import make_ctl_command, run_ctl, run_keywayctl

pytestmark = pytest.mark.usefixtures("keyway_only")

REFUSAL = "keyway: prefix is closed"
PODS = "/app/pods/"
# The first key is the prefix itself, and the last three surround the prefix as closely as possible.
KEYS = [b"/app/pods/", b"/app/pods/a/1", b"/app/pods/b/1", b"/app/pods", b"/app/pods0", b"/app/pods0\0"]
ROOT = "--user=root:root"


@pytest.fixture
def node(make_cluster: Any) -> Any:
    return fill(make_cluster(1, tls="0").one)


def fill(node: Any) -> Any:
    for key in KEYS:
        node.client.put(key, b"old")
    return node


def run(node: Any, *arguments: object, code: int = 0) -> str:
    done = run_ctl(node, *arguments, code=code)
    return str(done.stdout + done.stderr)


def run_json(node: Any, *arguments: object, code: int = 0) -> Any:
    return json.loads(run_ctl(node, *arguments, "-w", "json", code=code).stdout)


def list_states(node: Any) -> list[tuple[str, int]]:
    return [(one["state"], one["keys"]) for one in run_json(node, "prefix", "list")["prefixes"]]


def is_refused(node: Any, key: bytes = KEYS[1]) -> bool:
    """Reads the member's own state."""
    try:
        node.client.get(key, serializable=True)
    except grpc.RpcError as error:
        if not error.details().startswith(REFUSAL):
            raise
        assert error.code() == grpc.StatusCode.FAILED_PRECONDITION
        return True
    return False


def read_all(node: Any) -> dict[bytes, bytes]:
    return {pair.key: pair.value for pair in node.client.prefix(b"/app/", metadata=ACCEPT_CLOSED)}


def test_close_purge_and_reopen(node: Any) -> None:
    revision = node.client.revision()
    output = run(node, "prefix", "close", PODS, "/typo/", PODS)
    assert output.count(f"Closed {PODS} at revision {revision}, with 3 keys.") == 1
    assert f"includes {PODS} (3 keys) or /typo/ (0 keys)" in output
    assert "Warning: /typo/ has no keys" in output and "The only member has applied" in output
    node.client.put(b"other", b"")
    again = run_json(node, "prefix", "close", PODS)
    assert again["prefixes"] == [
        {"prefix": b64(PODS.encode()), "state": "closed", "revision": revision, "keys": 3}
    ]
    assert (again["members"], again["lagging_members"]) == (1, [])
    # The commands' own reads must not make the operator look like a forgotten client.
    assert (
        run(node, "prefix", "list", "-w", "simple").splitlines()[0] == f"{PODS}, closed, {revision}, 3, none"
    )

    assert is_refused(node)
    (client,) = wait_until("the client", lambda: run_json(node, "prefix", "list")["prefixes"][0]["clients"])
    assert client["requests"] == 1
    refusal = run(node, "prefix", "purge", PODS, "--no-copy", code=1)
    for text in (
        "permanently deletes 3 keys",
        "no way back",
        "a wider range",
        client["address"],
        "add --yes",
    ):
        assert text in refusal
    refusal = run(node, "prefix", "reopen", PODS, code=1)
    assert "two copies that diverge" in refusal and "add --yes" in refusal
    assert "/app/ is not closed" in run(node, "prefix", "purge", PODS, "/app/", "--yes", code=1)
    assert f"inside the closed prefix {PODS}" in run(node, "prefix", "reopen", PODS + "a/", "--yes", code=1)
    assert list_states(node) == [("closed", 3), ("closed", 0)]

    assert "Purged 3 keys" in run(node, "prefix", "purge", PODS, "--no-copy", "--yes")
    again = run_json(node, "prefix", "purge", PODS)
    assert (again["result"], again["prefixes"][0]["deleted"]) == ("unchanged", 0)
    assert "It is purged" in run(node, "prefix", "close", PODS)
    assert list_states(node) == [("purged", 0), ("closed", 0)]
    assert is_refused(node) and set(read_all(node)) == set(KEYS[3:])

    assert "as if every object had been deleted" in run(node, "prefix", "reopen", PODS, "--yes")
    assert not is_refused(node)
    run(node, "prefix", "reopen", PODS, "/typo/", "--yes")  # This repeats an interrupted run.
    assert list_states(node) == []
    assert run_json(node, "prefix", "reopen", PODS)["result"] == "unchanged"


@pytest.mark.parametrize("verb", ["close", "checksum", "reopen", "purge"])
def test_bad_arguments_need_no_cluster(verb: str) -> None:
    def refuse(*arguments: str) -> str:
        return str(run_keywayctl("--endpoints=unix://absent", "prefix", verb, *arguments, code=128).stderr)

    assert f'Run: keywayctl prefix {verb} /a/ /registry/pods/ "/b c/"' in refuse(
        "/a/", "/registry/pods", "/b c"
    )
    assert "at least one prefix" in refuse() and "none may be empty" in refuse("/a/", "")


def run_on_terminal(node: Any, answer: bytes, *arguments: str) -> int:
    master, terminal = pty.openpty()
    os.write(master, answer)
    command = make_ctl_command(node, *arguments)
    done = subprocess.run(command, stdin=terminal, stdout=terminal, stderr=terminal, timeout=60, check=False)
    os.close(terminal)
    os.close(master)
    return done.returncode


def test_a_terminal_is_asked(node: Any) -> None:
    for verb, before, after in (("close", [], [("closed", 3)]), ("purge", [("closed", 3)], [("purged", 0)])):
        command = ("prefix", verb, PODS, *(["--no-copy"] if verb == "purge" else []))
        assert (run_on_terminal(node, b"n\n", *command), list_states(node)) == (1, before)
        assert (run_on_terminal(node, b"y\n", *command), list_states(node)) == (0, after)
    assert run_on_terminal(node, b"n\n", "prefix", "close", "/other/", "--yes") == 0


def test_a_dry_run_of_close_shows_the_clients_of_the_prefix_on_all_members(make_cluster: Any) -> None:
    first, second, third = make_cluster(3, tls="0")
    for user, prefix in (("watcher", b"/app"), ("neighbor", b"/other/")):
        add_reader(first.client, user, prefix)
    require_login(first.client)
    streams = []
    for node, user, prefix in ((second, "watcher", b"/app"), (third, "neighbor", b"/other/")):
        create = rpc.WatchRequest(create_request={"key": prefix, "range_end": prefix_end(prefix)})
        token = node.client.Auth.Authenticate(rpc.AuthenticateRequest(name=user, password=user)).token
        streams.append(node.client.Watch.Watch(iter([create]), metadata=[("token", token)]))
        assert not next(streams[-1]).canceled
    lease = run(third, "lease", "grant", "3600", ROOT).split()[1]
    run(third, "put", PODS + "lock", "held", f"--lease={lease}", ROOT)

    output = run(first, "prefix", "close", PODS, "--dry-run", ROOT)

    assert "user watcher: 1 watch" in output and "user root: 1 lease" in output
    assert "address 127.0.0." in output and "neighbor" not in output
    assert f"This would close {PODS} (1 key)" in output
    assert "is affected now under /typo/" in run(first, "prefix", "close", "/typo/", "--dry-run", ROOT)
    assert run_json(first, "prefix", "list", ROOT)["prefixes"] == []


def test_clients_of_a_wider_range_are_refused_and_listed_until_the_purge(node: Any) -> None:
    wide = {"key": b"/app/pods", "range_end": b"/app/podt"}
    stream = node.client.Watch.Watch(iter([rpc.WatchRequest(create_request=wide)]), timeout=60)
    assert next(stream).created

    run(node, "prefix", "close", PODS)

    assert next(stream).compact_revision != 0
    wait_until("the watcher", lambda: run_json(node, "prefix", "list")["prefixes"][0]["clients"])
    with pytest.raises(grpc.RpcError, match=REFUSAL):
        node.client.KV.Range(rpc.RangeRequest(**wide))
    assert send(node.endpoint, "/v3/kv/range", wide).json["message"].startswith(REFUSAL)
    accepting = {"Grpc-Metadata-Keyway-Accept-Closed": "1"}
    assert send(node.endpoint, "/v3/kv/range", wide, accepting).json["count"] == "6"
    assert REFUSAL in run(node, "get", "--prefix", "/app/", code=1)
    assert REFUSAL in run(node, "watch", "--prefix", "/app/", code=5)
    run(node, "prefix", "purge", PODS, "--no-copy", "--yes")
    assert [pair.key for pair in node.client.KV.Range(rpc.RangeRequest(**wide)).kvs] == KEYS[3:]


def test_the_checksum_covers_exactly_the_prefixes(node: Any) -> None:
    for number in range(60):  # These need several pages.
        node.client.put(b"/app/pods/a/many-%d" % number, b"v")

    def read_sums(*flags: str) -> list[str]:
        choices = [[PODS], [PODS + "a/"], [PODS + "b/", PODS, PODS + "a/"], ["/app/"]]
        return [run(node, "prefix", "checksum", *prefixes, *flags) for prefixes in choices]

    revision = node.client.revision()
    sums = read_sums()
    assert re.fullmatch(rf"Keys: 63, checksum: [0-9a-f]{{16}}, at revision {revision}\n", sums[0])
    assert [line.split(",")[0] for line in sums[1:]] == ["Keys: 61", "Keys: 63", "Keys: 66"]
    assert sums[2] == sums[0]

    node.client.put(b"/other", b"")
    run(node, "prefix", "close", PODS, PODS + "a/")
    assert read_sums(f"--rev={revision}") == sums
    run(node, "prefix", "reopen", PODS, PODS + "a/", "--yes")
    node.client.put(KEYS[1], b"old")
    run(node, "prefix", "close", PODS, PODS + "a/")
    assert list_states(node) == [("closed", 63), ("closed", 61)]
    assert "Purge or reopen that prefix first" in run(node, "prefix", "purge", PODS + "a/", "--yes", code=1)
    now = run_json(node, "prefix", "checksum", PODS)
    assert (now["keys"], now["revision"]) == (63, revision + 2) and now["checksum"] not in sums[0]

    run(node, "compaction", revision + 1)
    assert "was not closed then" in run(node, "prefix", "checksum", PODS, f"--rev={revision}", code=1)
    run(node, "compaction", node.client.put(b"/other", b"").header.revision)
    assert "has every write" in run(node, "prefix", "checksum", PODS, f"--rev={revision + 2}")
    assert "has not reached" in run(node, "prefix", "checksum", PODS, "--rev=1000", code=1)


@pytest.mark.parametrize("key", [b"/app/pods/", b"/app/pods/a/0", b"/app/pods/b/1", b"/app/pods/z"])
def test_the_checksum_of_a_revision_fails_after_later_changes(node: Any, key: bytes) -> None:
    lease = node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=3600)).ID
    revision = node.client.KV.Put(rpc.PutRequest(key=b"/app/pods/leased", lease=lease)).header.revision
    command = ("prefix", "checksum", PODS, f"--rev={revision}")
    line = run(node, *command)
    node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"/app/pods/leased"))
    assert "outdated, because 1 key changed" in run(node, *command, code=1)
    node.client.Lease.LeaseRevoke(rpc.LeaseRevokeRequest(ID=lease))
    node.client.put(b"/app/pods0", b"outside")
    assert run(node, *command) == line

    node.client.put(key, b"late")
    output = run(node, *command, code=1)
    assert output.startswith(line) and "outdated, because 1 key changed" in output
    node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=KEYS[1]))
    run(node, "prefix", "close", PODS)
    assert "outdated, because 2 keys changed" in run(node, *command, code=1)


def test_the_holder_of_a_closed_lock_loses_it_and_is_listed(make_cluster: Any) -> None:
    follower = make_cluster(3, tls="0").leader_first()[1]
    for lease, key in ((1, KEYS[1]), (2, b"/other")):
        follower.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=lease, TTL=3600))
        follower.client.KV.Put(rpc.PutRequest(key=key, lease=lease))
    run(follower, "prefix", "close", PODS)

    renewals = [rpc.LeaseKeepAliveRequest(ID=lease) for lease in (1, 2)]
    responses = follower.client.Lease.LeaseKeepAlive(iter(renewals))

    assert {response.ID: response.TTL for response in responses} == {1: 0, 2: 3600}
    wait_until("the holder", lambda: run_json(follower, "prefix", "list")["prefixes"][0]["clients"])
    with pytest.raises(grpc.RpcError, match="Use a new lease"):
        follower.client.KV.Put(rpc.PutRequest(key=b"/workers/first", lease=1))
    run(follower, "prefix", "purge", PODS, "--no-copy", "--yes")
    responses = follower.client.Lease.LeaseKeepAlive(iter(renewals))
    assert {response.ID: response.TTL for response in responses} == {1: 0, 2: 3600}


def test_only_root_manages_the_rules_on_the_gateway(node: Any) -> None:
    add_reader(node.client, "reader", b"/app/")
    require_login(node.client)
    root, reader = log_in(node.client, "root"), log_in(node.client, "reader")

    def call(verb: str, headers: dict[str, str], prefix: bytes = PODS.encode()) -> Any:
        return send(node.endpoint, f"/v3/keyway/prefixes/{verb}", {"prefix": prefix}, headers)

    assert [call(verb, reader).status for verb in ("list", "close", "purge", "reopen")] == [403] * 4
    assert "needs the role root" in run(node, "prefix", "close", PODS, "--user=reader:reader", code=1)
    assert (call("close", root, b"/app").status, call("reopen", root).status) == (400, 404)
    assert call("purge", root).status != 200
    assert call("close", root).status == 200
    assert call("list", root).json["prefixes"] == [{"prefix": b64(PODS.encode()), "revision": "7"}]

    for route in ("kv/range", "kv/put", "kv/deleterange"):
        reply = send(node.endpoint, f"/v3/{route}", {"key": KEYS[1]}, root)
        assert (reply.status, reply.json["code"]) == (400, 9)
        assert reply.json["message"].startswith(REFUSAL) and PODS in reply.json["message"]
    assert "needs the role root" in run(node, "prefix", "checksum", PODS, "--user=reader:reader", code=1)
    assert "Keys: 3," in run(node, "prefix", "checksum", PODS, ROOT)
    assert call("purge", root).status == 200 and call("list", root).json["prefixes"][0]["is_purged"]
    assert call("reopen", root).status == 200 and "prefixes" not in call("list", root).json


@pytest.mark.parametrize("user", ["root", "writer"])
def test_a_rewind_leaves_a_closed_prefix_alone(node: Any, user: str) -> None:
    revision = node.client.revision()
    keys = [*KEYS, *(b"/app/pods/new-%d" % number for number in range(40))]
    for key in keys:
        node.client.put(key, b"new")
    node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=keys.pop(1)))
    run(node, "prefix", "close", PODS)
    add_reader(node.client, "writer", b"/app/")
    run(node, "role", "grant-permission", "writer-0", "readwrite", "/app/", "--prefix")
    require_login(node.client)
    flags = [f"--revision={revision}", "--yes", f"--user={user}:{user}"]

    assert f"cannot rewind {PODS}a/: {REFUSAL}" in run(node, "rewind", PODS + "a/", *flags, code=1)
    output = run(node, "rewind", "/app/", *flags)
    assert len(re.findall(f"closed prefix {PODS} (will be|is) left alone", output)) == 1
    assert "Created 0, changed 3 and deleted 0 keys" in output and "deleted again" not in output
    run(node, "auth", "disable", ROOT)
    assert read_all(node) == {key: b"old" if key in KEYS[3:] else b"new" for key in keys}


@pytest.mark.parametrize("closed", [PODS, "/"])
def test_other_tools_work_beside_a_closed_prefix(node: Any, closed: str, tmp_path: pathlib.Path) -> None:
    run(node, "snapshot", "save", tmp_path / "full.db")
    run(node, "prefix", "close", closed)

    run(node, "snapshot", "save", tmp_path / "more.db", f"--base={tmp_path / 'full.db'}")
    assert "Warning" not in run(node, "snapshot", "save", tmp_path / "second.db")
    assert "is healthy" in run(node, "endpoint", "health")
    for path in ("/health", "/readyz", "/livez"):
        assert send(node.endpoint, path, method="GET").status == 200
    assert "/" in run(node, "ls")
    assert "/app/pods/a/1" in run(node, "find", "a/1")
    assert "/app/" in run(node, "usage", "--by-prefix", "--sample=10ms")
    for command in (["get", KEYS[1].decode()], ["del", "--prefix", "/"], ["lock", PODS + "door", "true"]):
        assert REFUSAL in run(node, *command, code=1)
    assert REFUSAL in run(node, "watch", "--prefix", PODS, code=5)

    warning = f"the prefix {closed} is closed, but etcd has no closed prefixes"
    assert warning in run(node, "export", tmp_path / "running.db")
    node.stop()
    done = run_keywayctl("export", tmp_path / "stopped.db", "--config", node.config_path)
    assert done.stderr.count(warning) == 1


def close_on_scripted_cluster(rounds: list[list[dict[str, Any]]], timeout: str, code: int) -> Any:
    """Closes a prefix on a server that is member 1, and that answers each inspection with the next reports."""
    inspect, prefixes = (importlib.import_module(f"etcd.{name}_pb2") for name in ("inspect", "prefixes"))
    header = {"member_id": 1}
    rules = prefixes.ListClosedPrefixesResponse(header=header, prefixes=[{"prefix": PODS.encode()}])

    def inspect_cluster() -> Any:
        reports = rounds.pop(0) if len(rounds) > 1 else rounds[0]
        return inspect.InspectClusterResponse(header=header, members=reports)

    def serve(service: str, **methods: Any) -> Any:
        def wrap(respond: Any) -> Any:
            return grpc.unary_unary_rpc_method_handler(lambda *_: respond().SerializeToString())

        handlers = {name: wrap(respond) for name, respond in methods.items()}
        return grpc.method_handlers_generic_handler(f"keywaypb.{service}", handlers)

    services = [
        serve("Prefixes", ListClosedPrefixes=lambda: rules, ClosePrefix=prefixes.ClosePrefixResponse),
        serve("Inspect", InspectCluster=inspect_cluster),
    ]
    server = grpc.server(futures.ThreadPoolExecutor(1), services)
    flags = [f"--endpoints=127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}", "--dial-timeout=60s"]
    server.start()
    try:
        return run_keywayctl(*flags, f"--command-timeout={timeout}", "prefix", "close", PODS, code=code)
    finally:
        server.stop(0)


def make_report(number: int, applied: int, **fields: Any) -> dict[str, Any]:
    return {"member": {"ID": number, "name": f"m{number}"}, "status": {"raftAppliedIndex": applied}, **fields}


def test_close_trusts_only_members_that_have_reached_the_rule() -> None:
    own = make_report(1, 10)
    others = [make_report(2, 9), make_report(3, 99, role="fenced"), make_report(4, 99, is_partial=True)]
    error = close_on_scripted_cluster([[own, *others, make_report(5, 10)]], "1ms", 1).stderr
    assert "3 of 5 members" in error and "m5" not in error
    for line in (
        "m2 (ID 2) is 1 log entry behind",
        "m3 (ID 3) is fenced",
        "m4 (ID 4) is waiting for a snapshot",
    ):
        assert line in error

    silent = [make_report(1, 0, error="late"), make_report(2, 9)]
    assert "unknown which members" in close_on_scripted_cluster([silent], "1ms", 1).stderr

    # Other clients keep writing, so the second member is always behind the first.
    rounds = [silent, [own, make_report(2, 9)], [make_report(1, 20), make_report(2, 10)]]
    assert "All 2 members" in close_on_scripted_cluster(rounds, "60s", 0).stdout
    assert len(rounds) == 1


@pytest.mark.slow
def test_close_names_every_member_that_has_not_applied_the_rule(make_cluster: Any) -> None:
    cluster = make_cluster(3, tls="0")
    leader, follower, frozen = cluster.leader_first()
    fill(leader)
    replica = add_member(cluster, "replica")
    replica.cluster_options.append("read_replica = true")
    replica.start()
    replica.wait_settled()

    def list_lagging(*command: str) -> list[str]:
        result = run_json(follower, "prefix", *command, "--command-timeout=1ms", code=1)
        return [member["name"] for member in result["lagging_members"]]

    frozen_id = cluster.member_id(frozen)
    frozen.pause()
    output = run(follower, "prefix", "close", PODS, "--command-timeout=1s", code=1)
    assert f"{frozen.name} (ID {frozen_id:x}) does not respond" in output
    assert "The prefixes are closed" in output and "member remove" in output
    assert is_refused(follower)
    frozen.resume()
    replica.kill()
    assert "replica" in list_lagging("close", PODS)
    replica.start()
    assert "All 4 members" in run(follower, "prefix", "close", PODS, "--command-timeout=60s")
    assert all(is_refused(member) for member in cluster)

    run(follower, "prefix", "reopen", PODS, "--yes", "--command-timeout=60s")
    assert not any(is_refused(member) for member in cluster)
    run(follower, "prefix", "close", PODS, "--command-timeout=60s")
    assert all(is_refused(member) for member in cluster)
    replica.kill()
    assert "replica" in list_lagging("purge", PODS, "--no-copy", "--yes")
    assert "replica" in list_lagging("reopen", PODS, "--yes")


@pytest.mark.slow
def test_the_rule_survives_a_restart_and_reaches_a_new_member(make_cluster: Any) -> None:
    cluster = make_cluster(1, tls="0", snapshot_entries=16)
    node = fill(cluster.one)
    run(node, "prefix", "close", PODS)
    node.kill()
    node.start()
    assert is_refused(node)

    outrun(node)
    learner = add_member(cluster, "new")
    assert "has never started" in run(node, "prefix", "close", PODS, "--command-timeout=1ms", code=1)
    learner.start()
    assert "All 2 members" in run(node, "prefix", "close", PODS, "--command-timeout=60s")
    assert is_refused(learner)


@pytest.mark.slow
def test_watches_and_mirrors_end(
    node: Any, make_cluster: Any, need: Any, label: str, tmp_path: pathlib.Path
) -> None:
    other = make_cluster(1, tls="0", name=f"{label}-other").one
    watch = [need(peers.etcdctl), f"--endpoints={node.endpoint}", "watch", "--prefix", PODS, "--rev=1"]
    mirror = make_ctl_command(node, "make-mirror", f"--prefix={PODS}", other.endpoint)
    with (
        Background(tmp_path / "watch", watch) as etcdctl,
        Background(tmp_path / "mirror", mirror) as mirroring,
    ):
        etcdctl.wait_for("PUT", 3)
        wait_until("the copy", lambda: len(read_all(other)) == 3)
        run(node, "prefix", "close", PODS)
        assert etcdctl.wait() != 0 and "required revision has been compacted" in etcdctl.err.read_text()
        assert mirroring.wait() == 1 and REFUSAL in mirroring.err.read_text()
    with Background(tmp_path / "resumed", watch) as resumed:
        assert resumed.wait() != 0 and "required revision has been compacted" in resumed.err.read_text()
        assert resumed.read_lines() == []
    assert REFUSAL in run(node, "make-mirror", "--prefix=/app/", other.endpoint, code=1)


@pytest.mark.slow
def test_a_restore_of_a_continuous_backup_keeps_the_rule(
    make_cluster: Any, label: str, tmp_path: pathlib.Path
) -> None:
    node = fill(make_cluster(1, tls="0", observers=make_section(tmp_path / "backups")).one)
    wait_until_saved(node)
    for verb, state in (("close", ("closed", 3)), ("purge", ("purged", 0))):
        run(node, "prefix", verb, PODS, *(["--no-copy", "--yes"] if verb == "purge" else []))
        wait_until_saved(node)
        run(node, "snapshot", "save", tmp_path / f"{verb}.db")
        for source in ("backups", f"{verb}.db"):
            copy = make_cluster(1, start=False, tls="0", name=f"{label}-{verb}-{len(source)}").one
            restore(copy, tmp_path / source)
            copy.start()
            assert list_states(copy) == [state] and is_refused(copy)
            assert read_all(copy) == read_all(node)
            copy.stop()
    assert "backup_gap" not in node.log()


@pytest.mark.slow
def test_the_new_cluster_has_the_checksum_of_the_restore(
    node: Any, make_cluster: Any, label: str, tmp_path: pathlib.Path
) -> None:
    lease = node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=3600)).ID
    node.client.KV.Put(rpc.PutRequest(key=KEYS[1], value=b"new", lease=lease))
    run(node, "prefix", "close", PODS)
    run(node, "snapshot", "save", tmp_path / "full.db")
    target = make_cluster(1, start=False, tls="0", name=f"{label}-target").one
    output = restore(target, tmp_path / "full.db", "--prefix", PODS)
    target.start()
    source_sum, target_sum = (
        run(one, "prefix", "checksum", PODS).partition(", at")[0] for one in (node, target)
    )
    assert source_sum.startswith("Keys: 3,") and source_sum == target_sum and source_sum in output


@pytest.mark.slow
def test_etcd_has_a_checksum_but_no_rule(node: Any, make_cluster: Any, need: Any, label: str) -> None:
    need(peers.etcd)
    etcd = fill(make_cluster(1, of="etcd", tls="0", name=f"{label}-etcd").one)
    run(node, "prefix", "close", PODS)
    assert run(etcd, "prefix", "checksum", PODS) == run(node, "prefix", "checksum", PODS)
    assert "stop all writers instead" in run(etcd, "prefix", "close", PODS, code=1)
    assert etcd.client.KV.Range(rpc.RangeRequest(key=KEYS[0], range_end=prefix_end(KEYS[0]))).count == 3
    done = run_keywayctl(
        "migrate", "check", f"--from={node.endpoint}", f"--endpoints={etcd.endpoint}", code=None
    )
    assert "The source has a closed prefix" in done.stdout + done.stderr
