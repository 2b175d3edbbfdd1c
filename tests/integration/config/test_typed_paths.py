# SPDX-License-Identifier: Apache-2.0
"""A "~" or a variable in a path is never taken as a name without a warning."""

import pathlib
import subprocess
from typing import Any

import pytest

from harness import paths
from harness.ctl import run_ctl, run_keywayctl
from harness.launcher import KEYWAY_ETCD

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
    ("values", "warning"),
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
def test_the_check_of_a_configuration_warns_once(
    tmp_path: pathlib.Path, values: dict[str, str], warning: str
) -> None:
    defaults = {"data_dir": "data", "url": "http://127.0.0.1:2", "lines": ""}
    (tmp_path / "keyway.toml").write_text(CONFIG.format(**defaults | values))

    errors = run_for_errors(tmp_path, paths.KEYWAYD, "--config=keyway.toml", "--check-config")

    assert errors.count("is not expanded") == bool(warning) and warning in errors


def test_a_member_keeps_using_such_a_directory_and_says_so(make_cluster: Any) -> None:
    cluster = make_cluster(1, start=False, tls="0")
    node, store = cluster.one, cluster.directory / "$DISK/storage"
    node.storage_options = [f'dir = "{store}"']
    node.start()

    assert "path_not_expanded" in node.log() and any(store.iterdir())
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
def test_keywayctl_warns_of_flags_and_arguments(tmp_path: pathlib.Path, words: str) -> None:
    assert run_keywayctl(*words.split(), code=None, cwd=tmp_path).stderr.count("is not expanded") == 1
