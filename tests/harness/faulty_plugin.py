# SPDX-License-Identifier: Apache-2.0
"""Builds faulty_plugin.c, a plugin of any kind that crashes, exits or hangs on request."""

import os
import pathlib
import subprocess

import pytest

from harness import paths
from harness.manual import read_blocks


def compile_library(source: pathlib.Path, target: pathlib.Path, *flags: str) -> pathlib.Path:
    if paths.SANITIZED:
        pytest.skip("the plugin is not built with sanitizers")
    target.parent.mkdir(parents=True, exist_ok=True)
    common = ["-shared", "-fPIC", "-pthread", f"-I{paths.ROOT}/sdk/include"]
    subprocess.run(["gcc", *common, source, *flags, "-o", target], check=True)
    return target


def build_faulty_plugin(
    folder: pathlib.Path, interface: str, *flags: str, version: str = "1.2.3"
) -> pathlib.Path:
    """`interface` is the name of a macro, such as KW_ADMISSION."""
    defines = [f"-DINTERFACE={interface}", f'-DVERSION="{version}"']
    defines += ["-DUSES_KERNEL"] if interface in {"KW_API", "KW_BACKUP"} else []
    return compile_library(
        paths.ROOT / "tests/harness/faulty_plugin.c", folder / "faulty.so", *defines, *flags
    )


def resolve_crash_trace(log: str, folder: pathlib.Path, symbols: pathlib.Path | None = None) -> str:
    """Runs the manual's script on a member's output."""
    (folder / "crash.log").write_text(log)
    (script,) = read_blocks("docs/extend/debug-plugin.md#Resolve a crash trace", "bash")
    environment = {**os.environ, "SYMBOLS": str(symbols or "")}
    return subprocess.check_output(["bash", "-c", script], cwd=folder, env=environment, text=True)
