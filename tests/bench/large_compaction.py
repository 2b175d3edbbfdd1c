# SPDX-License-Identifier: Apache-2.0
"""What the compaction of a large store does to the puts of others, and what the machine does to them without it."""

import collections
import contextlib
import itertools
import mmap
import os
import pathlib
import random
import time

from harness import loadgen
from harness.client import rpc
from harness.cluster import wait_until

SETTLE_S = 70
AFTERMATH_S = 45  # RocksDB merges the whole store and deletes its old tables when the compaction has been finished.


def measure(node, keys, versions):
    """Fills a running node and compacts it. Yields rows with their values."""
    write_versions(node, keys, versions)
    wait_for_rest(node.pid)
    uncache(node.data_dir)
    yield "gap before ms", longest_gap_ms(node, lambda: time.sleep(10))
    # Any engine has to read what it removes. A virtual disk may hold up flushes while its host fetches that; the host has it
    # at hand afterwards, so the next row is without this.
    yield "gap beside a plain read ms", longest_gap_ms(node, lambda: read_all(node.data_dir))
    start, written = time.monotonic(), written_mib(node.pid)

    def compact():
        node.client.KV.Compact(rpc.CompactionRequest(revision=node.client.revision()))
        wait_until("its end", lambda: "finished scheduled compaction" in node.log(), 1800, 0.5)
        time.sleep(AFTERMATH_S)

    yield "longest gap ms", longest_gap_ms(node, compact)
    yield "takes s", time.monotonic() - start - AFTERMATH_S
    yield "writes MiB", written_mib(node.pid) - written
    yield "leaves MiB in use", node.metric("etcd_mvcc_db_total_size_in_use_in_bytes") / 2**20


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
    time.sleep(SETTLE_S)


def read_all(directory):
    """As any program would, but past the page cache: it stays as it is."""
    with mmap.mmap(-1, 1 << 19) as buffer:  # Aligned.
        for path in filter(pathlib.Path.is_file, directory.rglob("*")):
            with contextlib.suppress(FileNotFoundError), open(os.open(path, os.O_RDONLY | os.O_DIRECT), "rb", 0) as file:
                while file.readinto(buffer) == len(buffer):
                    pass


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
