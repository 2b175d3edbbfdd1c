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

SETTLE_S = 20
# Free page reporting: what a virtual machine has given back to its host, where Linux tells. Its disk may stand still
# meanwhile, half a second for a gigabyte, and it may put that off for ten minutes.
GIVEN_BACK_KIB = pathlib.Path("/sys/module/page_reporting/parameters/reported_kib")
PUT_OFF_S = 620


def measure(node, keys, versions):
    """Fills a running node and compacts it. Yields rows with their values."""
    write_versions(node, keys, versions)
    wait_for_rest(node, cores=0.02)
    uncache(node.data_dir)
    yield "gap in 10 s before ms", longest_gap_ms(node, lambda: time.sleep(10))
    # Any engine has to read what it removes. This row shows what reading alone costs on this disk. If that is a virtual
    # one, its host may have the files at hand afterwards, which favours the next row.
    yield "gap beside a plain read ms", longest_gap_ms(node, lambda: read_all(node.data_dir))
    start, written = time.monotonic(), io_mib(node.pid, "write")

    def compact():
        node.client.KV.Compact(rpc.CompactionRequest(revision=node.client.revision()))
        wait_until("its end", lambda: "finished scheduled compaction" in node.log(), 1800, 0.5)
        # RocksDB then merges the whole store, which takes a core, and deletes the old tables. The puts take up to half a one.
        wait_for_rest(node, cores=0.7)

    yield "longest gap ms", longest_gap_ms(node, compact)
    yield "takes s", time.monotonic() - start
    yield "writes MiB", io_mib(node.pid, "write") - written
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


def wait_for_rest(node, cores):
    """Until merges and checks of the whole store are over: it takes fewer `cores`, reads nothing and gives no space back."""

    def is_idle():
        cpu, read, size = cpu_s(node.pid), io_mib(node.pid, "read"), size_mib(node.data_dir)
        time.sleep(5)
        is_disk_idle = io_mib(node.pid, "read") < read + 8 and size_mib(node.data_dir) > size - 8
        return is_disk_idle and cpu_s(node.pid) < cpu + 5 * cores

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
    at_once, deadline = given_back_mib(), time.monotonic() + PUT_OFF_S
    while at_once != 0 and given_back_mib() < at_once + 256 and time.monotonic() < deadline:
        time.sleep(1)
    time.sleep(SETTLE_S)


def given_back_mib():
    return int(GIVEN_BACK_KIB.read_text()) // 1024 if GIVEN_BACK_KIB.exists() else 0


def read_all(directory):
    """As any program would, but past the page cache: it stays as it is."""
    with mmap.mmap(-1, 1 << 19) as buffer:  # Aligned.
        for path in filter(pathlib.Path.is_file, directory.rglob("*")):
            with contextlib.suppress(FileNotFoundError), open(os.open(path, os.O_RDONLY | os.O_DIRECT), "rb", 0) as file:
                while file.readinto(buffer) == len(buffer):
                    pass


def longest_gap_ms(node, action):
    """The longest time without an acknowledgement of 2000 puts a second beside `action`; 0 if below 20 ms."""
    before, given_back = node.client.revision(), given_back_mib()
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
    longest = sorted(report["gaps_ms"], key=lambda gap: -gap["length"])
    shown = (f"{gap['length']:.0f} ms at {gap['end'] / 1000:.1f} s" for gap in longest[:8])
    host = f"{given_back_mib() - given_back} MiB went back to the host"
    print(f"    {len(longest)} gaps above 20 ms", *shown, host, sep="; ")
    return longest[0]["length"] if longest else 0


def io_mib(pid, direction):
    counts = dict(line.split(": ") for line in pathlib.Path(f"/proc/{pid}/io").read_text().splitlines())
    return int(counts[f"{direction}_bytes"]) / 2**20


def size_mib(directory):
    total = 0
    for path in directory.rglob("*"):
        with contextlib.suppress(FileNotFoundError):
            total += path.stat().st_size
    return total / 2**20
