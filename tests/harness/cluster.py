# SPDX-License-Identifier: Apache-2.0
"""Starts, kills and restarts nodes: Keyway's, or etcd's where a test wants the expected answers.

Every process dies with the test run and readiness is polled, never slept for.
"""

import json
import os
import re
import shutil
import signal
import socket
import subprocess
import threading
import time
import urllib.request

import pytest

from harness import node_reports, paths, peers, pki
from harness.client import Client, grpc, rpc
from harness.network import free_port
from harness.settled import check_settled, find_fellow_members

# Before every command: it dies with the test run. (A preexec_fn would fork, which gRPC cannot stand.)
DIE_WITH_PARENT = [shutil.which("setpriv") or "setpriv", "--pdeathsig", "KILL"]
BAD_LOG = re.compile(
    r"(Address|Thread|Leak|UndefinedBehavior)Sanitizer|runtime error:|CHECK failed|DCHECK failed"
    r"|broke the contract"
)
_certificates_lock = threading.Lock()  # Clusters that start side by side share one authority.
WAIT_S = 90.0  # The deadline of a wait that must succeed. It detects a hang, and checks no speed.


def wait_until(what, condition, timeout=WAIT_S, interval=None):
    """Polls `condition` until it returns something true, and returns that.

    Without an `interval`, the pauses grow from 10 to 100 ms. The last poll begins after the deadline, so that a pause
    of this process cannot fail the wait.
    """
    timeout *= paths.SLOWNESS
    started = time.monotonic()
    last_error = None
    waited = 0
    while waited <= timeout:
        waited = time.monotonic() - started
        try:
            result = condition()
            if result:
                return result
        except (grpc.RpcError, OSError, ValueError) as error:
            last_error = error
        time.sleep(min(0.01 + waited / 10, 0.1) if interval is None else interval)
    raise TimeoutError(f"{what}: not within {timeout} s (last error: {last_error})")


def wait_settled(nodes, timeout=WAIT_S):
    """Waits until exactly these members are settled, as settled.py defines it. Other members may be in any state."""
    nodes = list(nodes)
    _wait_for_settled_members(nodes, lambda: nodes, timeout)


def start_together(nodes, timeout=WAIT_S):
    """Starts members that need each other for a quorum, and waits until they are settled."""
    wait_settled([node.launch() for node in nodes], timeout)


def _wait_for_settled_members(required, list_members, timeout):
    def is_settled():
        for node in required:
            if not node.alive():
                raise RuntimeError(f"{node.name} ended with {node.process.returncode}:\n{node.log()[-3000:]}")
        check_settled(list_members())
        return True

    wait_until(f"the cluster of {', '.join(node.name for node in required)} is settled", is_settled, timeout)


def choose_deadline(stopwatch, seconds):
    """Returns a promised duration in the timed run, and otherwise a deadline that only detects a hang."""
    return seconds if stopwatch.is_timed else WAIT_S


class Node:
    """One server process and its data directory."""

    def __init__(self, cluster, name):
        self.cluster = cluster
        self.name = name
        self.number = len(cluster.nodes) + 1
        self.client_port = free_port()
        self.peer_port = free_port()
        self.directory = cluster.directory / name
        self.data_dir = self.directory / "data"
        self.log_path = cluster.log_directory / f"{name}.log"
        self.state = "new"
        self.tls_dir = self.directory / "tls"
        self.initial_members = None  # name -> Node; None: all members of the cluster
        self.wrapper = []  # e.g. strace and its options
        self.process = None
        self.is_paused = False
        self._client = None

    @property
    def endpoint(self):
        return f"127.0.0.1:{self.client_port}"

    @property
    def peer_url(self):
        return f"{self.scheme}://{self.peer_host}:{self.peer_port}"

    @property
    def client_url(self):
        return f"{self.scheme}://{self.endpoint}"

    @property
    def scheme(self):
        return "https" if self.cluster.pki else "http"

    @property
    def peer_host(self):
        return "127.0.0.1"

    def host_of(self, port):
        return self.peer_host if port == self.peer_port else "127.0.0.1"

    def write_certificates(self):
        """The files of this node, each its own, so that a test can replace them."""
        if self.cluster.pki is None or self.tls_dir.exists():
            return
        self.tls_dir.mkdir(parents=True)
        made = self.cluster.pki
        server, peer = made.issue("server"), made.member_files(self.peer_host)
        for name, source in {
            "server.pem": server.cert,
            "server-key.pem": server.key,
            "peer.pem": peer.own.cert,
            "peer-key.pem": peer.own.key,
            "ca.pem": made.authority.cert,
            "peer-ca.pem": peer.ca,
        }.items():
            pki.replace_file(self.tls_dir / name, source.read_text())
        pki.replace_file(self.tls_dir / "crl.pem", made.authority.read_shared_list())
        pki.replace_file(self.tls_dir / "peer-crl.pem", made.members.read_shared_list())

    def connect(self, port=None, timeout=10):
        """A socket to this node, encrypted if the cluster is; `port`: not the clients' one."""
        port = port or self.client_port
        raw = socket.create_connection((self.host_of(port), port), timeout)
        if self.cluster.pki is None:
            return raw
        is_peer = port == self.peer_port
        files = self.cluster.pki.member_files(self.peer_host) if is_peer else self.cluster.client_files
        context = files.context()
        context.set_alpn_protocols(["h2", "http/1.1"])
        return context.wrap_socket(raw, server_hostname=raw.getpeername()[0])

    @property
    def pid(self):
        return self.process.pid

    @property
    def client(self):
        if self._client is None:
            self._client = Client(self.endpoint, self.cluster.client_files)
        return self._client

    def command(self):
        raise NotImplementedError

    def start(self, timeout=WAIT_S):
        """Starts the process, and waits until the cluster is settled."""
        return self.launch().wait_settled(timeout)

    def launch(self):
        """Only starts the process. This is for a member that cannot settle yet, or whose start is the test's subject."""
        assert not self.alive(), f"{self.name} runs already"
        self.is_paused = False
        self.directory.mkdir(parents=True, exist_ok=True)
        self.log_path.parent.mkdir(parents=True, exist_ok=True)
        with _certificates_lock:
            self.write_certificates()
        command = self.wrapper + self.command()
        with open(self.log_path, "ab") as log:
            log.write(f"--- {' '.join(map(str, command))}\n".encode())
            log.flush()
            self.process = subprocess.Popen(
                DIE_WITH_PARENT + command,
                stdout=log,
                stderr=subprocess.STDOUT,
                stdin=subprocess.DEVNULL,
                cwd=self.directory,
            )
        node_reports.note_start(self)
        return self

    def alive(self):
        return self.process is not None and self.process.poll() is None

    def signal(self, number):
        self.process.send_signal(number)
        if number in (signal.SIGSTOP, signal.SIGCONT):
            self.is_paused = number == signal.SIGSTOP

    def kill(self):
        """kill -9, and the wait for the end of the process."""
        if self.process is not None:
            self.process.kill()
            self.process.wait()

    def stop(self, timeout=WAIT_S):
        """SIGTERM; returns the exit code."""
        self.process.terminate()
        return self.process.wait(timeout)

    def pause(self):
        self.signal(signal.SIGSTOP)

    def resume(self):
        self.signal(signal.SIGCONT)

    def wait_exit(self, timeout=WAIT_S):
        return self.process.wait(timeout)

    def log(self):
        return self.log_path.read_text(errors="replace")

    def wait_for_log(self, text, since=0):
        """Waits until the log has `text` after its first `since` characters."""
        wait_until(f"{self.name} logs {text!r}", lambda: text in self.log()[since:])

    def metric(self, name):
        """The value of one that has no labels."""
        context = self.cluster.client_files and self.cluster.client_files.context()
        with urllib.request.urlopen(f"{self.client_url}/metrics", context=context, timeout=WAIT_S) as reply:
            sample = re.search(rf"^{name} (\S+)", reply.read().decode(), re.M)
        if sample is None:  # Some series appear only after the first tick. wait_until() retries on this error.
            raise ValueError(f"{self.name} does not export {name}")
        return float(sample[1])

    def wait_settled(self, timeout=WAIT_S):
        """Waits until this member and the other running members of its cluster are settled. Paused ones do not count."""

        def list_members():
            return find_fellow_members(self, [node for node in self.cluster if node.alive() and not node.is_paused])

        _wait_for_settled_members([self], list_members, timeout)
        return self

    def has_logged_readiness(self):
        """Returns False while the log still lacks a line that announces the member."""
        return True

    def close(self):
        node_reports.note_close(self)
        self.kill()
        self.close_client()

    def close_client(self):
        """The next use of `client` makes a new one, with the cluster's present files."""
        if self._client is not None:
            self._client.close()
            self._client = None

    def members_at_start(self):
        return self.initial_members or self.cluster.nodes


class EtcdNode(Node):
    def program(self):
        return peers.etcd()

    def command(self):
        members = self.members_at_start()
        cluster = ",".join(f"{name}={node.peer_url}" for name, node in members.items())
        command = [
            str(self.program()),
            f"--name={self.name}",
            f"--data-dir={self.data_dir}",
            "--log-level=error",
            f"--quota-backend-bytes={self.cluster.options.get('quota_bytes', 8 << 30)}",
            "--bcrypt-cost=4",
            f"--listen-client-urls={self.client_url}",
            f"--advertise-client-urls={self.client_url}",
            f"--listen-peer-urls={self.peer_url}",
            f"--initial-advertise-peer-urls={self.peer_url}",
            f"--initial-cluster={cluster}",
            f"--initial-cluster-state={self.state}",
            f"--initial-cluster-token={self.cluster.token}",
        ]
        if self.cluster.pki:
            for prefix, stem in (("", "server"), ("peer-", "peer")):
                ca = self.tls_dir / ("peer-ca.pem" if prefix else "ca.pem")
                command += [
                    f"--{prefix}cert-file={self.tls_dir / stem}.pem",
                    f"--{prefix}key-file={self.tls_dir / stem}-key.pem",
                    f"--{prefix}trusted-ca-file={ca}",
                    f"--{prefix}client-cert-auth",
                ]
        command += self.cluster.options.get("etcd_flags", [])
        if "snapshot_entries" in self.cluster.options:
            count = self.cluster.options["snapshot_entries"]
            command += [f"--snapshot-count={count}"]
        return command


class DropInNode(EtcdNode):
    """Keyway, started as etcd would be."""

    def program(self):
        return paths.BUILD / "bin" / "etcd"


class KeywayNode(Node):
    """The variant comes from the cluster's options, else from the environment: `storage` is lmdb,
    rocksdb, the path of a library, or mixed (KEYWAY_STORAGE), `transport` tcp or grpc (KEYWAY_TRANSPORT),
    `tls` on if set (KEYWAY_TLS=1), and so is `encryption` (KEYWAY_ENCRYPTION=1)."""

    def __init__(self, cluster, name):
        super().__init__(cluster, name)
        self.storage = cluster.option("storage", "lmdb")
        if self.storage == "mixed":  # The first member on one engine, the others on the other.
            self.storage = "rocksdb" if cluster.nodes else "lmdb"
        self.storage_options = list(cluster.options.get("storage_options", []))  # Lines of [storage] beside the plugin.
        self.cluster_options = list(cluster.options.get("cluster_options", []))  # More lines of [cluster].
        self.transport_options = list(cluster.options.get("transport_options", []))  # More lines of [transport].
        self.program = cluster.options.get("program")  # None means paths.KEYWAYD.
        self.election_ms = None  # None means the cluster's option.
        self.more_client_urls = []  # To listen at.
        self.transport = cluster.option("transport", "tcp")
        for plugin in (f"storage-{self.storage}", f"transport-{self.transport}"):
            if reason := paths.read_left_out().get(plugin):
                pytest.skip(reason)
        if self.transport == "grpc" and paths.SANITIZED == "tsan":
            pytest.skip("transport-grpc is not built with ThreadSanitizer")
        self.peer_listen_port = self.peer_port  # Another one if a proxy stands before it.
        self.encryption = []  # The lines of [encryption]. Without any, the section is left out.
        if cluster.option("encryption", "0") != "0":
            self.encryption = [f'key_file = "{cluster.master_key_file}"']

    def flush_switches(self):
        """Before its start. Two files: while the first exists, flushes of this node wait, or take the
        milliseconds in it; each time that the second is made, one flush fails."""
        switches = [self.directory / name for name in ("stall", "fail")]
        self.wrapper = [
            "env", paths.format_preload("slow_disk"),
            f"KEYWAY_STALL_FILE={switches[0]}", f"KEYWAY_FAIL_FILE={switches[1]}",
            "ASAN_OPTIONS=verify_asan_link_order=0",  # Otherwise its runtime must come first.
        ]  # fmt: skip
        return switches

    @property
    def peer_host(self):
        """With TLS each member has an address of its own, so that a certificate fits one only."""
        return f"127.0.0.{self.number}" if self.cluster.pki else "127.0.0.1"

    def auth_section(self):
        passwords = ["[[auth]]", 'plugin = "auth-password"', "bcrypt_cost = 4"]
        passwords += [*self.cluster.options.get("auth_options", []), ""]
        if not self.cluster.options.get("has_passwords", True):
            passwords = []
        if self.cluster.pki is None:
            return passwords
        files = {
            "cert_file": "server.pem",
            "key_file": "server-key.pem",
            "ca_file": "ca.pem",
            "crl_file": "crl.pem",
            "peer_cert_file": "peer.pem",
            "peer_key_file": "peer-key.pem",
            "peer_ca_file": "peer-ca.pem",
            "peer_crl_file": "peer-crl.pem",
        }
        lines = [f'{option} = "{self.tls_dir / name}"' for option, name in files.items()]
        return [*passwords, "[[auth]]" if passwords else "[auth]", 'plugin = "auth-mtls"', *lines, ""]

    @property
    def config_path(self):
        return self.directory / "keyway.toml"

    def config(self):
        members = self.members_at_start()
        lines = [
            "[node]",
            f'name = "{self.name}"',
            f'data_dir = "{self.data_dir}"',
            f'advertise_client_urls = ["{self.client_url}"]',
            "",
            "[cluster]",
            f'token = "{self.cluster.token}"',
            f'state = "{self.state}"',
            *self.cluster_options,
            "",
            "[cluster.members]",
        ]
        lines += [f'{name} = ["{node.peer_url}"]' for name, node in members.items()]
        lines += [
            "",
            "[raft]",
            'heartbeat_interval = "100ms"',
            f'election_timeout = "{self.election_ms or self.cluster.options.get("election_ms", 1000)}ms"',
            f"log_entries_kept = {self.cluster.options.get('snapshot_entries', 5000)}",
            *self.cluster.options.get("raft_options", []),
            "",
            *self.auth_section(),
            "[storage]",
            f'plugin = "{self.storage if "/" in self.storage else "storage-" + self.storage}"',
            *self.storage_options,
            "",
            "[log]",
            'plugin = "log-segmented"',
            *self.cluster.options.get("log_options", paths.LOG_OPTIONS),
            "",
            "[transport]",
            f'plugin = "transport-{self.transport}"',
            f'listen_urls = ["{self.peer_url.rpartition(":")[0]}:{self.peer_listen_port}"]',
            *self.transport_options,
            "",
            "[[api]]",
            'plugin = "api-etcd"',
            *(["io_threads = 4"] if paths.SANITIZED == "tsan" else []),
            f"listen = {json.dumps([self.client_url, *self.more_client_urls])}",
            *self.cluster.options.get("api_options", []),
            "",
            "[[metrics]]",
            'plugin = "metrics-prometheus"',
            "",
            "[check]",
            f'level = "{self.cluster.option("check", "full")}"',
            *self.cluster.options.get("check_options", []),
            "",
            *(["[encryption]", *self.encryption] if self.encryption else []),
            *self.cluster.options.get("limits", []),
            *self.cluster.options.get("observers", []),
        ]
        return "\n".join(lines) + "\n"

    def has_logged_readiness(self):
        """The line follows shortly after the first read. An older release, or another log level, has neither line."""
        log = self.log().rpartition("\n--- ")[2]
        is_new = self.program is None and " cluster_bootstrapped " in log
        return not is_new or " ready to serve client requests " in log

    def command(self):
        self.config_path.write_text(self.config())
        return [str(self.program or paths.KEYWAYD), "--config", str(self.config_path)]


class Cluster:
    """`size` members with names a, b, c ... Use as a context manager."""

    BAD_LOG = BAD_LOG

    KINDS = {"keyway": KeywayNode, "etcd": EtcdNode, "drop-in": DropInNode}

    def __init__(self, kind, size, label, **options):
        self.kind = kind
        self.options = options
        self.token = f"{label}-token"
        while any(node.cluster.directory == paths.WORK / label for node in node_reports.list_running_nodes()):
            label += "-next"  # A running cluster keeps its data and its logs.
        self.directory = paths.WORK / label
        self.log_directory = paths.LOGS / label
        for mount in filter(os.path.ismount, self.directory.glob("*/disk")):  # A killed run leaves its Disk mounted.
            subprocess.run(["umount", "--lazy", mount], check=True)
        shutil.rmtree(self.directory, ignore_errors=True)
        shutil.rmtree(self.log_directory, ignore_errors=True)
        self.directory.mkdir(parents=True)
        # With TLS: the authority of all members, and what this harness shows as a client.
        self.pki = self.client_files = None
        if "pki" in options or self.option("tls", "0") not in ("0", False):
            self.pki = options.get("pki") or pki.session()
            self.client_files = self.pki.client_files()
        self.nodes = {}
        for index in range(size):
            self.new_node("abcdefghij"[index])

    @property
    def master_key_file(self):
        """A file for [encryption] key_file, which is created at the first use."""
        path = self.directory / "master.key"
        if not path.exists():
            path.touch(0o640)
            path.write_text(os.urandom(32).hex() + "\n")
        return path

    def option(self, name, default):
        return self.options.get(name) or os.environ.get(f"KEYWAY_{name.upper()}") or default

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def new_node(self, name):
        """A node object that is not started; it counts as a member from now on."""
        node = self.KINDS[self.kind](self, name)
        self.nodes[name] = node
        return node

    def start(self):
        """Starts all members, and waits until they are settled."""
        start_together(self)
        return self

    def close(self):
        for node in self.nodes.values():
            node.close()
        self.check_logs()
        if not os.environ.get("KEYWAY_KEEP_DATA"):
            shutil.rmtree(self.directory, ignore_errors=True)

    def check_logs(self):
        """A report of a sanitizer, or a crash, fails the test even if no client noticed."""
        for log in self.log_directory.glob("*.log"):
            found = self.BAD_LOG.search(log.read_text(errors="replace"))
            assert found is None, f"{log} holds '{found[0]}'"

    def __iter__(self):
        return iter(self.nodes.values())

    @property
    def one(self):
        return next(iter(self.nodes.values()))

    @property
    def endpoints(self):
        return ",".join(node.endpoint for node in self)

    @property
    def pids(self):
        return [node.pid for node in self if node.alive()]

    def leader(self, timeout=WAIT_S):
        """The running member that leads, as it and a majority of the running members see it."""

        def find():
            votes = {}
            ids = {}
            running = [node for node in self if node.alive()]
            for node in running:
                status = node.client.status(timeout=1)
                if status.leader == status.header.member_id:
                    ids[status.leader] = node
                votes[status.leader] = votes.get(status.leader, 0) + 1
            best = max(votes, key=votes.get)
            return ids.get(best) if votes[best] > len(running) // 2 else None

        return wait_until("a leader", find, timeout)

    def move_leader(self, node):
        """Makes `node` the leader. All running members must be reachable."""
        request = rpc.MoveLeaderRequest(targetID=self.member_id(node))

        def leads():
            leader = self.leader()
            if leader is not node:
                leader.client.Maintenance.MoveLeader(request)
            return leader is node

        wait_until(f"{node.name} leads", leads)

    def leader_first(self):
        """Returns the running members, beginning with the leader."""
        leader = self.leader()
        return [leader, *(node for node in self if node is not leader and node.alive())]

    def followers(self):
        return self.leader_first()[1:]

    def member_id(self, node):
        return node.client.status().header.member_id

    def hashes_agree(self, timeout=WAIT_S):
        """Until HashKV at one revision is the same on all running members; returns the hash."""
        running = [node for node in self if node.alive()]
        # A member refuses reads for a moment after a fault has ended.
        revision = wait_until(f"{running[0].name} serves reads", running[0].client.revision, timeout)

        def agree():
            replies = {node.name: node.client.hash_kv(revision) for node in running}
            # A compaction changes the hash but not the revision, and a follower can apply it later than the leader.
            compactions = {name: reply.compact_revision for name, reply in replies.items()}
            if len(set(compactions.values())) > 1:
                raise ValueError(f"the compact revisions differ: {compactions}")
            hashes = {name: reply.hash for name, reply in replies.items()}
            if len(set(hashes.values())) == 1:
                return (hashes[running[0].name], revision)
            raise AssertionError(f"HashKV at revision {revision} differs: {hashes}")

        # A member that is behind answers "future revision" until it has caught up.
        return wait_until(f"HashKV at revision {revision}", agree, timeout)


def outrun(*nodes):
    """Writes until the logs of these members lack all that was written so far: whoever is away needs a snapshot. A log is
    cut in steps, and only after its store was written, so that no number of writes makes sure of that."""
    written = max(node.client.status().raftIndex for node in nodes)

    def is_gone():
        for _ in range(16):  # Reading the metrics costs more than a write.
            nodes[0].client.put(b"outrun", b"")
        return all(node.metric("keyway_log_first_index") > written + 1 for node in nodes)

    wait_until("the logs are cut", is_gone, interval=0)


def add_member(cluster, name, learner=True, via=None):
    """MemberAdd for a new node, which is returned ready to start. etcd may ask for patience."""
    members = dict(cluster.nodes)
    node = cluster.new_node(name)
    node.state = "existing"
    node.initial_members = {**members, name: node}
    request = rpc.MemberAddRequest(peerURLs=[node.peer_url], isLearner=learner)
    client = (via or next(iter(members.values()))).client
    reply = wait_until(f"MemberAdd of {name}", lambda: client.Cluster.MemberAdd(request))
    node.member_id = reply.member.ID
    return node


def promote_member(node, via):
    """Promotes a running learner as soon as it has caught up, and waits until the cluster is settled."""
    request = rpc.MemberPromoteRequest(ID=node.wait_settled().cluster.member_id(node))
    wait_until(f"{node.name} is promoted", lambda: via.client.Cluster.MemberPromote(request))
    return node.wait_settled()
