# SPDX-License-Identifier: Apache-2.0
"""The commands of README.md, as they stand there."""

import os
import resource
import shutil
import signal
import subprocess
import time

from harness import paths
from harness.cluster import DIE_WITH_PARENT, wait_until
from page import Page

INSTALL_SECONDS_MAX = 10
NEWCOMER_SECONDS_MAX = 300
# Its ports and the data of its nodes are its own, so that what somebody runs from this folder is left alone.
ALONE = """
ip link set lo up
for folder in keyway-data keyway-a keyway-b keyway-c; do mount -t tmpfs none $folder; done
exec "$@"
"""


class Stopwatch:
    """Seconds, less those in which others had the processors: each may have held us up for as long."""

    def __init__(self):
        self.begin = time.monotonic(), self.taken_by_others()

    @staticmethod
    def taken_by_others():
        with open("/proc/stat") as file:
            user, nice, system, _idle, _wait, irq, soft_irq, steal = map(int, file.readline().split()[1:9])
        own = resource.getrusage(resource.RUSAGE_CHILDREN)
        busy = (user + nice + system + irq + soft_irq + steal) / os.sysconf("SC_CLK_TCK")
        return busy - own.ru_utime - own.ru_stime

    def seconds(self):
        begun, taken = self.begin
        return time.monotonic() - begun - max(self.taken_by_others() - taken, 0)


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

    watch = Stopwatch()
    run("apt install")
    assert run("keywayctl put") == "OK\n"
    seconds = watch.seconds()
    assert seconds < INSTALL_SECONDS_MAX, f"from apt to the first put it took {seconds:.1f} s"
    run("keywayctl snapshot save")
    assert "are stored" in run("keywayctl demo")
    assert watch.seconds() < NEWCOMER_SECONDS_MAX
    assert root.services_asked() == ["start"]
    run("systemctl stop")
    assert root.services_asked() == ["stop"]
    root.run("test", "-e", "/usr/share/man/man5/keyway.toml.5.gz")


class Made:
    """What `make run` or `make cluster` starts, in the foreground of a terminal of its own."""

    def __init__(self, command, log):
        self.log = log
        alone = ["unshare", "--mount", "--net", "bash", "-ec", ALONE, "bash"]
        with open(log, "w") as out:
            self.process = subprocess.Popen(
                [*DIE_WITH_PARENT, *alone, *command.split()], cwd=paths.ROOT, stdout=out, stderr=out,
                start_new_session=True,
            )  # fmt: skip

    def run(self, command, endpoint="127.0.0.1:2379"):
        """What the command prints there, as soon as it can."""
        inside = ["nsenter", f"--target={self.process.pid}", "--net", "sh", "-c", command]

        environment = {**os.environ, "ETCDCTL_ENDPOINTS": endpoint, "ETCDCTL_API": "3"}

        def answer():
            assert self.process.poll() is None, self.log.read_text()
            done = subprocess.run(inside, capture_output=True, text=True, timeout=60, env=environment)
            return done.returncode == 0 and done.stdout

        return wait_until(command, answer, 60, 0.1)

    def end(self):
        """As the terminal does at Ctrl-C: all of them are told. (SIGINT may be ignored here.)"""
        os.killpg(self.process.pid, signal.SIGTERM)
        self.process.wait(30)


def test_every_command_of_readme_works(packages, make_root, tmp_path):
    page = Page("README.md")
    page.take("make package")  # By the fixture.
    install(page, packages, make_root)
    folders = [paths.ROOT / f"keyway-{name}" for name in ("data", "a", "b", "c")]
    made_here = [folder for folder in folders if not folder.exists()]
    for folder in made_here:
        folder.mkdir()
    try:
        one = Made(page.take("make run"), tmp_path / "run.log")
        assert one.run(page.take("etcdctl put")) == "OK\n"
        assert one.run(page.take("etcdctl get")) == "greeting\nhello\n"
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
