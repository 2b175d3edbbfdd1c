# SPDX-License-Identifier: Apache-2.0
"""Places for backups that lie, or are not what they are taken for: no real backup is lost to them."""

import os

import pytest

from harness import paths
from harness.backup_schedule import chain, list_backups, names_in, section, sort_backups
from harness.backups import restore
from harness.cluster import wait_until
from harness.ctl import ctl
from harness.s3 import ACCESS_KEY, BUCKET, SECRET_KEY, WrongStore

pytestmark = pytest.mark.usefixtures("keyway_only")

FAKE = "keyway-{cluster}-20200101T00000{number}Z-0123456789abcdef-999999.db"


def bucket(store, *lines):
    return section(f"s3://{BUCKET}", f's3_endpoint = "{store.endpoint}"', f's3_access_key = "{ACCESS_KEY}"',
                   f's3_secret_key = "{SECRET_KEY}"', *lines, keep=2)  # fmt: skip


# The names were taken for the newest backups, so every real one went.
def test_files_that_are_only_called_backups_delete_none(make_cluster, tmp_path):
    to = tmp_path / "backups"
    node = make_cluster(1, tls="0", observers=section(to, keep=2)).one
    first = wait_until("the first", lambda: list_backups(to))[0]
    cluster = first.split("-")[1]
    fakes = [FAKE.format(cluster=cluster, number=number) for number in range(3)]
    for name, size in zip(fakes, (0, 0, 5 * 4096 + 32)):
        (to / name).write_bytes(bytes(size))

    wait_until("an old one is deleted", lambda: first not in names_in(to))
    node.stop()

    kept = list_backups(to)
    assert len(kept) >= 2 and set(fakes) < set(names_in(to))
    ctl("snapshot", "status", to / kept[-1])


@pytest.mark.slow
def test_a_store_that_forgets_what_it_took_costs_no_older_backup(make_cluster, monkeypatch):
    monkeypatch.setenv("AWS_MAX_ATTEMPTS", "2")
    with WrongStore() as store:
        node = make_cluster(1, tls="0", observers=bucket(store)).one
        wait_until("two are there", lambda: len(sort_backups(list(store.objects))) >= 2)
        store.wrong = "forgetful"
        wait_until("it says so", lambda: "does not list it with its size of" in node.log())

        assert len(sort_backups(list(store.objects))) >= 2 and "backup_failed" in node.log()
        node.stop()


# Each increment followed the whole backup instead of its checksum, and nobody could restore it.
def test_increments_fit_though_a_store_knows_no_ranges(make_cluster, label, tmp_path):
    with WrongStore("no ranges") as store:
        node = make_cluster(1, tls="0", observers=bucket(store, 'full_every = "1h"')).one
        wait_until("an increment", lambda: any(name.endswith(".seg") for name in list(store.objects)))
        node.stop()
        names = [f"s3://{BUCKET}/{name}" for name in chain(sort_backups(store.objects))]
        copy = make_cluster(1, start=False, name=f"{label}-copy", tls="0").one
        restore(copy, *names, env=store.environment)


def test_a_web_server_is_no_place_for_backups(make_cluster):
    node = make_cluster(1, tls="0").one
    with WrongStore("web") as store:
        saved = ctl("snapshot", "save", f"s3://{BUCKET}/full.db", node=node, env=store.environment, code=1)
        listed = ctl("snapshot", "list", f"s3://{BUCKET}", env=store.environment, code=3)
    for said in (saved, listed):
        assert "is not from an S3-compatible store: check the endpoint" in said


def test_a_listing_that_never_ends_is_given_up():
    with WrongStore("endless") as store:
        said = ctl("snapshot", "list", f"s3://{BUCKET}", env=store.environment, code=3)
    assert "the listing does not end" in said


def test_a_download_outlives_two_hiccups(make_cluster, tmp_path):
    node = make_cluster(1, tls="0").one
    node.client.put(b"k", os.urandom(1_000_000))
    ctl("snapshot", "save", tmp_path / "full.db", node=node)
    with WrongStore("hiccup") as store:
        store.objects["full.db"] = (tmp_path / "full.db").read_bytes()

        ctl("snapshot", "status", f"s3://{BUCKET}/full.db", env=store.environment)

        half = f"bytes={len(store.objects['full.db']) // 2}-"
        assert store.asked == [("GET", ""), ("GET", half), ("GET", half)]
        store.asked = [()]  # The first answer says that it is busy.
        ctl("snapshot", "status", f"s3://{BUCKET}/full.db", env=store.environment)


# It waited for the resolver, and was killed.
@pytest.mark.slow
def test_a_node_stops_though_the_name_server_of_its_bucket_is_gone(make_cluster):
    lines = ['s3_endpoint = "http://s3.example"', 's3_access_key = "a"', 's3_secret_key = "b"']
    cluster = make_cluster(1, start=False, tls="0", observers=section(f"s3://{BUCKET}", *lines))
    node = cluster.one
    node.wrapper = ["env", paths.format_preload("no_name_server")]
    node.wrapper += ["ASAN_OPTIONS=verify_asan_link_order=0"]  # Otherwise its runtime must come first.
    node.launch()
    wait_until("it asks", lambda: "the name server is gone" in node.log())

    assert node.stop() == 0
    assert "shutdown_timed_out" not in node.log()
