# SPDX-License-Identifier: Apache-2.0
"""Replacing a plugin's files under a running member, and the manual's steps for an upgrade and a rollback."""

import contextlib
import hashlib
import os
import pathlib
import re
import shutil
import signal
import subprocess
from typing import Any

import pytest

from harness import paths
from harness.client import grpc
from harness.ctl import make_connection_flags
from harness.faulty_plugin import build_faulty_plugin, compile_library
from harness.manual import read_commands

PAGE = "docs/extend/upgrade-plugin.md"


def add_admission_plugin(node: Any, library: pathlib.Path) -> None:
    config = node.config() + f'[[admission]]\nplugin = "{library}"\n'
    node.config = lambda: config


# A file size limit rules out a memory file, and so selects the other way to copy a library.
@pytest.mark.parametrize("limits", [[], ["--fsize=0"]], ids=["memory-file", "anonymous"])
def test_a_library_loads_without_temporary_files(
    make_cluster: Any, tmp_path: pathlib.Path, limits: list[str]
) -> None:
    node = make_cluster(1, start=False, of="keyway", tls="0", encryption="0").one
    add_admission_plugin(node, build_faulty_plugin(tmp_path, "KW_ADMISSION"))
    node.directory.mkdir()
    command = [
        "prlimit",
        "--core=0",
        *limits,
        "env",
        "TMPDIR=/nonexistent",
        *node.command(),
        "--check-config",
    ]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0 and "plugin_file_in_use" not in done.stderr, done.stderr


def test_overwriting_a_plugin_and_its_library_harms_no_member(
    make_cluster: Any, tmp_path: pathlib.Path
) -> None:
    source, switch = tmp_path / "helper.c", tmp_path / "fail"
    source.write_text("static int calls = 1;\nvoid call_helper(void) { ++calls; }\n")
    helper = compile_library(source, tmp_path / "lib/libhelper.so")
    flags = ["-DHAS_HELPER", f"-L{helper.parent}", "-lhelper", "-Wl,-rpath,$ORIGIN/../lib"]
    library = build_faulty_plugin(tmp_path / "plugins", "KW_ADMISSION", *flags)
    node = make_cluster(1, start=False, of="keyway", check="off").one
    node.cluster.BAD_LOG = re.compile("CHECK failed")
    add_admission_plugin(node, library)
    node.wrapper = ["prlimit", "--core=0", "env", "FAULT=crash", "FAULT_SITE=table", f"FAULT_FILE={switch}"]
    node.start()

    for content in (b"", b"\xcc" * library.stat().st_size):
        library.write_bytes(content)
        helper.write_bytes(content)
        node.client.put(b"k", content)
        assert node.client.get(b"k").kvs[0].value == content

    switch.touch()
    with contextlib.suppress(grpc.RpcError):
        node.client.put(b"k", b"v")
    assert node.wait_exit() == -signal.SIGSEGV
    assert f"{library}(FailAt+0x" in node.log(), "the stack trace lacks the library's path or its symbol"


def test_the_distribution_and_its_plugins_are_named(make_cluster: Any, tmp_path: pathlib.Path) -> None:
    program = tmp_path / "bin/keywayd"
    program.parent.mkdir()
    shutil.copy(paths.KEYWAYD, program)
    content = program.read_bytes()
    text = '[dist]\nname = "edge"\nversion = "2.0.1"\n[[plugin]]\nid = "faulty"\nversion = "1.2.3"\n'
    text += f'[[file]]\npath = "bin/keywayd"\nsize = {len(content)}\nsha256 = "{hashlib.sha256(content).hexdigest()}"\n'
    lock = tmp_path / "share/keyway/dist.lock"
    lock.parent.mkdir(parents=True)
    lock.write_text(f"# sha256 of all lines below: {hashlib.sha256(text.encode()).hexdigest()}\n{text}")
    version = subprocess.check_output([program, "--version"], text=True)
    assert version.endswith("\ndistribution: edge 2.0.1\nplugins: faulty 1.2.3\n")

    options = {"tls": "0", "encryption": "0", "check": "off", "has_passwords": False}
    node = make_cluster(1, start=False, of="keyway", program=program, **options).one
    config = re.sub(
        r'plugin = "([\w-]+)"', rf'plugin = "{paths.BUILD}/lib/keyway/plugins/\1.so"', node.config()
    )
    node.config = lambda: config
    node.start()
    assert re.search(r'node_starting .* distribution="edge 2\.0\.1" plugins="api-etcd \d', node.log()), (
        node.log()
    )


def follow_steps(node: Any, heading: str, folder: pathlib.Path) -> str:
    """Runs a section's commands for one member, and returns the output of the last one."""
    environment = {**os.environ, "PLUGIN": str(folder / node.name / "faulty.so")}
    environment["PATH"] = f"{paths.KEYWAYD.parent}:{environment['PATH']}"
    output = ""
    for command in read_commands(f"{PAGE}#{heading}"):
        if command == "systemctl restart keyway":
            assert node.stop() == 0
            node.close_client()
            node.start()
            continue
        line = command.replace("/etc/keyway/keyway.toml", str(node.config_path)).replace(
            "my-plugin.so", "faulty.so"
        )
        line = line.replace("keywayctl", " ".join(["keywayctl", *make_connection_flags(node)]))
        output = subprocess.check_output(["sh", "-c", line], cwd=folder, env=environment, text=True)
    return output


@pytest.mark.slow
def test_the_manual_upgrades_a_plugin_and_rolls_it_back(make_cluster: Any, tmp_path: pathlib.Path) -> None:
    cluster = make_cluster(3, start=False, of="keyway", tls="0", check="cheap")
    old = build_faulty_plugin(tmp_path / "old", "KW_ADMISSION", version="1.2.3")
    build_faulty_plugin(tmp_path, "KW_ADMISSION", version="1.3.0")
    for node in cluster:
        (tmp_path / node.name).mkdir()
        add_admission_plugin(node, shutil.copy(old, tmp_path / node.name / "faulty.so"))
    cluster.start()

    written = set()
    for heading, version in (("Upgrade", "1.3.0"), ("Roll back", "1.2.3")):
        for node in cluster:
            assert re.search(rf"faulty\W+{version}", follow_steps(node, heading, tmp_path))
            assert f"faulty {version}" in node.log().rpartition("node_starting")[2].splitlines()[0]
            key = f"key/{version}/{node.name}".encode()
            node.client.put(key, b"v")
            written.add(key)
    for node in cluster:
        assert {pair.key for pair in node.client.prefix(b"key/")} == written
