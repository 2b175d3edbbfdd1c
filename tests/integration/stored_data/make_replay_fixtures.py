#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Records the data sets in replay/: log entries of old releases, and the state that those releases made of them.

    cd tests/integration/stored_data
    server="keywayd api-etcd auth-password check-host log-segmented metrics-prometheus storage-lmdb transport-tcp"
    ./build_old_release.sh 9c961b27 /tmp/old/0.1 $server keyway-etcd
    ./build_old_release.sh 9f5abc10 /tmp/old/0.4 $server
    ./build_old_release.sh 28071d33 /tmp/old/0.5 keywayctl
    ln -s /tmp/old/0.4/build/bin/keywayd /tmp/old/0.5/build/bin
    ../../../build/venv/bin/python make_replay_fixtures.py /tmp/old

The script records only the data sets that are missing. Do not replace existing ones: they stand for data that users have.

In each data set, the last member gets back the store that it had before the commands under test, as if it had crashed
before its next write to the store. Only its log holds these commands, so the build that opens it must apply them. The
other members keep the stores that the old release wrote, so the members' digests show any difference.
"""

import contextlib
import json
import pathlib
import shutil
import sys
import tempfile
from collections.abc import Callable, Iterator
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))

from make_fixtures import pack

from harness.auth import refusal
from harness.client import grpc, rpc
from harness.cluster import Cluster, start_together, wait_until
from harness.console_api import send
from harness.ctl import run_ctl, run_keywayctl
from harness.migration_pair import MigrationPair
from harness.replay_data import describe_state, list_survivors, make_empty_cluster
from harness.sites import list_voters
from harness.stored_data import FIXTURES

FOLDER = FIXTURES / "replay"
Record = dict[str, Any]


def find_program(release: str, name: str) -> pathlib.Path:
    return pathlib.Path(sys.argv[1]).resolve() / release / "build" / "bin" / name


@contextlib.contextmanager
def leave_unapplied(cluster: Cluster, record: Record) -> Iterator[None]:
    """Leaves the block's commands only in the last member's log. Then records the state, and ends all members."""
    members = list_survivors(cluster)
    node = members[-1]
    store, saved = node.data_dir / "storage", node.directory / "saved"
    node.client.hash_kv(node.client.revision())  # The store is up to date afterwards.
    node.pause()
    shutil.copytree(store, saved)
    node.resume()
    record["first_unapplied_index"] = node.client.status().raftIndex + 1
    yield
    states = [describe_state(member) for member in members]
    assert all(state == states[0] for state in states), states
    record |= {"state": states[0], "last_unapplied_index": node.client.status().raftAppliedIndex}
    node.kill()
    for member in members[:-1]:
        assert member.stop() == 0
    shutil.rmtree(store)
    saved.rename(store)


def add_learner(cluster: Any, number: int) -> Any:
    request = rpc.MemberAddRequest(peerURLs=[f"http://{cluster.network}.{number}:19380"], isLearner=True)
    return cluster.one.client.Cluster.MemberAdd(request).member


def fill_store(node: Any) -> str:
    """Writes until the member raises the alarm NOSPACE by itself. Returns the error."""
    for number in range(1000):
        try:
            revision = node.client.put(b"large", bytes([number % 256]) * 100_000).header.revision
        except grpc.RpcError as error:
            wait_until("the alarm", lambda: node.client.Maintenance.Alarm(rpc.AlarmRequest()).alarms)
            return str(error.details())
        node.client.hash_kv(revision)
    raise AssertionError("the store has not become full")


def record_version1(cluster: Any, record: Record) -> None:
    """At cluster version 1, the membership has another encoding, and the leader refuses a second learner."""
    client = cluster.start().one.client
    client.put(b"before", b"1")
    with leave_unapplied(cluster, record):
        removal = rpc.MemberRemoveRequest(ID=wait_until("a learner", lambda: add_learner(cluster, 7)).ID)
        wait_until("its removal", lambda: client.Cluster.MemberRemove(removal))
        wait_until("another learner", lambda: add_learner(cluster, 8))
        assert "too many learner members" in refusal(add_learner, cluster, 9)
        client.put(b"after", b"1")


def record_learners(cluster: Any, record: Record) -> None:
    """From cluster version 3 on, only the leader's option limits the learners."""
    cluster.options["site_options"] = "learners_max = 2"
    client = cluster.start().one.client
    client.put(b"before", b"1")
    with leave_unapplied(cluster, record):
        wait_until("a learner", lambda: add_learner(cluster, 8))
        wait_until("a second learner", lambda: add_learner(cluster, 9))
        client.put(b"after", b"1")


def record_quota(cluster: Any, record: Record) -> None:
    """A put above a prefix quota is in the log too, because each member refuses it when it applies the entry."""
    node = cluster.start().one
    node.client.put(b"/tenant/1", b"1")
    with leave_unapplied(cluster, record):
        node.client.put(b"/tenant/2", b"1")
        rule = {"prefix": b"/tenant/", "keys_max": 3}
        assert send(node.endpoint, "/v3/keyway/quotas/set", rule).status == 200
        node.client.put(b"/tenant/3", b"1")
        index = node.client.status().raftIndex
        assert "quota" in refusal(node.client.put, b"/tenant/4", b"1")
        assert node.client.status().raftIndex == index + 1
        node.client.put(b"/tenant/3", b"2")


def record_alarm(cluster: Any, record: Record) -> None:
    """Below cluster version 6, an alarm that a member raises by itself stays until a client disarms it."""
    cluster.options["sections"] = '[limits]\nquota_bytes = "1MiB"\n'
    node = cluster.start().one
    node.client.put(b"before", b"1")
    with leave_unapplied(cluster, record):
        assert "database space exceeded" in fill_store(node)
        node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"large"))


def recover(node: Any) -> None:
    node.stop()
    arguments = ("--config", node.config_path, "--recover")
    run_keywayctl(*arguments, program=node.program, input="yes\n", cwd=node.directory)
    node.start()


def start_sites(sites: Any) -> None:
    start_together(sites)
    sites.east[0].client.put(b"kept", b"")
    for node in sites.west:
        node.client.get(b"kept")


def fail_over(sites: Any) -> None:
    sites.east[0].kill()
    command, program = ("site", "failover", "west", "--yes"), find_program("0.5", "keywayctl")
    wait_until(
        "the failover", lambda: run_ctl(sites.west, *command, program=program, code=None).returncode == 0
    )
    for node in sites.west:
        wait_until("a write", lambda node=node: node.client.put(node.name.encode(), b"after the failover"))


def record_failover(sites: Any, record: Record) -> None:
    """Below cluster version 6, a failover writes another kind of rule. A recovery precedes this one."""
    east = sites.east[0]
    recover(east.start())
    east.stop()
    start_sites(sites)
    with leave_unapplied(sites, record):
        fail_over(sites)


def record_failover_then_recovery(sites: Any, record: Record) -> None:
    """The recovery rewrites the store, so only the later entries can be unapplied."""
    start_sites(sites)
    fail_over(sites)
    first, *others = sites.west
    for node in others:
        node.stop()
    recover(first)
    for node in others:
        node.launch()
        wait_until("it votes", lambda node=node: node.name in list_voters(first))
    first.wait_settled()
    with leave_unapplied(sites, record):
        first.client.put(b"recovered", b"")


def record_launcher(cluster: Any, record: Record) -> None:
    """The launcher of release 0.1 keeps a generated configuration in the data directory."""
    client = cluster.start().one.client
    client.put(b"before", b"1")
    with leave_unapplied(cluster, record):
        client.put(b"after", b"1")


def has_short_lease(client: Any) -> bool:
    leases = client.Lease.LeaseLeases(rpc.LeaseLeasesRequest()).leases
    requests = [rpc.LeaseTimeToLiveRequest(ID=lease.ID) for lease in leases]
    return any(client.Lease.LeaseTimeToLive(request).grantedTTL < 3600 for request in requests)


def record_migration(cluster: Any, record: Record) -> None:
    """The keywayctl of release 0.5 cuts over from etcd, whose directory goes into an archive of its own."""
    with Cluster("etcd", 1, "stored-etcd", tls="0") as etcd, tempfile.TemporaryDirectory() as logs:
        source = etcd.start().one
        source.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=1, TTL=100_000))
        source.client.KV.Put(rpc.PutRequest(key=b"leased", value=b"1", lease=1))
        pair = MigrationPair(etcd, cluster, pathlib.Path(logs))
        pair.program = find_program("0.5", "keywayctl")
        with contextlib.ExitStack() as trial:
            trial.enter_context(pair.trial())
            with leave_unapplied(cluster, record):
                source.client.put(b"followed", b"1")
                with pair.start("cutover", "--yes") as cutover:
                    assert cutover.wait() == 0
                trial.close()
                wait_until("the locks expire", lambda: not has_short_lease(cluster.one.client))
                cluster.one.client.put(b"after the cutover", b"1")
                status = run_keywayctl(
                    *pair.make_arguments("status", "-w", "json"), program=pair.program, code=None
                )
                fields = ("phase", "primary", "old_revision", "new_revision")
                record["status"] = {field: json.loads(status.stdout)[field] for field in fields}
        source.stop()
        pack({"a/data": source.data_dir}, FOLDER / "migration_etcd.tar.xz")


DATA_SETS: dict[str, tuple[str, Callable[[Any, Record], None]]] = {
    "version1": ("0.1", record_version1),
    "launcher": ("0.1", record_launcher),
    "learners": ("0.4", record_learners),
    "quota": ("0.4", record_quota),
    "alarm": ("0.4", record_alarm),
    "failover": ("0.4", record_failover),
    "failover_then_recovery": ("0.4", record_failover_then_recovery),
    "migration": ("0.4", record_migration),
}


def main() -> None:
    FOLDER.mkdir(exist_ok=True)
    recorded = FOLDER / "recorded.json"
    records = json.loads(recorded.read_text()) if recorded.exists() else {}
    for name, (release, run_commands) in DATA_SETS.items():
        if name in records:
            continue
        records[name] = {"release": release}
        with make_empty_cluster(name, f"record-{name}", program=find_program(release, "keywayd")) as cluster:
            run_commands(cluster, records[name])
            pack({f"{node.name}/data": node.data_dir for node in cluster}, FOLDER / f"{name}.tar.xz")
        recorded.write_text(json.dumps(records, indent=2) + "\n")


if __name__ == "__main__":
    main()
