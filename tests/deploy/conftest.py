# SPDX-License-Identifier: Apache-2.0
"""Fixtures of the deployment tests."""

import subprocess

import pytest
import yaml

from harness import paths, peers


@pytest.fixture(autouse=True)
def only_keyway(kind):
    if kind == "etcd":
        pytest.skip("about Keyway")


@pytest.fixture
def render(need, tmp_path):
    """render(**values) returns the chart's objects by kind and name. It raises ValueError if Helm refuses the values.

    `text` is a values file, in place of the keyword arguments. `kubernetes` is the cluster's version.
    """

    def run(release="keyway", text=None, kubernetes=None, **values):
        (tmp_path / "values.yaml").write_text(text or yaml.safe_dump(values))
        command = [need(peers.helm), "template", release, paths.ROOT / "packaging/helm/keyway"]
        command += ["--namespace=test", f"--values={tmp_path}/values.yaml"]
        command += [f"--kube-version={kubernetes}"] if kubernetes else []
        done = subprocess.run(command, capture_output=True, text=True, env={"HOME": str(tmp_path)})
        if done.returncode != 0:
            raise ValueError(done.stderr)
        return {(one["kind"], one["metadata"]["name"]): one for one in yaml.safe_load_all(done.stdout) if one}

    return run
