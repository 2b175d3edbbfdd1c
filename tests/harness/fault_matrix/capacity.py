# SPDX-License-Identifier: Apache-2.0
"""Stores, disks, memory and threads that are full."""

import contextlib
import os
import re
import subprocess

import pytest

from harness import disk, paths
from harness.client import grpc, rpc
from harness.cluster import wait_until
from harness.fault_matrix.row import Expected, Steps, row
from harness.fault_matrix.scene import Scene, edit_config, put, restart
from harness.leaks import FaultyClient


@row("store_full")
def full_store(scene: Scene) -> Steps:
    node = scene.start(3, limits=["[limits]", 'quota_bytes = "4MiB"']).one

    def is_full() -> bool:
        with contextlib.suppress(grpc.RpcError):
            node.client.put(b"/blue/" + os.urandom(8).hex().encode(), os.urandom(256 << 10))
        return any("NOSPACE" in error for error in node.client.status().errors)

    wait_until("the store is full", is_full)
    finding = yield Expected("cluster", "NOSPACE")
    assert "/blue/" in scene.follow(finding, "usage --by-prefix")
    scene.follow(finding, "settings set limits.quota_bytes", SIZE="1GiB")
    scene.follow(finding, "alarm disarm")
    put(node, b"/blue/more")


@row("store_near_quota")
def nearly_full_store(scene: Scene) -> Steps:
    node = scene.start(1).one
    for number in range(8):
        put(node, b"/blue/%d" % number, os.urandom(500_000))
    node.client.hash_kv()  # The size counts only the writes that have reached the store.
    restart(node)
    scene.run_ctl("settings", "set", "limits.quota_bytes", f"{node.client.status().dbSizeInUse / 0.89:.0f}B")
    finding = yield Expected("cluster", r"\d+ % of .*quota")
    scene.follow(finding, "settings set limits.quota_bytes", SIZE="1GiB")


@row("prefix_near_quota")
def nearly_full_prefix(scene: Scene) -> Steps:
    node = scene.start(1).one
    scene.run_ctl("quota", "set", "/blue/", "--keys=10")
    for number in range(9):
        put(node, b"/blue/%d" % number)
    finding = yield Expected("cluster", "90 % of the storage quota of /blue/")
    assert "/blue/" in scene.follow(finding, "quota list")
    scene.expect_advice(finding, "Delete keys")
    scene.run_ctl("del", "/blue/", "--prefix")


@row("disk_nearly_full")
def nearly_full_disk(scene: Scene) -> Steps:
    if not disk.is_possible():
        pytest.skip("needs root, to mount a disk")
    node = scene.make_cluster(1).one
    try:
        small = disk.Disk(node)
    except subprocess.CalledProcessError as error:
        pytest.skip(f"cannot mount a file system: {error.stderr!r}")
    scene.callback(small.close)
    scene.callback(node.kill)
    scene.start()
    space = os.statvfs(small.folder)
    with (small.folder / "rest").open("wb") as file:
        os.posix_fallocate(file.fileno(), 0, space.f_bavail * space.f_frsize - (10 << 20))
    finding = yield Expected(node.name, "left of .* on the disk")
    scene.expect_advice(finding, "Free disk space")
    small.make_room()


@row("memory_exhausted")
def twice_the_memory_limit(scene: Scene) -> Steps:
    """The member's limit was lowered after its index had grown."""
    if paths.SANITIZED:
        pytest.skip("a sanitizer takes memory of its own")
    node = scene.start(1).one
    with contextlib.closing(FaultyClient(node)) as client:
        client.leak_keys(100_000)
    node.wrapper = ["env", "KEYWAY_MEMORY_LIMIT=4MiB"]
    restart(node)
    wait_until("it uses twice its limit", lambda: node.metric("keyway_memory_used_bytes") > 8 << 20)
    finding = yield Expected(node.name, "is above its memory limit")
    scene.expect_advice(finding, "more memory")
    node.wrapper = []
    restart(node)


@row("thread_saturated")
def password_hashing_loop(scene: Scene) -> Steps:
    node = scene.make_cluster(1).one
    edit_config(node, lambda text: text.replace("bcrypt_cost = 4", "bcrypt_cost = 11\nthreads = 1"))
    scene.start()
    scene.run_ctl("user", "add", "user:first")
    request = rpc.AuthUserChangePasswordRequest(name="user", password="next")
    stops = [scene.keep_sending(lambda: node.client.Auth.UserChangePassword(request), 0) for _ in range(4)]
    yield Expected(node.name, "saturated thread: auth-password")
    for stop in stops:
        stop()
    assert node.metric(re.escape('keyway_thread_cpu_seconds_total{thread="auth-password"}')) > 0
