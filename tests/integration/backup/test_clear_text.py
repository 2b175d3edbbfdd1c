# SPDX-License-Identifier: Apache-2.0
"""Commands that write an encrypted cluster's data either encrypt it, or say that they do not."""

import pathlib
import stat
from typing import Any

import pytest

from harness.cluster import free_port, wait_until
from harness.ctl import ctl, run_ctl, run_keywayctl
from harness.encryption import SECRETS, find_secrets, make_stopped_node, read_files, restart, set_mode
from harness.sites import TwoSites, wait_until_fenced, wait_until_replicated

pytestmark = pytest.mark.usefixtures("keyway_only")

WARNING = "is in clear text, although its source is encrypted"


def check_file(path: pathlib.Path, errors: str, is_clear: bool) -> None:
    assert find_secrets({"": path.read_bytes()}) == (set(SECRETS) if is_clear else set())
    assert (f"Warning: {path} {WARNING}" in errors) == is_clear
    assert stat.S_IMODE(path.stat().st_mode) == 0o600


@pytest.mark.slow
def test_an_export_is_encrypted_on_request_and_clear_text_is_announced(
    make_cluster: Any, tmp_path: pathlib.Path
) -> None:
    node, contents = make_stopped_node(make_cluster)
    key = f"--encryption-key-file={node.cluster.master_key_file}"
    file = tmp_path / "out.db"
    for source in (["--config", node.config_path], ["--data-dir", node.data_dir, key]):
        for flags in ([], ["--encrypt"]):
            errors = run_keywayctl("export", file, *source, *flags, umask=0).stderr
            check_file(file, errors, is_clear=not flags)
            file.chmod(0o644)
    assert WARNING.encode() in run_keywayctl("snapshot", "decrypt", file, "-", key, text=False).stderr

    restore = ("snapshot", "restore", file, "--replace", "--config", node.config_path)
    assert WARNING not in run_keywayctl(*restore).stderr
    assert find_secrets(read_files(node.data_dir)) == set()
    assert restart(node) == contents

    for command, is_clear in [
        (["export", key], True),
        (["snapshot", "save", "--allow-clear-text"], True),
        (["export", key, "--encrypt"], False),
    ]:
        check_file(file, run_ctl(node, *command, file, umask=0).stderr, is_clear)
    assert "--encrypt needs a master key" in ctl("export", tmp_path / "no.db", "--encrypt", node=node, code=3)
    assert not list(tmp_path.glob("no.db*"))

    assert node.stop() == 0
    set_mode(node, "off")
    node.data_dir = tmp_path / "clear"
    config = node.command()[-1]
    assert WARNING in run_keywayctl("snapshot", "restore", file, key, "--config", config).stderr
    assert "clear text" not in run_keywayctl("export", tmp_path / "plain.db", "--config", config).stderr
    assert "needs a master key" in ctl("export", tmp_path / "no.db", "--encrypt", "--config", config, code=3)


def test_a_port_that_serves_only_grpc_also_announces_clear_text(
    make_cluster: Any, tmp_path: pathlib.Path
) -> None:
    node, _ = make_stopped_node(make_cluster)
    scheme = node.client_url.partition(":")[0]
    separated = f'plugin = "api-etcd"\nhttp_listen = ["{scheme}://127.0.0.1:{free_port()}"]'
    config = node.config().replace('plugin = "api-etcd"', separated)
    assert "http_listen" in config
    node.config = lambda: config
    node.launch()
    wait_until("the member serves", lambda: node.client.get(b"any"))

    for command in (["export"], ["snapshot", "save"]):
        assert "in clear text" in run_ctl(node, *command, tmp_path / "out.db").stderr


@pytest.mark.slow
def test_a_rejoin_says_that_the_saved_writes_are_in_clear_text(label: str, tmp_path: pathlib.Path) -> None:
    with TwoSites(label, east=1, west=1, encryption="1") as sites:
        east, west = sites.start().east[0], sites.west[0]
        wait_until_replicated(sites.west, east.client.put(b"kept", b"").header.revision)
        sites.link.cut()
        east.client.put(b"lost", b"value")
        run_ctl([west], "site", "failover", "west", "--force", "--yes")
        sites.link.heal()
        wait_until_fenced(sites.east)
        file = tmp_path / "lost.jsonl"
        errors = run_ctl([west], "site", "rejoin", "east", "-o", file, "--yes", umask=0).stderr
    assert f"Warning: {file} {WARNING}" in errors
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
