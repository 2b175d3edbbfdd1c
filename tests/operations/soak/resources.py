# SPDX-License-Identifier: Apache-2.0
"""Measures the resources that must stay bounded."""

import contextlib
import os
import re
from collections.abc import Iterator
from pathlib import Path

from harness.client import rpc
from operations import checks
from operations.soak.deployment import SoakDeployment
from operations.soak.growth import BACKUP_FILE_ALLOWANCE, DESCRIPTOR_ALLOWANCES, FILE_ALLOWANCES

MIB = 1 << 20
Sample = tuple[str, float, float]  # The name, the value, and the allowed growth.


def measure_process(name: str, pid: int, allowance_mib: float, descriptor_allowance: int) -> Iterator[Sample]:
    process = Path(f"/proc/{pid}")
    sizes_kib = re.findall(r"(?m)^(?:RssAnon|VmSwap):\s*(\d+)", (process / "status").read_text())
    yield f"{name}: memory, MiB", sum(map(int, sizes_kib)) / 1024, allowance_mib
    yield f"{name}: mappings", (process / "maps").read_text().count("\n"), 40
    yield f"{name}: descriptors", len(list((process / "fd").iterdir())), descriptor_allowance
    yield f"{name}: threads", len(list((process / "task").iterdir())), 4


def measure_folder(name: str, folder: Path, files_allowance: float, allowance_mib: float) -> Iterator[Sample]:
    sizes = []
    for parent, folders, files in os.walk(folder):
        for entry in folders + files:
            with contextlib.suppress(FileNotFoundError):  # The members delete files at any time.
                sizes.append(Path(parent, entry).stat().st_blocks * 512)
    yield f"{name}: files", len(sizes), files_allowance
    yield f"{name}: disk, MiB", sum(sizes) / MIB, allowance_mib


def measure(deployment: SoakDeployment) -> Iterator[Sample]:
    steady, load = deployment.steady, max(deployment.load, 1)
    # The flight record takes a day to fill 4.5 MiB of memory and an 8 MiB file. RocksDB's manifest reaches 4 MiB.
    yield from measure_process(
        f"member {steady.name}", steady.pid, 6, DESCRIPTOR_ALLOWANCES[deployment.storage]
    )
    files_allowance = FILE_ALLOWANCES[deployment.storage] * load
    for node in deployment.members:
        yield from measure_folder(f"member {node.name}", node.data_dir, files_allowance, 12 * load)
    yield from measure_folder("backups", deployment.backup_directory, BACKUP_FILE_ALLOWANCE * load, 12 * load)
    yield "cluster: keys", checks.read_all(deployment, steady).count, 300 * load
    listed = deployment.wait("the leases", lambda: steady.client.Lease.LeaseLeases(rpc.LeaseLeasesRequest()))
    yield "cluster: leases", len(listed.leases), 30 * load
    yield from measure_process("harness", os.getpid(), 64, 16)
