# SPDX-License-Identifier: Apache-2.0
"""The nodes under test, their configuration, and the client that writes to them all the time."""

import contextlib
import random
import shutil
import threading
import time

from harness import encryption, paths
from harness.client import grpc, rpc
from harness.cluster import Cluster, KeywayNode, wait_until
from harness.ctl import run_keywayctl
from harness.settled import check_settled
from operations.model import Model, Violation, require

# The limit of every wait. It only ends a run that is stuck, so it is far above what a busy machine needs.
LIMIT_S = 90
# A long absence outlasts the minute for which members remember a removed member.
ABSENCES_S = (0, 0, 0, 0, 2, 2, 2, 2, 2, 65)


class OperatedNode(KeywayNode):
    """A node with short timeouts, which knows whether it is meant to run."""

    def __init__(self, cluster, name):
        super().__init__(cluster, name)
        self.state = "auto"
        self.must_run = False
        self.schedule_directory = None
        self.slow_request = None
        # The file that the process started with, and the one that it has read last.
        self.started_config = self.loaded_config = ""
        self._log_offset = 0

    def config(self):
        text = super().config().replace('election_timeout = "1000ms"', 'election_timeout = "500ms"')
        if self.slow_request:
            text = text.replace("[node]\n", f'[node]\nslow_request = "{self.slow_request}"\n', 1)
        if self.schedule_directory:
            text += (
                f'[backup]\nto = "{self.schedule_directory}"\nevery = "2s"\nfull_every = "1h"\nkeep = 1000\n'
            )
        return text

    def launch(self, may_exit=False):
        self._log_offset = len(self.log()) if self.log_path.exists() else 0
        super().launch()
        self.started_config = self.loaded_config = self.config_path.read_text()
        self.must_run = not may_exit
        return self

    def stop(self, timeout=LIMIT_S):
        self.must_run = False
        return super().stop(timeout) if self.alive() else None

    def kill(self):
        self.must_run = False
        super().kill()

    def lose_disk(self):
        self.kill()
        shutil.rmtree(self.data_dir, ignore_errors=True)

    def has_logged(self, event):
        """Tells whether the node has logged the event since its last start."""
        return event in self.log()[self._log_offset :]

    def is_serving(self):
        try:
            return bool(self.client.get(b"\0", timeout=2))
        except grpc.RpcError:
            return False

    def write_config(self):
        self.directory.mkdir(parents=True, exist_ok=True)
        self.config_path.write_text(self.config())
        return self.config_path


class OperatedCluster(Cluster):
    KINDS = {"keyway": OperatedNode}

    def __init__(self, size, label, **options):
        fixed = {"tls": "0", "encryption": "0", "log_options": encryption.SMALL_SEGMENTS}
        super().__init__("keyway", size, label, **fixed, **options)


def run_ctl(*arguments):
    """Runs keywayctl, whatever its exit status."""
    return run_keywayctl(*arguments, code=None, timeout=2 * LIMIT_S * paths.SLOWNESS)


def require_ctl(*arguments):
    result = run_ctl(*arguments)
    require(result.returncode == 0, f"keywayctl {' '.join(map(str, arguments))} failed: {result.stderr}")
    return result.stdout


class Deployment:
    """Five machines, of which `members` are in use, and a spare machine on which backups are checked."""

    def __init__(self, seed, note, label=None):
        choices = random.Random(f"{seed}/deployment")
        self.note = note
        self.model = Model(seed)
        self.write_interval_s = 0.04
        self.label = label or f"operator-{seed}"  # It names the directories.
        self._create_machines(seed)
        self.directory = self.cluster.directory
        self.machines = list(self.cluster)
        self.members = self.machines[: choices.choice((1, 1, 3, 3, 3))]
        self.avoided = set()  # The writer leaves these members alone, because they may be another cluster.
        self.standbys = set()  # The members that wait_for_voters() expects to be standbys instead.
        self.keys = []  # The master keys, newest first. Without any, encryption is off.
        self.key_file = self.directory / "keys"
        self.schedule_directory = self.directory / "scheduled" if choices.random() < 0.6 else None
        self.backups = []  # The backups that were checked, oldest first.
        self.last_saved = None  # The manual backup that an incremental backup must be able to continue.
        self._configure(choices)
        self._failure = None
        self._writing = threading.Lock()
        self._stopped = threading.Event()
        self._writer = threading.Thread(target=self._write_continuously, daemon=True)

    def _create_machines(self, seed):
        plugins = random.Random(f"{seed}/plugins")
        self.storage = plugins.choice(("lmdb", "lmdb", "rocksdb"))
        self.transport = plugins.choice(("tcp", "tcp", "grpc"))
        variant = {"storage": self.storage, "transport": self.transport}
        self.cluster = OperatedCluster(5, self.label, **variant)
        self.spare = OperatedCluster(1, f"{self.label}-spare", **variant).one

    def _configure(self, choices):
        checkpoint_after = choices.choice((30, 30, 30, 0))
        sections = ["[index]", f"checkpoint_after = {checkpoint_after}"]
        for node in self.machines:
            node.schedule_directory = self.schedule_directory
        self.has_checkpoints = checkpoint_after != 0
        self.cluster.options.update(limits=sections, snapshot_entries=choices.choice((20, 5000)))
        if choices.random() < 0.4:
            self.add_master_key()
        self.update_member_lists()
        self.note(
            f"{len(self.members)} members on {self.storage} and {self.transport}, encrypted: {bool(self.keys)}, "
            f"scheduled backups: {bool(self.schedule_directory)}, index checkpoints: {self.has_checkpoints}"
        )

    def start(self):
        for node in self.members:
            node.launch()
        self.wait_settled(*self.members)
        self._writer.start()
        self.wait_for_writes(30)

    def close(self):
        """Ends all processes, and fails if a log has the report of a crash or a sanitizer."""
        with self.cluster, self.spare.cluster:
            self._stopped.set()
            if self._writer.is_alive():
                self._writer.join()

    def _write_continuously(self):
        while not self._stopped.wait(self.write_interval_s):
            try:
                # After an error the outcome is unknown, and the next response reveals it.
                with self._writing, contextlib.suppress(grpc.RpcError):
                    nodes = [node for node in self.members if node.alive() and node not in self.avoided]
                    if nodes:
                        self._write(random.choice(nodes))
            except Exception as failure:
                self._failure = failure
                return

    def _write(self, node):
        self.model.write(node)

    def update_member_lists(self, nodes=None):
        """Writes the current members into the configuration of these nodes, or of all members."""
        for node in nodes or self.members:
            node.initial_members = {member.name: member for member in self.members}

    def add_master_key(self):
        self.keys.insert(0, encryption.new_key())
        self.key_file.touch(0o600)
        self.key_file.write_text("".join(self.keys))
        self.last_saved = None
        for node in (*self.machines, self.spare):
            node.encryption = [f'key_file = "{self.key_file}"']

    @contextlib.contextmanager
    def use_key(self, key, nodes):
        """Configures these nodes with only this master key."""
        path = self.directory / "other-key"
        path.touch(0o600)
        path.write_text(key)
        for node in nodes:
            node.encryption = [f'key_file = "{path}"']
        yield
        for node in nodes:
            node.encryption = [f'key_file = "{self.key_file}"']

    @property
    def key_flags(self):
        return ["--encryption-key-file", self.key_file] if self.keys else []

    def check_running(self):
        """Raises what the writer has found, and fails if a node has exited without a reason."""
        if self._failure:
            raise self._failure
        for node in (*self.machines, self.spare):
            if node.must_run and not node.alive():
                last_line = node.log().splitlines()[-1]
                raise Violation(f"{node.name} has exited with status {node.process.returncode}: {last_line}")

    def wait(self, what, condition, interval=0.1):
        def check():
            self.check_running()
            return condition()

        return wait_until(what, check, LIMIT_S, interval)

    def let_run(self, seconds):
        """Lets time pass. The duration is an input of the test, such as a downtime, and no check relies on it."""
        end = time.monotonic() + seconds
        self.wait("the time passes", lambda: time.monotonic() >= end)

    def wait_for_writes(self, count):
        for _ in range(count):  # Each write has its own limit, so that slow progress is no failure.
            before = self.model.acknowledged_count
            self.wait("a write succeeds", lambda n=before: self.model.acknowledged_count > n, interval=0.01)

    def pause_writes(self, node):
        """Keeps the writer from all members until the step ends. No earlier write can apply afterwards."""
        self.avoided = set(self.members)
        with self._writing:
            self.wait("a last write succeeds", lambda: self.model.write(node))

    def wait_settled(self, *nodes):
        self.wait(f"{[node.name for node in nodes]} are settled", lambda: check_settled(nodes) is None)

    def restart(self, node):
        node.stop()
        self.wait_settled(node.launch())

    def wait_for_voters(self, nodes):
        """Waits until each of these nodes serves, and knows exactly these nodes as its cluster's voters."""
        expected = sorted((node.name, node in self.standbys) for node in nodes)

        def is_complete(node):
            reply = node.client.Cluster.MemberList(rpc.MemberListRequest(linearizable=True), timeout=2)
            return sorted((member.name, member.isLearner) for member in reply.members) == expected

        for node in nodes:
            names = [name for name, _ in expected]
            self.wait(f"{node.name} has the voters {names}", lambda node=node: is_complete(node))
        self.wait_settled(*nodes)
