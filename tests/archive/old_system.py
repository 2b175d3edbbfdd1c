# SPDX-License-Identifier: Apache-2.0
"""A root directory that has glibc 2.28 and nothing else: no other library, no shell, and no usable /tmp."""

import contextlib
import os
import shutil
import socket
import socketserver
import struct
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path

from harness import paths
from harness.launcher import Launched

# keywayd replaces this function for its plugins, to name the one whose thread crashes.
LIBC_HOOKS = {"pthread_create"}
SYSROOT = paths.BUILD / "archive/conda/x86_64-conda-linux-gnu/sysroot"
USER_ID = 12345
# Each process has its own mounts, so that it sees no program but its own. Only the working directory is writable.
ENTER = f"""
root=$0 work=$1 program=$2 name=$3; shift 3
mount -t proc proc "$root/proc"
mount --bind /dev/null "$root/dev/null"
mount -t tmpfs -o ro,noexec tmpfs "$root/tmp"
mount --bind -o noexec "$work" "$root/srv"
mount -t tmpfs -o mode=755 tmpfs "$root/usr/local/bin"
touch "$root/usr/local/bin/$name"
mount --bind "$program" "$root/usr/local/bin/$name"
exec unshare --root="$root" --wd=/srv --setuid={USER_ID} --setgid={USER_ID} "/usr/local/bin/$name" "$@"
"""


class OldSystem:
    def __init__(self, folder: Path, programs: Path) -> None:
        self.root, self.work, self.programs = folder / "root", folder / "work", programs
        self.servers: list[Launched] = []
        shutil.copytree(SYSROOT / "lib64", self.root / "lib64", symlinks=True)
        for name in ("proc", "tmp", "srv", "usr/local/bin"):
            (self.root / name).mkdir(parents=True)
        self.write("dev/null", "")
        self.write("etc/hosts", "127.0.0.1 localhost from-hosts.test\n")
        self.write("etc/resolv.conf", "nameserver 127.0.0.1\n")
        self.work.mkdir()
        self.give_work_to_user()

    def write(self, path: str, text: str) -> None:
        (self.root / path).parent.mkdir(parents=True, exist_ok=True)
        (self.root / path).write_text(text)

    def give_work_to_user(self) -> None:
        for path in [self.work, *self.work.rglob("*")]:
            os.chown(path, USER_ID, USER_ID)

    def _enter(self, name: str) -> list[str]:
        return [
            "--mount",
            "sh",
            "-ec",
            ENTER,
            str(self.root),
            str(self.work),
            str(self.programs / name),
            name,
        ]

    def run(self, name: str, *words: str, succeeds: bool = True) -> str:
        """Returns the output of a success, or the errors of an expected failure."""
        command = ["unshare", *self._enter(name), *words]
        done = subprocess.run(
            command, capture_output=True, text=True, timeout=300, env={"PATH": "/usr/bin:/bin"}
        )
        assert (done.returncode == 0) == succeeds, done.stdout + done.stderr
        return done.stdout if succeeds else done.stderr

    def start(self, name: str, *words: str, **variables: str) -> Launched:
        log = self.root.parent / f"server-{len(self.servers)}.log"
        self.servers.append(Launched(log, [*self._enter(name), *words], variables, program=Path("unshare")))
        return self.servers[-1]


def encode_name(name: str) -> bytes:
    return b"".join(bytes([len(part)]) + part.encode() for part in name.split(".")) + b"\0"


class NameHandler(socketserver.DatagramRequestHandler):
    def handle(self) -> None:
        host, service = encode_name("from-dns.test"), encode_name("_etcd-client-ssl._tcp.cluster.test")
        address_type, service_type = 1, 33
        records = {
            (host, address_type): socket.inet_aton("127.0.0.1"),
            (service, service_type): struct.pack("!3H", 0, 0, 2379) + host,
        }
        query = self.rfile.read()
        end = query.index(b"\0", 12) + 1
        (kind,) = struct.unpack_from("!H", query, end)
        data = records.get((query[12:end], kind))
        answer = struct.pack("!3HIH", 0xC00C, kind, 1, 60, len(data)) + data if data else b""
        self.wfile.write(
            query[:2] + struct.pack("!5H", 0x8180, 1, bool(data), 0, 0) + query[12 : end + 4] + answer
        )


@contextlib.contextmanager
def serve_names() -> Iterator[None]:
    with socketserver.UDPServer(("127.0.0.1", 53), NameHandler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()
