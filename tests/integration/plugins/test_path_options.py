# SPDX-License-Identifier: Apache-2.0
"""Optional paths, and relative paths in the options of `keywayctl plugin test`."""

import pathlib
import subprocess

import pytest

from harness import paths
from harness.faulty_plugin import compile_library

pytestmark = pytest.mark.slow

RELATIVE_PATHS = 'groups = "groups"\nusers_file = "users"\nextras = ["more.txt", "./users"]\nmode = "groups"'


@pytest.fixture
def folder(tmp_path: pathlib.Path) -> pathlib.Path:
    compile_library(paths.ROOT / "tests/integration/plugins/path_options.c", tmp_path / "paths.so")
    for name in ("groups", "users", "more.txt"):
        (tmp_path / name).touch()
    return tmp_path


def run_plugin_command(folder: pathlib.Path, *words: str) -> subprocess.CompletedProcess[str]:
    command = [str(paths.KEYWAYCTL), "plugin", *words]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=120, check=False)


def test_the_check_accepts_an_optional_path(folder: pathlib.Path) -> None:
    done = run_plugin_command(folder, "check", str(folder / "paths.so"))

    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize("options", ["", 'groups = ""', RELATIVE_PATHS], ids=["unset", "empty", "relative"])
def test_paths_reach_the_plugin_in_the_validator_and_in_a_node(folder: pathlib.Path, options: str) -> None:
    (folder / "options.toml").write_text(options)

    done = run_plugin_command(folder, "test", "paths.so", "--only=Authenticator.Keeps*", "--only=Node.*")

    assert done.returncode == 0, done.stdout + done.stderr
    assert "2 passed" in done.stdout


def test_a_missing_file_still_fails(folder: pathlib.Path) -> None:
    words = ["--only=Authenticator.Keeps*", "--option=groups=missing"]

    done = run_plugin_command(folder, "test", "paths.so", *words)

    assert done.returncode == 1 and "an option is invalid" in done.stdout, done.stdout
