# SPDX-License-Identifier: Apache-2.0
"""etcd's flags with a base file or in a distribution, its log destinations, and etcdctl's wait for the start."""

import gzip
import json
import os
import pathlib
import re
import socket
import subprocess
import urllib.request
from collections.abc import Iterator

import pytest

from harness import encryption, paths
from harness.background import link_keywayctl
from harness.client import Client
from harness.cluster import free_port, wait_until
from harness.launcher import KEYWAY_ETCD, Launched

READY = "ready to serve client requests"


class Member:
    def __init__(self, folder: pathlib.Path) -> None:
        self.folder = folder
        self.port = free_port()
        self.endpoint = f"127.0.0.1:{self.port}"
        self.peer_url = f"http://127.0.0.1:{free_port()}"
        self.identity = [f"--initial-cluster=default={self.peer_url}"]
        self.runs: list[Launched] = []

    def start(self, *flags: str, program: pathlib.Path = KEYWAY_ETCD) -> Launched:
        urls = [f"--listen-client-urls=http://{self.endpoint}", f"--listen-peer-urls={self.peer_url}"]
        self.runs.append(Launched(self.folder / "node.log", [*self.identity, *urls, *flags], program=program))
        return self.runs[-1]


@pytest.fixture
def member(tmp_path: pathlib.Path) -> Iterator[Member]:
    made = Member(tmp_path)
    yield made
    for launched in made.runs:
        launched.kill()


def run(*words: object, cwd: pathlib.Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run([str(word) for word in words], cwd=cwd, capture_output=True, text=True, timeout=300)


def write_key(folder: pathlib.Path) -> pathlib.Path:
    key = folder / "master.key"
    key.write_text(encryption.new_key())
    key.chmod(0o600)
    return key


def check_start_and_restore_encrypt(member: Member, programs: pathlib.Path, *flags: str) -> None:
    folder = member.folder
    node = member.start(*flags, program=programs / "keyway-etcd").wait_ready()
    client = Client(member.endpoint)
    encryption.write_secrets(client)
    stored = encryption.read_all(client)
    etcdutl = folder / "etcdutl"
    etcdutl.symlink_to(programs / "keywayctl")
    saved = run(
        etcdutl,
        f"--endpoints={member.endpoint}",
        "snapshot",
        "save",
        "full.db",
        "--allow-clear-text",
        cwd=folder,
    )
    assert saved.returncode == 0, saved.stderr
    node.kill()
    done = run(
        etcdutl, "snapshot", "restore", "full.db", "--data-dir=restored", *member.identity, *flags, cwd=folder
    )
    assert done.returncode == 0, done.stderr
    assert encryption.find_secrets({"backup": (folder / "full.db").read_bytes()})
    for name in ("default.etcd", "restored"):
        assert not encryption.find_secrets(encryption.read_files(folder / name))
    member.start(*flags, "--data-dir=restored", program=programs / "keyway-etcd").wait_ready()
    assert encryption.read_all(Client(member.endpoint)) == stored

    (folder / "master.key").unlink()
    refused = run(etcdutl, "snapshot", "restore", "full.db", "--data-dir=keyless", *flags, cwd=folder)
    assert refused.returncode != 0 and "master.key" in refused.stderr
    assert not (folder / "keyless").exists()


def test_a_base_file_encrypts_a_start_and_a_restore(member: Member, tmp_path: pathlib.Path) -> None:
    write_key(tmp_path)
    (tmp_path / "base.toml").write_text('[encryption]\nkey_file = "master.key"\n')
    check_start_and_restore_encrypt(member, paths.BUILD / "bin", "--base-config=base.toml")


@pytest.mark.slow
def test_a_distribution_uses_its_engine_and_its_encryption(member: Member, tmp_path: pathlib.Path) -> None:
    if paths.SANITIZED or not (paths.BUILD / "lib/keyway/plugins/storage-rocksdb.so").exists():
        pytest.skip("needs a release build with RocksDB")
    (tmp_path / "keyway.toml").write_text(
        f'[node]\nname = "a"\ndata_dir = "{tmp_path}/shipped"\n[cluster.members]\na = "{member.peer_url}"\n'
        f'[storage]\nplugin = "storage-rocksdb"\ndir = "{tmp_path}/shipped/store"\n'
        f'[encryption]\nkey_file = "{write_key(tmp_path)}"\n'
    )
    plugins = ("storage-rocksdb", "log-segmented", "encryption", "transport-tcp", "api-etcd", "auth-password")
    (tmp_path / "dist.toml").write_text(
        '[dist]\nname = "own"\nversion = "1"\nprograms = ["keywayd", "keywayctl", "keyway-etcd"]\n'
        '[checks]\nconformance = "off"\nsmoke = false\n'
        + "".join(f'[[plugin]]\nid = "{name}"\n' for name in plugins)
    )
    built = run(paths.KEYWAYCTL, "dist", "build", "dist.toml", cwd=tmp_path)
    assert built.returncode == 0, built.stderr
    check_start_and_restore_encrypt(member, tmp_path / "dist/own-1/bin")
    assert not (tmp_path / "shipped").exists()


def test_every_destination_gets_the_log_and_full_files_are_rotated(
    member: Member, tmp_path: pathlib.Path
) -> None:
    earlier = b"x" * ((1 << 20) - 1) + b"\n"
    (tmp_path / "first.log").write_bytes(earlier)
    (tmp_path / "first-2001-01-01T00-00-00.000.log").write_text("surplus")
    settings = {"maxsize": 1, "maxbackups": 1, "compress": True}
    member.start(
        "--log-outputs=first.log,stdout,second.log",
        "--enable-log-rotation",
        f"--log-rotation-config-json={json.dumps(settings)}",
        "--enable-pprof",
    ).wait_ready()
    wait_until("both files have the line", lambda: READY in (tmp_path / "second.log").read_text())
    assert READY in (tmp_path / "first.log").read_text()
    assert "--enable-pprof" in (tmp_path / "second.log").read_text()
    wait_until(
        "one compressed file is left", lambda: [path.suffix for path in tmp_path.glob("first-*")] == [".gz"]
    )
    assert gzip.decompress(next(tmp_path.glob("first-*")).read_bytes()).startswith(earlier)


def test_memory_mlock_locks_the_store_or_warns(member: Member) -> None:
    node = member.start("--memory-mlock").wait_ready()
    Client(member.endpoint).put(b"k", b"v")

    def has_tried() -> bool:
        status = pathlib.Path(f"/proc/{node.process.pid}/status").read_text()
        return bool(re.search(r"VmLck:\s*[1-9]", status)) or "memory_lock_failed" in node.output()

    wait_until("the store is locked", has_tried)


@pytest.mark.parametrize("level", ["basic", "extensive"])
def test_metrics_selects_the_latency_histograms(member: Member, level: str) -> None:
    member.start(
        f"--metrics={level}", "--grpc-keepalive-interval=30s", "--grpc-keepalive-timeout=5s"
    ).wait_ready()
    Client(member.endpoint).put(b"k", b"v")
    with urllib.request.urlopen(f"http://{member.endpoint}/metrics", timeout=30) as reply:
        assert (b"grpc_server_handling_seconds" in reply.read()) == (level == "extensive")


def test_etcdctl_dials_until_its_timeout(member: Member, tmp_path: pathlib.Path) -> None:
    command = [link_keywayctl(tmp_path, "etcdctl"), f"--endpoints={member.endpoint}", "put", "k", "v"]
    late = run(*command, "--dial-timeout=100ms", cwd=tmp_path)
    assert late.returncode == 2 and "refused" in late.stderr
    with socket.create_server(("127.0.0.1", member.port)) as placeholder:
        client = subprocess.Popen([*command, "--dial-timeout=60s"], stdout=subprocess.PIPE, text=True)
        placeholder.settimeout(60)
        placeholder.accept()[0].close()  # The first attempt has failed.
    member.start()
    assert client.communicate(timeout=90)[0] == "OK\n"


def read_refusal(member: Member, *flags: str) -> str:
    done = run(
        KEYWAY_ETCD, *member.identity, f"--listen-peer-urls={member.peer_url}", *flags, cwd=member.folder
    )
    assert done.returncode == 1, done.stderr
    return done.stderr


def test_a_member_does_not_start_empty_when_a_base_file_is_added_changed_or_forgotten(member, tmp_path):
    for name in ("one", "two"):
        (tmp_path / f"{name}.toml").write_text(
            f'[storage]\ndir = "{name}/store"\n[log]\ndir = "{name}/log"\n'
        )
    member.start("--data-dir=plain").wait_ready().kill()
    assert "has a store in plain/member/storage" in read_refusal(
        member, "--data-dir=plain", "--base-config=one.toml"
    )

    member.start("--base-config=one.toml").wait_ready().kill()
    assert f"last started with the base file {tmp_path}/one.toml" in read_refusal(member)
    assert f"has a store in {tmp_path}/one/store" in read_refusal(member, "--base-config=two.toml")
    (tmp_path / "default.etcd/member/last-places").unlink()
    assert "this node has had data" in read_refusal(member)
    for name in ("has-data", "revision-times"):
        (tmp_path / "default.etcd/member" / name).unlink(missing_ok=True)
    member.start().wait_ready()


def test_a_restore_takes_the_member_from_the_base_file_and_refuses_an_unknown_section(member, tmp_path):
    node = member.start().wait_ready()
    Client(member.endpoint).put(b"key", b"saved")
    assert (
        run(
            paths.KEYWAYCTL, f"--endpoints={member.endpoint}", "snapshot", "save", "s.db", cwd=tmp_path
        ).returncode
        == 0
    )
    node.kill()
    base = f'[node]\nname = "n1"\ndata_dir = "own"\n[cluster.members]\nn1 = "{member.peer_url}"\n'
    restore = [paths.KEYWAYCTL, "snapshot", "restore", "s.db", "--base-config=base.toml"]

    (tmp_path / "base.toml").write_text(base + '[encrytion]\nkey_file = "master.key"\n')
    refused = run(*restore, cwd=tmp_path)
    assert refused.returncode != 0 and "unknown section [encrytion]" in refused.stderr
    assert not (tmp_path / "own").exists()

    (tmp_path / "base.toml").write_text(base)
    assert run(*restore, cwd=tmp_path).returncode == 0
    member.identity = []
    member.start("--base-config=base.toml").wait_ready()
    assert Client(member.endpoint).get(b"key").kvs[0].value == b"saved"


def test_rotation_creates_the_directory_and_a_further_destination_may_fail(member, tmp_path):
    member.start("--log-outputs=stderr,new/etcd.log", "--enable-log-rotation").wait_ready().kill()
    assert (tmp_path / "new/etcd.log").stat().st_size > 0

    member.start("--log-outputs=stderr,missing/etcd.log").wait_ready()
    assert "cannot open --log-outputs missing/etcd.log" in (tmp_path / "node.log").read_text()


def read_launcher_files(directory: pathlib.Path) -> dict[pathlib.Path, tuple[int, bytes]]:
    patterns = (
        "keyway.toml*",
        "member/initial-cluster*",
        "member/last-places*",
        "member/keyway*",
        "fixtures/*/*",
    )
    files = [path for pattern in patterns for path in directory.glob(pattern)]
    return {path: (path.stat().st_ino, path.read_bytes()) for path in files}


def test_a_failed_start_leaves_the_files_of_the_last_one(member, tmp_path):
    node = member.start("--quota-backend-bytes=8589934592").wait_ready()
    before = read_launcher_files(tmp_path / "default.etcd")
    assert "another process uses this directory" in read_refusal(member)
    assert read_launcher_files(tmp_path / "default.etcd") == before
    node.kill()

    flags = [
        *member.identity,
        f"--listen-peer-urls={member.peer_url}",
        "--base-config=base.toml",
        "--auto-tls",
    ]
    with socket.create_server(("127.0.0.1", 0)) as taken:
        flags.append(f"--listen-client-urls=https://127.0.0.1:{taken.getsockname()[1]}")
        for base, error in [
            ("[cache]\n\nbites = 1\n", "base.toml:3: cache.bites: unknown key"),
            ('[storage]\nplugin = "storage-rocksdb"\n', "store rewrite"),
            ('[cache]\nbytes = "8MiB"\n', "cannot listen"),
            (f'[encryption]\nkey_file = "{write_key(tmp_path)}"\n', "cannot listen"),
        ]:
            (tmp_path / "base.toml").write_text(base)
            assert error in run(KEYWAY_ETCD, *flags, cwd=tmp_path).stderr
            assert read_launcher_files(tmp_path / "default.etcd") == before

    member.start().wait_ready()
    assert list(tmp_path.rglob("*.undo")) == []


def test_a_second_start_cannot_undo_the_files_of_one_in_progress(member, tmp_path):
    member.start().wait_ready().kill()
    command = [
        "sh",
        "-c",
        f"cd '{tmp_path}'; touch waits; while [ -e waits ]; do sleep 0.05; done; cat master.key",
    ]
    write_key(tmp_path)
    (tmp_path / "base.toml").write_text(f"[encryption]\nkey_command = {json.dumps(command)}\n")
    first = member.start("--base-config=base.toml")
    try:
        wait_until("the first start waits for its key", (tmp_path / "waits").exists)
        assert "another process uses this directory" in read_refusal(member)
    finally:
        (tmp_path / "waits").unlink()
    first.wait_ready()


def test_print_config_checks_the_base_file_but_not_the_files_of_flags(tmp_path):
    command = [KEYWAY_ETCD, "--print-config", "--base-config=base.toml"]
    (tmp_path / "base.toml").write_text('[backup]\nto = "backups"\nretension = "30d"\n')
    done = run(*command, cwd=tmp_path)
    assert done.returncode == 2 and "base.toml:3: backup.retension: unknown key" in done.stderr

    (tmp_path / "base.toml").write_text('[compaction]\nhistory_kept = "6M"\n')
    done = run(*command, cwd=tmp_path)
    assert done.returncode == 2 and 'base.toml:2: compaction.history_kept: "6M" is ambiguous' in done.stderr

    (tmp_path / "base.toml").write_text('[[auth]]\nplugin = "auth-mtls"\nmin_version = "1.3"\n')
    done = run(*command, "--listen-client-urls=https://127.0.0.1:1", "--auto-tls", cwd=tmp_path)
    assert done.returncode == 0, done.stderr
    assert [path.name for path in tmp_path.iterdir()] == ["base.toml"]


def test_only_the_log_file_follows_the_umask(member, tmp_path):
    previous = os.umask(0o027)
    try:
        member.start("--log-outputs=stderr,etcd.log").wait_ready()
    finally:
        os.umask(previous)
    modes = [(tmp_path / name).stat().st_mode & 0o777 for name in ("etcd.log", "default.etcd/member")]
    assert modes == [0o640, 0o700]
