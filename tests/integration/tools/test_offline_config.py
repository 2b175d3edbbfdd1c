# SPDX-License-Identifier: Apache-2.0
"""keywayctl's offline commands read a member's configuration with the server's own code."""

import os
import pathlib
import shutil
import subprocess
import tempfile

import pytest

from harness import paths
from harness.cluster import Cluster
from harness.ctl import ctl

NOBODY = 65534
PLUGINS = paths.BUILD / "lib/keyway/plugins"
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root can act on another user's data")


@pytest.fixture(scope="module")
def backup(tmp_path_factory):
    file = tmp_path_factory.mktemp("backup") / "backup.db"
    with Cluster("keyway", 1, "offline_config", tls="0", encryption="0") as cluster:
        cluster.start().one.client.put(b"key", b"value")
        ctl("snapshot", "save", file, node=cluster.one)
    return file


@pytest.fixture
def prefix():
    """An installation that every user can read, unlike pytest's folders."""
    with tempfile.TemporaryDirectory() as name:
        folder = pathlib.Path(name)
        folder.chmod(0o755)
        for source in (
            "bin/keywayd",
            "bin/keywayctl",
            *(
                f"lib/keyway/plugins/{plugin}.so"
                for plugin in ("storage-lmdb", "log-segmented", "encryption")
            ),
        ):
            (folder / source).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(paths.BUILD / source, folder / source)
        yield folder


def write_config(folder, more):
    config = folder / "keyway.toml"
    config.write_text(
        f'[node]\nname = "a"\ndata_dir = "{folder}/data"\n[cluster.members]\na = "http://127.0.0.1:1"\n{more}\n'
    )
    return config


def run(program, *arguments):
    done = subprocess.run([program, *arguments], capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stderr
    return done


def make_service_folder(path):
    path.mkdir()
    os.chown(path, NOBODY, NOBODY)
    return path


@needs_root
def test_root_restores_and_recovers_with_a_plugin_of_the_service_user(backup, prefix):
    make_service_folder(prefix / "data")
    plugin = shutil.copy(PLUGINS / "storage-lmdb.so", make_service_folder(prefix / "own"))
    os.chown(plugin, NOBODY, NOBODY)
    config = write_config(prefix, f'[storage]\nplugin = "{plugin}"')

    run(prefix / "bin/keywayctl", "snapshot", "restore", backup, "--config", config)
    run(prefix / "bin/keywayctl", "member", "recover", "--config", config, "--dry-run")

    assert (prefix / "data/storage").stat().st_uid == NOBODY


@needs_root
def test_root_restores_with_a_master_key_that_only_root_can_read(backup, prefix):
    make_service_folder(prefix / "data")
    key = prefix / "master.key"
    key.write_text(os.urandom(32).hex())
    key.chmod(0o600)
    config = write_config(prefix, f'[encryption]\nkey_file = "{key}"')

    run(prefix / "bin/keywayctl", "snapshot", "restore", backup, "--config", config)

    assert (prefix / "data/storage").stat().st_uid == NOBODY


@pytest.mark.parametrize(
    ("section", "fault"),
    [
        ('[storage]\nplugin = "storage-rocksbd"', "storage-rocksbd.so"),
        ('[encryption]\nkey_file = "/missing"', "/missing"),
    ],
)
def test_a_dry_run_names_what_would_stop_the_restore(backup, tmp_path, section, fault):
    config = write_config(tmp_path, section)

    errors = run(paths.KEYWAYCTL, "snapshot", "restore", backup, "--config", config, "--dry-run").stderr

    assert fault in errors
    assert "before the real restore" in errors


def test_an_export_ignores_mistakes_in_other_sections_and_leaves_the_store_alone(backup, tmp_path):
    storage = f'[storage]\ndir = "{tmp_path}/elsewhere"\n'
    ctl("snapshot", "restore", backup, "--keep-revisions", "--config", write_config(tmp_path, storage))
    before = {file: file.read_bytes() for file in (tmp_path / "elsewhere").iterdir()}
    config = write_config(tmp_path, storage + '[[api]]\nplugin = "api-etcd"\nio_threads = [1]')

    assert "up to revision 2" in ctl("export", tmp_path / "out.db", "--config", config)
    assert {file: file.read_bytes() for file in (tmp_path / "elsewhere").iterdir()} == before
