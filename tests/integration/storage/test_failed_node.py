# SPDX-License-Identifier: Apache-2.0
"""A node that cannot go on ends within 10 seconds, whatever hangs, and says why; then it starts again."""

import contextlib
import itertools
import os
import pathlib
import re
import resource
import shutil
import subprocess
import threading

import pytest

from harness import paths, pki
from harness.client import grpc, rpc
from harness.cluster import choose_deadline, wait_until

END_S = 10 * paths.SLOWNESS


@pytest.fixture
def small_disk(label):
    """Gives the data of a node a file system of 160 MiB; functions that fill it and make room come back."""
    mounts = []

    def mount(node):
        if os.geteuid() != 0:
            pytest.skip("only root may mount a file system")
        node.data_dir.mkdir(parents=True)
        image = node.cluster.directory / "disk.img"
        subprocess.run(["truncate", "-s", "160M", image], check=True)
        subprocess.run(["mkfs.ext4", "-q", "-m", "0", image], check=True)
        mounted = subprocess.run(["mount", "-o", "loop", image, node.data_dir], capture_output=True, text=True)
        if mounted.returncode != 0:
            pytest.skip(f"no loop device: {mounted.stderr.strip()}")
        mounts.append(node.data_dir)
        rest = node.data_dir / "rest"

        def fill():
            with open(rest, "wb", buffering=0) as file, contextlib.suppress(OSError):
                while True:
                    file.write(bytes(1 << 20))
            with open(rest, "ab", buffering=0) as file, contextlib.suppress(OSError):
                while True:
                    file.write(bytes(512))

        def make_room():
            rest.unlink()
            subprocess.run(["sync", "-f", node.data_dir], check=True)  # Only then are its blocks free.

        return fill, make_room

    yield mount
    for directory in mounts:
        subprocess.run(["umount", "-l", directory], check=True)


class Clients:
    """Watches, reads and a hundred puts under way at any time, until the node ends."""

    def __init__(self, node):
        self.node = node
        self.acknowledged = {}
        self.watch_ends = []
        self.watchers = [threading.Thread(target=self.watch, daemon=True) for _ in range(5)]
        for watcher in self.watchers:
            watcher.start()
        self.thread = threading.Thread(target=self.write, daemon=True)
        self.thread.start()

    def watch(self):
        create = rpc.WatchCreateRequest(key=b"k", range_end=b"l", prev_kv=True)
        ended = threading.Event()

        def requests():
            yield rpc.WatchRequest(create_request=create)
            ended.wait()

        try:
            for _ in self.node.client.Watch.Watch(requests()):
                pass
        except grpc.RpcError as error:
            self.watch_ends.append(error.code())
        ended.set()

    def write(self):
        call = self.node.client.channel.unary_unary  # Bare calls can be left under way.
        put = call("/etcdserverpb.KV/Put", response_deserializer=rpc.PutResponse.FromString)
        read = call("/etcdserverpb.KV/Range")
        under_way, sent = [], 0
        while self.node.alive():
            key, sent = b"k%08d" % sent, sent + 1
            request = rpc.PutRequest(key=key, value=os.urandom(4000)).SerializeToString()
            under_way.append((key, put.future(request, timeout=END_S)))
            read.future(rpc.RangeRequest(key=key).SerializeToString(), timeout=END_S)
            if len(under_way) == 100:
                self.take(*under_way.pop(0))
        for one in under_way:
            self.take(*one)

    def take(self, key, future):
        with contextlib.suppress(grpc.RpcError):
            self.acknowledged[key] = future.result().header.revision

    def end(self):
        for thread in (self.thread, *self.watchers):
            thread.join(3 * END_S)
            assert not thread.is_alive(), "a call of a client has not ended with the node"


def failure_of(node, stopwatch):
    """Waits for the failure and then for the end; returns the last line of the log."""
    wait_until("the node fails", lambda: "node_failed" in node.log())
    assert node.wait_exit(choose_deadline(stopwatch, END_S)) == 1
    return node.log().splitlines()[-1]


@pytest.mark.parametrize("storage", ["lmdb", "rocksdb"])
@pytest.mark.slow
def test_full_disk_ends_the_node_and_loses_nothing(make_cluster, kind, stopwatch, small_disk, storage):
    if kind == "etcd":
        pytest.skip("about Keyway's plugins")
    cluster = make_cluster(1, start=False, storage=storage, log_options=['segment_bytes = "4MiB"'])
    node = cluster.one
    fill, make_room = small_disk(node)
    node.start()
    clients = Clients(node)
    wait_until("some writes", lambda: len(clients.acknowledged) > 200)
    fill()

    last = failure_of(node, stopwatch)
    clients.end()
    assert "No space left on device" in last and "free space on that disk" in last
    assert set(clients.watch_ends) == {grpc.StatusCode.UNAVAILABLE}

    # As a supervisor would do it: again and again on the disk that is still full.
    for _ in range(3):
        log_size = len(node.log())
        node.launch()
        with contextlib.suppress(subprocess.TimeoutExpired):
            node.process.wait(3)
        # It serves until it needs room, and that may be now.
        if not node.alive() or node.stop() != 0:
            assert node.process.returncode == 1
            assert "No space left on device" in node.log()[log_size:].splitlines()[-1]
    make_room()
    node.start()
    found = {pair.key: pair.mod_revision for pair in node.client.prefix(b"k")}
    lost = {key for key, revision in clients.acknowledged.items() if found.get(key) != revision}
    assert not lost, f"{len(lost)} of {len(clients.acknowledged)} acknowledged puts are lost"


def test_store_is_whole_after_a_flush_that_failed(make_cluster, kind, stopwatch):
    """After it the page cache shows what was never stored. The next start built upon that: all seemed well until the
    cache was gone, and the store with it."""
    if kind == "etcd":
        pytest.skip("about Keyway's engines")
    if paths.SANITIZED:
        pytest.skip("the same without")
    node = make_cluster(1, start=False, storage="lmdb").one
    node.directory.mkdir(parents=True, exist_ok=True)
    fail = node.directory / "fail"
    node.wrapper = ["env", paths.format_preload("lost_writes"), f"KEYWAY_FAIL_FILE={fail}"]
    node.start()
    acknowledged = {}

    def put(numbers):
        for number in numbers:
            node.client.put(b"k%d" % number, b"%05d" % number * 300)
            acknowledged[b"k%d" % number] = b"%05d" % number * 300

    put(range(500))
    fail.touch()
    with contextlib.suppress(grpc.RpcError):
        put(range(500, 50000))
    assert node.wait_exit(choose_deadline(stopwatch, END_S)) == 1
    assert "No space left on device" in node.log()
    for begin in (60000, 70000):
        node.close_client()
        node.start()
        assert acknowledged.items() <= {pair.key: pair.value for pair in node.client.prefix(b"k")}.items()
        put(range(begin, begin + 500))
        assert node.stop() == 0
        shutil.copyfile(node.data_dir / "storage.disk", node.data_dir / "storage" / "data.mdb")  # The cache is gone.


def test_hanging_disk_does_not_keep_a_failed_node(make_cluster, kind, stopwatch):
    """One flush fails, and the next ones never return: neither lanes nor plugins can be stopped."""
    if kind == "etcd":
        pytest.skip("about Keyway's plugins")
    if pki.is_on():
        pytest.skip("the same with TLS")
    cluster = make_cluster(1, start=False)
    node = cluster.one
    stall, fail = node.flush_switches()
    node.start()
    clients = Clients(node)
    wait_until("some writes", lambda: len(clients.acknowledged) > 200)
    stall.touch()
    for plugin in ("log-segmented", "storage-lmdb"):
        wait_until(f"{plugin} hangs", lambda: re.search(rf"plugin_call_slow plugin={plugin} .* ms=\d{{4}}", node.log()))
    # The flush of a spare segment may fail: it is made again when it is needed.
    for tried in itertools.count(1):
        fail.touch()
        wait_until("a flush fails", lambda: "node_failed" in node.log() or node.log().count("segment_failed") >= tried)
        if "node_failed" in node.log():
            break

    last = failure_of(node, stopwatch)
    clients.end()
    assert "shutdown_timed_out" in last and "cannot be written" in last
    stall.unlink()
    node.start()
    found = {pair.key: pair.mod_revision for pair in node.client.prefix(b"k")}
    assert clients.acknowledged.items() <= found.items()


@pytest.mark.skipif(bool(paths.SANITIZED), reason="a sanitizer takes memory of its own")
def test_want_of_memory_is_said_with_what_was_asked_for_and_blames_no_plugin(make_cluster, kind, stopwatch):
    if kind == "etcd":
        pytest.skip("about Keyway's plugins")
    node = make_cluster(1).one
    used = int(pathlib.Path(f"/proc/{node.pid}/status").read_text().split("VmData:")[1].split()[0])
    most = used * 1024 + (256 << 10)
    resource.prlimit(node.pid, resource.RLIMIT_DATA, (most, most))

    with contextlib.suppress(grpc.RpcError):
        for _ in range(40):
            node.client.put(b"k", bytes(1_400_000))

    assert node.wait_exit(choose_deadline(stopwatch, END_S)) == 4, node.log()[-2000:]
    assert re.search(r"^out of memory: \d+ bytes were requested$", node.log(), re.MULTILINE), node.log()[-2000:]
    assert "broke the contract" not in node.log()
