# SPDX-License-Identifier: Apache-2.0
"""The programs survive the process environments that etcd survives. KEYWAY_TEST_KIND=etcd runs the comparable tests on etcd."""

import errno
import fcntl
import os
import re
import signal
import socket
import subprocess
import sys
import termios
import types
import urllib.request

import pytest

from harness import backup_schedule, paths, peers, sandbox
from harness.client import rpc
from harness.cluster import DIE_WITH_PARENT, wait_until
from harness.ctl import run_keywayctl

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(bool(paths.SANITIZED), reason="the sanitizers' runtimes need an ordinary process"),
]

NEWER_CALLS = ["renameat2", "memfd_create", "membarrier", "mlock2", "copy_file_range", "statx", "rseq"]
ENVIRONMENTS = {
    "closed-streams": lambda: sandbox.run_after("exec <&- >&- 2>&-"),
    "closed-output": lambda: sandbox.run_after("exec >&-"),
    "ignored-and-blocked-signals": lambda: ["env", "--ignore-signal", "--block-signal"],
    "small-stack": lambda: sandbox.run_after("ulimit -s 64"),
    "huge-stack": lambda: sandbox.run_after(f"ulimit -s {1 << 30}"),
    "few-descriptors": lambda: sandbox.run_after("ulimit -Sn 12"),
    "high-descriptors": lambda: sandbox.run_after(
        'ulimit -Sn 2048; for ((i = 3; i < 1100; i++)); do eval "exec $i</dev/null"; done'
    ),
    "deleted-directory": lambda: sandbox.run_after('cd "$(mktemp -d)"; rmdir "$PWD"'),
    "bad-variables": lambda: ["env", "-i", "LC_ALL=xx_XX.bad", "TZ=:/no/zone", "TMPDIR=/no/directory"],
    "no-proc": lambda: sandbox.hide_directory("/proc"),
    "no-sys": lambda: sandbox.hide_directory("/sys"),
    "no-etc": sandbox.hide_etc,
    "old-kernel": lambda: sandbox.refuse_calls(errno.ENOSYS, *NEWER_CALLS, "getrandom", all_recent=True),
    "old-seccomp-profile": lambda: sandbox.refuse_calls(errno.EPERM, *NEWER_CALLS, all_recent=True),
    "plain-file-system": lambda: sandbox.refuse_calls(
        errno.EOPNOTSUPP, "fallocate", "sync_file_range", "link", "linkat"
    ),
}


@pytest.fixture
def programs(kind, need, tmp_path):
    """The server's kind, and the tools under etcd's names."""
    if kind == "etcd":
        return types.SimpleNamespace(kind=kind, ctl=need(peers.etcdctl), utl=need(peers.etcdutl))
    for name in ("etcdctl", "etcdutl"):
        (tmp_path / name).symlink_to(paths.KEYWAYCTL)
    return types.SimpleNamespace(kind="drop-in", ctl=tmp_path / "etcdctl", utl=tmp_path / "etcdutl")


@pytest.fixture
def node(make_cluster, programs):
    return make_cluster(1, start=False, of=programs.kind, tls="0").one


def make_command(programs, node, *arguments):
    return [str(programs.ctl), f"--endpoints={node.endpoint}", *arguments]


def read_value(node, key):
    return node.client.get(key).kvs[0].value


def leave_unused_space(node):
    for _ in range(12):
        revision = node.client.put(b"large", b"x" * 500_000).header.revision
    node.client.KV.Compact(rpc.CompactionRequest(revision=revision, physical=True))


@pytest.mark.parametrize("environment", ENVIRONMENTS)
def test_a_member_serves_and_is_backed_up_and_restored(programs, node, tmp_path, environment):
    node.wrapper = wrapper = ENVIRONMENTS[environment]()
    backup = tmp_path / "backup.db"
    node.start()
    for arguments in (["put", "order", "paid"], ["defrag"], ["snapshot", "save", backup]):
        run_keywayctl(f"--endpoints={node.endpoint}", *arguments, program=programs.ctl, wrapper=wrapper)
    assert node.stop() in (0, -signal.SIGTERM), node.log()
    node.close_client()
    run_keywayctl("defrag", "--data-dir", node.data_dir, program=programs.utl, wrapper=wrapper)
    assert read_value(node.start(), b"order") == b"paid"
    node.stop()
    node.close_client()

    node.data_dir.rename(node.directory / "old")
    cluster = [f"--name={node.name}", f"--initial-cluster={node.name}={node.peer_url}"]
    cluster += [f"--initial-advertise-peer-urls={node.peer_url}", f"--data-dir={node.data_dir}"]
    run_keywayctl("snapshot", "restore", backup, *cluster, program=programs.utl, wrapper=wrapper)
    assert read_value(node.start(), b"order") == b"paid"


def test_a_backup_is_saved_and_read_on_a_file_system_without_locks(programs, node, tmp_path):
    if programs.kind == "etcd":
        pytest.skip("etcdutl needs locks")
    wrapper = sandbox.refuse_calls(errno.ENOLCK, "flock")
    node.start()
    run_keywayctl(f"--endpoints={node.endpoint}", "snapshot", "save", tmp_path / "backup", wrapper=wrapper)
    run_keywayctl("snapshot", "status", tmp_path / "backup", wrapper=wrapper)


def test_a_defragmentation_shrinks_the_store_without_holes(programs, node):
    node.wrapper = sandbox.refuse_calls(errno.EOPNOTSUPP, "fallocate")
    leave_unused_space(node.start())

    def has_shrunk():
        run_keywayctl(f"--endpoints={node.endpoint}", "defrag", program=programs.ctl)
        return node.client.Maintenance.Status(rpc.StatusRequest()).dbSize < 1_000_000

    wait_until("the store has shrunk", has_shrunk)
    node.client.put(b"after", b"defrag")
    node.kill()
    node.close_client()
    assert read_value(node.start(), b"large") == b"x" * 500_000
    assert read_value(node, b"after") == b"defrag"


@pytest.mark.parametrize(
    "promises",
    ["KvStoreFullDisk.*", pytest.param("KvStore*", marks=pytest.mark.release)],
    ids=["full-disk", "all"],
)
def test_lmdb_keeps_its_promises_without_fallocate(promises):
    """The whole suite also cuts the power and injects I/O errors during a defragmentation."""
    plugin = paths.BUILD / "lib/keyway/plugins/storage-lmdb.so"
    wrapper = sandbox.refuse_calls(errno.EOPNOTSUPP, "fallocate")

    assert "passed  " in run_keywayctl("plugin", "test", plugin, f"--only={promises}", wrapper=wrapper).stdout


def test_unused_signals_end_neither_a_member_nor_a_client(programs, node):
    node.start().client.put(b"key", b"first")
    command = make_command(programs, node, "watch", "key", "--rev=1")
    with subprocess.Popen([*DIE_WITH_PARENT, *command], stdout=subprocess.PIPE) as watch:
        try:
            assert watch.stdout.readline() == b"PUT\n"
            for name in [
                "USR1",
                "USR2",
                "ALRM",
                "PIPE",
                "XCPU",
                "XFSZ",
                "VTALRM",
                "PROF",
                "IO",
                "PWR",
                "RTMAX",
            ]:
                for process in (node.process, watch):
                    process.send_signal(getattr(signal, f"SIG{name}"))
            node.client.put(b"key", b"second")
            assert b"second\n" in iter(watch.stdout.readline, b"")
        finally:
            watch.kill()
    assert node.stop() in (0, -signal.SIGTERM), node.log()


@pytest.mark.parametrize("command", [["lock", "name"], ["watch", "key", "--rev=1"]], ids=["lock", "watch"])
def test_a_command_gets_the_state_that_etcdctl_gives_it(programs, node, command):
    node.start().client.put(b"key", b"value")
    wrapper = sandbox.run_after("ulimit -Sn 200; ulimit -Ss 1000; exec 7</dev/null")
    wrapper += [
        "env",
        "--default-signal",
        "--ignore-signal=HUP,QUIT,TERM,PIPE,CHLD",
        "--block-signal=TERM,USR1",
    ]

    def run(*child):
        """The command fails in the end, which also ends a watch."""
        words = make_command(programs, node, *command, "--", *child)
        done = run_keywayctl(*words[1:], program=words[0], wrapper=wrapper, input="web2\n", code=None)
        assert done.returncode != 0
        return done.stdout

    assert run("sh", "-c", "readlink /proc/self/fd/0; ulimit -Sn; ulimit -Ss; false").endswith(
        "/dev/null\n200\n1000\n"
    )
    assert run("ls", "/proc/self/fd", "/no/file").endswith(":\n0\n1\n2\n3\n7\n")  # ls opens 3.
    status = run("cat", "/proc/self/status", "/no/file")
    masks = {name: int(mask, 16) for name, mask in re.findall(r"Sig(Blk|Ign):\t(\w+)", status)}
    internal = 0b11 << 31  # The C library reserves signals 32 and 33.
    assert masks["Blk"] == 1 << (signal.SIGUSR1 - 1)
    assert masks["Ign"] & ~internal == 1 << (signal.SIGHUP - 1)


def count_unread_bytes(pipe):
    return int.from_bytes(fcntl.ioctl(pipe, termios.FIONREAD, bytes(4)), sys.byteorder)


def test_non_blocking_streams_lose_no_data(programs, node):
    node.start()
    value = b"v" * 300_000
    reader, writer = os.pipe()
    os.set_blocking(reader, False)
    with subprocess.Popen(
        [*DIE_WITH_PARENT, *make_command(programs, node, "put", "key")], stdin=reader
    ) as put:
        with open(writer, "wb") as pipe:
            for part in (value[:10], value[10:20], value[20:]):
                wait_until("the client has read its input", lambda: count_unread_bytes(reader) == 0)
                assert put.poll() is None
                pipe.write(part)
                pipe.flush()
        assert put.wait() == 0
    os.close(reader)

    reader, writer = os.pipe()
    os.set_blocking(writer, False)
    command = make_command(programs, node, "get", "key", "--print-value-only")
    with subprocess.Popen([*DIE_WITH_PARENT, *command], stdout=writer) as get, open(reader, "rb") as pipe:
        os.close(writer)
        wait_until("the pipe is nearly full", lambda: count_unread_bytes(reader) > 60_000)
        assert pipe.read() == value + b"\n"
        assert get.wait() == 0


@pytest.mark.parametrize("name", ["SIGTERM", "SIGINT", "SIGHUP", "SIGQUIT", "SIGABRT"])
@pytest.mark.parametrize("command", ["watch key", "snapshot save backup.db"])
def test_a_signal_ends_a_client_that_is_process_one(programs, tmp_path, command, name):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        words = [programs.ctl, f"--endpoints=127.0.0.1:{silent.getsockname()[1]}", "--dial-timeout=5m"]
        wrapper = [*DIE_WITH_PARENT, *sandbox.make_process_one(), "env", "--default-signal"]
        with subprocess.Popen([*wrapper, *words, *command.split()], cwd=tmp_path) as client:
            try:
                silent.settimeout(60)
                with silent.accept()[0]:
                    os.kill(sandbox.find_process_one(client.pid), getattr(signal, name))
                    assert client.wait(20) != 0
            finally:
                client.kill()


@pytest.mark.parametrize("name", ["SIGTERM", "SIGQUIT", "SIGABRT", "SIGSEGV"])
def test_a_signal_ends_a_member_that_is_process_one(node, name):
    node.wrapper = [*sandbox.make_process_one(), "prlimit", "--core=0"]
    os.kill(sandbox.find_process_one(node.start().process.pid), getattr(signal, name))

    assert node.wait_exit() != 0 or name == "SIGTERM"


def test_process_one_leaves_no_zombies_of_its_key_command(make_cluster):
    cluster = make_cluster(1, start=False, of="keyway", tls="0", encryption="1")
    node = cluster.one
    node.encryption = [f'key_command = ["sh", "-c", "true & exec cat {cluster.master_key_file}"]']
    node.wrapper = [*sandbox.make_process_one(), "env", "--ignore-signal=CHLD"]
    member = sandbox.find_process_one(node.start().process.pid)

    wait_until("the member has no children", lambda: not sandbox.list_children(member))


def refuse_threads(switch):
    return ["env", paths.format_preload("no_threads"), f"KEYWAY_NO_THREADS_FILE={switch}"]


@pytest.mark.parametrize(("storage", "transport"), [("lmdb", "tcp"), ("rocksdb", "grpc")])
def test_members_keep_serving_at_their_limit_of_threads(make_cluster, tmp_path, storage, transport):
    cluster = make_cluster(2, start=False, of="keyway", tls="0", storage=storage, transport=transport)
    switch = tmp_path / "no-threads"
    for member in cluster:
        member.wrapper = refuse_threads(switch)
    node = next(iter(cluster.start()))
    switch.touch()

    leave_unused_space(node)
    body = f'{{"key": "anNvbg==", "value": "{"AAAA" * 300_000}"}}'
    urllib.request.urlopen(f"{node.client_url}/v3/kv/put", body.encode(), timeout=60).close()
    for arguments in (
        ["snapshot", "save", tmp_path / "backup"],
        ["defrag", "--cluster"],
        ["endpoint", "hashkv"],
    ):
        run_keywayctl(f"--endpoints={node.endpoint}", *arguments)

    assert read_value(node, b"json") == bytes(900_000)
    assert [member.stop() for member in cluster] == [0, 0]


def test_scheduled_backups_report_the_limit_of_threads_and_resume(make_cluster, tmp_path):
    node = make_cluster(1, start=False, of="keyway", tls="0").one
    switch, folder = tmp_path / "no-threads", tmp_path / "backups"
    config = node.config() + "\n".join(backup_schedule.section(folder)) + "\n"
    node.config = lambda: config
    node.wrapper = refuse_threads(switch)
    node.start()
    switch.touch()

    def writes_until(condition):
        return lambda: node.client.put(b"key", b"value") and condition()

    wait_until("the cause is logged", writes_until(lambda: "cannot start a thread" in node.log()))
    earlier = set(backup_schedule.list_backups(folder))
    switch.unlink()
    wait_until(
        "a new backup exists", writes_until(lambda: set(backup_schedule.list_backups(folder)) - earlier)
    )


def test_the_log_is_rotated_at_the_limit_of_threads(make_cluster, tmp_path):
    switch, log = tmp_path / "no-threads", tmp_path / "etcd.log"
    flags = [f"--log-outputs={log}", "--log-level=info", "--enable-log-rotation"]
    flags += ['--log-rotation-config-json={"maxsize": 1, "maxbackups": 1}']
    node = make_cluster(1, start=False, of="drop-in", tls="0", etcd_flags=flags).one
    node.wrapper = refuse_threads(switch)
    node.start()
    wait_until("the first tidying has ended", lambda: not sandbox.list_children(node.process.pid))
    switch.touch()
    with log.open("ab") as file:
        file.write(b"x" * (1 << 20) + b"\n")

    assert node.stop() == 0, node.log()
    assert list(tmp_path.glob("etcd-*.log"))
