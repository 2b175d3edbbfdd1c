# SPDX-License-Identifier: Apache-2.0
"""An export of a stopped member that fails keeps the earlier backup, and leaves no copy of the data."""

import shutil
import sys

import pytest

from harness import paths
from harness.ctl import ctl

pytestmark = [pytest.mark.usefixtures("keyway_only"), pytest.mark.slow]

# This stands in for keywayd. It relays the real program's messages, but replaces the first one of a kind.
RELAY = """#!{python} -S
import socket, subprocess, sys, threading
tool, (near, far) = socket.socket(fileno=0), socket.socketpair()
real = subprocess.Popen([{keywayd!r}, *sys.argv[1:]], stdin=far, close_fds=False)
far.close()
def pass_requests():
    while data := tool.recv(1 << 16):
        near.sendall(data)
threading.Thread(target=pass_requests, daemon=True).start()
kind = {kind!r}
while head := near.recv(4, socket.MSG_WAITALL):
    item = head + near.recv(int.from_bytes(head, "little"), socket.MSG_WAITALL)
    is_faulty = item[4:5] == kind
    tool.sendall({replacement} if is_faulty else item)
    if is_faulty and {exits}:
        real.kill()
        break
    kind = None if is_faulty else kind
real.wait()
"""
READ_ERROR = b"\x0c\0\0\0X\x0abad sector"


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

    # These kinds are ExportedFile, which ends the first pass, and FileBytes. See host/common/protocol.h.
    for kind in (b"F", b"b"):
        for replacement, exits, message in (
            ("b''", True, "exited without a result"),
            ("item[:-1]", True, "exited without a result"),
            (repr(READ_ERROR), True, "bad sector"),
            ("b''", False, "another release" if kind == b"F" else "the export is incomplete"),
        ):
            fault = {"kind": kind, "replacement": replacement, "exits": exits}
            (programs / "keywayd").write_text(
                RELAY.format(python=sys.executable, keywayd=str(paths.KEYWAYD), **fault)
            )

            assert message in ctl(*export, program=keywayctl, code=1), fault
            assert list(backup.parent.iterdir()) == [backup] and backup.read_bytes() == earlier, fault
