# SPDX-License-Identifier: Apache-2.0
"""Every example of Helm values in the manual, exactly as it is printed."""

import base64
import os
import pathlib
import re
import subprocess

import pytest
import yaml

from harness import paths
from harness.chart import read_pod_config
from harness.manual import read_blocks, read_page
from harness.plugin_packages import compile_template

HELM_PAGE = "docs/start/helm.md"
ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount"
DEFAULTS = (paths.ROOT / "packaging/helm/keyway/values.yaml").read_text()


def list_examples():
    """Returns the values files by name. On other pages, a YAML block counts if it has one of the chart's keys."""
    examples = {}
    for path in sorted((paths.ROOT / "docs").rglob("*.md")):
        page = str(path.relative_to(paths.ROOT))
        blocks = read_blocks(page, "yaml") + re.findall(r"echo '(.*)' > values.yaml", path.read_text())
        for number, block in enumerate(blocks):
            keys = set(re.findall(r"(?m)^(\w+):", block))
            if "apiVersion" not in keys and (page == HELM_PAGE or keys & yaml.safe_load(DEFAULTS).keys()):
                examples[f"{path.stem}-{number}"] = block
    examples["values.yaml"] = "config:\n" + "".join(re.findall(r"(?m)^#(  .*\n)", DEFAULTS))
    return examples


def list_mounted_files(objects):
    """Returns the content of each file that a member's container sees, by path."""
    pod = objects["StatefulSet", "keyway"]["spec"]["template"]["spec"]
    volumes = {volume["name"]: volume for volume in pod["volumes"]}
    files = {}
    for mount in pod["containers"][0]["volumeMounts"]:
        volume, folder = volumes.get(mount["name"], {}), mount["mountPath"]
        if mount["name"] == "config":
            files[f"{folder}/keyway.toml"] = read_pod_config(objects, objects)
        elif source := volume.get("secret"):
            # The Secrets that a reader creates and mounts hold encryption keys or tokens.
            contents = {"keys": os.urandom(32).hex(), "tokens": "secret root"}
            own = {"data": {key: base64.b64encode(text.encode()) for key, text in contents.items()}}
            data = objects.get(("Secret", source["secretName"]), own)["data"]
            files |= {f"{folder}/{key}": base64.b64decode(value).decode() for key, value in data.items()}
    if pod["automountServiceAccountToken"]:
        files |= {f"{ACCOUNT}/token": "token", f"{ACCOUNT}/ca.crt": files["/etc/keyway/tls/server/ca.crt"]}
    return files


@pytest.mark.parametrize("name", list_examples())
def test_the_chart_and_keywayd_accept_the_example(render, tmp_path, name):
    files = list_mounted_files(render(text=list_examples()[name]))
    for path, content in files.items():
        file = pathlib.Path(f"{tmp_path}{path}")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(re.sub(r'"(/etc/|/var/|/opt/)', rf'"{tmp_path}\1', content))
    for package in yaml.safe_load(list_examples()[name]).get("plugins", []):
        compile_template(tmp_path / "opt/keyway" / package["id"] / "lib", "auth", package["id"])
    variables = {"KEYWAY_NODE_NAME": "keyway-0", "KEYWAY_ADVERTISE_CLIENT_URLS": "https://localhost:2379"}
    variables |= {"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret"}
    command = [paths.KEYWAYD, "--check-config", f"--config={tmp_path}/etc/keyway/config/keyway.toml"]

    done = subprocess.run(command, env=os.environ | variables, capture_output=True, text=True, check=False)

    assert done.returncode == 0, done.stderr


def test_the_manual_sets_no_value_outside_the_tested_examples():
    assert {"helm-1", "single-sign-on-0"} <= list_examples().keys()
    assert re.findall(r"`[\w.]+: [^`]*`|--set\b", read_page(HELM_PAGE)) == []
