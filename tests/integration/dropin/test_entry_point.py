# SPDX-License-Identifier: Apache-2.0
"""The image's entry point never serves in clear text in place of TLS variables that it cannot apply."""

import os
import pathlib
import subprocess

import pytest

from harness import paths, sandbox

# In a mount namespace of its own, this makes the image's data directory hold a node of keywayd. The configuration and its
# shipped copy are both missing, so they are equal.
IN_CONTAINER = (
    "mount -t tmpfs none /var/lib; mount -t tmpfs none /usr/share; "
    'mkdir -p /var/lib/keyway/storage; exec "$0"'
)


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root, to have a mount namespace")
@pytest.mark.parametrize(
    ("variable", "is_refused"),
    [
        ("ETCD_CERT_FILE", True),
        ("ETCD_CLIENT_CERT_AUTH", True),
        ("ETCD_PEER_TRUSTED_CA_FILE", True),
        ("ETCD_AUTO_TLS", True),
        ("ETCD_NAME", False),
    ],
)
def test_ignored_tls_variables_stop_the_start(
    tmp_path: pathlib.Path, variable: str, is_refused: bool
) -> None:
    entry_point = tmp_path / "keyway-entrypoint"
    entry_point.symlink_to(paths.BUILD / "bin" / "keyway-etcd")
    command = [*sandbox.hide_etc(), "sh", "-ec", IN_CONTAINER, str(entry_point)]

    done = subprocess.run(
        command, env=os.environ | {variable: "true"}, capture_output=True, text=True, timeout=60, check=False
    )

    if is_refused:
        assert done.returncode == 2 and done.stderr.startswith(f"cannot apply {variable}, because")
    else:
        assert done.stderr.startswith(f"warning: ignoring {variable}, because")
