# SPDX-License-Identifier: Apache-2.0
"""The CPU and disk load of `make test-stress`."""

import contextlib
import multiprocessing
import os
import pathlib
import random
import tempfile
import time
from collections.abc import Iterator

DISK_BURST_BYTES = 32 << 20


def load_cpu(parent: int) -> None:
    """Works in bursts, because a test that compares two durations passes beside a steady load."""
    while os.getppid() == parent:
        end = time.monotonic() + random.uniform(0.1, 3)
        while time.monotonic() < end:
            pass
        time.sleep(random.uniform(0.1, 2))


def load_disk(parent: int, folder: pathlib.Path) -> None:
    """Delays the fsyncs of other processes with large fsyncs of its own."""
    data = os.urandom(DISK_BURST_BYTES)
    while os.getppid() == parent:
        with tempfile.TemporaryFile(dir=folder) as file:
            file.write(data)
            file.flush()
            os.fsync(file.fileno())
        time.sleep(random.uniform(0.1, 2))


@contextlib.contextmanager
def apply_load(cores: int, folder: pathlib.Path) -> Iterator[None]:
    """Loads each core, and the disk of `folder`. The load also ends if this process is killed."""
    context = multiprocessing.get_context("fork")
    workers = [context.Process(target=load_cpu, args=(os.getpid(),)) for _ in range(cores)]
    workers.append(context.Process(target=load_disk, args=(os.getpid(), folder)))
    with contextlib.ExitStack() as stack:
        for worker in workers:
            worker.start()
            stack.callback(worker.join)
            stack.callback(worker.kill)
        yield
        if not all(worker.is_alive() for worker in workers):
            raise RuntimeError(f"The load ended before the tests. Check the free space in {folder}.")
