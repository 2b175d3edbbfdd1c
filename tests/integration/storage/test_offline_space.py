# SPDX-License-Identifier: Apache-2.0
"""The offline commands on a store that is the mount point of a disk of its own."""

import os
import pathlib
import subprocess
from typing import Any

import pytest

from harness import paths
from harness.ctl import ctl, run_keywayctl
from harness.store_damage import NEEDLE, flip

pytestmark = pytest.mark.usefixtures("keyway_only")

# The store moves to a new file system for the command, and back afterwards. Its arguments are the store and the free space.
ON_OWN_DISK = """
store=$1 size=$(($(du -sk "$1" | cut -f1) + $2)); shift 2
mv "$store" "$store.outside" && mkdir "$store" && mount -t tmpfs -o "size=${size}k,mode=700" none "$store" || exit 99
cp -a "$store.outside/." "$store" && rm -r "$store.outside"
"$@"; code=$?
cp -a "$store" "$store.outside" && umount "$store" && rmdir "$store" && mv "$store.outside" "$store" && exit $code
"""


def run_on_own_disk(store: pathlib.Path, free_kib: int, words: list[object], code: int) -> str:
    inside = ["--map-root-user", "--mount", "sh", "-c"]
    if subprocess.run(["unshare", *inside, "true"], capture_output=True, check=False).returncode != 0:
        pytest.skip("this user cannot mount")
    script = [*inside, ON_OWN_DISK, "sh", store, free_kib, paths.KEYWAYCTL, *words]
    return str(run_keywayctl(*script, program="unshare", code=code).stderr)


@pytest.mark.parametrize("command", ["replace", "recover", "defrag", "rewrite"])
def test_a_command_needs_space_for_both_stores(
    make_cluster: Any, tmp_path: pathlib.Path, command: str
) -> None:
    node = make_cluster(1, storage="lmdb", tls="0", encryption="0", check="cheap").one
    for number in range(30):
        node.client.put(b"key/%d" % number, os.urandom(100_000))
    node.client.put(b"needle", NEEDLE)
    ctl("snapshot", "save", tmp_path / "backup.db", node=node)
    assert node.stop() == 0
    store, config = node.data_dir / "storage", ["--config", node.config_path]
    if command == "recover":
        assert flip(store, NEEDLE) > 0
    engines = ["--from-plugin=storage-lmdb", "--to-plugin=storage-lmdb"]
    commands: dict[str, list[object]] = {
        "replace": ["snapshot", "restore", tmp_path / "backup.db", "--replace", *config],
        "recover": ["member", "recover", "--yes", *config],
        "defrag": ["defrag", *config],
        "rewrite": ["store", "rewrite", *engines, f"--from=dir={store}", f"--to=dir={store}/copy"],
    }
    names, data = set(node.data_dir.rglob("*")), (store / "data.mdb").read_bytes()

    assert "not enough disk space" in run_on_own_disk(store, 1000, commands[command], code=1)

    assert set(node.data_dir.rglob("*")) == names and (store / "data.mdb").read_bytes() == data
    run_on_own_disk(store, 200_000, commands[command], code=0)
    assert len(node.start().client.prefix(b"key/")) == 30


def test_defrag_keeps_the_data_that_a_restore_has_set_aside(
    make_cluster: Any, tmp_path: pathlib.Path
) -> None:
    node = make_cluster(1, storage="lmdb", tls="0", encryption="0").one
    ctl("snapshot", "save", tmp_path / "backup.db", node=node)
    assert node.stop() == 0
    ctl("snapshot", "restore", tmp_path / "backup.db", "--replace", "--config", node.config_path)
    # Release 0.7 has left this work directory.
    (node.data_dir / "defrag/storage").mkdir(parents=True)

    ctl("defrag", "--data-dir", node.data_dir)

    assert (node.data_dir / "storage/removed-1/data.mdb").exists()
    assert not (node.data_dir / "defrag").exists()
