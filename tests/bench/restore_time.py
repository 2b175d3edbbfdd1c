# SPDX-License-Identifier: Apache-2.0
"""How the time and the memory of a restore from a continuous backup grow with the number of changes."""

import contextlib
import pathlib
import re
import shutil
import statistics
import subprocess
import time

import kubernetes_workload as workloads

from harness import loadgen, paths
from harness.client import rpc
from harness.cluster import Node, wait_until

KEYS = 10_000
BATCHES = 20  # The small restore has a tenth of them.
REPEATS = 3


def read_heap_mib(pid: int) -> float:
    """Returns the anonymous memory of a process and its children. Mapped files are only cache."""
    total = 0.0
    with contextlib.suppress(OSError):
        found = re.search(r"RssAnon:\s*(\d+)", pathlib.Path(f"/proc/{pid}/status").read_text())
        total += int(found[1]) / 1024 if found else 0
        children = pathlib.Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
        total += sum(read_heap_mib(int(child)) for child in children)
    return total


def time_restore(folder: pathlib.Path, revision: int) -> tuple[float, float]:
    """Returns the milliseconds and the peak heap of one restore."""
    data_dir = folder.with_name("restored")
    shutil.rmtree(data_dir, ignore_errors=True)
    command = [str(paths.KEYWAYCTL), "snapshot", "restore", str(folder), f"--revision={revision}"]
    started, peak_mib = time.monotonic(), 0.0
    with subprocess.Popen([*command, f"--data-dir={data_dir}"], stdout=subprocess.DEVNULL) as process:
        while process.poll() is None:
            peak_mib = max(peak_mib, read_heap_mib(process.pid))
            time.sleep(0.005)  # The sampling interval.
    if process.returncode != 0:
        raise RuntimeError(f"the restore of revision {revision} failed")
    return (time.monotonic() - started) * 1000, peak_mib


def write_changes(node: Node, changes: int, compacts: bool) -> list[int]:
    """Returns the revision after each batch. Like Kubernetes, it compacts the batch before the last one."""
    revisions = [1]
    for _ in range(BATCHES):
        load = [
            "--mode",
            "put",
            "--order",
            "random",
            "--key-space",
            KEYS,
            "--value-size",
            256,
            "-c",
            10,
            "-m",
            20,
        ]
        loadgen.run(node.endpoint, *load, "--count", changes // BATCHES)
        if compacts:
            node.client.KV.Compact(rpc.CompactionRequest(revision=revisions[-1]))
        revisions.append(node.client.revision())
    saved = "keyway_backup_saved_revision"
    wait_until("the upload", lambda: node.metric(saved) >= revisions[-1], 120, 0.1)
    return revisions


def measure(changes: int) -> dict[str, tuple[float, float]]:
    """Returns each row's value for this many changes, and for a tenth of them."""
    rows = {}
    for variant, compacts in (("compacted", True), ("never compacted", False)):
        with workloads.make_cluster("keyway", 1, "bench-restore") as cluster:
            folder = cluster.directory / "backups"
            section = ["[backup]", f'to = "{folder}"', "continuous = true", 'upload_every = "200ms"']
            cluster.options["observers"] = section
            node = cluster.start().one
            wait_until("the full backup", lambda at=folder: list(at.glob("*.db")))
            revisions = write_changes(node, changes, compacts)
            node.stop()
            large, small = (
                [time_restore(folder, revisions[batch]) for _ in range(REPEATS)]
                for batch in (BATCHES, BATCHES // 10)
            )
        for index, unit in enumerate(("ms", "heap MiB")):
            medians = [statistics.median(run[index] for run in runs) for runs in (large, small)]
            rows[f"ten times the changes, {variant}, {unit}"] = (medians[0], medians[1])
    return rows
