# SPDX-License-Identifier: Apache-2.0
"""The cluster of the client matrix. Keyway and etcd start with the same flags."""

import contextlib
from collections.abc import Iterable, Iterator
from typing import Any

from harness import paths, pki
from harness.auth import enable_auth
from harness.client import grpc, rpc
from harness.client_matrix.balancer import Balancer
from harness.cluster import DropInNode, wait_settled
from harness.disk import Disk
from harness.faults import FaultyCluster, LinkedEtcdNode

USER, PASSWORD = "root", "of root"


class EtcdMember(LinkedEtcdNode):
    """Only the client port has TLS. Python's etcd3 logs in only over TLS, and Kubernetes only with a certificate."""

    @property
    def client_url(self) -> str:
        return f"https://{self.endpoint}"

    def command(self) -> list[str]:
        server, ca = pki.session().issue("server"), pki.session().authority.cert
        files = [f"--cert-file={server.cert}", f"--key-file={server.key}", f"--trusted-ca-file={ca}"]
        return [*super().command(), *files, "--client-cert-auth", "--log-level=info"]


class KeywayMember(EtcdMember, DropInNode):
    pass


class MatrixCluster(FaultyCluster):
    """The follower `victim` has a disk of its own. Every client that can be pointed at one member starts there."""

    KINDS = {"keyway": KeywayMember, "etcd": EtcdMember}

    def __init__(self, server: str, label: str, has_links: bool, token_ttl_s: int | None) -> None:
        super().__init__(server, label, has_links)
        self.victim, self.first_leader, self.bystander = self
        self.client_files = pki.session().client_files()
        # A certificate without a common name identifies no user, so these clients need their passwords.
        self.anonymous_files = pki.session().client_files("")
        if token_ttl_s:  # A simple token does not expire while it is in use.
            flag = f"--auth-token=jwt,sign-method=HS256,priv-key={self.master_key_file},ttl={token_ttl_s}s"
            self.options["etcd_flags"] = [flag]
        self._cleanup = contextlib.ExitStack()
        self._cleanup.callback(super().close)

    def start(self) -> Any:
        self.disk = Disk(self.victim, mib=1024)
        self._cleanup.callback(self.disk.close)
        self._cleanup.callback(self.victim.kill)
        super().start()
        self.move_leader(self.first_leader)
        enable_auth(self.first_leader.client)
        wait_settled(self)
        self.balancer = Balancer(list(self))
        # A client on the victim's machine reaches the other two members through these.
        self._uplinks = [Balancer([self.first_leader]), Balancer([self.bystander])]
        for proxy in (self.balancer, *self._uplinks):
            self._cleanup.callback(proxy.close)
        return self

    def close(self) -> None:
        self._cleanup.close()

    def list_endpoints(self, route: str) -> list[str]:
        routes = {
            "all": list(self),
            "one": [self.victim],
            "balancer": [self.balancer],
            "isolated": [self.victim, *self._uplinks],
            "leader": [self.first_leader],
        }
        return [target.endpoint for target in routes[route]]

    @contextlib.contextmanager
    def isolate_victim(self, keeps_connections: bool) -> Iterator[None]:
        """Cuts the victim, and the clients with the route `isolated`, off from the other two members."""
        with contextlib.ExitStack() as stack:
            stack.enter_context(self.cut(self.victim, self, keeps_connections))
            for uplink in self._uplinks:
                stack.enter_context(uplink.cut())
            yield

    def write_at_once(self, keys: Iterable[bytes]) -> None:
        puts = [rpc.RequestOp(request_put=rpc.PutRequest(key=key)) for key in keys]
        self.bystander.client.KV.Txn(rpc.TxnRequest(success=puts))

    def write_tick(self) -> None:
        """Changes the key that all clients watch. A stopped member must not interrupt this, or every watch falls silent."""
        for node in (self.bystander, self.first_leader):
            with contextlib.suppress(grpc.RpcError):
                node.client.put(b"/tick", b"tick", timeout=paths.SLOWNESS)
                return
