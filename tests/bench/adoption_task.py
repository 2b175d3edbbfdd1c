# SPDX-License-Identifier: Apache-2.0
"""The operator's task `adoption`: Keyway replaces etcd's binary on three members at once."""

import contextlib
import re
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor

from results import Figures
from servers import make_cluster
from task_meter import FREE_BYTES_MIN, TaskMeter, choose_limit_s

from harness import loadgen
from harness.adoption import read_current_log, start_keyway, stop_together
from harness.client import grpc
from harness.cluster import Cluster, Node, wait_settled

TARGET_S_PER_GIGABYTE = 15
VALUE_BYTES = (
    4000  # Both stores need about one page for each, so six copies take little more than six times the size.
)
STEP = re.compile(
    r'"ts":"[^"]*T([^"]{12})[^"]*".*"msg":"(adoption_\w+|snapshot_\w+|applied snapshot|joined_cluster|ready to serve)'
)


def fill_etcd(cluster: Cluster, megabytes: int) -> None:
    flags = ["--mode", "put", "--order", "sequential", "--value-size", VALUE_BYTES, "-c", 4, "-m", 100]
    count = megabytes * 1_000_000 // VALUE_BYTES
    flags += ["--count", count]
    # A disk stall can make etcd time out, so a few values may be missing.
    loadgen.Load(cluster.leader().endpoint, *flags, "--tolerate-errors").wait(4 * choose_limit_s(megabytes))
    wait_settled(cluster, choose_limit_s(megabytes))
    if (revision := cluster.one.client.revision()) < 0.98 * count:
        raise RuntimeError(f"etcd has stored only {revision} of {count} values")


def check_members(cluster: Cluster) -> None:
    """Raises an error if a member has exited. If the disk gets full, it deletes the databases that Keyway has replaced."""
    for node in cluster:
        if not node.alive():
            raise RuntimeError(f"{node.name} exited: {read_current_log(node)[-400:]}")
    if shutil.disk_usage(cluster.directory).free < 3 * FREE_BYTES_MIN:
        for file in cluster.directory.glob("*/data/member/*/removed-*/db"):
            print(f"  the disk is almost full, so {file} is deleted", flush=True)
            file.unlink()


def wait_for_first_write(cluster: Cluster, meter: TaskMeter) -> None:
    is_over = threading.Event()

    def write(node: Node) -> None:
        while not is_over.wait(0.02):
            with contextlib.suppress(grpc.RpcError):
                node.client.put(b"probe", b"", timeout=1)
                meter.figures.setdefault("first_write_s", meter.elapsed_s)
                is_over.set()

    def has_written() -> bool:
        check_members(cluster)
        return is_over.is_set()

    with ThreadPoolExecutor(len(cluster.nodes)) as pool:
        writers = [pool.submit(write, node) for node in cluster]
        try:
            meter.wait_for("the adoption", has_written)
        finally:
            is_over.set()
        for writer in writers:
            writer.result()


def wait_for_all_members(cluster: Cluster, meter: TaskMeter) -> None:
    def are_serving() -> bool:
        check_members(cluster)
        with contextlib.suppress(grpc.RpcError):
            return all(node.client.revision(timeout=1) for node in cluster)
        return False

    meter.wait_for("the start of all members", are_serving)


def measure_adoption(megabytes: int, figures: Figures) -> None:
    """The time runs from the first SIGTERM to etcd until Keyway acknowledges a write."""
    quota_bytes = max(2 << 30, 2 * megabytes * 10**6)
    with make_cluster("etcd", 3, suffix="-adoption", quota_bytes=quota_bytes) as cluster:
        fill_etcd(cluster.start(), megabytes)
        leader, *followers = cluster.leader_first()
        meter = TaskMeter(leader, choose_limit_s(megabytes), settle=lambda: None)
        meter.others, meter.figures = followers, figures
        figures["target_s"] = TARGET_S_PER_GIGABYTE * max(1, megabytes / 1000)
        revision = leader.client.revision()
        expected = leader.client.hash_kv(revision, timeout=meter.limit_s).hash
        figures["database_mib"] = leader.client.status().dbSize / 2**20
        with meter:
            stop_together(followers)  # A leader would wait for its transfer to a follower that is stopping.
            stop_together([leader])
            figures["stop_s"] = meter.elapsed_s
            for node in cluster:
                start_keyway(node)
            wait_for_first_write(cluster, meter)
        figures["seconds"] = figures.pop("first_write_s")  # The other clients may have waited longer.
        wait_for_all_members(cluster, meter)
        figures["all_serving_s"] = meter.elapsed_s
        for step in sorted(
            (*one, node.name) for node in cluster for one in STEP.findall(read_current_log(node))
        ):
            print("   ", *step)
        for node in cluster:
            if (found := node.client.hash_kv(revision, timeout=meter.limit_s).hash) != expected:
                raise RuntimeError(
                    f"{node.name} has the hash {found} at revision {revision}, but etcd had {expected}"
                )
