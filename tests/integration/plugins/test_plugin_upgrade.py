# SPDX-License-Identifier: Apache-2.0
"""Replacing a plugin's files under a running member, and the manual's steps for an upgrade and a rollback."""

import contextlib
import errno
import hashlib
import os
import pathlib
import re
import shutil
import signal
import subprocess
from typing import Any

import pytest

from harness import paths, sandbox
from harness.client import grpc
from harness.ctl import make_connection_flags
from harness.faulty_plugin import build_faulty_plugin, compile_library
from harness.manual import read_commands

PAGE = "docs/extend/upgrade-plugin.md"


def add_admission_plugin(node: Any, library: pathlib.Path) -> None:
    config = node.config() + f'[[admission]]\nplugin = "{library}"\n'
    node.config = lambda: config


def make_node(make_cluster: Any, library: pathlib.Path) -> Any:
    node = make_cluster(1, start=False, of="keyway", check="off").one
    node.cluster.BAD_LOG = re.compile("CHECK failed")
    add_admission_plugin(node, library)
    return node


def check_config(make_cluster: Any, library: pathlib.Path, *wrapper: str) -> str:
    """Loads the plugin in a new process, and returns its standard error."""
    node = make_cluster(1, start=False, of="keyway", tls="0", encryption="0").one
    add_admission_plugin(node, library)
    node.directory.mkdir()
    command = ["prlimit", "--core=0", *wrapper, *node.command(), "--check-config"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stderr


def build_with_helper(folder: pathlib.Path, run_path: str = "$ORIGIN/../lib") -> list[pathlib.Path]:
    """Returns a plugin, its library without a soname, and that library's own, which has versions and a soname."""
    (folder / "inner.c").write_text("static int calls = 1;\nvoid count_call(void) { ++calls; }\n")
    (folder / "helper.c").write_text("void count_call(void);\nvoid call_helper(void) { count_call(); }\n")
    soname = "-Wl,-soname,libinner.so.1,--default-symver"
    inner = compile_library(folder / "inner.c", folder / "lib/libinner.so.1.0", soname)
    (folder / "lib/libinner.so.1").symlink_to(inner.name)
    helper = folder / "lib/libhelper.so"
    compile_library(folder / "helper.c", helper, str(inner), "-Wl,-rpath,${ORIGIN}")
    flags = ["-DHAS_HELPER", f"-L{helper.parent}", "-lhelper", f"-Wl,-rpath,/nonexistent:{run_path}"]
    return [build_faulty_plugin(folder / "plugins", "KW_ADMISSION", *flags), helper, inner]


def test_a_copy_leaves_no_temporary_files(make_cluster: Any, tmp_path: pathlib.Path) -> None:
    library, *_ = build_with_helper(tmp_path)
    (tmp_path / "temporary").mkdir()

    assert "plugin_file_in_use" not in check_config(
        make_cluster, library, "env", f"TMPDIR={tmp_path}/temporary"
    )
    assert not list((tmp_path / "temporary").iterdir())


def test_a_copy_needs_no_valid_tmpdir(make_cluster: Any, tmp_path: pathlib.Path) -> None:
    library = build_faulty_plugin(tmp_path, "KW_ADMISSION")

    assert "plugin_file_in_use" not in check_config(make_cluster, library, "env", "TMPDIR=/nonexistent")


@pytest.mark.parametrize("obstacle", ["file-size-limit", "no-proc", "long-run-path"])
def test_a_plugin_that_cannot_be_copied_loads_from_its_file(
    make_cluster: Any, tmp_path: pathlib.Path, obstacle: str
) -> None:
    escape = "/.." * 40 if obstacle == "long-run-path" else ""
    library, *_ = build_with_helper(tmp_path, f"$ORIGIN/../lib:$ORIGIN{escape}")
    wrapper = sandbox.hide_directory("/proc") if obstacle == "no-proc" else []
    wrapper += ["--fsize=0"] if obstacle == "file-size-limit" else []

    warnings = re.findall(r"plugin_file_in_use file=(\S+)", check_config(make_cluster, library, *wrapper))

    assert warnings == [str(library)]


@pytest.mark.parametrize("folder", ["lib", "plugins", "."])
def test_a_library_that_was_not_copied_is_named(
    make_cluster: Any, tmp_path: pathlib.Path, folder: str
) -> None:
    library, helper, _ = build_with_helper(tmp_path, f"{tmp_path}/lib")
    library = library.rename(tmp_path / folder / library.name)

    warnings = re.findall(r"plugin_file_in_use file=(\S+)", check_config(make_cluster, library))

    assert warnings == [str(helper)], "only the helper has no soname"


@pytest.mark.parametrize("found_by", ["absolute-run-path", "variable"])
def test_a_library_with_a_soname_is_copied_however_it_is_found(
    make_cluster: Any, tmp_path: pathlib.Path, found_by: str
) -> None:
    (tmp_path / "helper.c").write_text("static int calls = 1;\nvoid call_helper(void) { ++calls; }\n")
    helper = compile_library(tmp_path / "helper.c", tmp_path / "sub/libhelper.so", "-Wl,-soname,libhelper.so")
    run_path = "$ORIGIN/sub" if found_by == "variable" else helper.parent
    flags = ["-DHAS_HELPER", str(helper), f"-Wl,--enable-new-dtags,-rpath,{run_path}"]
    node = make_node(make_cluster, build_faulty_plugin(tmp_path, "KW_ADMISSION", *flags))
    node.wrapper = ["env", f"LD_LIBRARY_PATH={helper.parent}"] if found_by == "variable" else []
    node.start()

    helper.write_bytes(b"")
    node.client.put(b"k", b"v")

    assert str(helper) not in pathlib.Path(f"/proc/{node.pid}/maps").read_text()
    assert "plugin_file_in_use" not in node.log()


@pytest.mark.parametrize("refused_calls", [[], ["memfd_create"]], ids=["memfd", "no-memfd"])
def test_overwriting_a_plugin_and_its_libraries_harms_no_member(
    make_cluster: Any, tmp_path: pathlib.Path, refused_calls: list[str]
) -> None:
    files, switch = build_with_helper(tmp_path), tmp_path / "fail"
    node = make_node(make_cluster, files[0])
    node.wrapper = ["prlimit", "--core=0", "env", "FAULT=crash", "FAULT_SITE=table", f"FAULT_FILE={switch}"]
    node.wrapper += sandbox.refuse_calls(errno.ENOSYS, *refused_calls)
    node.start()

    for content in (b"", b"\xcc" * files[0].stat().st_size):
        for file in files:
            file.write_bytes(content)
        node.client.put(b"k", content)
        assert node.client.get(b"k").kvs[0].value == content

    switch.touch()
    with contextlib.suppress(grpc.RpcError):
        node.client.put(b"k", b"v")
    assert node.wait_exit() == -signal.SIGSEGV
    assert f" FailAt {files[0]}\n" in node.log(), "the stack trace lacks the library's path or its symbol"


# The plugin's helper aborts unless it finds the files beside it, both while it is loaded and in later calls.
FINDS_ITS_FILES = """
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
static void find(const char* by_run_path, const char* by_origin) {
  Dl_info self;
  char path[4096];
  if (dladdr((void*)find, &self) == 0) abort();
  snprintf(path, sizeof path, "%.*s/../share/data", (int)(strrchr(self.dli_fname, '/') - self.dli_fname), self.dli_fname);
  if (access(path, R_OK) != 0 || !dlopen(by_run_path, RTLD_NOW) || !dlopen(by_origin, RTLD_NOW)) abort();
}
__attribute__((constructor(101))) static void begin(void) { find("liba.so", "$ORIGIN/../lib/libb.so"); }
void call_helper(void) {
  static int calls;
  if (++calls > 2) find("libc3.so", "$ORIGIN/../lib/libd.so"); /* The plugin's constructor makes two calls. */
}
"""


def test_a_copied_plugin_finds_the_files_beside_it(make_cluster: Any, tmp_path: pathlib.Path) -> None:
    (tmp_path / "helper.c").write_text(FINDS_ITS_FILES)
    (tmp_path / "share").mkdir()
    (tmp_path / "share/data").touch()
    (tmp_path / "empty.c").touch()
    empty = compile_library(tmp_path / "empty.c", tmp_path / "lib/liba.so")
    for name in ("libb.so", "libc3.so", "libd.so"):
        shutil.copy(empty, empty.with_name(name))
    flags = ["-DHAS_HELPER", str(tmp_path / "helper.c"), "-Wl,-rpath,$ORIGIN/../lib"]
    node = make_node(make_cluster, build_faulty_plugin(tmp_path / "plugins", "KW_ADMISSION", *flags)).start()

    node.client.put(b"k", b"v")

    maps = pathlib.Path(f"/proc/{node.pid}/maps").read_text()
    assert "/memfd:faulty.so" in maps and f"{tmp_path}/lib/libd.so" in maps


def test_only_third_party_plugins_are_copied(make_cluster: Any, tmp_path: pathlib.Path) -> None:
    node = make_node(make_cluster, build_faulty_plugin(tmp_path, "KW_ADMISSION")).start()

    maps = pathlib.Path(f"/proc/{node.pid}/maps").read_text()

    assert set(re.findall(r"/memfd:(\S+\.so)", maps)) == {"faulty.so"}
    assert "/lib/keyway/plugins/api-etcd.so\n" in maps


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
