# SPDX-License-Identifier: Apache-2.0
"""keywayctl against a running node; its JSON has the shapes of etcdctl's."""

import contextlib
import functools
import json
import os
import pty
import re
import signal
import socket
import subprocess
import tarfile
import termios
import threading
import tomllib
from concurrent import futures

import pytest

from harness import paths, peers
from harness.client import grpc, kv, rpc
from harness.cluster import DIE_WITH_PARENT, wait_settled, wait_until
from harness.ctl import TIMEOUT_S, run_keywayctl
from harness.doctor import wait_for_doctor
from harness.migration import FailingProxy


@pytest.fixture
def node(make_cluster):
    return make_cluster(1).one


def run(tool, node, *arguments, stdin=None, code=0):
    words = [f"--endpoints={node.endpoint}", *arguments]
    done = run_keywayctl(*words, code=code, program=tool, input=stdin or "", timeout=TIMEOUT_S)
    return done.stdout if code == 0 else done.stderr


def ctl(node, *arguments, **options):
    return run(paths.KEYWAYCTL, node, *arguments, **options)


def shape(value):
    """The names and kinds in a JSON document, without its values."""
    if isinstance(value, dict):
        return {key: shape(item) for key, item in value.items()}
    if isinstance(value, list):
        return [shape(value[0])] if value else []
    return type(value).__name__


# It took 57 libraries, most of them gRPC's, and twice the time.
def test_a_command_does_not_wait_for_the_library_of_grpc():
    done = subprocess.run(["ldd", paths.KEYWAYCTL], capture_output=True, text=True, check=True, timeout=TIMEOUT_S)
    assert "libnghttp2" in done.stdout and "grpc" not in done.stdout


def test_a_demo_loses_no_write(stopwatch):
    command = [paths.KEYWAYCTL, "demo", "--duration=3s"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S)
    assert done.returncode == 0 and "kill -9" in done.stdout, done.stdout + done.stderr
    told = re.search(r"(\d+) writes were acknowledged, (\d+) are stored", done.stdout)
    assert told and 0 < int(told[1]) <= int(told[2]), done.stdout
    stopwatch.check(told[1] == told[2], done.stdout)  # A write that has timed out may be stored too.


@pytest.mark.parametrize("command", ["completion bash", "completion zsh", "completion fish"])
def test_completion_knows_the_commands(command):
    run = functools.partial(subprocess.run, capture_output=True, text=True, timeout=TIMEOUT_S, check=True)
    script = run([paths.KEYWAYCTL, *command.split()]).stdout
    assert "keywayctl __complete" in script
    if command.endswith("bash"):
        ask = script + '\nCOMP_WORDS=(keywayctl sn) COMP_CWORD=1; _keywayctl; echo "${COMPREPLY[@]}"'
        path = f"{paths.KEYWAYCTL.parent}:{os.environ['PATH']}"
        assert "snapshot" in run(["bash", "-c", ask], env={"PATH": path}).stdout


def test_keys_are_written_read_and_deleted(node):
    assert ctl(node, "put", "k/a", "1") == "OK\n"
    assert ctl(node, "put", "k/b", "2") == "OK\n"
    assert ctl(node, "get", "k/a") == "k/a\n1\n"
    assert ctl(node, "get", "--prefix", "k/") == "k/a\n1\nk/b\n2\n"
    assert ctl(node, "get", "--prefix", "k/", "--limit", "1") == "k/a\n1\n"
    assert ctl(node, "get", "k/a", "--print-value-only") == "1\n"
    assert ctl(node, "del", "--prefix", "k/") == "2\n"
    assert ctl(node, "get", "k/a", "--rev", "2") == "k/a\n1\n"


def test_transaction_is_read_from_standard_input(node):
    ctl(node, "put", "k", "1")
    text = 'value("k") = "1"\n\nput k 2\n\nput k 3\n\n'
    assert ctl(node, "txn", stdin=text).startswith("SUCCESS")
    assert ctl(node, "txn", stdin=text).startswith("FAILURE")
    assert ctl(node, "get", "k", "--print-value-only") == "3\n"


def test_leases_are_granted_kept_and_revoked(node):
    lease = ctl(node, "lease", "grant", "100").split()[1]
    ctl(node, "put", "k", "1", f"--lease={lease}")
    assert "100" in ctl(node, "lease", "timetolive", lease)
    assert lease in ctl(node, "lease", "list")
    ctl(node, "lease", "revoke", lease)
    assert ctl(node, "get", "k") == ""


def test_watch_prints_events_as_they_come(node):
    ctl(node, "put", "k", "1")
    command = [paths.KEYWAYCTL, f"--endpoints={node.endpoint}", "watch", "k", "--rev", "2"]
    with subprocess.Popen(
        DIE_WITH_PARENT + list(map(str, command)), stdout=subprocess.PIPE, text=True
    ) as process:
        timer = threading.Timer(TIMEOUT_S, process.kill)
        timer.start()
        lines = [process.stdout.readline() for _ in range(3)]
        ctl(node, "del", "k")
        lines += [process.stdout.readline() for _ in range(2)]
        process.kill()
        timer.cancel()
    assert lines == ["PUT\n", "k\n", "1\n", "DELETE\n", "k\n"]


def test_watches_are_added_and_asked_for_progress_by_lines(node):
    command = [paths.KEYWAYCTL, f"--endpoints={node.endpoint}", "watch", "-i"]
    with subprocess.Popen(
        DIE_WITH_PARENT + list(map(str, command)),
        stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True, bufsize=1,
    ) as process:  # fmt: skip
        timer = threading.Timer(TIMEOUT_S, process.kill)
        timer.start()
        process.stdin.write("watch a --rev=2\nwatch --prefix b --rev=2 -- echo changed\n")
        ctl(node, "put", "a", "1")
        lines = [process.stdout.readline() for _ in range(3)]
        ctl(node, "put", "b/1", "2")
        lines += [process.stdout.readline() for _ in range(4)]
        process.stdin.write("progress\n")
        lines.append(process.stdout.readline())
        process.stdin.close()
        assert process.wait() == 3
        timer.cancel()
    assert "".join(lines) == "PUT\na\n1\nPUT\nb/1\n2\nchanged\nprogress notify: 3\n"


class Etcd:
    """A server that answers calls of `methods`: {"KV/Txn": (its request's class, a function)}."""

    def __init__(self, methods):
        self._server = grpc.server(futures.ThreadPoolExecutor(4))
        for path, (request, function) in methods.items():
            service, method = path.split("/")
            kind = (
                grpc.stream_stream_rpc_method_handler
                if service == "Watch"
                else grpc.unary_unary_rpc_method_handler
            )
            handler = kind(function, request.FromString, lambda response: response.SerializeToString())
            self._server.add_generic_rpc_handlers(
                [grpc.method_handlers_generic_handler(f"etcdserverpb.{service}", {method: handler})]
            )
        self.endpoint = f"127.0.0.1:{self._server.add_insecure_port('127.0.0.1:0')}"

    def __enter__(self):
        self._server.start()
        return self

    def __exit__(self, *_):
        self._server.stop(0)


# The header of a response with history names the store's revision, and the watch went on behind that one.
def test_watch_skips_no_history_after_a_lost_connection():
    history = [kv.Event(kv=kv.KeyValue(key=b"k", value=b"%d" % i, mod_revision=i)) for i in range(2, 8)]

    def watch(requests, context):
        create = next(requests).create_request
        header = rpc.ResponseHeader(revision=7)
        yield rpc.WatchResponse(header=header, watch_id=create.watch_id, created=True)
        events = [event for event in history if event.kv.mod_revision >= create.start_revision]
        yield rpc.WatchResponse(header=header, watch_id=create.watch_id, events=events[:2])
        context.abort(grpc.StatusCode.UNAVAILABLE, "the connection ends")

    with Etcd({"Watch/Watch": (rpc.WatchRequest, watch)}) as server:
        command = [paths.KEYWAYCTL, f"--endpoints={server.endpoint}", "watch", "k", "--rev=2"]
        with subprocess.Popen(
            DIE_WITH_PARENT + list(map(str, command)), stdout=subprocess.PIPE, text=True
        ) as process:
            timer = threading.Timer(TIMEOUT_S, process.kill)
            timer.start()
            lines = [process.stdout.readline() for _ in range(3 * len(history))]
            process.kill()
            timer.cancel()
    assert lines[2::3] == ["2\n", "3\n", "4\n", "5\n", "6\n", "7\n"]


def test_datascale_cleans_up_after_itself(node):
    said = ctl(node, "check", "datascale", "--auto-compact")
    assert "PASS: Approximate system memory used" in said
    assert ctl(node, "get", "", "--prefix", "--count-only") == "0\n"


def test_plugins_are_told_in_tables(node):
    listed = ctl(node, "plugin", "list")
    for name in ("api-etcd", "log-segmented", "metrics-prometheus", "storage-lmdb",
                 "storage-rocksdb", "transport-tcp"):
        assert name in listed
    library = paths.BUILD / "lib" / "keyway" / "plugins" / "storage-lmdb.so"
    assert "keyway.kv-store/1" in ctl(node, "plugin", "inspect", str(library))


def test_plugins_of_a_running_node_are_told_with_their_options(node):
    listed = ctl(node, "plugin", "list", "--running")
    for section in ("storage", "log", "transport", "metrics", "api"):
        assert re.search(rf"\b{section}\b", listed), listed
    shown = ctl(node, "plugin", "inspect", "--running", "storage")
    assert "keyway.kv-store/1" in shown and str(node.data_dir) in shown and "default" in shown
    document = json.loads(ctl(node, "-w", "json", "plugin", "list", "--running"))
    assert document["check"] == "full"
    api = next(each for each in document["plugins"] if each["section"].startswith("api"))
    assert api["abi"] == "1.8" and "keyway.kernel/1" in api["needs"]
    listen = next(each for each in api["options"] if each["key"] == "listen")
    assert listen["value"] == [f"http://{node.endpoint}"] and listen["line"] > 0
    error = ctl(node, "plugin", "inspect", "--running", "nonsense", code=1)
    assert 'runs no plugin "nonsense"' in error and "storage-" in error


@pytest.mark.parametrize(
    "arguments",
    [
        ["get", "k"],
        ["get", "none"],
        ["put", "k", "2", "--prev-kv"],
        ["del", "other", "--prev-kv"],
        ["member", "list"],
        ["endpoint", "status"],
        ["lease", "grant", "50"],
    ],
    ids=" ".join,
)
def test_json_has_the_shape_of_etcdctl(node, need, arguments):
    etcdctl = need(peers.etcdctl)
    for key in ("k", "other"):
        ctl(node, "put", key, "1")
    ours = json.loads(ctl(node, *arguments, "-w", "json"))
    ctl(node, "put", "other", "1")
    theirs = json.loads(run(etcdctl, node, *arguments, "-w", "json"))
    assert shape(ours) == shape(theirs)


# The forms that etcdctl has for members and endpoints; numbers that change between two questions are left out.
@pytest.mark.parametrize("form", ["simple", "table", "fields", "json"])
@pytest.mark.parametrize(
    "command", ["member list", "endpoint status", "endpoint hashkv", "endpoint health", "get k"]
)
def test_forms_are_those_of_etcdctl(node, need, form, command):
    if (command, form) == ("get k", "table"):
        pytest.skip("there is none")
    etcdctl = need(peers.etcdctl)
    ctl(node, "put", "k", 'a "quoted"\tvalue <ä>')
    node.client.hash_kv(0)  # It has the store written, whose size does not change between the two then.
    ours, theirs = (
        re.sub(r"[\d.]+m?µ?s\b", "TIME", run(tool, node, "--write-out", form, *command.split()))
        for tool in (paths.KEYWAYCTL, etcdctl)
    )
    if "│" in ours:  # A time may have more digits, and its column is wider then.
        ours, theirs = (re.sub(r"─+| +", " ", text) for text in (ours, theirs))
    assert ours == theirs


def test_errors_have_codes_and_words(node):
    assert "etcdserver: key is not provided" in ctl(node, "put", "", "x", code=1)
    assert "lease not found" in ctl(node, "lease", "revoke", "1234", code=1)
    ctl(node, "get", code=128)
    ctl(node, "-w", "odd", "get", "k", code=4)
    decimal = "9372538179322589801"
    assert "in hexadecimal it is 8211f1d0f64f3269" in ctl(node, "member", "promote", decimal, code=128)
    # Up to 16 decimal digits are also a hexadecimal ID, so the server gives the error.
    assert "etcdserver: member not found" in ctl(node, "member", "promote", decimal[:16], code=1)
    node.kill()
    assert node.endpoint in ctl(node, "--dial-timeout=1s", "get", "k", code=2)


# What it took to talk to a cluster with users was etcdctl.
def test_user_is_known_by_flag_or_environment(node, monkeypatch):
    ctl(node, "user", "add", "root:of-root")
    ctl(node, "auth", "enable")
    assert "user name is empty" in ctl(node, "get", "k", code=1)
    assert "authentication failed" in ctl(node, "--user=root:wrong", "get", "k", code=2)
    ctl(node, "--user=root:of-root", "put", "k", "1")
    ctl(node, "--user=root", "--password=of-root", "put", "k", "2")
    monkeypatch.setenv("ETCDCTL_USER", "root:of-root")
    assert ctl(node, "get", "k") == "k\n2\n"


# An empty KEYWAYCTL_ENDPOINTS hid a good ETCDCTL_ENDPOINTS, and an empty number was an error.
def test_empty_variables_count_as_none(node, monkeypatch):
    ctl(node, "put", "k", "1")
    for name in ("KEYWAYCTL_ENDPOINTS", "ETCDCTL_COMMAND_TIMEOUT", "ETCDCTL_HEX", "ETCDCTL_WATCH_KEY"):
        monkeypatch.setenv(name, "")
    monkeypatch.setenv("ETCDCTL_ENDPOINTS", node.endpoint)
    done = subprocess.run([paths.KEYWAYCTL, "get", "k"], capture_output=True, text=True, timeout=TIMEOUT_S)
    assert done.stdout == "k\n1\n", done.stderr
    assert "bad number of arguments\n" in ctl(node, "watch", code=128)


def test_a_lease_is_kept_alive_though_the_member_that_was_asked_hangs(make_cluster):
    cluster = make_cluster(3, tls="0")
    hung, other = cluster.followers()
    other.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=0x77, TTL=15))
    command = [paths.KEYWAYCTL, f"--endpoints={hung.endpoint},{other.endpoint}", "lease", "keep-alive", "77"]
    with subprocess.Popen([*DIE_WITH_PARENT, *command], stdout=subprocess.PIPE) as keeper:
        assert b"keepalived" in keeper.stdout.readline()
        hung.pause()
        for _ in range(3):
            assert b"keepalived" in keeper.stdout.readline()
        keeper.kill()
    hung.resume()


# `snapshot save -` began with "Password: ".
def test_prompt_for_a_password_is_no_part_of_the_output(node):
    ctl(node, "user", "add", "root:of-root")
    ctl(node, "auth", "enable")
    ctl(node, "--user=root:of-root", "put", "k", "1")
    master, terminal = pty.openpty()
    with subprocess.Popen(
        [paths.KEYWAYCTL, f"--endpoints={node.endpoint}", "--user=root", "get", "k"],
        stdin=terminal, stdout=subprocess.PIPE, stderr=subprocess.PIPE, start_new_session=True,
    ) as process:  # fmt: skip
        timer = threading.Timer(TIMEOUT_S, process.kill)
        timer.start()
        asked = process.stderr.read(len("Password: "))
        os.write(master, b"of-root\n")
        said = process.stdout.read()
        timer.cancel()
    os.close(terminal)
    os.close(master)
    assert (asked, said) == (b"Password: ", b"k\n1\n")


# The shell went on without an echo.
def test_an_interrupted_prompt_leaves_the_terminal_as_it_was(node):
    ctl(node, "user", "add", "root:of-root")
    ctl(node, "auth", "enable")
    master, terminal = pty.openpty()
    before = termios.tcgetattr(terminal)
    command = [paths.KEYWAYCTL, f"--endpoints={node.endpoint}", "--user=root", "get", "k"]
    with subprocess.Popen(command, stdin=terminal, stderr=subprocess.PIPE, start_new_session=True) as process:
        assert process.stderr.read(len("Password: ")) == b"Password: "
        assert termios.tcgetattr(terminal) != before
        process.send_signal(signal.SIGINT)
        try:
            assert process.wait(TIMEOUT_S) == -signal.SIGINT
        finally:
            process.kill()
    assert termios.tcgetattr(terminal) == before
    os.close(terminal)
    os.close(master)


# It asked before it knew whether anybody wanted it: then the server was away, or had no users.
def test_no_password_is_asked_for_that_nobody_wants(node):
    master, terminal = pty.openpty()

    def say(*arguments):
        command = [paths.KEYWAYCTL, f"--endpoints={node.endpoint}", "--user=root", *arguments]
        done = subprocess.run(command, stdin=terminal, capture_output=True, start_new_session=True, timeout=TIMEOUT_S)
        return done.returncode, (done.stdout + done.stderr).decode()

    assert say("version")[0] == 0
    assert say("put", "k", "1") == (0, "OK\n")
    node.stop()
    code, said = say("get", "k")
    assert code == 2 and "cannot connect" in said and "Password" not in said
    os.close(terminal)
    os.close(master)


def test_a_missing_certificate_is_not_blamed_on_the_server(make_cluster):
    node = make_cluster(1, tls="1").one
    said = ctl(node, "--insecure-skip-tls-verify", "get", "k", code=2)
    assert "the server requires a client certificate (--cert and --key)" in said


def test_a_silent_address_does_not_hide_the_next_one(make_cluster, tmp_path):
    node = make_cluster(1, tls="0").one
    (tmp_path / "hosts").write_text("::1 two.example\n127.0.0.1 two.example\n")
    script = f'mount --bind {tmp_path}/hosts /etc/hosts && exec "$@"'
    inside = ["unshare", "--map-root-user", "--mount", "sh", "-c", script, "sh"]
    if not socket.has_dualstack_ipv6() or subprocess.run([*inside, "true"], capture_output=True).returncode != 0:
        pytest.skip("needs IPv6 and a mount")
    command = [*inside, paths.KEYWAYCTL, f"--endpoints=two.example:{node.client_port}", "get", "k"]
    with contextlib.ExitStack() as stack:
        address = ("::1", node.client_port)
        silent = stack.enter_context(socket.create_server(address, family=socket.AF_INET6, backlog=0))
        for _ in range(4):  # Its queue is full: it answers nobody else.
            waiting = stack.enter_context(socket.socket(socket.AF_INET6))
            waiting.setblocking(False)
            waiting.connect_ex(silent.getsockname())
        done = subprocess.run(command, capture_output=True, timeout=TIMEOUT_S)
    assert (done.returncode, done.stderr) == (0, b"")


# "use http:// and no certificates" has the word that it looked for.
def test_a_late_greeting_is_not_taken_for_tls():
    with socket.create_server(("127.0.0.1", 0)) as listener:

        def serve():
            first, _ = listener.accept()  # Hears nothing.
            second, _ = listener.accept()
            second.recv(1000)
            second.sendall(b"\0\0\0\4\0\0\0\0\0")  # HTTP/2's SETTINGS.
            second.close()
            first.close()

        thread = threading.Thread(target=serve)
        thread.start()
        endpoint = f"127.0.0.1:{listener.getsockname()[1]}"
        command = [paths.KEYWAYCTL, f"--endpoints={endpoint}", "--dial-timeout=500ms", "get", "k"]
        said = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S).stderr
        thread.join()
    assert said.endswith("cannot connect: no answer in time\n")


# --insecure-skip-tls-verify is said of the source, and held for the destination, too.
def test_mirror_verifies_its_destination(make_cluster):
    cluster = make_cluster(1, tls="1")
    node, (roots, *own) = cluster.one, cluster.client_files.ctl_arguments()
    ctl(node, roots, *own, "put", "k", "1")
    there = [f"https://{node.endpoint}", *(each.replace("--", "--dest-", 1) for each in own)]
    said = ctl(node, *own, "--insecure-skip-tls-verify", "--dial-timeout=60s", "make-mirror", *there, code=2)
    assert "the certificate of the server is not accepted" in said


# The first copy counted keys only, and three of these are more than a request may have.
def test_mirror_copies_large_values(node):
    for i in range(3):
        node.client.put(b"from/%d" % i, b"v" * 700_000)
    command = [paths.KEYWAYCTL, f"--endpoints={node.endpoint}", "make-mirror", node.endpoint,
               "--prefix=from/", "--dest-prefix=to/"]  # fmt: skip
    with subprocess.Popen(DIE_WITH_PARENT + list(map(str, command))) as process:
        try:
            copied = ["get", "--prefix", "to/", "--keys-only"]
            wait_until("all are copied", lambda: ctl(node, *copied).split() == ["to/0", "to/1", "to/2"])
        finally:
            process.kill()


# `endpoint health` said healthy when each write was refused.
def test_member_with_an_alarm_is_not_healthy(node):
    member = json.loads(ctl(node, "-w", "json", "member", "list"))["members"][0]["ID"]
    request = rpc.AlarmRequest(action=rpc.AlarmRequest.ACTIVATE, memberID=member, alarm=rpc.NOSPACE)
    node.client.Maintenance.Alarm(request)

    assert "unhealthy: failed to commit proposal: Active Alarm(s): NOSPACE" in ctl(
        node, "endpoint", "health", code=1
    )
    assert f"memberID:{member:x} alarm:NOSPACE" in ctl(node, "-w", "table", "endpoint", "status")
    wait_for_doctor(node, "alarm disarm")
    assert run_failing(node, "doctor")
    ctl(node, "alarm", "disarm")
    ctl(node, "endpoint", "health")


def run_failing(node, *arguments):
    """What a command prints that ends with 1."""
    command = [paths.KEYWAYCTL, f"--endpoints={node.endpoint}", *arguments]
    done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S)
    assert done.returncode == 1, done.stdout + done.stderr
    return done.stdout


def test_lock_is_held_while_its_command_runs(node):
    said = ctl(node, "lock", "l", "--", "sh", "-c", "echo $ETCD_LOCK_KEY")
    assert re.fullmatch(r"l/[0-9a-f]+\n", said)
    assert "exit status 3" in ctl(node, "lock", "l", "--", "sh", "-c", "exit 3", code=3)
    assert ctl(node, "get", "--prefix", "l/") == ""


# Some containers refuse pidfd_open, and `lock` waited for what it had not got.
def test_lock_ends_with_its_command_without_a_pidfd(node):
    refuse = ["strace", "-f", "-o", "/dev/null", "-e", "inject=pidfd_open:error=EPERM"]
    refuse += ["-E", "ASAN_OPTIONS=detect_leaks=0"]  # That would have to trace it, too.
    tool = [*refuse, *DIE_WITH_PARENT, paths.KEYWAYCTL, f"--endpoints={node.endpoint}"]
    command = [*tool, "lock", "l", "--", "sh", "-c", "exit 3"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S)
    assert (done.returncode, done.stderr) == (3, "Error: exit status 3\n")


def test_member_add_prints_a_configuration_that_is_valid(node, tmp_path):
    said = ctl(node, "member", "add", "d", "--learner", "--peer-urls=http://127.0.0.1:1")
    assert 'ETCD_INITIAL_CLUSTER_STATE="existing"' in said
    file = tmp_path / "d.toml"
    file.write_text(said[said.index("# keyway.toml") :])
    document = tomllib.loads(file.read_text())
    members = document["cluster"]["members"]
    assert members["d"] == ["http://127.0.0.1:1"] and len(members) == 2
    command = [paths.KEYWAYD, "--config", file, "--check-config"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S)
    assert done.returncode == 0, done.stdout + done.stderr


# It ended the service of a node as the package starts it: no majority without one that could not reach it.
def test_member_add_refuses_one_that_could_never_reach_the_others(node):
    said = ctl(node, "member", "add", "d", "--peer-urls=http://10.0.0.4:2380", code=1)
    own_id = ctl(node, "member", "list").split(",")[0]
    assert f"at {node.peer_url}, which is a local address. First run `keywayctl member update {own_id} --peer-urls=" in said
    assert len(ctl(node, "member", "list").splitlines()) == 1


class WritingProxy(FailingProxy):
    """Writes 50 times during a watch, and ends the stream after those events."""

    def service(self, details):
        def watch(requests, _):
            responses = self.client.Watch.Watch(requests)
            yield next(responses)
            for _ in range(50):
                self.client.put(b"/busy/x/a", b"1")
                yield next(responses)
            responses.cancel()

        if not details.method.endswith("/Watch"):
            return super().service(details)
        return grpc.stream_stream_rpc_method_handler(watch, rpc.WatchRequest.FromString, rpc.WatchResponse.SerializeToString)


def test_usage_adds_up_prefixes(node):
    for key in ("/registry/pods/a", "/registry/pods/b", "/registry/nodes/a", "/registry/nodes/a", "other"):
        ctl(node, "put", key, "12345")
    for lease in (71, 72):
        node.client.Lease.LeaseGrant(rpc.LeaseGrantRequest(ID=lease, TTL=3600))
    for key, lease in ((b"/leases/x/a", 71), (b"/leases/x/b", 71), (b"/leases/x/c", 72)):
        node.client.KV.Put(rpc.PutRequest(key=key, value=b"1", lease=lease))
    proxy = WritingProxy(node)
    document = json.loads(ctl(proxy, "-w", "json", "usage", "--by-prefix", "--sample=100s"))
    proxy.server.stop(None)
    told = {each.pop("prefix"): each for each in document}
    busy = told.pop("/busy/x/")
    assert {name: (each["keys"], each["versions"], each["leases"]) for name, each in told.items()} == {
        "/registry/pods/": (2, 2, 0), "/registry/nodes/": (1, 2, 0), "/leases/x/": (3, 3, 2), "": (1, 1, 0),
    }  # fmt: skip
    assert told["/registry/pods/"]["bytes"] == 2 * (len("/registry/pods/a") + 5)
    assert busy["writes_per_second"] == 0.5 and {each["writes_per_second"] for each in told.values()} == {0}
    # A full quota was all that was said of earlier versions.
    said = ctl(node, "usage", "--sample=100ms")
    assert "earlier versions, other keys" in said and "`keywayctl compaction REVISION` discards earlier versions" in said


# The clock was compared after the frozen one had been waited for, so the others were "behind".
@pytest.mark.parametrize(
    "asked, said", [("leader", "etcdserver: request timed out"), ("follower", "the request timed out on the server: ")]
)
def test_an_error_for_want_of_a_majority_says_who_does_not_answer(make_cluster, stopwatch, asked, said):
    """It was etcd's bare text, of a cluster with several suspects; or that the one asked had not answered."""
    cluster = make_cluster(3)
    wait_settled(cluster)
    one = cluster.leader()
    frozen, dead = cluster.followers()
    if asked == "follower":
        one, dead = dead, one
    frozen.pause()
    dead.kill()

    error = ctl(one, "--command-timeout=60s", "put", "k", "v", code=1)

    frozen.resume()
    stopwatch.check(said in error, error)  # The text depends on whether the member still knew a leader.
    assert "request timed out" in error and "; no answer from " in error and "no answer within" not in error, error
    assert f"{dead.name} ({dead.client_url}: cannot connect: " in error, error
    assert f"{frozen.name} ({frozen.client_url}: " in error and f"{one.name} (" not in error, error
    for silent in (dead, frozen):
        wait_until("the node says so, too", lambda: f"{silent.name} ({silent.peer_url})" in one.log())


def test_support_bundle_has_no_keys_values_or_secrets(node, tmp_path):
    ctl(node, "put", "the-key", "the-value")
    ctl(node, "user", "add", "somebody:the-password")
    wait_until("the disk is measured", lambda: node.metric('keyway_disk_free_bytes{section="log"}'))
    file = tmp_path / "bundle.tar"
    ctl(node, "support-bundle", str(file))
    with tarfile.open(file) as bundle:
        names = bundle.getnames()
        texts = {name.split("/", 1)[1]: bundle.extractfile(name).read().decode() for name in names}
    assert isinstance(json.loads(texts["doctor.json"]), list)  # What it finds depends on this machine's disk.
    for metric in ("etcd_server_has_leader", 'keyway_disk_free_bytes{section="log"}'):
        assert metric in texts[f"{node.name}/metrics.txt"]
    assert not re.search("the-key|the-value|the-password", "".join(texts.values()))
