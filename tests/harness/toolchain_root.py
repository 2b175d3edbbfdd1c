# SPDX-License-Identifier: Apache-2.0
"""A root directory that has only glibc 2.28, a toolchain and the complete archive. Entering it needs root."""

import dataclasses
import os
import resource
import shutil
import subprocess
import time
from pathlib import Path

from harness import paths
from harness.manual import read_blocks

PAGE = "docs/extend/quick-start.md"
TOOLCHAIN = paths.BUILD / "archive/toolchain"
SYSROOT = TOOLCHAIN / "x86_64-conda-linux-gnu/sysroot"
PACKAGES = "sysroot_linux-64=2.28 gcc=12 gxx=12 binutils cmake make python=3.11 rust bash coreutils tar gzip"
USER_ID = 12345
LIMIT_S = 1800
# The toolchain works only at the path where it was installed.
ENTER = f"""
root=$0 toolchain=$1
ip link set lo up
mount -t proc proc "$root/proc"
for device in null zero urandom; do mount --bind /dev/$device "$root/dev/$device"; done
mount --bind -o ro "$toolchain" "$root$toolchain"
exec unshare --root="$root" --wd=/home/author --setuid={USER_ID} --setgid={USER_ID} \\
  /usr/bin/env -i HOME=/home/author PATH="/usr/bin:$toolchain/bin" bash -euo pipefail -c "$2"
"""


@dataclasses.dataclass
class Run:
    output: str
    errors: str
    seconds: float
    cpu_seconds: float


def install_toolchain() -> None:
    if not (TOOLCHAIN / ".ready").exists():
        command = ["micromamba", "create", "-y", "-q", "-p", str(TOOLCHAIN), "-c", "conda-forge"]
        subprocess.run([*command, *PACKAGES.split()], check=True)
        (TOOLCHAIN / ".ready").touch()


def find_complete_archive() -> Path:
    found = list(paths.PACKAGES.glob("keyway-*-linux-amd64-complete.tar.gz"))
    assert len(found) == 1, f"expected one complete archive in {paths.PACKAGES}: run `make archive`"
    return found[0]


def read_cpu_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


class ToolchainRoot:
    def __init__(self, folder: Path) -> None:
        install_toolchain()
        self.root, self.home = folder, folder / "home/author"
        shutil.copytree(SYSROOT / "lib64", folder / "lib64", symlinks=True)
        for name in ("proc", "dev", "tmp", "etc", "usr/bin", "home/author", TOOLCHAIN.relative_to("/")):
            (folder / name).mkdir(parents=True, exist_ok=True)
        folder.chmod(0o755)
        (folder / "tmp").chmod(0o1777)
        for device in ("null", "zero", "urandom"):
            (folder / "dev" / device).touch()
        (folder / "etc/hosts").write_text("127.0.0.1 localhost\n")
        (folder / "bin").symlink_to("usr/bin")
        for name, program in {"sh": "bash", "bash": "bash", "env": "env"}.items():
            (folder / "usr/bin" / name).symlink_to(TOOLCHAIN / "bin" / program)
        shutil.copy(SYSROOT / "usr/bin/ldd", folder / "usr/bin")  # It is a part of glibc.
        shutil.copy(find_complete_archive(), self.home)
        os.chown(self.home, USER_ID, USER_ID)

    def run(self, script: str) -> Run:
        """Runs a Bash script as an ordinary user, with ports of its own. No process outlives the script."""
        isolated = ["unshare", "--mount", "--net", "--pid", "--kill-child"]
        command = [*isolated, "sh", "-ec", ENTER, str(self.root), str(TOOLCHAIN), script]
        start, cpu_start = time.monotonic(), read_cpu_seconds()
        done = subprocess.run(command, capture_output=True, text=True, timeout=LIMIT_S, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        return Run(done.stdout, done.stderr, time.monotonic() - start, read_cpu_seconds() - cpu_start)

    def follow_quick_start(self) -> Run:
        # On a loaded machine, the default timeout could fail a command that is not repeated.
        return self.run("export KEYWAYCTL_COMMAND_TIMEOUT=60s\n" + "".join(read_blocks(PAGE, "sh")))
