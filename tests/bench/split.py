# SPDX-License-Identifier: Apache-2.0
"""The groups `split` and `closed-put`: the pause of moving a prefix to a new cluster, and the cost of closed prefixes."""

import os
import pathlib
import shutil
import tempfile
import time

import machine
from basic_loads import THOUSAND_IN_FLIGHT, run_load
from first_read import wait_for_first_read
from light_traffic import write_values
from results import Figures
from servers import make_cluster

from harness import paths, peers
from harness.cluster import Node, wait_until
from harness.ctl import ctl, run_keywayctl

PODS = "/registry/pods/"
VALUE_BYTES = 4000
LATE_SHARE = 0.01  # This share of the pods changes between the full backup and the closing.
START_LIMIT_S = 300


def time_etcdutl(backup: pathlib.Path) -> float:
    directory = backup.with_name("etcd")
    os.sync()
    machine.read_into_page_cache(backup.parent, skipped_folders=())
    start = time.monotonic()
    run_keywayctl("snapshot", "restore", backup, f"--data-dir={directory}", program=peers.etcdutl())
    seconds = time.monotonic() - start
    shutil.rmtree(directory)
    return seconds


def time_move(source: Node, target: Node, full: pathlib.Path) -> tuple[Figures, str]:
    """Returns the seconds of each step, and the output of the restore."""
    increment = full.with_name("last.inc")
    target.directory.mkdir(parents=True, exist_ok=True)
    target.config_path.write_text(target.config())
    os.sync()
    machine.read_into_page_cache(full.parent, skipped_folders=())
    machine.read_into_page_cache(source.data_dir, skipped_folders=("log",))
    times = [time.monotonic()]
    ctl("prefix", "close", PODS, node=source)
    times.append(time.monotonic())
    ctl("snapshot", "save", increment, f"--base={full}", node=source)
    times.append(time.monotonic())
    output = ctl("snapshot", "restore", full, increment, f"--prefix={PODS}", f"--config={target.config_path}")
    times.append(time.monotonic())
    target.launch()
    # A gRPC client that is refused waits before it connects again, which would count as the server's time.
    wait_until("the client port", lambda: target.connect().close() is None, timeout=START_LIMIT_S)
    wait_for_first_read(target, START_LIMIT_S)
    times.append(time.monotonic())
    names = ("close_s", "save_s", "restore_s", "start_s")
    figures = {name: times[at + 1] - times[at] for at, name in enumerate(names)}
    return figures | {"seconds": times[-1] - times[0]}, output


def measure_split(server: str, pods: int, megabytes: int) -> list[Figures]:
    """etcdutl restores the same full backup from which the move starts."""
    with (
        make_cluster(server, 1, suffix="-source", quota_bytes=max(2 << 30, 4 * megabytes * 10**6)) as source,
        make_cluster(server, 1, suffix="-target") as target,
        tempfile.TemporaryDirectory(dir=paths.WORK) as folder,
    ):
        node, full = source.start().one, pathlib.Path(folder) / "full.db"
        write_values(node, PODS.encode(), pods, VALUE_BYTES)
        write_values(node, b"/registry/others/", megabytes * 10**6 // VALUE_BYTES - pods, VALUE_BYTES)
        ctl("snapshot", "save", full, node=node)
        write_values(node, PODS.encode(), int(pods * LATE_SHARE), VALUE_BYTES)
        etcdutl_s = time_etcdutl(full)
        figures, output = time_move(node, target.one, full)
        for member in (node, target.one):
            line = ctl("prefix", "checksum", PODS, node=member).partition(", at revision")[0]
            if not line.startswith(f"Keys: {pods},") or line not in output:
                raise RuntimeError(f"the copy differs: {member.endpoint} has '{line}', after:\n{output}")
    return [figures | {"etcdutl_s": etcdutl_s, "ratio": figures["seconds"] / etcdutl_s}]


def measure_closed_put(server: str, keys: int, seconds: int, prefixes: int) -> list[Figures]:
    """Repeats the loaded part of the group `put` on two new members. The closed prefixes lie among the written keys."""
    arguments = ["--order", "random", "--key-space", keys, "--duration", seconds, "--warmup", seconds / 5]
    figures: Figures = {}
    for name, count in (("open_per_second", 0), ("closed_per_second", prefixes)):
        with make_cluster(server, 1) as cluster:
            node = cluster.start().one
            if count:
                closed = (f"bench/{number * keys // count:010d}/" for number in range(count))
                ctl("prefix", "close", *closed, node=node)
            figures[name] = run_load(node, "put", *THOUSAND_IN_FLIGHT, *arguments)["operations_per_second"]
    return [figures]
