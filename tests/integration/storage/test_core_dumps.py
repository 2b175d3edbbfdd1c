# SPDX-License-Identifier: Apache-2.0
"""A process that holds a master key writes no core dump."""

import json
import os
import pathlib
import re
import resource
import signal
import subprocess

import pytest

from harness import paths
from harness.encryption import set_mode

pytestmark = pytest.mark.usefixtures("keyway_only")


@pytest.fixture(autouse=True)
def allowed_bytes():
    """Lets children dump, but only a few pages."""
    before = resource.getrlimit(resource.RLIMIT_CORE)
    limit = 0 if before[1] == 0 else 65536
    resource.setrlimit(resource.RLIMIT_CORE, (limit, before[1]))
    yield limit
    resource.setrlimit(resource.RLIMIT_CORE, before)


def read_core_limit(text):
    return int(re.search(r"Max core file size +(\d+)", text)[1])


def dumps_on_abort(pid):
    os.kill(pid, signal.SIGABRT)
    return os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT).si_code == os.CLD_DUMPED


def test_a_member_and_its_key_command_do_not_dump(make_cluster, allowed_bytes, tmp_path):
    node = make_cluster(1, start=False, tls="0").one
    script = f"cat /proc/self/coredump_filter /proc/self/limits > {tmp_path}/child; cat {node.cluster.master_key_file}"
    node.encryption = [f"key_command = {json.dumps(['sh', '-c', script])}"]
    node.start().client.put(b"key", b"value")

    child = (tmp_path / "child").read_text()
    assert child.startswith("00000000\n") and read_core_limit(child) == min(allowed_bytes, 1)
    # A pipe in kernel.core_pattern ignores the limit, so the member must not depend on it.
    resource.prlimit(node.process.pid, resource.RLIMIT_CORE, resource.getrlimit(resource.RLIMIT_CORE))
    assert not dumps_on_abort(node.process.pid)
    node.wait_exit()


@pytest.mark.parametrize("mode", ["off", "encrypt"])
def test_a_member_without_a_key_or_with_the_option_keeps_its_limit(make_cluster, allowed_bytes, mode):
    node = make_cluster(1, start=False, tls="0").one
    set_mode(node, mode)
    node.encryption += ["allow_core_dumps = true"] * (mode == "encrypt")
    process = pathlib.Path(f"/proc/{node.start().process.pid}")

    assert read_core_limit((process / "limits").read_text()) == allowed_bytes
    assert (process / "coredump_filter").read_text() == pathlib.Path("/proc/self/coredump_filter").read_text()


def test_keywayctl_does_not_dump(make_cluster, tmp_path):
    node = make_cluster(1, tls="0", encryption="1").one
    os.mkfifo(tmp_path / "key")
    command = [
        paths.KEYWAYCTL,
        f"--endpoints={node.endpoint}",
        "snapshot",
        "save",
        "a.db",
        "--encryption-key-file=key",
    ]

    with subprocess.Popen(command, cwd=tmp_path) as process, (tmp_path / "key").open("w") as pipe:
        pipe.write(node.cluster.master_key_file.read_text())
        pipe.flush()
        resource.prlimit(process.pid, resource.RLIMIT_CORE, resource.getrlimit(resource.RLIMIT_CORE))
        assert not dumps_on_abort(process.pid)
