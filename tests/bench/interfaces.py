# SPDX-License-Identifier: Apache-2.0
"""The group `interfaces`: the JSON gateway, resumed watches, logins, `make-mirror`, and transport-grpc with RocksDB."""

import contextlib
import dataclasses
import time
from collections.abc import Iterator

import machine
from basic_loads import VALUE_BYTES
from cluster_loads import forbid_elections
from results import Figures
from servers import make_cluster

from harness import interface_load, loadgen, paths, peers
from harness.auth import enable_auth
from harness.background import Background
from harness.client import prefix_end, rpc
from harness.cluster import Cluster, Node

SIZES = {"small": 1, "large": 10}
CLIENTS, LISTS, WATCHES, RESUMED_WATCHES, LOGIN_CLIENTS = 16, 20, 50, 1000, 4
# Keyway writes its store at most a second after a change. That work must count for the load that caused it.
DEFERRED_WRITES_S = 1.2
MIRROR_LIMIT_S = 300
FILLED = "filled/"
GRPC_TRANSPORT = {"[transport]": {"plugin": "transport-grpc"}}


@dataclasses.dataclass(frozen=True)
class Load:
    title: str
    percent: float = 100  # The load's size, as a share of the run's number of keys.

    def choose_count(self, keys: int) -> int:
        return max(1, round(keys * self.percent / 100))


LOADS = {
    "json-put": Load("JSON: {count:,} puts"),
    "json-get": Load("JSON: {count:,} point reads"),
    "json-list": Load(f"JSON: {LISTS} lists of {{count:,}} keys"),
    "http-watch": Load(f"{WATCHES} watches over HTTP, {{count:,}} puts", 10),
    "websocket-watch": Load(f"{WATCHES} watches over WebSocket, {{count:,}} puts", 10),
    "login": Load("{count:,} logins", 0.4),
    "resume": Load(f"{RESUMED_WATCHES:,} watches resume {{count:,}} revisions back"),
    "mirror-copy": Load("`make-mirror` copies {count:,} keys"),
    "mirror-follow": Load("`make-mirror` follows {count:,} revisions"),
    "cluster-put": Load("gRPC transport and RocksDB: {count:,} puts", 300),
    "cluster-read": Load("gRPC transport and RocksDB: {count:,} reads", 300),
}
Measurements = Iterator[tuple[str, Figures]]


@contextlib.contextmanager
def count_cpu_time(pids: list[int], writes: bool) -> Iterator[Figures]:
    """Adds the processes' CPU time to the figures, as `cpu_s`."""
    figures: Figures = {"cpu_s": 0}
    before = machine.read_thread_usage(pids)
    yield figures
    time.sleep(DEFERRED_WRITES_S if writes else 0)
    figures["cpu_s"] += machine.sum_usage_between(before, machine.read_thread_usage(pids)).cpu_ns / 1e9


def time_load(node: Node, name: str, keys: int, writes: bool = False, **flags: object) -> tuple[str, Figures]:
    """A load that writes has a prefix of its own. The others read the filled keys."""
    flags |= {"prefix": f"{name}/" if writes else FILLED, "count": LOADS[name].choose_count(keys)}
    with count_cpu_time([node.pid], writes) as figures:
        figures |= interface_load.run(node, name, **flags)
    if writes:
        interface_load.run(node, "verify", **flags)
    return name, figures


def time_mirror(source: Node, destination: Node, keys: int, first_revision: int) -> Figures:
    """Replays the history from `first_revision`, or copies the keys if that is 0. The tool's CPU time counts too."""
    prefix = f"from-{first_revision}/"
    last = rpc.RangeRequest(key=FILLED.encode(), range_end=prefix_end(FILLED.encode()), limit=1)
    last.sort_order, last.sort_target = last.DESCEND, last.MOD if first_revision else last.KEY
    last_copy = source.client.KV.Range(last).kvs[0].key.replace(FILLED.encode(), prefix.encode())
    request = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=last_copy))
    responses = destination.client.Watch.Watch(iter([request]), timeout=MIRROR_LIMIT_S)
    next(responses)  # The server confirms the creation.
    tool = peers.etcdctl() if source.cluster.kind == "etcd" else paths.KEYWAYCTL
    command = [tool, f"--endpoints={source.endpoint}", "make-mirror", destination.endpoint]
    command += [f"--prefix={FILLED}", f"--dest-prefix={prefix}", f"--rev={first_revision}"]
    with count_cpu_time([source.pid, destination.pid], writes=True) as figures:
        start = time.monotonic()
        with Background(destination.cluster.log_directory / "mirror", command) as mirror:
            next(responses)
            figures["seconds"] = time.monotonic() - start
            used = machine.sum_usage_between({}, machine.read_thread_usage([mirror.process.pid]))
            figures["cpu_s"] += used.cpu_ns / 1e9
    responses.cancel()
    interface_load.run(destination, "verify", prefix=prefix, count=keys)
    return figures


def measure_one_member(server: str, keys: int) -> Measurements:
    with make_cluster(server, 1) as cluster:
        node = cluster.start().one
        yield time_load(node, "json-put", keys, writes=True, clients=CLIENTS)
        yield time_load(node, "http-watch", keys, writes=True, clients=WATCHES)
        yield time_load(node, "websocket-watch", keys, writes=True, clients=WATCHES)
        first_revision = node.client.revision() + 1
        interface_load.run(node, "fill", prefix=FILLED, count=keys)
        with make_cluster(server, 1, suffix="-mirror") as mirror:
            mirror.start()
            time.sleep(DEFERRED_WRITES_S)
            yield "mirror-copy", time_mirror(node, mirror.one, keys, 0)
            yield "mirror-follow", time_mirror(node, mirror.one, keys, first_revision)
        yield time_load(node, "json-get", keys, clients=CLIENTS)
        yield time_load(node, "json-list", keys, lists=LISTS)
        yield time_load(node, "resume", keys, clients=RESUMED_WATCHES, revision=first_revision)
        enable_auth(node.client)  # Both servers hash with bcrypt at cost 10.
        yield time_load(node, "login", keys, clients=LOGIN_CLIENTS, user="root:of root")


def time_cluster_load(cluster: Cluster, mode: str, count: int) -> Figures:
    """keyway-loadgen checks the length and the revision of each response."""
    flags = ["--order", "sequential", "--count", count, "--connections", 30, "--value-size", VALUE_BYTES]
    with count_cpu_time(cluster.pids, writes=mode == "put") as figures:
        report = loadgen.run(cluster.endpoints, "--mode", mode, *flags)
        figures["seconds"] = report["operations"] / report["operations_per_second"]
    return figures | {"client_cpu_s": report["own_cpu_us_per_operation"] * report["operations"] / 1e6}


def measure_three_members(server: str, keys: int) -> Measurements:
    """etcd ignores the choice of plugins."""
    count = LOADS["cluster-put"].choose_count(keys)
    with make_cluster(server, 3, storage="rocksdb", sections=GRPC_TRANSPORT) as cluster:
        first_revision = cluster.start().one.client.revision()
        with forbid_elections(cluster):
            yield "cluster-put", time_cluster_load(cluster, "put", count)
            yield "cluster-read", time_cluster_load(cluster, "range", count)
        _, revision = cluster.hashes_agree()
        if revision != first_revision + count:
            raise RuntimeError(f"{count} puts raised the revision from {first_revision} to {revision}")


def measure_interfaces(server: str, keys: int) -> list[Figures]:
    """Returns figures named LOAD.SIZE.FIGURE. The small size has `keys` keys."""
    interface_load.build()
    return [
        {
            f"{load}.{size}.{name}": value
            for size, factor in SIZES.items()
            for measure in (measure_one_member, measure_three_members)
            for load, figures in measure(server, keys * factor)
            for name, value in figures.items()
        }
    ]
