# SPDX-License-Identifier: Apache-2.0
"""What is there of a backup need not come again: after a lost connection, and after Ctrl-C."""

import os
import signal

import pytest

from harness import peers
from harness.backups import start_saving
from harness.ctl import ctl, run_keywayctl
from harness.proxy import CuttingClientProxy

MB = 1_000_000


@pytest.fixture
def node(kind, make_cluster):
    if kind == "etcd":
        pytest.skip("about keywayctl")
    node = make_cluster(1, tls="0").one
    for number in range(20):
        node.client.put(b"k/%d" % number, os.urandom(MB))
    return node


def save(endpoint, file, *flags):
    return run_keywayctl(f"--endpoints={endpoint}", *flags, "snapshot", "save", file, text=False)


@pytest.mark.parametrize("hangs", [False, True])
@pytest.mark.slow
def test_saving_goes_on_where_it_was_when_the_connection_is_lost(node, tmp_path, hangs):
    file = tmp_path / "saved.db"
    cuts = 1 if hangs else 2  # It takes ten seconds to find out.
    proxy = CuttingClientProxy(node, cut_after=7 * MB, cuts=cuts, hangs=hangs)

    done = save(proxy.endpoint, file, "--keepalive-timeout=5s")

    proxy.close()
    assert proxy.cut_count == cuts and done.stderr.count(b"resuming after") == 1
    assert proxy.passed_bytes < file.stat().st_size + MB
    ctl("snapshot", "status", file)
    assert list(tmp_path.iterdir()) == [file]
    # What goes to stdout cannot be read again, and need not be.
    proxy = CuttingClientProxy(node, cut_after=15 * MB, cuts=1)
    assert save(proxy.endpoint, "-").stdout == file.read_bytes()
    proxy.close()


def test_saving_goes_on_where_it_was_when_it_was_interrupted(node, tmp_path):
    file = tmp_path / "saved.db"
    stopped, part = start_saving(node, file, 5 * MB)
    size = part.stat().st_size
    stopped.send_signal(signal.SIGINT)
    stopped.send_signal(signal.SIGCONT)
    assert stopped.wait(timeout=60) == -signal.SIGINT
    assert list(tmp_path.iterdir()) == [part]
    node.client.put(b"later", b"1")  # It is the same snapshot all the same.

    proxy = CuttingClientProxy(node)
    save(proxy.endpoint, file)

    proxy.close()
    assert proxy.passed_bytes < file.stat().st_size - size + MB
    assert list(tmp_path.iterdir()) == [file]
    ctl("snapshot", "status", file)


def test_saving_begins_anew_where_nobody_can_go_on(node, make_cluster, need, label, tmp_path):
    """The member was started again; and an etcd, which knows nothing of it."""
    file = tmp_path / "saved.db"
    stopped, part = start_saving(node, file, 5 * MB)
    stopped.kill()
    stopped.wait()
    node.stop()
    node.start()
    save(node.endpoint, file)
    assert list(tmp_path.iterdir()) == [file]

    need(peers.etcd)
    etcd = make_cluster(1, of="etcd", name=f"{label}-etcd", tls="0").one
    for number in range(20):
        etcd.client.put(b"k/%d" % number, os.urandom(MB))
    file.unlink()
    proxy = CuttingClientProxy(etcd, cut_after=10 * MB, cuts=1)
    save(proxy.endpoint, file)
    proxy.close()
    assert proxy.cut_count == 1
    ctl("snapshot", "status", file)
