# SPDX-License-Identifier: Apache-2.0
"""Runs the unit and fuzz tests of the console's scripts, and checks its Kubernetes schema against k8s.io/api."""

import os
import pathlib
import shutil
import subprocess
import sys

import pytest

from harness import paths, peers

CONSOLE = paths.ROOT / "plugins/console"
pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not shutil.which("node"), reason="Node.js is missing: make test-all installs it"),
]


def run(*command, **options):
    done = subprocess.run(command, capture_output=True, text=True, **options)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_the_unit_and_fuzz_tests_pass():
    files = sorted(CONSOLE.glob("web_test/*.test.js"))
    assert files
    run("node", "--test", *files)


@pytest.mark.machine_network
def test_the_schema_is_current_and_decodes_the_objects_of_kubernetes(need, tmp_path):
    go_folder = pathlib.Path(need(peers.go)).parent
    environment = {**os.environ, "PATH": f"{go_folder}:{os.environ['PATH']}"}
    schema = tmp_path / "schema.json"
    module = run(sys.executable, CONSOLE / "make_kubernetes_schema.py", "--output", schema, env=environment)

    assert schema.read_text() == (CONSOLE / "web/data/kubernetes-schema.json").read_text()
    assert int(run("node", CONSOLE / "web_test/compare_fixtures.js", f"{module.strip()}/testdata/HEAD")) > 150
