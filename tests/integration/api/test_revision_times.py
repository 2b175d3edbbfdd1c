# SPDX-License-Identifier: Apache-2.0
"""The map between revisions and times: the RPC and `keywayctl get --time`, across restarts and members."""

import os
import shutil
import time

import pytest

from harness.cluster import wait_until
from harness.console_api import send
from harness.ctl import run_ctl
from harness.rewind import read_clock

pytestmark = pytest.mark.usefixtures("keyway_only")

TIMES = "/v3/keyway/times"


def write_versions(node, values):
    """Returns a time at which the key had each value."""
    times = {}
    for value in values:
        node.client.put(b"k", value.encode())
        times[value] = read_clock()
    return times


def read_version(node, moment):
    done = run_ctl(node, "get", "k", "--time", moment, "--print-value-only", code=None)
    return done.returncode, done.stdout, done.stderr


def check_versions(node, times):
    for value, moment in times.items():
        assert read_version(node, moment) == (0, value + "\n", "")


def test_times_are_exact_survive_a_crash_and_end_with_their_store(make_cluster):
    node = make_cluster(1, tls="0").one
    times = write_versions(node, "abc")
    check_versions(node, times)
    assert "choose one" in run_ctl(node, "get", "k", "--time=1s", "--rev=2", code=128).stderr
    assert "not a valid time" in run_ctl(node, "get", "k", "--time=", code=128).stderr

    before_us = time.time_ns() // 1000
    revision = node.client.put(b"other", b"").header.revision
    after_us = time.time_ns() // 1000
    known, future = send(node.endpoint, TIMES, {"revisions": [revision, revision + 1]}).json["times"]
    assert before_us <= int(known["earliest_us"]) <= int(known["latest_us"]) <= after_us
    assert future == {"revision": str(revision + 1)}
    assert send(node.endpoint, TIMES, {"revisions": [1] * 101}).status == 400

    file = node.data_dir / "revision-times"
    wait_until("the last note is saved", lambda: file.exists() and file.read_bytes()[-28] == revision)
    node.kill()
    node.start()
    check_versions(node, times)

    node.stop()
    for name in ("storage", "log"):
        shutil.rmtree(node.data_dir / name)
    # The new store does not start beside the records of the old one, so the file returns afterwards.
    earlier_notes = file.read_bytes()
    file.unlink()
    (node.data_dir / "has-data").unlink()
    node.start()
    node.stop()
    file.write_bytes(earlier_notes)
    node.start()
    write_versions(node, "uvwxyz")
    assert "knows no revision" in run_ctl(node, "get", "k", "--time", times["b"], code=1).stderr


def test_a_time_without_an_exact_revision_is_refused(make_cluster):
    node = make_cluster(1, tls="0").one
    revision = node.client.put(b"k", b"old").header.revision
    file = node.data_dir / "revision-times"
    wait_until("the note is saved", lambda: file.exists() and file.read_bytes()[-28] == revision)
    notes = file.read_bytes()
    node.client.put(b"k", b"new")
    node.kill()
    file.write_bytes(notes)  # A power failure has lost the last note.
    time.sleep(1.2)  # An uncertainty of one second is accepted.
    moment = read_clock()
    node.start()
    node.client.put(b"k", b"newest")

    code, output, errors = read_version(node, moment)
    assert (code, output) == (1, "") and f"with --rev {revision}" in errors
    errors = run_ctl(node, "rewind", "k", "--time", moment, "--yes", code=1).stderr
    assert f"with --revision {revision}" in errors
    assert run_ctl(node, "get", "k", "--print-value-only").stdout == "newest\n"


def test_a_member_that_was_down_gets_the_times_from_its_peers(make_cluster):
    cluster = make_cluster(3)
    late = cluster.followers()[0]
    late.stop()
    times = write_versions(cluster.leader(), "abc")
    late.start()
    # A response leaves out the times of a peer that takes more than a second to report them.
    exact = [(0, value + "\n", "") for value in times]
    wait_until("the peers report", lambda: [read_version(late, each) for each in times.values()] == exact)


def test_a_member_leaves_its_directory_empty_after_kubeadm_reset_has_emptied_it(make_cluster):
    node = make_cluster(1, storage="lmdb").one
    node.client.put(b"k", b"1")
    for name in ("revision-times", "flight-record"):
        wait_until(f"{name} is saved", (node.data_dir / name).exists)
    node.pause()
    for path in node.data_dir.iterdir():
        (shutil.rmtree if path.is_dir() else os.unlink)(path)
    node.resume()
    for _ in range(4):  # The member saves its times every 0.2 s.
        node.client.put(b"k", b"2")
        time.sleep(0.2)
    node.stop()
    assert not list(node.data_dir.iterdir())
