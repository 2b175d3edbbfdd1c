#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Runs Keyway and etcd in turn under the same load and prints medians, ratios and the floors.

    bench.py [--quick] [--only GROUP ...] [--rounds N] [--kinds keyway before etcd]

Rules: the same load generator for both; A B A B ... with a fresh data directory on the same disk for
every run; fsync on for both; ratios are taken within a pair and their median is reported. CPU is that
of the server processes (utime + stime). A run with a failed reply is void and stops the benchmark.
The groups boundary, idle_watch, auth, audit and backup compare Keyway with itself: two nodes at once, one of them
with its plugins as libraries, with an idle watch, users and tokens, an audit log, or one backup after the other, under
the same load in turn.

The kind "before" compares this build with another one (--before KEYWAYD) in all rows that etcd has. A machine changes
more within seconds than two builds differ, so both run at once and take many short turns; what a node does later, in the
background, is in neither's figure of CPU. No row may be more than 3 % worse. Loads of which that is still uncertain after
the rounds get more of them. Everything measured goes to build/bench.json.
"""

import argparse
import collections
import concurrent.futures
import contextlib
import dataclasses
import functools
import itertools
import json
import math
import os
import pathlib
import platform
import random
import statistics
import subprocess
import sys
import threading
import time

import grpc

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from harness import loadgen, paths, peers  # noqa: E402
from harness.client import prefix_end, rpc  # noqa: E402
from harness.cluster import Cluster, wait_until  # noqa: E402

SHAPES = [("1x1", 1, 1), ("10x10", 10, 10), ("100x10", 100, 10)]
VALUE_BYTES = 256
LIST_KEYS = 10_000
BACKUP_KEYS = 100_000
PAIRS = 15  # Of short loads, for each round of a comparison of Keyway with itself: machines change slowly.
TURNS, LONE_TURNS = 8, 60  # In a round of the kind "before". One request at a time has turns of a hundred.
WORSE_MAX = 1.03
COLD_KEYS = 300_000  # With a cache that holds few of them.
SMALL_CACHE = ["[cache]", 'bytes = "1MiB"']
AUDIT = ["[[observer]]", 'plugin = "audit-file"', 'log = ["reads", "writes"]']


@dataclasses.dataclass
class Floor:
    """Keyway's value divided by etcd's must be on the right side of `ratio` (or of `absolute`)."""

    ratio: float | None = None
    absolute: float | None = None
    at_least: bool = True

    def holds(self, keyway, ratio):
        value, limit = (ratio, self.ratio) if self.ratio is not None else (keyway, self.absolute)
        return value >= limit if self.at_least else value <= limit

    def __str__(self):
        sign = ">=" if self.at_least else "<="
        return f"{sign} {self.ratio:.2f}x" if self.ratio is not None else f"{sign} {self.absolute:g}"


FLOORS = {
    "put 100x10 per second": Floor(ratio=2.0),
    "range 100x10 per second": Floor(ratio=3.0),
    "put 100x10 cpu us": Floor(ratio=1 / 3, at_least=False),
    "range 100x10 cpu us": Floor(ratio=1 / 4, at_least=False),
    "put 1x1 mean us": Floor(ratio=1.0, at_least=False),
    "watch events per cpu second": Floor(ratio=4.0),
    "memory 1M keys MiB": Floor(ratio=1.0, at_least=False),
    "restart 1M keys ms": Floor(ratio=0.5, at_least=False),
    "failover kill -9 ms": Floor(absolute=500, at_least=False),
    "tls: put 100x10 per second": Floor(ratio=2.0),
    "tls: range 100x10 per second": Floor(ratio=3.0),
    "sim simulated seconds per CPU second": Floor(absolute=500),
    "boundary: put 100x10 per second": Floor(ratio=0.98),
    "boundary: range 100x10 per second": Floor(ratio=0.98),
    "idle watch: put 100x10 per second": Floor(ratio=0.90),
    "read beside a delete of 1M keys, worst ms": Floor(absolute=20, at_least=False),
    "lmdb: compaction of 30M, longest gap ms": Floor(absolute=50, at_least=False),
    "rocksdb: compaction of 30M, longest gap ms": Floor(absolute=50, at_least=False),
    "auth: put 100x10 per second": Floor(ratio=0.95),
    "auth: range 100x10 per second": Floor(ratio=0.95),
    "audit: put 100x10 per second": Floor(ratio=0.90),
    "audit: range 100x10 per second": Floor(ratio=0.90),
    "backup: put 100x10 per second": Floor(ratio=0.95),
    "backup: range 100x10 per second": Floor(ratio=0.95),
}


class Bench:
    def __init__(self, arguments):
        self.quick = arguments.quick
        self.seconds = 2 if self.quick else 5
        self.big = 100_000 if self.quick else 1_000_000
        self.results = {}  # row -> kind -> [values]
        self.other_program = arguments.before
        self.is_settling = False  # Only loads with uncertain rows run.
        self.rows_of = {}  # load -> its rows
        self.prefix = ""  # Of the rows, and
        self.options = {}  # of the clusters: see variant().

    @contextlib.contextmanager
    def variant(self, name, **options):
        """The rows of the groups run inside are called `name: row`; etcd takes what it knows of `options`."""
        self.prefix, self.options = f"{name}: ", options
        yield
        self.prefix, self.options = "", {}

    def record(self, kind, row, value, is_shown=True):
        row = self.prefix + row
        self.results.setdefault(row, {}).setdefault(kind, []).append(value)
        if is_shown:
            print(f"    {kind:7} {row:32} {value:12.2f}", flush=True)

    def cluster(self, kind, size, label):
        extra = {"limits": ["[limits]", 'quota_bytes = "8GiB"'], "check": "cheap"}
        if kind == "before":
            extra.update(program=self.other_program, has_passwords=False)
        server = "etcd" if kind == "etcd" else "keyway"
        return Cluster(server, size, f"bench-{label}-{kind}", **extra, **self.options)

    @contextlib.contextmanager
    def sides(self, kind, size, label, keys=0):
        """The running clusters of a kind, by the name of their column, with so many keys each."""
        with contextlib.ExitStack() as stack:
            names = random.sample(["now", "before"], 2) if kind == "before" else [kind]
            clusters = {name: stack.enter_context(self.cluster(name, size, label).start()) for name in names}
            if keys != 0:
                for cluster in clusters.values():
                    self.fill(cluster.one, keys)
            yield clusters

    def is_wanted(self, *loads):
        rows = [row for load in loads for row in self.rows_of.get(self.prefix + load, ())]
        return not self.is_settling or any(is_uncertain(row, self.results[row]) for row in rows)

    def measure(self, sides, load, run, turns=TURNS, times=1):
        """Records the rows that `run(cluster, is_short)` returns: so many `times` of one cluster, or `turns` of each of two."""
        if not self.is_wanted(load):
            return
        is_pair = len(sides) == 2
        for turn in range(turns if is_pair else times):
            for side in list(sides)[:: 1 if turn % 2 == 0 else -1]:
                rows = run(sides[side], is_pair)
                for row, value in rows.items():
                    self.record(side, row, value, is_shown=not is_pair)
        self.rows_of[self.prefix + load] = [self.prefix + row for row in rows]

    def length(self, is_short):
        return ["--duration", 0.25, "--warmup", 0.05] if is_short else ["--duration", self.seconds, "--warmup", 1]

    def load(self, cluster, endpoints, *arguments):
        pids = ",".join(map(str, cluster.pids))
        return loadgen.run(endpoints, "--server-pid", pids, *arguments, tls=cluster.client_files)

    def fill(self, node, count, prefix="bench/"):
        loadgen.run(
            node.endpoint,
            *["--mode", "put", "-c", 10, "-m", 20, "--order", "sequential", "--prefix", prefix],
            *["--value-size", VALUE_BYTES, "--count", count],
            tls=node.cluster.client_files,
        )

    def shapes(self, kind, size, mode, name):
        if not self.is_wanted(*(f"{name} {shape}" for shape, _, _ in SHAPES)):
            return

        def run(row, connections, streams, cluster, is_short):
            length = ["--count", 100, "--warmup", 0.004] if is_short and streams == 1 else self.length(is_short)
            report = self.load(
                cluster,
                endpoints[cluster],
                *["--mode", mode, "-c", connections, "-m", streams, "--order", "random"],
                *["--key-space", LIST_KEYS, "--value-size", VALUE_BYTES, *length],
            )
            rows = {
                f"{row} per second": report["operations_per_second"],
                f"{row} cpu us": report["server_cpu_us_per_operation"],
                f"{row} mean us": report["latency_us"]["mean"],
            }
            return rows | ({f"{row} p99 us": report["latency_us"]["p99"]} if size == 1 else {})

        with self.sides(kind, size, mode, LIST_KEYS if size == 1 else 0) as sides:
            endpoints = {cluster: cluster.leader().endpoint for cluster in sides.values()}
            for shape, connections, streams in SHAPES:
                row, turns = f"{name} {shape}", LONE_TURNS if streams == 1 else TURNS
                self.measure(sides, row, functools.partial(run, row, connections, streams), turns)

    # Groups: each starts what it needs and records its rows for one kind of server.
    def put(self, kind):
        self.shapes(kind, 1, "put", "put")

    def range(self, kind):
        self.shapes(kind, 1, "range", "range")

    def three(self, kind):
        self.shapes(kind, 3, "put", "three-node put")

    def txn(self, kind):
        def run(cluster, is_short):
            shape = ["--mode", "txn", "-c", 10, "-m", 10, "--order", "random"]
            report = self.load(cluster, cluster.one.endpoint, *shape, *self.length(is_short))
            return {
                "txn 10x10 per second": report["operations_per_second"],
                "txn 10x10 cpu us": report["server_cpu_us_per_operation"],
            }

        if self.is_wanted("txn"):
            with self.sides(kind, 1, "txn") as sides:
                self.measure(sides, "txn", run)

    def list(self, kind):
        def run(cluster, is_short):
            shape = ["--mode", "list", "--list-limit", LIST_KEYS, "--value-size", VALUE_BYTES]
            report = self.load(cluster, cluster.one.endpoint, *shape, *self.length(is_short))
            return {
                "range of 10k keys mean us": report["latency_us"]["mean"],
                "range of 10k keys cpu ns/key": report["server_cpu_us_per_operation"] * 1000 / LIST_KEYS,
            }

        if self.is_wanted("list"):
            with self.sides(kind, 1, "list", LIST_KEYS) as sides:
                self.measure(sides, "list", run)

    def watch(self, kind):
        common = ["--mode", "watch", "--watchers", 1000, "--watch-streams", 10, "-m", 16]

        def steady(cluster, is_short):
            count = 50 if is_short else 100 * self.seconds
            report = self.load(cluster, cluster.one.endpoint, *common, "--rate", 100, "--count", count)
            return {
                "watch events per cpu second": report["events_per_server_cpu_second"],
                "watch lag p99 us": report["lag_us"]["p99"],
            }

        def burst(cluster, _):
            report = self.load(cluster, cluster.one.endpoint, *common, "--count", 400 * self.seconds)
            return {
                "watch burst events per second": report["events_per_second"],
                "watch burst events per cpu s": report["events_per_server_cpu_second"],
            }

        if self.is_wanted("watch", "watch burst"):
            with self.sides(kind, 1, "watch") as sides:
                self.measure(sides, "watch", steady)
                self.measure(sides, "watch burst", burst)

    def memory(self, kind):
        count = f"{self.big // 1000}k" if self.quick else "1M"

        def resident(cluster, _):
            time.sleep(2)  # Both get the time to finish their background writes.
            return {
                f"memory {count} keys MiB": resident_mib(cluster.one.pid, "VmRSS"),
                f"memory {count} keys anon MiB": resident_mib(cluster.one.pid, "RssAnon"),
            }

        def restart(cluster, _):
            node = cluster.one
            node.kill()
            # Both start on warm page cache: the files were just written.
            start = time.monotonic()
            node.start()
            first = loadgen.Load(
                node.endpoint,
                *["--mode", "range", "--order", "fixed", "--value-size", VALUE_BYTES],
                *["--count", 1, "--tolerate-errors", "--timeout-ms", 10_000],
            )
            # The first read: the generator retries its connection every 5 ms.
            wait_until("the first read", lambda: first.process.poll() is not None, 120, 0.001)
            took_ms = (time.monotonic() - start) * 1000
            assert first.wait()["exit_code"] == 0, "the read after the restart failed"
            return {f"restart {count} keys ms": took_ms}

        if self.is_wanted("memory", "restart"):
            with self.sides(kind, 1, "memory", self.big) as sides:
                self.measure(sides, "memory", resident, turns=1)
                self.measure(sides, "restart", restart, turns=4)

    def failover(self, kind):
        def run(cluster, _):
            leader = cluster.leader()
            others = [node for node in cluster if node is not leader]
            load = loadgen.Load(
                ",".join(node.endpoint for node in others),
                *["--mode", "put", "-c", 4, "--rate", 500, "--order", "random"],
                *["--timeout-ms", 5000, "--tolerate-errors", "--duration", 60, "--gap-ms", 10],
            )
            before = others[0].client.revision()
            wait_until("the load", lambda: others[0].client.revision() > before + 100)
            leader.kill()
            wait_until("a new leader", lambda: cluster.leader() in others)
            before = others[0].client.revision()
            wait_until("new writes", lambda: others[0].client.revision() > before + 20)
            report = load.stop()
            leader.start().wait_ready()
            cluster.hashes_agree()
            # Shorter ones are not listed.
            return {"failover kill -9 ms": max((gap["length"] for gap in report["gaps_ms"]), default=10)}

        if self.is_wanted("failover"):
            with self.sides(kind, 3, "failover") as sides:
                times = 3 if self.quick else 7
                self.measure(sides, "failover", run, turns=times, times=times)

    def delete(self, kind):
        """Linearizable reads of one key while all others are deleted by one request."""

        def run(cluster, _):
            node, count = cluster.one, f"{self.big // 1000}k" if self.quick else "1M"
            self.fill(node, self.big)
            self.fill(node, 1, "other/")
            reads = loadgen.Load(
                node.endpoint,
                *["--mode", "range", "--order", "fixed", "--prefix", "other/", "-c", 4],
                *["--rate", 1000, "--duration", 120, "--value-size", VALUE_BYTES],
            )
            time.sleep(1)
            everything = rpc.DeleteRangeRequest(key=b"bench/", range_end=prefix_end(b"bench/"))
            # etcd says after 7 s that it timed out, and so say its reads; it is still at it.
            may_fail = contextlib.suppress(grpc.RpcError) if kind == "etcd" else contextlib.nullcontext()
            with may_fail:
                node.client.KV.DeleteRange(everything, timeout=60)
            time.sleep(1)
            report = reads.stop()
            if report["errors"] != 0 and kind != "etcd":
                raise RuntimeError(f"reads failed: {report}")
            return {f"read beside a delete of {count} keys, worst ms": report["latency_us"]["max"] / 1000}

        if self.is_wanted("delete"):
            with self.sides(kind, 1, "delete") as sides:
                self.measure(sides, "delete", run, turns=1)

    def compaction(self, kind):
        """Puts of others while thirty versions of each key become one. It takes ten minutes: only if asked for."""
        if kind != "keyway":
            return
        for storage in ("lmdb", "rocksdb"):
            with self.variant(storage, storage=storage), self.cluster(kind, 1, "compaction").start() as cluster:
                node, row = cluster.one, f"compaction of {30 * self.big // 1_000_000}M"
                write_versions(node, self.big, 30)
                wait_for_rest(node.pid)
                uncache(node.data_dir)
                # What the machine does to them by itself. It gets some time to be done with the fill.
                for _ in range(4):
                    if (gap_before := longest_gap_ms(node, lambda: time.sleep(20))) == 0:
                        break
                self.record(kind, f"{row}, gap before ms", gap_before)
                start, written = time.monotonic(), written_mib(node.pid)
                request = rpc.CompactionRequest(revision=node.client.revision())

                def compact():
                    node.client.KV.Compact(request)
                    wait_until("its end", lambda: "finished scheduled compaction" in node.log(), 1800, 0.5)

                self.record(kind, f"{row}, longest gap ms", longest_gap_ms(node, compact))
                self.record(kind, f"{row}, takes s", time.monotonic() - start)
                self.record(kind, f"{row}, writes MiB", written_mib(node.pid) - written)

    def compare(
        self, name, observers=(), has_users=False, keys=LIST_KEYS, beside=contextlib.nullcontext,
        limits=(), modes=("put", "range"), without=(),
    ):  # fmt: skip
        """The same loads in turn on two nodes, of which one has what is measured, or has it done `beside` the load."""
        with contextlib.ExitStack() as stack:
            sides = {}
            for side in ("with", "without"):
                options = {"observers": observers} if side == "with" else dict(without)
                options["limits"] = limits
                cluster = Cluster("keyway", 1, f"bench-{name}-{side}", check="cheap", **options)
                stack.enter_context(cluster.start())
                self.fill(cluster.one, keys)
                user = ["--token", log_in(cluster.one)] if has_users and side == "with" else []
                sides[side] = cluster, user
            for pair in range(PAIRS):
                for mode in modes:
                    for side in list(sides)[:: 1 if pair % 2 == 0 else -1]:
                        cluster, user = sides[side]
                        with beside(cluster.one) if side == "with" else contextlib.nullcontext():
                            report = self.load(
                                cluster,
                                cluster.one.endpoint,
                                *["--mode", mode, "-c", 100, "-m", 10, "--order", "random"],
                                *["--key-space", keys, "--value-size", VALUE_BYTES, *user],
                                *["--duration", self.seconds / 5, "--warmup", 0.2],
                            )
                        row = f"{name}: {mode} 100x10"
                        self.record(side, f"{row} per second", report["operations_per_second"])
                        self.record(side, f"{row} cpu us", report["server_cpu_us_per_operation"])

    def auth(self, kind):
        if kind == "keyway":
            self.compare("auth", has_users=True)

    def audit(self, kind):
        if kind == "keyway":
            self.compare("audit", observers=AUDIT)

    def backup(self, kind):
        if kind == "keyway":
            self.compare("backup", keys=BACKUP_KEYS, beside=self.saving)

    def boundary(self, kind):
        """What it costs that plugins are libraries, against the program that has them in it."""
        if kind == "keyway":
            build = ["cmake", "--build", paths.BUILD, "--target", "keywayd-static"]
            subprocess.run(build, check=True, stdout=subprocess.DEVNULL)
            self.compare("boundary", without={"program": paths.KEYWAYD.with_name("keywayd-static")})

    def idle_watch(self, kind):
        if kind == "keyway":
            more = {"limits": SMALL_CACHE, "modes": ["put"]}
            self.compare("idle watch", keys=COLD_KEYS, beside=self.watching, **more)

    @contextlib.contextmanager
    def watching(self, node):
        """Somebody wants the previous values of a key that nobody writes."""
        create = rpc.WatchCreateRequest(key=b"nobody", prev_kv=True)
        is_over = threading.Event()

        def requests():
            yield rpc.WatchRequest(create_request=create)
            is_over.wait()

        answers = node.client.Watch.Watch(requests())
        assert next(answers).created
        yield
        is_over.set()
        answers.cancel()

    @contextlib.contextmanager
    def saving(self, node):
        """Backups, one after the other."""
        is_over = threading.Event()

        def save():
            while not is_over.is_set():
                start = time.monotonic()
                command = [paths.KEYWAYCTL, f"--endpoints={node.endpoint}", "snapshot", "save", "-"]
                subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
                self.record("with", "backup: one takes ms", (time.monotonic() - start) * 1000)

        with concurrent.futures.ThreadPoolExecutor() as pool:
            saved = pool.submit(save)
            yield
            is_over.set()
            saved.result()

    def rocksdb(self, kind):
        with self.variant("rocksdb", storage="rocksdb"):
            for group in (self.put, self.range, self.list, self.memory):
                group(kind)

    def grpc(self, kind):
        with self.variant("grpc", transport="grpc"):
            self.three(kind)
            self.failover(kind)

    def tls(self, kind):
        with self.variant("tls", tls=True):
            for group in (self.put, self.range, self.three):
                group(kind)

    def abi(self, kind):
        """What a call through the plugin ABI costs, linked, loaded and behind the checking host."""
        if kind != "keyway":
            return
        program = paths.BUILD / "tests" / "crossing_bench"
        plugins = paths.BUILD / "lib" / "keyway" / "plugins"
        answer = subprocess.run([program, plugins], check=True, capture_output=True, text=True)
        for row, nanoseconds in json.loads(answer.stdout).items():
            self.record(kind, f"abi {row} ns/call", nanoseconds)

    def sim(self, kind):
        """The deterministic simulator: the default mix of three nodes over a fixed set of seeds."""
        if kind != "keyway":
            return
        program = paths.BUILD / "bin" / "keyway-sim"
        answer = subprocess.run([program, "--bench"], check=True, capture_output=True, text=True)
        for line in answer.stdout.splitlines():
            row, value = line.rsplit(": ", 1)
            self.record(kind, f"sim {row}", float(value))


GROUPS = ["put", "range", "txn", "list", "watch", "memory", "delete", "three", "failover"]
GROUPS += ["rocksdb", "grpc", "tls", "boundary", "idle_watch", "auth", "audit", "backup", "abi", "sim"]
LONG_GROUPS = ["compaction"]


def write_versions(node, keys, versions):
    """So many for each key, on average. As with real clients, neighbours among the keys are none among the revisions, and
    what stays of a compaction lies all over the store: half of the keys are written once, here and there."""

    def puts(form, numbers):
        operations = [rpc.RequestOp(request_put=rpc.PutRequest(key=form % n, value=os.urandom(100))) for n in numbers]
        return rpc.TxnRequest(success=operations).SerializeToString()

    order = random.Random(1).sample(range(keys // 2), keys // 2)
    often = [puts(b"k%08d", order[at : at + 118]) for at in range(0, len(order), 118)]
    once = iter(order)
    call, under_way = node.client.channel.unary_unary("/etcdserverpb.KV/Txn"), collections.deque()
    for request in often * (2 * versions - 1):
        # Two messages one behind the other are read as one.
        under_way.append(call.future(request + puts(b"k%08d/once", itertools.islice(once, 2)), timeout=120))
        if len(under_way) > 64:
            under_way.popleft().result()
    for one in under_way:
        one.result()


def wait_for_rest(pid):
    """Until what the fill has left to do is done: merges, a check of the whole store."""

    def is_idle():
        before = cpu_s(pid)
        time.sleep(3)
        return cpu_s(pid) - before < 0.05

    wait_until("the node rests", is_idle, 600)


def cpu_s(pid):
    fields = pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def uncache(directory):
    """Old versions are not in memory, as a rule. A virtual machine may stand still while it gives gigabytes of page cache
    back to its host: that is to be over before anything is measured."""
    os.sync()
    for path in directory.rglob("*"):
        with contextlib.suppress(FileNotFoundError, IsADirectoryError), open(path, "rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    time.sleep(20)


def longest_gap_ms(node, action):
    """The longest time without an acknowledgement of 2000 puts a second beside `action`; 0 if below 20 ms."""
    before = node.client.revision()
    puts = loadgen.Load(
        node.endpoint,
        *["--mode", "put", "--order", "random", "--prefix", "beside/", "-c", 3, "--value-size", 64],
        *["--rate", 2000, "--duration", 3600, "--gap-ms", 20],
    )
    wait_until("the puts", lambda: node.client.revision() > before + 100)
    action()
    report = puts.stop()
    if report["errors"] != 0 or len(report["gaps_ms"]) >= 1000:  # The generator lists no more.
        raise RuntimeError(f"puts failed or stood still all the time: {report}")
    return max((gap["length"] for gap in report["gaps_ms"]), default=0)


def written_mib(pid):
    counts = dict(line.split(": ") for line in pathlib.Path(f"/proc/{pid}/io").read_text().splitlines())
    return int(counts["write_bytes"]) / 2**20


def log_in(node):
    """From now on who asks must be a user. Returns the token of one who may do what the loads do."""
    auth, permission = node.client.Auth, rpc.AuthRoleGrantPermissionRequest(name="bench")
    permission.perm.permType = 2  # To read and to write.
    permission.perm.key, permission.perm.range_end = b"bench/", prefix_end(b"bench/")
    for user in ("root", "bench"):
        auth.UserAdd(rpc.AuthUserAddRequest(name=user, password=user))
        auth.RoleAdd(rpc.AuthRoleAddRequest(name=user))
        auth.UserGrantRole(rpc.AuthUserGrantRoleRequest(user=user, role=user))
    auth.RoleGrantPermission(permission)
    auth.AuthEnable(rpc.AuthEnableRequest())
    return auth.Authenticate(rpc.AuthenticateRequest(name="bench", password="bench")).token


def resident_mib(pid, field):
    """VmRSS counts mapped file pages that were touched; RssAnon is the heap alone."""
    for line in pathlib.Path(f"/proc/{pid}/status").read_text().splitlines():
        if line.startswith(f"{field}:"):
            return int(line.split()[1]) / 1024
    raise RuntimeError(f"no {field} for {pid}")


def sync_latency_us():
    """p50 and p99 of a 4 KiB overwrite with fdatasync on the disk of the data directories."""
    path = paths.WORK / "sync-probe"
    path.parent.mkdir(parents=True, exist_ok=True)
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT)
    os.write(descriptor, bytes(1 << 20))
    os.fsync(descriptor)
    samples = []
    for index in range(300):
        start = time.monotonic()
        os.pwrite(descriptor, bytes(4096), index % 256 * 4096)
        os.fdatasync(descriptor)
        samples.append((time.monotonic() - start) * 1e6)
    os.close(descriptor)
    path.unlink()
    samples.sort()
    return samples[150], samples[297]


def spread(values):
    return f"{statistics.median(values):,.1f} [{min(values):,.1f}-{max(values):,.1f}]"


def table(results, first, second):
    """Prints the rows of these two; returns them for the JSON file."""
    rows = []
    results = {row: by_kind for row, by_kind in results.items() if {first, second} & by_kind.keys()}
    if results:
        print(f"\n{'row':36} {first:>30} {second:>30} {'ratio':>7} {'floor':>9}")
    for row, by_kind in results.items():
        keyway, etcd = by_kind.get(first, []), by_kind.get(second, [])
        ratio = None
        if keyway and etcd:
            # Paired where every round gave one value of each, else median over median.
            if len(keyway) == len(etcd):
                ratio = statistics.median(a / b for a, b in zip(keyway, etcd) if b)
            else:
                ratio = statistics.median(keyway) / statistics.median(etcd)
        floor = FLOORS.get(row)
        verdict = ""
        if floor and keyway and (ratio is not None or floor.absolute is not None):
            verdict = "PASS" if floor.holds(statistics.median(keyway), ratio) else "MISS"
        print(
            f"{row:36} {spread(keyway) if keyway else '-':>30} {spread(etcd) if etcd else '-':>30} "
            f"{f'{ratio:.2f}' if ratio is not None else '-':>7} {str(floor or ''):>9} {verdict}"
        )
        rows.append({"row": row, first: keyway, second: etcd, "ratio": ratio,
                     "floor": str(floor) if floor else None, "verdict": verdict or None})  # fmt: skip
    return rows


def worse_by(row, by_kind):
    """How much worse "now" is than "before", as a factor: the median of the turns, and the ends of its 95 % interval (by
    the sign test; of fewer than six turns, the least and the greatest)."""
    is_rate = " per " in row
    ratios = sorted(old / new if is_rate else new / old for new, old in zip(by_kind["now"], by_kind["before"]))
    outside = max(0, math.floor(len(ratios) / 2 - 0.98 * math.sqrt(len(ratios))) - 1)
    return statistics.median(ratios), ratios[outside], ratios[-1 - outside]


def is_uncertain(row, by_kind):
    _, least, most = worse_by(row, by_kind)
    return least <= WORSE_MAX < most


def table_of_builds(results):
    """Prints the rows of the kind "before"; returns them for the JSON file."""
    rows = []
    results = {row: by_kind for row, by_kind in results.items() if "before" in by_kind}
    if results:
        print(f"\n{'row':44} {'now':>14} {'before':>14} {'turns':>6}  worse by (at most {WORSE_MAX})")
    for row, by_kind in results.items():
        now, before = by_kind["now"], by_kind["before"]
        ratio, least, most = worse_by(row, by_kind)
        verdict = "PASS" if ratio <= WORSE_MAX else "MISS"
        print(
            f"{row:44} {statistics.median(now):14,.1f} {statistics.median(before):14,.1f} {len(now):6}  "
            f"{ratio:.3f} [{least:.2f}-{most:.2f}] {verdict}{', uncertain' if is_uncertain(row, by_kind) else ''}"
        )
        rows.append({"row": row, "now": now, "before": before, "worse_by": [ratio, least, most], "verdict": verdict})
    return rows


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--quick", action="store_true", help="one short round, 100k keys: a look")
    parser.add_argument("--only", nargs="+", choices=GROUPS + LONG_GROUPS, default=GROUPS, metavar="GROUP",
                        help=f"some of: {' '.join(GROUPS + LONG_GROUPS)}")  # fmt: skip
    parser.add_argument("--rounds", type=int, help="pairs of runs (default 3, quick 1)")
    parser.add_argument("--kinds", nargs="+", choices=["keyway", "before", "etcd"], default=["keyway", "etcd"])
    parser.add_argument("--before", type=pathlib.Path, metavar="KEYWAYD", help="of another build, for the kind \"before\"")
    parser.add_argument("--more", type=int, default=6, help="rounds at most for its uncertain rows (default 6)")
    arguments = parser.parse_args()
    if "before" in arguments.kinds and not arguments.before:
        parser.error("--kinds before needs --before KEYWAYD")
    rounds = arguments.rounds or (1 if arguments.quick else 3)
    if "etcd" in arguments.kinds:
        peers.etcd()
    bench = Bench(arguments)
    p50, p99 = sync_latency_us()
    print(f"{os.cpu_count()} CPUs, {platform.release()}; fdatasync p50 {p50:.0f} us, p99 {p99:.0f} us")
    for round_number in range(rounds):
        for group in arguments.only:
            print(f"  round {round_number + 1} of {rounds}: {group}")
            # The order within the pair alternates, so that neither always meets the fresher disk.
            kinds = arguments.kinds if round_number % 2 == 0 else arguments.kinds[::-1]
            for kind in kinds:
                getattr(bench, group)(kind)
    bench.is_settling = True
    for round_number in range(arguments.more if "before" in arguments.kinds and not arguments.quick else 0):
        print(f"  round {rounds + round_number + 1}: what is uncertain", flush=True)
        for group in arguments.only:
            getattr(bench, group)("before")
    rows = table(bench.results, "keyway", "etcd") + table(bench.results, "with", "without")
    rows += table_of_builds(bench.results)
    output = paths.BUILD / "bench.json"
    output.write_text(
        json.dumps(
            {"cpus": os.cpu_count(), "kernel": platform.release(), "sync_us": [p50, p99],
             "quick": arguments.quick, "rounds": rounds, "rows": rows}, indent=1,
        )
    )  # fmt: skip
    missed = [row["row"] for row in rows if row["verdict"] == "MISS"]
    print(f"\nwritten to {output}" + (f"; missed: {', '.join(missed)}" if missed else ""))


main()
