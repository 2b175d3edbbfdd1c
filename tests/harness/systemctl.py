#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""systemctl in a root directory without systemd: it runs the service `keyway` by what its unit says.

So the scripts of the packages, and the commands that pages tell operators, do there what they do elsewhere.
What was asked is in systemctl.log, the node's own log in keyway.log, both in FOLDER.
"""

import contextlib
import os
import pathlib
import shutil
import signal
import socket
import subprocess
import sys
import time

UNIT = pathlib.Path("/lib/systemd/system/keyway.service")
FOLDER = pathlib.Path("/run/test")
PID = FOLDER / "keyway.pid"


def is_running():
    try:
        status = pathlib.Path(f"/proc/{PID.read_text()}/stat").read_text()
    except FileNotFoundError:
        return False
    return status.rpartition(")")[2].split()[0] != "Z"  # Nobody may take its exit code here.


def stop():
    if is_running():
        os.kill(int(PID.read_text()), signal.SIGTERM)
    while is_running():
        time.sleep(0.01)


def start():
    """Returns when the node says that it is ready, as for Type=notify."""
    if is_running():
        return
    unit = dict(line.split("=", 1) for line in UNIT.read_text().splitlines() if "=" in line)
    user, data = unit["User"], pathlib.Path("/var/lib", unit["StateDirectory"])
    data.mkdir(exist_ok=True)
    data.chmod(0o700)
    shutil.chown(data, user, user)
    place = FOLDER / "systemctl.socket"
    place.unlink(missing_ok=True)
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as told, open(FOLDER / "keyway.log", "ab") as log:
        told.settimeout(0.1)
        told.bind(str(place))
        place.chmod(0o777)
        as_user = ["setpriv", f"--reuid={user}", f"--regid={user}", "--clear-groups"]
        inherited = {name: value for name, value in os.environ.items() if name == "KEYWAY_KEEP_SLOW_LEADER"}
        node = subprocess.Popen(
            [*as_user, *unit["ExecStart"].split()],
            cwd=data, env={"NOTIFY_SOCKET": str(place), **inherited}, start_new_session=True,
            stdin=subprocess.DEVNULL, stdout=log, stderr=log,
        )  # fmt: skip
        PID.write_text(str(node.pid))
        heard = b""
        while b"READY=1" not in heard:
            if node.poll() is not None:
                last_words = (FOLDER / "keyway.log").read_text()[-2000:]
                sys.exit(f"the service has ended with {node.returncode}: {last_words}")
            with contextlib.suppress(TimeoutError):
                heard = told.recv(4096)


def main():
    words = [word for word in sys.argv[1:] if not word.startswith("--") or word == "--now"]
    with open(FOLDER / "systemctl.log", "a") as log:
        print(*words, file=log)
    action = words[0] if words else ""
    if action == "is-enabled":
        print("enabled")
    if action == "is-active":
        return 0 if is_running() else 3
    if action in ("stop", "restart") or "--now" in words:
        stop()
    if action in ("start", "restart"):
        start()
    return 0


sys.exit(main())
