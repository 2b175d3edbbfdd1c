# SPDX-License-Identifier: Apache-2.0
"""The clusters and clients of one row, and the actions of its operator."""

import contextlib
import os
import re
import shlex
import threading
from collections.abc import Callable, Iterable, Sequence
from typing import Any

from harness import paths, pki
from harness.client import grpc, rpc
from harness.cluster import Cluster, add_member, promote_member, wait_until
from harness.ctl import make_connection_flags, run_keywayctl
from harness.doctor import MACHINE_FINDINGS, Diagnosis, Finding, diagnose
from harness.faults import FaultyCluster
from harness.recovery import join
from harness.sites import TwoSites

# The limit of a wait for a diagnosis. It only ends a row that has failed.
LIMIT_S = 150
POLL_INTERVAL_S = 0.5
# The data of write_backlog() occupies a link of this speed for 100 s.
SLOW_LINK_BYTES_PER_S = 300_000
# With these options, a member that was away needs a snapshot.
SHORT_LOG: dict[str, Any] = {"snapshot_entries": 5, "raft_options": ["log_retention_bytes = 0"]}


class Scene(contextlib.ExitStack):
    """Ends everything that a row has started when its `with` block ends. All members get the lines of `sections`."""

    def __init__(self, label: str, sections: Sequence[str] = ()) -> None:
        super().__init__()
        self.label, self.sections = label, sections
        self.cluster: Any = None
        self.endpoints: list[str] = []  # The operator's --endpoints. If it is empty, they name all members.
        self.login: list[str] = []  # The operator's flags for a login.
        self.extra_flags: list[str] = []
        self.headers: dict[str, str] = {}  # The same login for the console.

    def _complete(self, options: dict[str, Any]) -> dict[str, Any]:
        return {
            "tls": "0",
            "encryption": "0",
            "storage": "lmdb",
            "check": "cheap",
            **options,
            "api_options": ['doctor_interval = "2s"', *options.get("api_options", [])],
            "observers": [*options.get("observers", []), *self.sections],
        }

    def make_cluster(self, size: int, **options: Any) -> Any:
        """Returns a cluster that is not started. The first one is the operator's."""
        label = self.label if self.cluster is None else f"{self.label}-{options.pop('name')}"
        cluster = self.enter_context(Cluster("keyway", size, label, **self._complete(options)))
        self.cluster = self.cluster or cluster
        return cluster

    def make_linked_cluster(self, **options: Any) -> Any:
        cluster = FaultyCluster("keyway", self.label, has_links=True, **self._complete(options))
        self.cluster = self.enter_context(cluster)
        return cluster

    def make_sites(self, east: int = 1, west: int = 1, **options: Any) -> Any:
        self.cluster = self.enter_context(TwoSites(self.label, east, west, **self._complete(options)))
        return self.cluster

    def make_tls_cluster(self, size: int) -> Any:
        """The certificates of other tests are so short-lived that `doctor` warns about them."""
        cluster = self.make_cluster(size)
        cluster.pki = pki.Pki(cluster.directory / "pki", days=365)
        cluster.client_files = cluster.pki.client_files()
        return cluster

    def start(self, size: int | None = None, **options: Any) -> Any:
        """Starts a new cluster of this size, or else the one that was made, and waits until it is healthy."""
        if size is not None:
            self.make_cluster(size, **options)
        self.cluster.start()
        self.wait_until_healthy()
        return self.cluster

    @property
    def flags(self) -> list[str]:
        urls, *files = make_connection_flags(self.cluster)
        endpoints = f"--endpoints={','.join(self.endpoints)}" if self.endpoints else urls
        return [endpoints, *files, *self.login, *self.extra_flags]

    def wait_for_diagnosis(self, what: str, is_right: Callable[[Diagnosis], object]) -> Diagnosis:
        """A busy machine can add true findings for a while, so no single diagnosis is final."""

        def read() -> Diagnosis:
            diagnosis = diagnose(*self.flags)
            if not is_right(diagnosis):  # The wait reports its last error.
                raise ValueError(f"doctor says {diagnosis.findings}")
            return diagnosis

        diagnosis: Diagnosis = wait_until(what, read, LIMIT_S, POLL_INTERVAL_S)
        return diagnosis

    def wait_until_healthy(self, ignored: Iterable[str] = MACHINE_FINDINGS) -> None:
        self.wait_for_diagnosis("doctor finds nothing", lambda found: not found.list_causes(ignored))

    def run_ctl(self, *arguments: object) -> str:
        """Repeats a command until it succeeds, because the injected fault or a slow fsync can fail one attempt."""

        def attempt() -> Any:
            done = run_keywayctl(*self.flags, *arguments, code=None, cwd=self.cluster.directory)
            if done.returncode != 0:
                raise ValueError(f"keywayctl {arguments} exited with {done.returncode}: {done.stderr}")
            return done

        return str(wait_until("the command succeeds", attempt, interval=POLL_INTERVAL_S).stdout)

    def follow(self, finding: Finding, start: str, *answers: str, **values: str) -> str:
        """Runs the advised command that begins with `keywayctl START`, as it is printed.

        `values` replace its placeholders. `answers` are flags that stand for the answer to a prompt.
        """
        commands = re.findall(rf"`keywayctl ({re.escape(start)}[^`]*)`", finding["do"])
        assert commands, f"the advice lacks `keywayctl {start}`: {finding['do']}"
        return self.run_ctl(*(values.get(word, word) for word in shlex.split(commands[0])), *answers)

    @staticmethod
    def expect_advice(finding: Finding, *parts: str) -> None:
        """Checks advice that is no command, before the row follows it."""
        for part in parts:
            assert part in finding["do"], f"the advice lacks {part!r}: {finding['do']}"

    def keep_sending(self, request: Callable[[], object], interval_s: float = 0.05) -> Callable[[], None]:
        """Starts a client that repeats a request whatever its outcome. Returns the function that stops it."""
        is_stopped = threading.Event()

        def send() -> None:
            while not is_stopped.wait(interval_s):
                with contextlib.suppress(grpc.RpcError, OSError):
                    request()

        def stop() -> None:
            is_stopped.set()
            thread.join()

        thread = threading.Thread(target=send, daemon=True)
        thread.start()
        self.callback(stop)
        return stop

    def keep_writing(self, node: Any, interval_s: float = 0.1) -> Callable[[], None]:
        return self.keep_sending(lambda: node.client.put(b"/app/counter", b"1", timeout=3), interval_s)

    def begin(self, fault: contextlib.AbstractContextManager[Any]) -> Callable[[], None]:
        """Enters a fault, and returns the function that ends it."""
        stack = self.enter_context(contextlib.ExitStack())
        stack.enter_context(fault)
        return stack.close

    def replace_member(self, node: Any, member_id: int) -> None:
        """Follows "Replace a member" in docs/operate/members.md."""
        node.kill()
        via = next(other for other in self.cluster if other is not node)

        def is_removed() -> bool:
            with contextlib.suppress(grpc.RpcError):
                via.client.Cluster.MemberRemove(rpc.MemberRemoveRequest(ID=member_id))
            members = via.client.Cluster.MemberList(rpc.MemberListRequest(linearizable=True)).members
            return all(member_id != member.ID for member in members)

        wait_until(f"{node.name} is removed", is_removed, interval=POLL_INTERVAL_S)
        join(self.cluster, node, via)

    def add_voter(self, name: str) -> Any:
        return promote_member(add_member(self.cluster, name).start(), self.cluster.leader())


def edit_config(node: Any, edit: Callable[[str], str] | None) -> None:
    """Changes the node's file, for a reload and for later starts. None undoes the change."""
    vars(node).pop("config", None)
    if edit:
        original = node.config
        node.config = lambda: edit(original())
    node.directory.mkdir(exist_ok=True)
    node.config_path.write_text(node.config())


def add_lines(node: Any, *lines: str) -> None:
    edit_config(node, lambda text: text + "\n".join(lines) + "\n")


def restart(node: Any) -> None:
    assert node.stop(90 * paths.SLOWNESS) == 0
    node.start()


def put(node: Any, key: bytes, value: bytes = b"v") -> None:
    wait_until(f"{node.name} accepts a write", lambda: node.client.put(key, value), interval=0.1)


def write_backlog(node: Any) -> None:
    for number in range(30):
        put(node, b"/large/%d" % number, os.urandom(1_000_000))


def allow_late_reports(cluster: Any) -> None:
    """A member's report must arrive within an election timeout, and on a slow link it queues behind other data."""
    for node in cluster:
        edit_config(node, lambda text: text.replace('"1000ms"', '"3000ms"'))
