# SPDX-License-Identifier: Apache-2.0
"""What Docker Compose makes of the Compose file. test_pods.py runs its services."""

import subprocess

from harness import paths, peers


def test_a_changed_setting_recreates_every_container(need, tmp_path):
    def hash_services(text):
        (tmp_path / "compose.yaml").write_text(text)
        variables = {"HOME": str(tmp_path), "KEYWAY_ROOT_PASSWORD": "a", "KEYWAY_CLUSTER_TOKEN": "b"}
        command = [need(peers.compose), "config", "--hash=*"]
        return set(subprocess.check_output(command, cwd=tmp_path, env=variables, text=True).splitlines())

    text = (paths.ROOT / "packaging/compose/compose.yaml").read_text()
    before = hash_services(text)

    assert len(before) == 3 and hash_services(text) == before
    assert not hash_services(text.replace('level = "cheap"', 'level = "off"')) & before
