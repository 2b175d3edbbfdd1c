# SPDX-License-Identifier: Apache-2.0
"""The manual's steps for the alarm NOSPACE end the outage on every engine."""

import os

import pytest

from harness.client import grpc, rpc
from harness.cluster import wait_until
from harness.ctl import ctl_at

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("keyway_only")]

QUOTA_BYTES, VALUE_BYTES = 60 << 20, 100_000


def put_values(node, prefix, count):
    for number in range(count):
        node.client.put(b"%s/%d" % (prefix, number), os.urandom(VALUE_BYTES))


def is_refused(write, *arguments):
    try:
        write(*arguments)
    except grpc.RpcError as error:
        if "database space exceeded" not in error.details():
            raise
        return True
    return False


@pytest.mark.parametrize("storage", ["lmdb", "rocksdb"])
def test_writes_work_after_the_recipe_and_the_backup_is_small(make_cluster, tmp_path, storage):
    node = make_cluster(1, storage=storage, limits=["[limits]", f"quota_bytes = {QUOTA_BYTES}"]).one
    kept_count = QUOTA_BYTES * 7 // 10 // VALUE_BYTES
    put_values(node, b"/data", kept_count)
    if not is_refused(put_values, node, b"/leak", kept_count):
        # RocksDB counts a file as in use only after its merge, which can lag on a busy machine.
        assert storage == "rocksdb"
        wait_until("the alarm", lambda: is_refused(node.client.put, b"/leak/small", b""))

    deleted = node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=b"/leak/", range_end=b"/leak0"))
    node.client.KV.Compact(rpc.CompactionRequest(revision=deleted.header.revision, physical=True))
    ctl_at(node, "alarm", "disarm")
    node.client.put(b"greeting", b"hello")

    wait_until("the space is free", lambda: node.client.status().dbSizeInUse < QUOTA_BYTES * 0.8)
    node.client.put(b"greeting", b"again")
    ctl_at(node, "snapshot", "save", tmp_path / "backup.db")
    assert (tmp_path / "backup.db").stat().st_size < kept_count * VALUE_BYTES * 1.1
