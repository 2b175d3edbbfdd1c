# SPDX-License-Identifier: Apache-2.0
"""The group `recovery`: how long three members refuse clients during `keywayctl restore` and `cluster recover`."""

import concurrent.futures
import contextlib
import hashlib
import os
import pathlib
import shutil
import tempfile
import threading
import time

import machine
from first_read import wait_for_first_read
from light_traffic import write_values
from results import Figures
from servers import make_cluster
from task_meter import TaskMeter, choose_limit_s

from harness import paths, peers
from harness.client import grpc, prefix_end, rpc
from harness.cluster import Cluster, Node, wait_until
from harness.ctl import ctl, run_keywayctl

PREFIX = "/registry/pods/"
VALUE_BYTES = 4000
CHANGED_SHARE = 0.01
PROBE_INTERVAL_S = 0.01


def warm_page_cache(backup: pathlib.Path) -> None:
    os.sync()
    machine.read_into_page_cache(backup.parent, skipped_folders=())


def time_etcd_procedure(backup: pathlib.Path, quota_bytes: int, limit_s: float) -> float:
    """Stops all members, restores each in turn, starts them, and reads. The stopped members are empty, which favors etcd."""
    with make_cluster("etcd", 3, quota_bytes=quota_bytes) as cluster:
        cluster.start()
        members = ",".join(f"{node.name}={node.peer_url}" for node in cluster)
        warm_page_cache(backup)
        start = time.monotonic()
        for node in cluster:
            node.kill()
        for node in cluster:
            shutil.rmtree(node.data_dir)
            flags = [f"--data-dir={node.data_dir}", f"--name={node.name}", f"--initial-cluster={members}"]
            flags += [
                f"--initial-cluster-token={cluster.token}",
                f"--initial-advertise-peer-urls={node.peer_url}",
            ]
            run_keywayctl("snapshot", "restore", backup, *flags, program=peers.etcdutl(), timeout=limit_s)
        for node in cluster:
            node.launch()
        first, *_ = cluster
        # A gRPC client that is refused waits before it connects again, which would count as the server's time.
        wait_until("the client port", lambda: first.connect().close() is None, timeout=limit_s)
        first.close_client()
        wait_for_first_read(first, limit_s)
        return time.monotonic() - start


def measure_longest_pause(node: Node, is_over: threading.Event) -> float:
    """Returns the longest time between two successful puts. The last one is after `is_over`."""
    longest, last = 0.0, time.monotonic()
    while True:
        is_last = is_over.wait(PROBE_INTERVAL_S)
        with contextlib.suppress(grpc.RpcError):
            node.client.put(b"probe", b"")
            now = time.monotonic()
            longest, last = max(longest, now - last), now
        if is_last:
            return max(longest, time.monotonic() - last)


def run_restore(cluster: Cluster, backup: pathlib.Path, limit_s: float) -> TaskMeter:
    """The cluster has no continuous backup, so the command also saves its state to a file."""
    meter = TaskMeter(cluster.leader(), limit_s, lambda: None)
    endpoints = ",".join(node.endpoint for node in cluster)
    with tempfile.TemporaryDirectory(dir=paths.WORK) as folder, meter:
        words = ["restore", backup, "--yes", f"--undo-file={folder}/undo.db"]
        meter.run_tool([paths.KEYWAYCTL, f"--endpoints={endpoints}", *words])
    return meter


def read_checksum(node: Node) -> str:
    """Returns a checksum of the keys and their versions."""
    digest, key, end = hashlib.sha256(), PREFIX.encode(), prefix_end(PREFIX.encode())
    while pairs := node.client.KV.Range(
        rpc.RangeRequest(key=key, range_end=end, limit=20_000, keys_only=True)
    ).kvs:
        # Every changed value has another version.
        digest.update(repr([(pair.key, pair.create_revision, pair.version) for pair in pairs]).encode())
        key = pairs[-1].key + b"\0"
    return digest.hexdigest()


def time_recovery(cluster: Cluster, limit_s: float) -> float:
    *lost, survivor = cluster.leader_first()
    for node in lost:
        node.kill()
    wait_until("the survivor misses its leader", lambda: survivor.client.status().leader == 0)
    start = time.monotonic()
    ctl("cluster", "recover", "--lost=" + ",".join(node.name for node in lost), "--yes", node=survivor)
    survivor.client.put(b"probe", b"", timeout=limit_s)
    return time.monotonic() - start


def measure_recovery(server: str, megabytes: int) -> list[Figures]:
    keys, limit_s = megabytes * 10**6 // VALUE_BYTES, choose_limit_s(megabytes)
    quota_bytes = max(2 << 30, 2 * megabytes * 10**6)
    figures: Figures = {}
    paths.WORK.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=paths.WORK) as folder:
        backup = pathlib.Path(folder) / "backup.db"
        with make_cluster(server, 3, quota_bytes=quota_bytes) as cluster:
            leader = cluster.start().leader()
            write_values(leader, PREFIX.encode(), keys, VALUE_BYTES)
            ctl("snapshot", "save", backup, node=leader, timeout=limit_s)
            wanted = read_checksum(leader)
            write_values(leader, PREFIX.encode(), int(keys * CHANGED_SHARE), VALUE_BYTES)
            warm_page_cache(backup)
            is_over = threading.Event()
            with concurrent.futures.ThreadPoolExecutor(1) as pool:
                pause = pool.submit(measure_longest_pause, leader, is_over)
                try:
                    meter = run_restore(cluster, backup, limit_s)
                finally:
                    is_over.set()
            figures |= {"pause_s": pause.result(), "command_s": meter.figures["seconds"]}
            figures["heap_mib"] = meter.figures["other_heap_mib"]
            if read_checksum(leader) != wanted:
                raise RuntimeError("the restored cluster differs from the backup")
            figures["recover_s"] = time_recovery(cluster, limit_s)
        with make_cluster(server, 3, suffix="-empty", quota_bytes=quota_bytes) as cluster:
            cluster.start()
            warm_page_cache(backup)
            meter = run_restore(cluster, backup, limit_s)
            figures |= {
                "empty_s": meter.figures["seconds"],
                "empty_heap_mib": meter.figures["other_heap_mib"],
            }
            if read_checksum(cluster.leader()) != wanted:
                raise RuntimeError("the filled cluster differs from the backup")
        figures["etcd_s"] = etcd_s = time_etcd_procedure(backup, quota_bytes, limit_s)
    return [
        figures | {"pause_ratio": figures["pause_s"] / etcd_s, "empty_ratio": figures["empty_s"] / etcd_s}
    ]
