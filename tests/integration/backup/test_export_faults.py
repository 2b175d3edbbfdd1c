# SPDX-License-Identifier: Apache-2.0
"""An export of a stopped member that fails keeps the earlier backup, and leaves no copy of the data."""

import shutil
import sys

import pytest

from harness import paths
from harness.ctl import ctl

pytestmark = [pytest.mark.usefixtures("keyway_only"), pytest.mark.slow]

# This stands in for keywayd. It relays the real program's output, but replaces the record in one of the two passes.
RELAY = """#!{python} -S
import subprocess, sys
real = subprocess.Popen([{keywayd!r}, *sys.argv[1:]], stdout=subprocess.PIPE, close_fds=False)
out, passes = open(1, "wb", buffering=0), 0
for line in real.stdout:
    out.write(line)
    if line.startswith(b"done"):
        break
while head := real.stdout.read(4):
    item = head + real.stdout.read(int.from_bytes(head, "little"))
    is_faulty = item[4:5] == b"k" and passes == {faulty_pass}
    passes += item[4:5] == b"e"
    out.write({replacement} if is_faulty else item)
    if is_faulty and {exits}:
        real.kill()
        break
real.wait()
"""
READ_ERROR = b"\x0c\0\0\0x\x0abad sector"


def test_a_failed_export_changes_no_file(make_cluster, tmp_path):
    node = make_cluster(1, tls="0").one
    node.client.put(b"key", b"v" * 20_000)
    node.stop()
    programs, backup = tmp_path / "bin", tmp_path / "backups" / "member.db"
    for folder in (programs, backup.parent):
        folder.mkdir()
    export = ("export", backup, "--config", node.config_path)
    ctl(*export)
    earlier = backup.read_bytes()
    keywayctl = shutil.copy(paths.KEYWAYCTL, programs)  # It starts the keywayd of its own folder.
    (programs / "keywayd").touch(0o700)

    for faulty_pass in (0, 1):
        for replacement, exits, message in (
            ("b''", True, "exited before the export was complete"),
            ("item[:100]", True, "exited before the export was complete"),
            (repr(READ_ERROR), True, "bad sector"),
            ("b''", False, "changed between two reads"),
        ):
            fault = {"faulty_pass": faulty_pass, "replacement": replacement, "exits": exits}
            (programs / "keywayd").write_text(
                RELAY.format(python=sys.executable, keywayd=str(paths.KEYWAYD), **fault)
            )

            assert message in ctl(*export, program=keywayctl, code=1), fault
            assert list(backup.parent.iterdir()) == [backup] and backup.read_bytes() == earlier, fault
