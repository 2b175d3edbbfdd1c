# SPDX-License-Identifier: Apache-2.0
"""Members that can run any release of etcd, or Keyway, and clients that log in when a member demands it."""

import contextlib
import pathlib
import signal
from collections.abc import Callable, Iterable
from typing import Any

from harness import peers
from harness.client import grpc, rpc
from harness.cluster import WAIT_S, Cluster, EtcdNode, wait_until

RELEASES: dict[str, Callable[[], pathlib.Path]] = {
    "3.5.16": peers.etcd_3_5_16,
    "3.5": peers.etcd_3_5,
    "3.6": peers.etcd_3_6,
    "3.7": peers.etcd,
}
PASSWORDS = ("first", "second")
LOGIN_DEMANDS = ("user name is empty", "invalid auth token", "revision of auth store is old")
CALL_TIMEOUT_S = 3.0
HEARTBEAT_MS = 20
ELECTION_MS = 200


class MemberExitedError(Exception):
    """A member has exited although nothing stopped it."""


class Member(EtcdNode):
    def __init__(self, cluster: Cluster, name: str) -> None:
        super().__init__(cluster, name)
        self.id = 0
        self.is_learner = False
        self.is_leaving = False  # Its removal was requested, with an unknown result.
        self.tokens: dict[str, str] = {}
        self.start_flags: list[str] = []
        self.wrapper = ["env", "ETCD_ADOPT_ETCD_DATA=true"]

    def program(self) -> pathlib.Path:
        return pathlib.Path(self.cluster.options["program"])

    def command(self) -> list[str]:
        timing = [f"--heartbeat-interval={HEARTBEAT_MS}", f"--election-timeout={ELECTION_MS}"]
        return [*super().command(), *timing, *self.start_flags]

    def start_with(self, *flags: str) -> None:
        """The flags apply only to this start."""
        self.start_flags, self.tokens = list(flags), {}
        self.launch()
        self.start_flags = []
        self.client  # noqa: B018  # Several threads will share the client, so it must exist before them.

    def check_alive(self) -> None:
        if not self.alive():
            raise MemberExitedError(
                f"{self.name} exited with {self.process.returncode}: {self.log()[-1500:]}"
            )

    def log_in(self, user: str, password: str, timeout: float = CALL_TIMEOUT_S) -> str:
        """Returns an empty token if the password is wrong, or if authentication is disabled."""
        try:
            request = rpc.AuthenticateRequest(name=user, password=password)
            return str(self.client.Auth.Authenticate(request, timeout=timeout).token)
        except grpc.RpcError as error:
            if any(text in error.details() for text in ("authentication failed", "is not enabled")):
                return ""
            raise

    def make_metadata(self, user: str = "root") -> list[tuple[str, str]]:
        return [("token", self.tokens[user])] if self.tokens.get(user) else []

    def call(self, method: str, request: Any, user: str = "root", timeout: float = CALL_TIMEOUT_S) -> Any:
        """Calls a method such as "KV.Put". It repeats the call only if that was refused for its token."""
        service, _, name = method.partition(".")
        stub = getattr(getattr(self.client, service), name)
        try:
            return stub(request, timeout=timeout, metadata=self.make_metadata(user))
        except grpc.RpcError as error:
            if not any(text in error.details() for text in LOGIN_DEMANDS):
                raise
        self.tokens[user] = next(filter(None, (self.log_in(user, one, timeout) for one in PASSWORDS)), "")
        return stub(request, timeout=timeout, metadata=self.make_metadata(user))

    def insist(self, method: str, request: Any) -> Any:
        """Repeats a call as root until it succeeds."""

        def attempt() -> list[Any]:
            self.check_alive()
            return [self.call(method, request)]

        return wait_until(f"{method} on {self.name}", attempt)[0]

    def list_members(self) -> Any:
        return self.call("Cluster.MemberList", rpc.MemberListRequest()).members

    def wait_until_serving(self) -> None:
        """A voter has then applied all acknowledged changes. A learner may be unable to check a login."""
        if not self.is_learner:
            self.insist("KV.Range", rpc.RangeRequest(key=b"\0"))

        def is_ready() -> bool:
            self.check_alive()
            return "ready to serve client requests" in self.read_current_log()

        wait_until(f"{self.name} is ready", is_ready)

    def read_current_log(self) -> str:
        return str(self.log().rpartition("--- env ")[2])


class OracleCluster(Cluster):
    """The option `program` is the server that the next start of a member runs."""

    KINDS = {"etcd": Member}  # noqa: RUF012

    @property
    def voters(self) -> list[Member]:
        return [member for member in self if not member.is_learner and not member.is_leaving]

    def start_stopped_members(self) -> None:
        for member in self:
            if not member.alive():
                member.start_with()
        for member in self:
            member.wait_until_serving()

    def stop_cleanly(self) -> None:
        """A leader would wait for its transfer to a follower that is stopping."""
        leader = self.find_leader()
        end_members((member for member in self if member is not leader), signal.SIGTERM)
        end_members([leader], signal.SIGTERM)

    def find_leader(self) -> Member:
        def find() -> Member | None:
            for member in filter(Member.alive, self.voters):
                status = member.call("Maintenance.Status", rpc.StatusRequest())
                if status.leader == status.header.member_id:
                    return member
            return None

        leader: Member = wait_until("a leader", find)
        return leader


def end_members(members: Iterable[Member], number: signal.Signals) -> None:
    """Sends the signal to all of them before it waits for any."""
    running = [member for member in members if member.alive()]
    for member in running:
        with contextlib.suppress(ProcessLookupError):
            member.signal(number)
    for member in running:
        member.wait_exit(WAIT_S)
