# SPDX-License-Identifier: Apache-2.0
"""The manual's recipes that resolve a crash trace and profile a third-party plugin."""

import contextlib
import os
import re
import subprocess

import pytest

from harness import paths, sandbox
from harness.client import grpc
from harness.faulty_plugin import build_faulty_plugin, resolve_crash_trace
from harness.manual import read_commands

pytestmark = pytest.mark.slow

SOURCE = paths.ROOT / "tests/harness/faulty_plugin.c"


def start_faulty_node(make_cluster, folder, fault, *wrapper):
    """Returns a node whose plugin has been made to fail in a request, and the plugin's library."""
    library = build_faulty_plugin(folder, "KW_ADMISSION", "-g", "-Wl,--build-id")
    node = make_cluster(1, start=False, of="keyway", check="off").one
    node.cluster.BAD_LOG = re.compile("CHECK failed")
    config = node.config() + f'[[admission]]\nplugin = "{library}"\n'
    node.config = lambda: config
    variables = [f"FAULT={fault}", "FAULT_SITE=table", f"FAULT_FILE={folder}/fail"]
    node.wrapper = [*wrapper, "prlimit", "--core=0", "env", *variables]
    node.start()
    (folder / "fail").touch()
    with contextlib.suppress(grpc.RpcError):
        node.client.put(b"k", b"v", timeout=1)
    return node, library


def find_line(text):
    return SOURCE.read_text().partition(text)[0].count("\n") + 1


def test_a_crash_trace_resolves_to_source_lines(make_cluster, tmp_path):
    node, library = start_faulty_node(make_cluster, tmp_path, "crash")
    node.wait_exit()

    resolved = resolve_crash_trace(node.log(), tmp_path)

    assert f" FailAt at {SOURCE}:{find_line('*missing = 1')}" in resolved, resolved
    assert f" call at {SOURCE}:{find_line('FailAt("table")')}" in resolved, resolved
    assert "/host/admission/gate.cc:" in resolved, resolved

    crashed = library.read_bytes()
    build_faulty_plugin(tmp_path, "KW_ADMISSION", "-g", "-Wl,--build-id", version="2.0.0")
    assert f"FailAt in {tmp_path}/faulty.so: no symbols" in resolve_crash_trace(node.log(), tmp_path)

    (tmp_path / "kept").mkdir()
    (tmp_path / "kept" / library.name).write_bytes(crashed)
    assert f" FailAt at {SOURCE}:" in resolve_crash_trace(node.log(), tmp_path, tmp_path / "kept")


def test_gdb_runs_a_member_and_sees_a_third_party_plugin(make_cluster, tmp_path):
    library = build_faulty_plugin(tmp_path, "KW_ADMISSION", "-g")
    node = make_cluster(1, start=False, of="keyway", tls="0", encryption="0", check="off").one
    config = node.config() + f'[[admission]]\nplugin = "{library}"\n'
    node.config = lambda: config
    node.directory.mkdir()
    command = ["gdb", "-nx", "-batch", "--readnever", "-ex=run", "-ex=backtrace 1", "--args", *node.command()]
    environment = os.environ | {"FAULT": "crash", "FAULT_SITE": "start"}

    output = subprocess.check_output(command, env=environment, text=True, timeout=120)

    assert re.search(r"#0 .* FailAt ", output), output


def test_perf_shows_the_functions_of_a_third_party_plugin(make_cluster, tmp_path):
    sandbox.require_root()
    # Like the service, the member has its own mounts.
    node, library = start_faulty_node(make_cluster, tmp_path, "spin", "unshare", "--mount")
    variables = {"PID": str(node.pid), "PLUGIN": str(library)}
    script = "\n".join(read_commands("docs/extend/debug-plugin.md#Profile a plugin"))

    report = subprocess.check_output(
        ["sh", "-ec", script.replace("sleep 10", "sleep 2").replace("/run/", f"{tmp_path}/")],
        cwd=tmp_path,
        env=os.environ | variables,
        text=True,
    )

    (tmp_path / "fail").unlink()
    assert re.search(r"memfd:faulty\.so \(deleted\) +\[\.\] FailAt", report), report
    assert not list(tmp_path.glob("keyway-perf.*"))
