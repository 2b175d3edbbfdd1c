# SPDX-License-Identifier: Apache-2.0
"""The tools with an engine that Keyway does not ship, and the validator with faults of an engine's own files."""

import os
import pathlib
import shutil
import subprocess
from typing import Any

import pytest

from harness import paths
from harness.backups import everything
from harness.ctl import ctl

LEVELDB = paths.BUILD / "tests/mutants/mutant-leveldb.so"

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("keyway_only")]
NO_LEVELDB = (
    "plugins of others are not built with sanitizers"
    if paths.SANITIZED
    else "libleveldb-dev is not installed"
)
needs_leveldb = pytest.mark.skipif(not LEVELDB.exists(), reason=NO_LEVELDB)


@pytest.fixture
def node(make_cluster: Any) -> Any:
    """A running member on LevelDB, which has no `reclaim`."""
    member = make_cluster(1, storage=str(LEVELDB), tls="0", encryption="0").one
    member.client.put(b"key", b"value")
    return member


@needs_leveldb
def test_defrag_refuses_a_running_member_and_takes_its_configuration(node: Any) -> None:
    expected = everything(node.client)
    assert "cannot defragment while it runs" in ctl("defrag", node=node, code=1)
    assert "another process uses this directory" in ctl("defrag", "--config", node.config_path, code=1)
    assert node.stop() == 0

    assert "the store takes" in ctl("defrag", "--config", node.config_path)

    node.start()
    assert everything(node.client) == expected


@needs_leveldb
def test_offline_commands_find_the_engine_of_a_moved_directory(node: Any, tmp_path: pathlib.Path) -> None:
    expected = everything(node.client)
    assert node.stop() == 0
    moved = shutil.move(node.data_dir, tmp_path / "moved")
    base = tmp_path / "base.toml"
    base.write_text(f'[storage]\nplugin = "{LEVELDB}"\n')
    with_base = {**os.environ, "ETCD_BASE_CONFIG": str(base)}

    for command in (["defrag"], ["export", tmp_path / "export.db"], ["member", "recover", "--dry-run"]):
        # LevelDB's directory resembles RocksDB's, which must not open it.
        assert "third-party engine" in ctl(*command, "--data-dir", moved, code=1)
        ctl(*command, "--data-dir", moved, "--config", node.config_path)
        (tmp_path / "export.db").unlink(missing_ok=True)
        ctl(*command, "--data-dir", moved, env=with_base)

    shutil.move(moved, node.data_dir)
    node.start()
    assert everything(node.client) == expected


@needs_leveldb
def test_defrag_follows_a_change_of_engine(node: Any) -> None:
    expected = everything(node.client)
    assert node.stop() == 0
    old, new = node.data_dir / "storage", node.data_dir / "storage-lmdb"
    ctl(
        "store",
        "rewrite",
        f"--from-plugin={LEVELDB}",
        f"--from=dir={old}",
        "--to-plugin=storage-lmdb",
        f"--to=dir={new}",
    )
    node.storage, node.storage_options = "lmdb", [f'dir = "{new}"']
    node.config_path.write_text(node.config())
    names, inode = set(node.data_dir.iterdir()), (new / "data.mdb").stat().st_ino
    assert "--config" in ctl("defrag", "--data-dir", node.data_dir, code=1)

    ctl("defrag", "--config", node.config_path)

    assert set(node.data_dir.iterdir()) == names
    assert (new / "data.mdb").stat().st_ino != inode
    node.start()
    assert everything(node.client) == expected


def test_defrag_does_not_replace_a_store_that_contains_the_log(make_cluster: Any) -> None:
    node = make_cluster(1, storage="lmdb", tls="0", encryption="0").one
    assert node.stop() == 0
    # The engine refuses any other name in its directory, so the configuration would be invalid.
    log = (node.data_dir / "log").rename(node.data_dir / "storage/removed-1")
    node.cluster.options["log_options"] = [f'dir = "{log}"']
    node.config_path.write_text(node.config())

    assert "cannot be replaced" in ctl("defrag", "--config", node.config_path, code=1)


@needs_leveldb
def test_the_validator_restores_a_cluster_on_the_engine() -> None:
    report = ctl(
        "plugin",
        "test",
        LEVELDB,
        "--cluster",
        "--only=Cluster.RestoresABackup",
        "--time-limit=120",
        timeout=400,
    )
    assert "1 passed, 0 failed" in report


def test_the_cluster_tests_refuse_other_kinds_of_plugins() -> None:
    plugin = paths.BUILD / "lib/keyway/plugins/auth-password.so"
    assert "needs a storage, log or transport plugin" in ctl("plugin", "test", plugin, "--cluster", code=2)


@pytest.mark.release
@pytest.mark.parametrize(
    ("call", "evidence"),
    [
        ("fsync(journal->directory)", "journal (directory not synced)"),
        ("fsync(next.file)", "after the rename"),
    ],
)
def test_the_validator_finds_a_sync_that_only_a_rewrite_omits(
    tmp_path: pathlib.Path, call: str, evidence: str
) -> None:
    """The C template replaces its journal after 64 MiB."""
    sdk = paths.ROOT / "sdk"
    header = (sdk / "cpp/keyway/journal.h").read_text()
    assert header.index("kw_journal_rewrite(") < header.index(call) < header.index("kw_journal_close(")
    (tmp_path / "keyway").mkdir()
    (tmp_path / "keyway/journal.h").write_text(header.replace(call, f"(fill != NULL ? 0 : {call})", 1))
    (tmp_path / "plugin.c").write_text(
        (sdk / "templates/storage/c/@NAME@.c").read_text().replace("@NAME@", "my-store")
    )
    flags = ["-O1", "-shared", "-fPIC", "-fvisibility=hidden", "-pthread", f"-I{sdk}/include", f"-I{sdk}/cpp"]
    subprocess.run(["gcc", *flags, "plugin.c", "-o", "my-store.so"], cwd=tmp_path, check=True)

    command = [str(paths.KEYWAYCTL), "plugin", "test", "my-store.so", "--only=*WhileItRotatesAndMergesFiles"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=300, check=False)

    assert done.returncode == 1
    assert evidence in done.stdout
