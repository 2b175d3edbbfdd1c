#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The program from outside: exit codes, messages, readiness, signals. Usage: keywayd_test.py KEYWAYD"""
import contextlib
import datetime
import json
import os
import pathlib
import random
import resource
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
import unittest
import urllib.request

KEYWAYD = sys.argv.pop(1)
READY = "ready to serve client requests"
# Generous: a loaded machine must not fail the test.
LIMIT_S = 60


def free_port():
    for _ in range(100):
        port = random.randrange(20000, 32000)  # Below the ports of outgoing connections.
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port))
                return port
            except OSError:
                continue
    raise RuntimeError("no free port")


class Keywayd(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = pathlib.Path(folder.name)
        self.client_port, self.peer_port = free_port(), free_port()

    def config(self, extra=""):
        path = self.folder / "keyway.toml"
        path.write_text(f'''[node]
name = "a"
data_dir = "{self.folder}/data"
[cluster.members]
a = "http://127.0.0.1:{self.peer_port}"
[raft]
heartbeat_interval = "20ms"
election_timeout = "200ms"
[[api]]
plugin = "api-etcd"
listen = ["http://127.0.0.1:{self.client_port}"]
{extra}''')
        return str(path)

    def run_to_end(self, *arguments):
        # An environment with nothing in it: plugins are found beside the program.
        return subprocess.run([KEYWAYD, *arguments], capture_output=True, text=True, timeout=LIMIT_S, env={})

    def start(self, *arguments, extra="", lines=None):
        process = subprocess.Popen([KEYWAYD, "--config", self.config(extra), *arguments], stderr=subprocess.PIPE,
                                   text=True, env={}, cwd=self.folder)
        self.addCleanup(process.stderr.close)
        self.addCleanup(process.kill)
        lines = [] if lines is None else lines
        for line in process.stderr:
            lines.append(line)
            if READY in line:
                return process
        process.wait(LIMIT_S)
        self.fail("".join(lines))

    def test_version(self):
        ended = self.run_to_end("--version")
        self.assertEqual((ended.returncode, ended.stderr), (0, ""))
        self.assertRegex(ended.stdout, r"^keyway \d+\.\d+\.\d+\nABI 1\.\d+\ncommit ([0-9a-f]{12,}(-dirty)?|unknown)\n"
                         r"formats: store \d+, log \d+, backup \d+, incremental backup \d+, peer protocol \d+, "
                         r"encrypted backup \d+, backup segment \d+, flight record \d+\n"
                         r"cluster versions: 1 to \d+\n$")

    def test_usage_errors_end_with_2(self):
        self.assertEqual(self.run_to_end().returncode, 2)
        self.assertEqual(self.run_to_end("--nonsense").returncode, 2)
        self.assertEqual(self.run_to_end("--config", self.config(), "--log-level", "loud").returncode, 2)
        ended = self.run_to_end("--config", "/nowhere/keyway.toml")
        self.assertEqual(ended.returncode, 2)
        self.assertEqual(ended.stderr, "/nowhere/keyway.toml: No such file or directory: put the file there, or correct the path\n")

    def test_all_configuration_errors_are_told(self):
        path = self.config('listn = []\n[storage]\nmap_size = "huge"\n[[metrics]]\nplugin = "nothing"\n')
        ended = self.run_to_end("--config", path)
        self.assertEqual(ended.returncode, 2)
        lines = ended.stderr.splitlines()
        self.assertEqual(len(lines), 3, ended.stderr)
        self.assertTrue(lines[0].startswith(f'{path}:12:1: api.listn: unknown key, did you mean "listen"?'))
        self.assertTrue(lines[1].startswith(f"{path}:14:12: storage.map_size: expected a size from "))
        self.assertRegex(lines[2], r"nothing\.so: No such file or directory; available plugins: .*storage-lmdb, ")
        self.assertFalse((self.folder / "data").exists())

    def test_check_config_prints_what_is_in_effect(self):
        ended = self.run_to_end("--check-config", "--config", self.config())
        self.assertEqual((ended.returncode, ended.stderr), (0, ""))
        self.assertIn('[storage]\nplugin = "storage-lmdb"  # default\n', ended.stdout)
        again = self.folder / "again.toml"
        again.write_text(ended.stdout.replace('"***"', '"secret"'))
        self.assertEqual(self.run_to_end("--check-config", "--config", str(again)).returncode, 0)
        self.assertFalse((self.folder / "data").exists())

    def test_what_plugins_would_refuse_at_their_start_is_told_with_its_place(self):
        path = pathlib.Path(self.config('''[storage]
dir = "/dev/null/store"
[transport]
listen_urls = ["http://127.0.0.1:1", "https://127.0.0.1:2"]
[auth]
plugin = "auth-mtls"
cert_file = "nothing.pem"
key_file = "nothing-key.pem"
client_certificate = "optional"
[[metrics]]
plugin = "metrics-prometheus"
listen = ["https://127.0.0.1:3"]
'''))
        path.write_text(path.read_text().replace("[raft]", 'b = "http://[::1:2380"\n[raft]')
                        .replace(f'["http://127.0.0.1:{self.client_port}"]', '["http://127.0.0.1"]'))
        missing = "No such file or directory: put the file there, or correct the path"
        for arguments in (["--check-config"], []):
            ended = self.run_to_end("--config", str(path), *arguments)
            self.assertEqual(ended.stderr.splitlines(), [f"{path}:{line}" for line in (
                '6:5: cluster.members.b: URL "http://[::1:2380": the host is not a name, an IPv4 address or an IPv6 '
                'address in brackets',
                '12:11: api.listen: URL "http://127.0.0.1": has no port (http://host:port)',
                '14:7: storage.dir: "/dev/null" is not a directory: use an existing directory or a new path',
                '16:38: transport.listen_urls: "https://127.0.0.1:2": there is no certificate for members: set '
                'peer_cert_file, peer_key_file and peer_ca_file of [auth]',
                f'19:13: auth.cert_file: "nothing.pem": {missing}',
                f'20:12: auth.key_file: "nothing-key.pem": {missing}',
                '24:11: metrics.listen: "https://127.0.0.1:3" is not of the form http://host:port',
            )])
            self.assertEqual((ended.returncode, ended.stdout), (2, ""))
        self.assertFalse((self.folder / "data").exists())

    def test_serves_and_ends_on_sigterm_twice_on_the_same_data(self):
        took_s = []
        for _ in range(2):
            process = self.start("--log-format", "json")
            with socket.create_connection(("127.0.0.1", self.client_port), LIMIT_S):
                pass
            process.send_signal(signal.SIGTERM)
            rest = process.stderr.read()
            self.assertEqual(process.wait(LIMIT_S), 0, rest)
            self.assertIn('"msg":"node_stopped"', rest)
            times = [datetime.datetime.fromisoformat(json.loads(line)["ts"]) for line in rest.splitlines()]
            took_s.append((times[-1] - times[0]).total_seconds())
        if os.environ.get("KEYWAY_TIMED"):
            self.assertLess(min(took_s), 0.8)  # It waited that long for a successor, where there is none.
        self.assertEqual(os.stat(self.folder / "data").st_mode & 0o777, 0o700)

    def test_member_url_that_the_transport_refuses_is_told_with_its_place(self):
        path = self.config('[cluster]\ntoken = "t"\n')
        text = pathlib.Path(path).read_text()
        pathlib.Path(path).write_text(text.replace("[raft]", 'b = "http://[::1:2380"\n[raft]'))
        ended = self.run_to_end("--config", path)
        self.assertEqual(ended.returncode, 2, ended.stderr)
        self.assertIn(f'{path}:6:5: cluster.members.b: URL "http://[::1:2380": the host is not a name', ended.stderr)

    def test_members_port_that_is_open_to_a_network_without_tls_is_warned_of(self):
        for host, is_open in (("127.0.0.1", False), ("0.0.0.0", True)):
            lines = []
            process = self.start(
                extra=f'[transport]\nlisten_urls = ["http://{host}:{self.peer_port}"]', lines=lines)
            process.kill()
            process.wait()
            warnings = [line for line in lines if "peers_unprotected" in line]
            self.assertEqual(len(warnings), int(is_open), lines)
        self.assertIn("operate/tls.md", warnings[0])

    def test_files_are_closed_to_others_also_in_folders_that_were_open(self):
        before = os.umask(0o022)
        self.addCleanup(os.umask, before)
        for name in ("", "storage", "log"):
            (self.folder / "data" / name).mkdir()
        process = self.start(extra='[storage]\nplugin = "storage-rocksdb"')
        process.send_signal(signal.SIGTERM)
        process.stderr.read()
        self.assertEqual(process.wait(LIMIT_S), 0)
        below = [path for name in ("storage", "log") for path in (self.folder / "data" / name).rglob("*")]
        self.assertGreater(len(below), 5)
        for path in [self.folder / "data" / "storage", self.folder / "data" / "log", *below]:
            self.assertEqual(path.stat().st_mode & 0o077, 0, path)

    def test_a_level_without_its_checker_is_told_with_its_place(self):
        program = pathlib.Path(KEYWAYD)
        plugins = self.folder / "lib" / "keyway" / "plugins"
        plugins.mkdir(parents=True)
        (self.folder / "bin").mkdir()
        shutil.copy(program, self.folder / "bin")
        for library in (program.parents[1] / "lib" / "keyway" / "plugins").glob("*.so"):
            if library.stem != "check-host":
                shutil.copy(library, plugins)
        command = [self.folder / "bin" / program.name, "--check-config", "--config"]
        ended = subprocess.run([*command, self.config('[check]\nlevel = "cheap"\n')], capture_output=True, text=True)
        self.assertEqual(ended.returncode, 2, ended.stderr)
        self.assertIn('keyway.toml:13:1: check.level: "cheap" needs the plugin check-host, "off" does not: ',
                      ended.stderr)
        self.assertIn("check-host.so: No such file or directory", ended.stderr)
        for unasked in ('[check]\nlevel = "off"\n', ""):
            ended = subprocess.run([*command, self.config(unasked)], capture_output=True, text=True)
            self.assertEqual((ended.returncode, ended.stderr), (0, ""))

    def test_the_limit_of_descriptors_is_raised_and_told(self):
        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (min(256, hard), hard))
        self.addCleanup(resource.setrlimit, resource.RLIMIT_NOFILE, (soft, hard))
        lines = []
        process = self.start(lines=lines)
        self.assertEqual(resource.prlimit(process.pid, resource.RLIMIT_NOFILE), (hard, hard))
        self.assertTrue(any(f"descriptors_max={hard}" in line for line in lines), lines)

    def test_a_service_manager_hears_when_it_serves_and_when_it_stops(self):
        for name in (str(self.folder / "notify"), f"\0keyway-{os.getpid()}"):
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
                manager.settimeout(LIMIT_S)
                manager.bind(name)
                process = subprocess.Popen([KEYWAYD, "--config", self.config()], stderr=subprocess.DEVNULL,
                                           env={"NOTIFY_SOCKET": name.replace("\0", "@")}, cwd=self.folder)
                self.addCleanup(process.kill)
                self.assertEqual(manager.recv(4096), b"READY=1\nSTATUS=serves clients")
                with socket.create_connection(("127.0.0.1", self.client_port), LIMIT_S):
                    pass
                process.send_signal(signal.SIGTERM)
                self.assertEqual(manager.recv(4096), b"STOPPING=1")
                self.assertEqual(process.wait(LIMIT_S), 0)

    def test_a_member_that_waits_for_the_others_counts_as_started(self):
        path, other = pathlib.Path(self.config()), f"http://127.0.0.1:{free_port()}"
        path.write_text(path.read_text().replace("[raft]", f'b = "{other}"\n[raft]'))
        with (socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager,
              open(self.folder / "log", "w") as log):
            manager.settimeout(LIMIT_S)
            manager.bind(str(self.folder / "notify"))
            process = subprocess.Popen([KEYWAYD, "--config", path], stderr=log, cwd=self.folder,
                                       env={"NOTIFY_SOCKET": str(self.folder / "notify")})
            self.addCleanup(process.wait)
            self.addCleanup(process.kill)
            status = f"STATUS=not ready: waiting for a majority of the members; no response from b ({other})"
            self.assertEqual(manager.recv(4096).decode(), status)
            self.assertEqual(manager.recv(4096).decode(), "READY=1\n" + status)
            told = (self.folder / "log").read_text()
            self.assertIn(f'waiting_for_majority no_answer_from="b ({other})"', told)

    def told_client_urls(self, peer_host, extra=""):
        """Starts a node that listens on all addresses. What clients are told, and the node's log."""
        path = pathlib.Path(self.config(extra))
        path.write_text(path.read_text().replace(f"//127.0.0.1:{self.client_port}", f"//0.0.0.0:{self.client_port}")
                        .replace(f"//127.0.0.1:{self.peer_port}", f"//{peer_host}:{self.peer_port}"))
        lines = []
        process = subprocess.Popen([KEYWAYD, "--config", path], cwd=self.folder, stderr=subprocess.PIPE,
                                   text=True)
        self.addCleanup(process.stderr.close)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        while not lines or READY not in lines[-1]:
            lines.append(process.stderr.readline())
            self.assertTrue(lines[-1], lines)
        asked = urllib.request.Request(f"http://127.0.0.1:{self.client_port}/v3/cluster/member/list", b"{}")
        with urllib.request.urlopen(asked, timeout=LIMIT_S) as answer:
            return json.load(answer)["members"][0]["clientURLs"], "".join(lines)

    def test_all_addresses_are_never_told_to_clients_as_one(self):
        told, log = self.told_client_urls("127.0.0.1")
        self.assertEqual(told, [f"http://127.0.0.1:{self.client_port}"])
        self.assertRegex(log, f"client_url_is_local listen=http://0.0.0.0:{self.client_port} "
                              f"told_to_clients={told[0]} hint=.*advertise_client_urls")

    def test_clients_are_told_the_host_by_which_the_members_reach_each_other(self):
        host = socket.gethostname()
        listen = f'[transport]\nlisten_urls = ["http://127.0.0.1:{self.peer_port}"]'
        told, log = self.told_client_urls(host, listen)
        self.assertEqual(told, [f"http://{host}:{self.client_port}"])
        self.assertNotIn("client_url_is_local", log)

    def test_sighup_reloads_the_file(self):
        process = self.start()
        process.send_signal(signal.SIGHUP)
        for line in process.stderr:
            if "config_reloaded" in line:
                break
        process.send_signal(signal.SIGINT)
        process.stderr.read()
        self.assertEqual(process.wait(LIMIT_S), 0)

    def test_ends_although_nobody_reads_its_log(self):
        reader, writer = os.pipe()
        self.addCleanup(os.close, reader)
        os.set_blocking(writer, False)
        with contextlib.suppress(BlockingIOError):
            while True:
                os.write(writer, bytes(4096))
        os.set_blocking(writer, True)
        process = subprocess.Popen([KEYWAYD, "--config", self.config()], stderr=writer, env={}, cwd=self.folder)
        self.addCleanup(process.kill)
        os.close(writer)
        deadline = time.monotonic() + LIMIT_S
        while True:
            try:
                socket.create_connection(("127.0.0.1", self.client_port)).close()
                break
            except ConnectionRefusedError:
                self.assertLess(time.monotonic(), deadline)
                time.sleep(0.01)
        process.send_signal(signal.SIGTERM)
        self.assertEqual(process.wait(LIMIT_S), 0)

    def test_taken_port_is_a_named_failure(self):
        with socket.socket() as other:
            other.bind(("127.0.0.1", self.client_port))
            other.listen()
            ended = self.run_to_end("--config", self.config())
        self.assertEqual(ended.returncode, 1, ended.stderr)
        self.assertIn("plugin api-etcd ([api], ", ended.stderr)
        self.assertIn(f"{self.client_port}", ended.stderr)


unittest.main()
