# SPDX-License-Identifier: Apache-2.0
"""Keyway refuses a "~" or a variable in a path. etcd's flags take it as it is written, and warn."""

import pathlib
import subprocess
from typing import Any

import pytest

from harness import paths
from harness.cluster import free_port
from harness.ctl import run_ctl, run_keywayctl
from harness.launcher import KEYWAY_ETCD, Launched

pytestmark = pytest.mark.usefixtures("keyway_only")

CONFIG = """\
[node]
name = "a"
data_dir = "{data_dir}"
[cluster.members]
a = "http://127.0.0.1:1"
{lines}
[[api]]
plugin = "api-etcd"
listen = ["{url}"]
"""


def run_for_errors(folder: pathlib.Path, *words: object) -> str:
    command = [str(word) for word in words]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=120).stderr


@pytest.mark.parametrize(
    ("values", "error"),
    [
        ({"data_dir": "~/data"}, 'node.data_dir: "~"'),
        ({"url": "unix://$RUN/socket"}, 'api.listen: "$RUN"'),
        ({"lines": '[log]\ndir = "/disk/${USER}/log"'}, 'log.dir: "${USER}"'),
        ({"lines": '[backup]\nto = "~ada/backups"'}, 'backup.to: "~ada"'),
        ({"lines": '[encryption]\nkey_file = "$HOME/key"'}, 'encryption.key_file: "$HOME"'),
        ({"lines": '[transport]\ntoken_file = "~/token"'}, 'transport.token_file: "~"'),
        ({"lines": '[transport]\nlisten_urls = ["unix://~/peer"]'}, 'transport.listen_urls: "~"'),
        ({"lines": '[auth]\nplugin = "auth-mtls"\ncert_file = "~/a"\nkey_file = "b"'}, 'auth.cert_file: "~"'),
        ({"data_dir": "./~/data", "lines": '[cluster]\ntoken = "~/$ecret"'}, ""),
    ],
)
def test_the_check_of_a_configuration_refuses_it_once(
    tmp_path: pathlib.Path, values: dict[str, str], error: str
) -> None:
    defaults = {"data_dir": "data", "url": "http://127.0.0.1:2", "lines": ""}
    (tmp_path / "keyway.toml").write_text(CONFIG.format(**defaults | values))

    for flags in [["--check-config"], []][: 1 + bool(error)]:
        command = [paths.KEYWAYD, "--config=keyway.toml", *flags]
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120)

        assert done.returncode == (2 if error else 0)
        assert done.stderr.count("is not expanded") == bool(error)
        assert all(part in done.stderr for part in error.split(" "))
    assert [path.name for path in tmp_path.iterdir()] == ["keyway.toml"]


def test_a_member_keeps_using_an_existing_directory_with_a_dollar_sign(make_cluster: Any) -> None:
    cluster = make_cluster(1, start=False, tls="0")
    node, store = cluster.one, cluster.directory / "$DISK/storage"
    node.storage_options = [f'dir = "{store}"']
    store.parent.mkdir()
    node.start()

    assert any(store.iterdir())
    assert 'storage.dir: "$DISK" is not expanded' in run_ctl(node, "doctor", code=None).stdout
    assert "is not expanded" not in run_ctl(node, "put", "~/$KEY", "$VALUE").stderr


@pytest.mark.parametrize("flag", ["--data-dir=~/x", "--wal-dir=$DISK/x", "--log-outputs=stderr,~/x.log"])
def test_the_launcher_names_the_flag(tmp_path: pathlib.Path, flag: str) -> None:
    errors = run_for_errors(tmp_path, KEYWAY_ETCD, "--print-config", flag)

    assert f"{flag.partition('=')[0]}: " in errors and "is not expanded" in errors


@pytest.mark.parametrize(
    "words",
    [
        "snapshot restore missing.db --data-dir=~/x",
        "snapshot restore missing.db --wal-dir=$DISK/x",
        "snapshot status ~/missing.db",
        "snapshot status missing.db --key=~/key",
        "store rewrite --from=dir=missing --to=dir=~/x",
    ],
)
def test_keywayctl_refuses_flags_and_arguments(tmp_path: pathlib.Path, words: str) -> None:
    assert run_keywayctl(*words.split(), code=128, cwd=tmp_path).stderr.count("is not expanded") == 1
    assert not list(tmp_path.iterdir())


def test_a_base_file_is_refused(tmp_path: pathlib.Path) -> None:
    (tmp_path / "base.toml").write_text('[backup]\nto = "~/backups"\n')

    errors = run_for_errors(tmp_path, KEYWAY_ETCD, "--base-config=base.toml")

    assert "backup.to in base.toml: ~/backups is ambiguous" in errors
    assert [path.name for path in tmp_path.iterdir()] == ["base.toml"]


def test_etcds_programs_take_such_paths_as_they_are_written(tmp_path: pathlib.Path) -> None:
    for name in ("etcdctl", "etcdutl"):
        (tmp_path / name).symlink_to(paths.KEYWAYCTL)
    url, peer_url = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
    flags = [
        f"--listen-client-urls={url}",
        f"--listen-peer-urls={peer_url}",
        f"--initial-cluster=default={peer_url}",
    ]
    member = Launched(tmp_path / "node.log", [*flags, "--data-dir=~/first", "--wal-dir=$DISK/wal"])
    try:
        member.wait_ready()
        run_for_errors(tmp_path, tmp_path / "etcdctl", f"--endpoints={url}", "snapshot", "save", "~/a.db")
    finally:
        member.kill()
    run_for_errors(tmp_path, tmp_path / "etcdutl", "snapshot", "restore", "~/a.db", "--data-dir=~/second")

    for place in ("~/first/storage", "$DISK/wal", "~/second/storage"):
        assert any((tmp_path / place).iterdir())
