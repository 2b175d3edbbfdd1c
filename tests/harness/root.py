# SPDX-License-Identifier: Apache-2.0
"""A root directory of its own: what is installed and run there does not touch this machine."""

import contextlib
import os
import re
import shutil
import signal
import socket
import subprocess

from harness import paths
from harness.busy_machine import read_member_variables

LIMIT_S = 180
PATH = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin"}
MINIMAL_DEBIAN = paths.ROOT / "build" / "minimal-debian"
# Ports of its own, and a root directory: this machine's below, what changes above. Ends with the process.
ROOT_OF_ITS_OWN = """
cd "$1"
mkdir tmp && mount -t tmpfs none tmp
mkdir tmp/above tmp/work tmp/root
mount -t overlay -o "lowerdir=$2,upperdir=tmp/above,workdir=tmp/work" none tmp/root
mount -t tmpfs none tmp/root/run
mkdir tmp/root/run/test && mount --bind . tmp/root/run/test
mount --rbind /proc tmp/root/proc && mount --rbind /dev tmp/root/dev
python3 -c 'import fcntl, socket, struct
fcntl.ioctl(socket.socket(), 0x8914, struct.pack("16sH", b"lo", 1))  # SIOCSIFFLAGS, IFF_UP'
echo ready
exec sleep infinity
"""

# systemd as the first process of namespaces of its own, in a control group that is gone afterwards.
MANAGER = """
mkdir cgroup && mount -t cgroup2 none cgroup
above=cgroup$(sed -n s/^0:://p /proc/self/cgroup)
mkdir "$above/keyway-test-$$" && echo $$ >"$above/keyway-test-$$/cgroup.procs"
unshare --mount --pid --ipc --uts --cgroup --fork --kill-child sh -ec "$1" || :
echo $$ >"$above/cgroup.procs"
find "$above/keyway-test-$$" -depth -type d -exec rmdir {} +
"""
# Source: systemd's container interface. What belongs to the machine is read-only, and its services do not start.
FIRST_PROCESS = """
sed -n 's/^PPid:[^0-9]*//p' /proc/self/status >manager.pid  # This process, as the others see it.
cd tmp/root
rm -rf etc/systemd/system/*.wants etc/rc?.d usr/sbin/policy-rc.d
: >etc/machine-id
mount -t tmpfs none tmp
mount -t proc none proc && mount --bind proc/sys proc/sys && mount -o remount,bind,ro proc/sys
mount -t sysfs -o ro none sys && mount -t cgroup2 none sys/fs/cgroup
mount -t tmpfs -o mode=755 none dev && mkdir dev/pts dev/shm
for device in null zero full random urandom tty; do touch dev/$device && mount --bind /dev/$device dev/$device; done
mount -t devpts -o newinstance,ptmxmode=666 none dev/pts && ln -s pts/ptmx dev/ptmx
mount -t tmpfs none dev/shm && ln -s /proc/self/fd dev/fd
exec setpriv --bounding-set=-sys_module,-sys_rawio,-sys_time,-syslog chroot . /lib/systemd/systemd
"""


class Root:
    """A machine of its own, as far as files and ports go; after boot() also with processes and services."""

    def __init__(self, folder, below):
        self.folder = folder
        command = ["unshare", "--mount", "--net", "sh", "-ec", ROOT_OF_ITS_OWN, "sh", folder, below]
        self.holder = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        self.is_ready = self.holder.stdout.readline() == "ready\n"
        self.manager = None

    def command(self, *words):
        if self.manager is not None:
            spaces = ["--mount", "--net", "--pid", "--ipc", "--uts", "--cgroup", "--root"]
            return ["nsenter", f"--target={self.manager_pid()}", *spaces, "--wdns=/", *words]
        process = self.holder.pid
        root = f"--root=/proc/{process}/cwd/tmp/root"
        return ["nsenter", f"--target={process}", "--mount", "--net", root, "--wdns=/", *words]

    def manager_pid(self):
        return int((self.folder / "manager.pid").read_text())

    def boot(self):
        """systemd runs from now on, and commands run beside it. Returns "", or why it cannot."""
        enter = ["nsenter", f"--target={self.holder.pid}", "--mount", "--net", "--wd"]
        with self.notified() as manager, open(self.folder / "boot.log", "w") as log:
            manager.settimeout(0.1)
            environment = {**PATH, "container": "test", "NOTIFY_SOCKET": "/run/test/notify"}
            command = [*enter, "sh", "-ec", MANAGER, "sh", FIRST_PROCESS]
            self.manager = subprocess.Popen(command, env=environment, stderr=log)
            heard = b""
            while b"READY=1" not in heard:
                if self.manager.poll() is not None:
                    self.manager = None
                    return (self.folder / "boot.log").read_text() or "systemd has ended"
                with contextlib.suppress(TimeoutError):
                    heard = manager.recv(4096)
        return ""

    @contextlib.contextmanager
    def notified(self):
        """What hears of those who are started with this NOTIFY_SOCKET."""
        place = self.folder / "notify"
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
            manager.settimeout(LIMIT_S)
            manager.bind(str(place))
            place.chmod(0o777)  # The node is another user.
            try:
                yield manager
            finally:
                place.unlink()

    def run(self, *words, limit_s=LIMIT_S):
        """What the command prints; it must succeed."""
        done = subprocess.run(self.command(*words), capture_output=True, text=True, timeout=limit_s, env=PATH | read_member_variables())
        assert done.returncode == 0, f"{words}: {done.stdout}{done.stderr}"
        return done.stdout + done.stderr

    def run_services(self):
        """From now on packages and pages start and stop the service as on a machine with systemd."""
        shutil.copy(paths.ROOT / "tests/harness/systemctl.py", self.folder)
        place = "install --mode=755 /run/test/systemctl.py /usr/bin/systemctl"
        self.run("sh", "-c", f"rm -f /usr/sbin/policy-rc.d; mkdir -p /run/systemd/system; {place}")

    def services_asked(self):
        """What was done to the service since the last call: ["start", ...]."""
        log = self.folder / "systemctl.log"
        words = [line.split()[0] for line in log.read_text().splitlines() if line]
        log.write_text("")
        return [word for word in words if word in ("start", "restart", "stop")]

    def serve(self, *words):
        """Starts a node as a service manager does: it returns when the node says that it is ready."""
        with self.notified() as manager:
            node = subprocess.Popen(self.command(*words), env={"NOTIFY_SOCKET": "/run/test/notify", **read_member_variables()})
            try:
                assert manager.recv(4096).startswith(b"READY=1\nSTATUS=serves")
            except BaseException:
                node.kill()
                raise
        return node

    @staticmethod
    def stop(node):
        node.send_signal(signal.SIGTERM)
        assert node.wait(LIMIT_S) == 0

    def close(self):
        service = self.folder / "keyway.pid"
        if service.exists():
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(service.read_text()), signal.SIGKILL)
        if self.manager is not None:
            os.kill(self.manager_pid(), signal.SIGKILL)  # And with it all that it has started.
            self.manager.wait(LIMIT_S)
        self.holder.kill()
        self.holder.communicate()


@paths.lock("minimal-debian")
def minimal_debian():
    """The files of the packages that every Debian has, which are those of `debootstrap --variant=minbase`.

    They are taken from this machine, once.
    """
    if MINIMAL_DEBIAN.exists():
        return MINIMAL_DEBIAN
    form = "--showformat=${Package}\\t${Priority}\\t${Essential}\\t${Pre-Depends}, ${Depends}\\n"
    told = subprocess.check_output(["dpkg-query", "--show", form], text=True)
    rows = [line.split("\t") for line in told.splitlines()]
    needs = {name: re.findall(r"(?:^|, )([a-z0-9][a-z0-9+.-]+)", depends) for name, _, _, depends in rows}
    wanted = [name for name, priority, essential, _ in rows if priority == "required" or essential == "yes"]
    for name in wanted:  # It grows.
        wanted += [other for other in needs[name] if other in needs and other not in wanted]
    root = MINIMAL_DEBIAN.with_suffix(".new")
    shutil.rmtree(root, ignore_errors=True)
    for folder in ("proc", "dev", "run", "tmp", "usr/bin", "usr/sbin", "usr/lib", "usr/lib64"):
        (root / folder).mkdir(parents=True)
    for link in ("bin", "sbin", "lib", "lib64"):
        (root / link).symlink_to(f"usr/{link}")
    for file in subprocess.check_output(["dpkg-query", "--listfiles", *wanted], text=True).splitlines():
        target = root / file[1:]
        if os.path.isdir(file) or not os.path.lexists(file) or os.path.lexists(target):
            continue
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy2(file, target, follow_symlinks=False)
    root.rename(MINIMAL_DEBIAN)
    return MINIMAL_DEBIAN
