# SPDX-License-Identifier: Apache-2.0
"""Commands that write an encrypted cluster's data encrypt it, unless they have --allow-clear-text."""

import pathlib
import stat
from typing import Any

import pytest

from harness import paths
from harness.cluster import free_port, wait_until
from harness.ctl import ctl, run_ctl, run_keywayctl
from harness.encryption import SECRETS, find_secrets, make_stopped_node, read_files, restart, set_mode
from harness.sites import TwoSites, wait_until_fenced, wait_until_replicated

pytestmark = pytest.mark.usefixtures("keyway_only")

ALLOW = "--allow-clear-text"


def check_file(path: pathlib.Path, is_clear: bool) -> None:
    assert find_secrets({"": path.read_bytes()}) == (set(SECRETS) if is_clear else set())
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    path.unlink()


def check_needs_flag(file: pathlib.Path, *words: object) -> None:
    """The command writes `file` only with the flag."""
    refused = run_keywayctl(*words, code=1)
    assert ALLOW in refused.stderr and not list(file.parent.glob(f"{file.name}*"))
    assert "Warning" not in run_keywayctl(*words, ALLOW, umask=0).stderr
    check_file(file, is_clear=True)


def test_a_copy_into_a_cluster_without_encryption_needs_the_flag(
    make_cluster: Any, label: str, tmp_path: pathlib.Path
) -> None:
    source = make_cluster(1, tls="0", encryption="1").one
    clear = make_cluster(1, tls="0", encryption="0", name=f"{label}-clear").one
    revision = source.client.put(b"/s/key", b"secret").header.revision
    key = f"--encryption-key-file={source.cluster.master_key_file}"
    run_ctl(source, "snapshot", "save", tmp_path / "e.db", key)
    rewind = ("rewind", "/s/", f"--revision={revision}", "--from", tmp_path / "e.db", key, "--yes")

    assert ALLOW in run_ctl(source, "make-mirror", clear.endpoint, code=1).stderr
    assert ALLOW in run_ctl(clear, *rewind, code=1).stderr
    assert not clear.client.get(b"/s/key").kvs

    source.client.put(b"/s/key", b"later")
    for node, flags in ((source, []), (clear, [ALLOW])):
        run_ctl(node, *rewind, *flags)
        assert node.client.get(b"/s/key").kvs[0].value == b"secret"


@pytest.mark.slow
def test_each_command_needs_the_flag_for_clear_text(make_cluster: Any, tmp_path: pathlib.Path) -> None:
    node, contents = make_stopped_node(make_cluster)
    key = f"--encryption-key-file={node.cluster.master_key_file}"
    file, encrypted = tmp_path / "out.db", tmp_path / "encrypted.db"
    for source in (["--config", node.config_path], ["--data-dir", node.data_dir, key]):
        check_needs_flag(file, "export", file, *source)
        run_keywayctl("export", file, *source, "--encrypt", umask=0)
        check_file(file, is_clear=False)
    ctl("export", encrypted, "--config", node.config_path, "--encrypt")
    check_needs_flag(file, "snapshot", "decrypt", encrypted, file, key)
    assert not run_keywayctl("snapshot", "decrypt", encrypted, "-", key, code=1).stdout

    ctl("snapshot", "restore", encrypted, "--replace", "--config", node.config_path)
    assert find_secrets(read_files(node.data_dir)) == set()
    assert restart(node) == contents

    for command in (["export"], ["export", key], ["snapshot", "save"]):
        check_needs_flag(file, *command, file, f"--endpoints={node.endpoint}")
    run_ctl(node, "export", file, key, "--encrypt", umask=0)
    check_file(file, is_clear=False)
    assert "--encrypt needs a master key" in ctl("export", tmp_path / "no.db", "--encrypt", node=node, code=3)
    assert not list(tmp_path.glob("no.db*"))


@pytest.mark.slow
def test_a_member_without_encryption_needs_the_flag(
    make_cluster: Any, label: str, tmp_path: pathlib.Path
) -> None:
    source, _ = make_stopped_node(make_cluster)
    key = f"--encryption-key-file={source.cluster.master_key_file}"
    full = tmp_path / "full.db"
    ctl("snapshot", "save", full, key, node=source.start())
    target = make_cluster(1, name=f"{label}-clear", start=False, tls="0", encryption="0").one
    target.directory.mkdir(parents=True)
    place = ("--config", target.command()[-1])

    assert ALLOW in ctl("migrate", "--finish", f"--from={source.endpoint}", *place, node=target, code=1)
    for command in (["snapshot", "restore"], ["import"]):
        assert ALLOW in ctl(*command, full, key, *place, code=3)
    assert ALLOW in run_keywayctl("snapshot", "restore", full, key, *place, "--dry-run").stderr
    set_mode(source, "decrypt")
    decrypting = ("--config", source.command()[-1], "--data-dir", target.data_dir)
    assert ALLOW in ctl("snapshot", "restore", full, *decrypting, code=3)
    assert not [path for path in target.data_dir.rglob("*") if path.is_file()]

    ctl("snapshot", "restore", full, key, *place, ALLOW)
    assert find_secrets(read_files(target.data_dir)) == set(SECRETS)
    ctl("export", tmp_path / "plain.db", *place)
    assert "needs a master key" in ctl("export", tmp_path / "no.db", "--encrypt", *place, code=3)


def test_a_port_that_serves_only_grpc_also_needs_the_flag(make_cluster: Any, tmp_path: pathlib.Path) -> None:
    node, _ = make_stopped_node(make_cluster)
    scheme = node.client_url.partition(":")[0]
    separated = f'plugin = "api-etcd"\nhttp_listen = ["{scheme}://127.0.0.1:{free_port()}"]'
    config = node.config().replace('plugin = "api-etcd"', separated)
    assert "http_listen" in config
    node.config = lambda: config
    node.launch()
    wait_until("the member serves", lambda: node.client.get(b"any"))

    file = tmp_path / "out.db"
    for command in (["export"], ["snapshot", "save"]):
        check_needs_flag(file, *command, file, f"--endpoints={node.endpoint}")
    (tmp_path / "etcdctl").symlink_to(paths.KEYWAYCTL)
    assert "in clear text" in run_ctl(node, "snapshot", "save", file, program=tmp_path / "etcdctl").stderr
    check_file(file, is_clear=True)


@pytest.mark.slow
def test_a_rejoin_needs_the_flag_to_save_writes(label: str, tmp_path: pathlib.Path) -> None:
    with TwoSites(label, east=1, west=1, encryption="1") as sites:
        east, west = sites.start().east[0], sites.west[0]
        wait_until_replicated(sites.west, east.client.put(b"kept", b"").header.revision)
        sites.link.cut()
        east.client.put(b"lost", b"value")
        run_ctl([west], "site", "failover", "west", "--force", "--yes")
        sites.link.heal()
        wait_until_fenced(sites.east)
        file = tmp_path / "lost.jsonl"
        rejoin = ("site", "rejoin", "east", "-o", file, "--yes")
        assert ALLOW in run_ctl([west], *rejoin, code=1).stderr and not file.exists()
        assert "Saved 1 unreplicated change" in run_ctl([west], *rejoin, ALLOW, umask=0).stdout
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
