# SPDX-License-Identifier: Apache-2.0
"""The harness compares the hashes of members only at the same compact revision."""

from itertools import chain, repeat
from types import SimpleNamespace

import pytest

from harness.client import rpc
from harness.cluster import Cluster

REVISION = 95


def make_node(name, *answers):
    """The node gives these pairs of a compact revision and a hash in turn, and then repeats the last one."""
    replies = (
        rpc.HashKVResponse(compact_revision=compacted, hash=value)
        for compacted, value in chain(answers, repeat(answers[-1]))
    )
    client = SimpleNamespace(revision=lambda: REVISION, hash_kv=lambda revision: next(replies))
    return SimpleNamespace(name=name, client=client, alive=lambda: True)


def test_the_comparison_waits_for_a_late_compaction():
    assert Cluster.hashes_agree([make_node("a", (95, 7)), make_node("b", (48, 3), (95, 7))]) == (7, REVISION)


def test_different_hashes_after_the_same_compaction_fail_at_once():
    with pytest.raises(AssertionError, match="HashKV at revision 95 differs"):
        Cluster.hashes_agree([make_node("a", (95, 7)), make_node("b", (95, 3), (95, 7))])


def test_a_member_that_never_compacts_fails():
    with pytest.raises(TimeoutError, match="the compact revisions differ"):
        Cluster.hashes_agree([make_node("a", (95, 7)), make_node("b", (48, 7))], timeout=0.01)
