# SPDX-License-Identifier: Apache-2.0
"""The commands of README.md and docs/start/install.md, as they stand there."""

import os
import shutil
import signal
import subprocess

import pytest

from harness import paths
from harness.cluster import DIE_WITH_PARENT, wait_until
from harness.distribution import WITHOUT_COMPILING
from harness.manual import read_steps
from page import Page

NEWCOMER_SECONDS_MAX = 300
# Its ports and the data of its nodes are its own, so that what somebody runs from this folder is left alone.
ALONE = """
ip link set lo up
for folder in keyway-data keyway-a keyway-b keyway-c; do mount -t tmpfs none $folder; done
exec "$@"
"""


def install(page, packages, make_root):
    """On a machine with nothing but these packages to add: from `apt install` to a demo."""
    root = make_root()
    root.run_services()
    # A minimal Debian has no man-db, which would make its list of all pages of this machine.
    root.run("rm", "-f", "/var/lib/man-db/auto-update")
    for file in packages.values():
        target = root.folder / file.relative_to(paths.ROOT)
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(file, target)

    def run(start):
        return root.run("sh", "-ec", f"cd /run/test; {page.take(start)}", limit_s=NEWCOMER_SECONDS_MAX)

    run("apt install")
    assert run("keywayctl put") == "OK\n"
    root.run("keywayctl", "snapshot", "save", "/run/test/backup.db")
    assert "are stored" in root.run("keywayctl", "demo", limit_s=NEWCOMER_SECONDS_MAX)
    assert root.services_asked() == ["start"]
    root.run("systemctl", "stop", "keyway")
    assert root.services_asked() == ["stop"]
    root.run("test", "-e", "/usr/share/man/man5/keyway.toml.5.gz")


class Made:
    """What `make run` or `make cluster` starts, in the foreground of a terminal of its own."""

    def __init__(self, command, log):
        self.log = log
        alone = ["unshare", "--mount", "--net", "bash", "-ec", ALONE, "bash"]
        with open(log, "w") as out:
            self.process = subprocess.Popen(
                [*DIE_WITH_PARENT, *alone, *command.split(), WITHOUT_COMPILING], cwd=paths.ROOT, stdout=out, stderr=out,
                start_new_session=True,
            )  # fmt: skip
        network = f"/proc/{self.process.pid}/ns/net"
        wait_until("its own network", lambda: os.readlink(network) != os.readlink("/proc/self/ns/net"))

    def run(self, command, endpoint="127.0.0.1:2379"):
        """What the command prints there, as soon as it can."""
        inside = ["nsenter", f"--target={self.process.pid}", "--net", "sh", "-c", command]

        environment = {**os.environ, "ETCDCTL_ENDPOINTS": endpoint, "ETCDCTL_API": "3"}

        def answer():
            assert self.process.poll() is None, self.log.read_text()
            done = subprocess.run(inside, capture_output=True, text=True, timeout=60, env=environment)
            return done.returncode == 0 and done.stdout

        return wait_until(command, answer, interval=0.1)

    def end(self):
        """As the terminal does at Ctrl-C: all of them are told. (SIGINT may be ignored here.)"""
        os.killpg(self.process.pid, signal.SIGTERM)
        self.process.wait(120)


def test_every_command_of_the_page_about_installation_works(packages, make_root):
    page = Page("docs/start/install.md", lines_only=True)
    page.take("make package")  # By the fixture.
    install(page, packages, make_root)
    page.check_all_were_taken()


@pytest.mark.usefixtures("packages")  # Both need the release build in build/.
def test_every_command_of_readme_works(make_root, tmp_path):
    make_root()  # Skips the test if this user cannot create namespaces.
    page = Page("README.md")
    page.take("make build")  # By the fixture.
    folders = [paths.ROOT / f"keyway-{name}" for name in ("data", "a", "b", "c")]
    made_here = [folder for folder in folders if not folder.exists()]
    for folder in made_here:
        folder.mkdir()
    try:
        one = Made(page.take("make run"), tmp_path / "run.log")
        for step in read_steps("README.md"):
            if step.output is not None:
                command = page.take(step.command.removeprefix("build/bin/"))
                assert one.run(f"{paths.ROOT}/build/bin/{command}").splitlines() == step.output
        one.end()
        three = Made(page.take("make cluster"), tmp_path / "cluster.log")
        for port in (2379, 22379, 32379):
            assert three.run("etcdctl put greeting hello", f"127.0.0.1:{port}") == "OK\n"
        three.end()
    finally:
        for folder in made_here:
            folder.rmdir()
    subprocess.run(page.take("make help").split(), cwd=paths.ROOT, check=True, capture_output=True)
    page.check_all_were_taken()
