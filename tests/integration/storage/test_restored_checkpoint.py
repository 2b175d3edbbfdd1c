# SPDX-License-Identifier: Apache-2.0
"""A restore writes an index checkpoint, so the first start reads no values and still never serves a damaged one."""

import pathlib
import re
import shutil
from typing import Any

import pytest

from harness.client import grpc, rpc
from harness.cluster import wait_until
from harness.ctl import run_ctl, run_keywayctl
from harness.index_checkpoint import (
    KEY_COUNT,
    make_key,
    make_value,
    read_state,
    restart,
    start_filled,
    write_keys,
)

pytestmark = pytest.mark.usefixtures("keyway_only")


def replace_by_restore(node: Any, folder: pathlib.Path, *flags: str) -> None:
    run_ctl(node, "snapshot", "save", folder / "backup.db", "--allow-clear-text")
    node.stop()
    shutil.rmtree(node.data_dir)
    run_keywayctl("snapshot", "restore", folder / "backup.db", "--config", node.config_path, *flags)


@pytest.mark.parametrize(("storage", "encryption"), [("lmdb", "0"), ("lmdb", "1"), ("rocksdb", "0")])
def test_the_first_start_loads_the_checkpoint_of_the_restore(
    make_cluster: Any, tmp_path: pathlib.Path, storage: str, encryption: str
) -> None:
    node = start_filled(make_cluster, storage=storage, encryption=encryption).one
    write_keys(node.client, range(0, KEY_COUNT, 5))
    compacted = node.client.put(b"compacted here", b"").header.revision
    node.client.KV.Compact(rpc.CompactionRequest(revision=compacted, physical=True))
    node.client.KV.DeleteRange(rpc.DeleteRangeRequest(key=make_key(0), range_end=make_key(2)))
    before = read_state(node, compacted)
    replace_by_restore(node, tmp_path, "--keep-revisions")

    assert re.search(r"index_checkpoint_loaded .*replayed=0\b", restart(node))

    assert read_state(node, compacted) == before


def test_the_history_that_a_restore_marks_as_compacted_is_deleted(
    make_cluster: Any, tmp_path: pathlib.Path
) -> None:
    node = start_filled(make_cluster).one
    write_keys(node.client, range(KEY_COUNT))
    keys = read_state(node)["keys"]
    replace_by_restore(node, tmp_path, "--bump-revision=1000", "--mark-compacted")
    known = len(node.log())

    assert "index_checkpoint_loaded" in restart(node)

    wait_until("the compaction", lambda: "finished scheduled compaction" in node.log()[known:])
    node.stop()
    node.cluster.options["limits"] = ["[index]", "checkpoint_after = 0"]
    assert "index_checkpoint_loaded" not in restart(
        node
    )  # This start verifies every record against the digest.
    assert read_state(node, node.client.revision())["keys"] == keys
    assert "state_damaged" not in node.log()


def test_a_value_that_is_damaged_after_the_restore_is_found_and_never_served(
    make_cluster: Any, tmp_path: pathlib.Path
) -> None:
    node = start_filled(
        make_cluster, storage="lmdb", encryption="0", check_options=['digest_interval = "0s"']
    ).one
    replace_by_restore(node, tmp_path)
    store, value = node.data_dir / "storage/data.mdb", make_value(5)
    store.write_bytes(store.read_bytes().replace(value, value.upper()))
    known = len(node.log())

    node.launch()

    wait_until("the scrub", lambda: "state_damaged" in node.log()[known:])
    wait_until("the client port", lambda: node.client.get(make_key(6), serializable=True))
    assert "index_checkpoint_loaded" in node.log()[known:]
    with pytest.raises(grpc.RpcError):
        node.client.get(make_key(5), serializable=True)
