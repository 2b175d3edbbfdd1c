# SPDX-License-Identifier: Apache-2.0
"""A pytest plugin that records each test's CPU time, including that of its child processes, in the JUnit report."""

import contextlib
import os
import pathlib
from collections.abc import Generator

import pytest

from runner.report import CPU_PROPERTY

TICKS_PER_S = os.sysconf("SC_CLK_TCK")
CPU_S_SO_FAR = pytest.StashKey[float]()


def read_cpu_seconds() -> float:
    """Returns the CPU time of this process and of all its descendants, whether they have ended or still run."""
    children: dict[int, list[tuple[int, int]]] = {}
    for name in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError):  # The process has ended.
            fields = pathlib.Path("/proc", name, "stat").read_bytes().rpartition(b")")[2].split()
            children.setdefault(int(fields[1]), []).append((int(name), sum(map(int, fields[11:15]))))
    total_ticks, parents = 0, [os.getpid()]
    while parents:
        for pid, ticks in children.pop(parents.pop(), []):
            total_ticks += ticks
            parents.append(pid)
    return sum(os.times()[:4]) + total_ticks / TICKS_PER_S


def pytest_collection_finish(session: pytest.Session) -> None:
    session.config.stash[CPU_S_SO_FAR] = read_cpu_seconds()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    if call.when == "teardown":
        before, item.config.stash[CPU_S_SO_FAR] = item.config.stash[CPU_S_SO_FAR], read_cpu_seconds()
        # A process that has lost its parent no longer counts, so the sum can fall.
        item.user_properties.append((CPU_PROPERTY, f"{max(item.config.stash[CPU_S_SO_FAR] - before, 0):.2f}"))
    return (yield)
