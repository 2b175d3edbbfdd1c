# SPDX-License-Identifier: Apache-2.0
"""Fails each I/O call of a restore and an import in turn. The command or its rerun must give all the data."""

import itertools
import os
import shutil

import pytest

from harness import paths, peers
from harness.backups import everything
from harness.continuous_backup import make_section, wait_until_saved
from harness.ctl import run_keywayctl
from harness.encryption import read_files

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("keyway_only")]


@pytest.fixture
def target(make_cluster, tmp_path):
    options = {"storage": "lmdb", "check": "cheap", "log_options": ['segment_bytes = "64KiB"']}
    node = make_cluster(1, start=False, tls="0", encryption="0", **options).one
    node.data_dir = tmp_path / "data"
    node.directory.mkdir()
    node.config_path.write_text(node.config())
    return node


def fail_each_call(target, root, command, is_lasting=False):
    """Yields the result of one run for each call on a file below `root`. A lasting fault also fails the cleanup."""
    log = target.directory / "calls"
    environment = os.environ | {
        "LD_PRELOAD": paths.format_preload("failing_io").partition("=")[2],
        "ASAN_OPTIONS": "verify_asan_link_order=0",
        "KEYWAY_IO_ROOT": str(root),
        "KEYWAY_IO_LOG": str(log),
    }
    for number in itertools.count(1):
        shutil.rmtree(target.data_dir, ignore_errors=True)
        log.write_text("")
        environment |= {
            "KEYWAY_IO_FIRST": str(number),
            "KEYWAY_IO_LAST": str(10**9 if is_lasting else number),
        }
        done = run_keywayctl(*command, "--config", target.config_path, env=environment, code=None)
        calls = log.read_text().splitlines()
        if number > len(calls):
            assert number > 5, "the library has not seen the calls"
            return
        print(number, calls[number - 1], done.returncode, done.stderr)
        assert done.returncode in (0, 1, 3) and "without a result" not in done.stderr, "a process has crashed"
        if calls[number - 1].split() in (["fsync"], ["fsync", "/data"]):
            assert "Input/output error" in done.stderr, "a failed fsync of a directory was not reported"
        yield done


def check_reruns(target, command, expected, is_lasting):
    source, served = read_files(command[-1]), set()
    for done in fail_each_call(target, target.data_dir.parent, command, is_lasting):
        if done.returncode != 0 and not target.data_dir.exists():
            continue  # A rerun would be a first run.
        if done.returncode != 0:
            left = frozenset(target.data_dir.rglob("*"))
            assert (
                f"revision {expected[0]}." in run_keywayctl(*command, "--config", target.config_path).stdout
            )
            if left in served:
                continue  # A node has already served the result of a rerun over these files.
            served.add(left)
        target.start()
        assert everything(target.client) == expected
        target.close()
    assert read_files(command[-1]) == source


def test_a_restore_survives_the_failure_of_any_call(make_cluster, label, target, tmp_path):
    folder = tmp_path / "backups"
    source = make_cluster(
        1, name=f"{label}-source", tls="0", encryption="0", observers=make_section(folder)
    ).one
    for _ in range(2):
        wait_until_saved(source)
    expected = everything(source.client)
    source.stop()

    check_reruns(target, ("snapshot", "restore", "--keep-revisions", folder), expected, is_lasting=False)


@pytest.fixture
def etcd(make_cluster, need, label, tmp_path):
    """Until it stops, only its WAL has the last write."""
    need(peers.etcd)
    flags = ["--backend-batch-interval=1h"]
    node = make_cluster(1, of="etcd", start=False, name=f"{label}-etcd", tls="0", etcd_flags=flags).one
    node.data_dir = tmp_path / "etcd"
    node.start()
    node.client.put(b"key", b"value")
    return node


def drop_preallocated_space(etcd):
    for file in (etcd.data_dir / "member/wal").iterdir():
        os.truncate(file, 16 << 10)


def test_an_import_survives_a_disk_that_fails_from_any_call_on(etcd, target):
    expected = everything(etcd.client)
    etcd.stop()
    drop_preallocated_space(etcd)

    check_reruns(target, ("import", etcd.data_dir), expected, is_lasting=True)


def test_no_failed_call_hides_the_writes_in_the_wal(etcd, target):
    etcd.kill()
    drop_preallocated_space(etcd)

    assert {done.returncode for done in fail_each_call(target, etcd.data_dir, ("import", etcd.data_dir))} == {
        3
    }
