# SPDX-License-Identifier: Apache-2.0
"""Backups of several batches, whose checksum is verified during the restore, and the progress that commands show."""

import os
import re

import pytest

from harness import paths
from harness.backups import hash_at, restore
from harness.ctl import ctl, run_keywayctl, show_on_terminal
from harness.s3 import BUCKET, WrongStore
from harness.strict_s3 import StrictStore

pytestmark = pytest.mark.usefixtures("keyway_only")
ERASE = "\r\x1b[K"


@pytest.fixture
def source(make_cluster, label):
    node = make_cluster(1, name=f"{label}-source", storage="lmdb", tls="0", encryption="0").one
    for number in range(40):
        node.client.put(b"key%d" % number, os.urandom(1_000_000))
    return node


@pytest.fixture
def backup(source, tmp_path):
    ctl("snapshot", "save", tmp_path / "large.db", node=source)
    return tmp_path / "large.db"


def has_percentage(shown, phase):
    return re.search(rf"{phase} \[[# ]+\] \d\d?%, [\d.]+ [kM]?B of [\d.]+ MB", shown) and shown.endswith(
        ERASE
    )


@pytest.mark.parametrize("engine", ["lmdb", "rocksdb"])
def test_a_damaged_value_restores_nothing_and_the_next_attempt_works(make_cluster, source, backup, engine):
    content = bytearray(backup.read_bytes())
    content[content.index(source.client.get(b"key39").kvs[0].value[:32])] ^= 1
    damaged = backup.with_name("damaged.db")
    damaged.write_bytes(content)
    node = make_cluster(1, start=False, storage=engine, tls="0").one

    assert "checksum does not match" in restore(node, damaged, code=3)
    assert sum(file.stat().st_size for file in node.data_dir.rglob("*") if file.is_file()) < 10_000
    assert "checksum does not match" in restore(node, damaged, "--dry-run", code=3)

    restore(node, backup, "--keep-revisions")
    assert "checksum does not match" in restore(node, damaged, "--replace", code=3)
    node.start()
    assert hash_at(node, 41) == hash_at(source, 41)


@pytest.mark.slow
def test_offline_commands_show_their_progress_on_a_slow_disk(backup, tmp_path):
    (tmp_path / "stall").write_text("600")
    environment = os.environ | {
        "LD_PRELOAD": paths.format_preload("slow_disk").partition("=")[2],
        "ASAN_OPTIONS": "verify_asan_link_order=0",
        "KEYWAY_STALL_FILE": str(tmp_path / "stall"),
    }
    data = tmp_path / "data"
    assert has_percentage(
        show_on_terminal("snapshot", "restore", backup, "--data-dir", data, env=environment), "restoring"
    )

    flags = ["--from-plugin=storage-lmdb", f"--from=dir={data}/storage", "--to-plugin=storage-lmdb"]
    shown = show_on_terminal("store", "rewrite", *flags, f"--to=dir={tmp_path}/copy", env=environment)
    assert has_percentage(shown, "copying") and " of 40 MB" in shown

    assert "opening the copy: " in show_on_terminal(
        "export", tmp_path / "out.db", "--data-dir", data, env=environment
    )


@pytest.mark.slow
def test_an_upload_prints_lines_without_a_terminal(source):
    with StrictStore() as store:
        flags = [f"--endpoints={source.endpoint}", "--s3-upload-mbit-per-s=40"]
        done = run_keywayctl("snapshot", "save", "s3://backups/large.db", *flags, env=store.environment())

    assert re.search(r"^uploading: \d+%, [\d.]+ M?B of \d+ MB", done.stderr, re.MULTILINE), done.stderr
    assert done.stdout == "Snapshot saved at s3://backups/large.db\n"


def test_an_interrupted_download_shows_how_far_it_is(backup, tmp_path):
    with WrongStore("hiccup") as store:
        store.objects["large.db"] = backup.read_bytes()
        url = f"s3://{BUCKET}/large.db"
        shown = show_on_terminal(
            "snapshot",
            "restore",
            url,
            "--keep-revisions",
            "--data-dir",
            tmp_path / "data",
            env=store.environment,
        )

    assert has_percentage(shown, "downloading") and "] 50%" in shown
