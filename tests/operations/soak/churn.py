# SPDX-License-Identifier: Apache-2.0
"""Clients that keep creating and abandoning connections, logins, watches, leases and keys."""

import contextlib
import queue
import random
import threading
import uuid
from collections.abc import Sequence

from harness.client import Client, grpc, kv, prefix_end, rpc
from harness.cluster import Node
from operations.model import CHURN_PREFIX, require

KEYS_PER_CYCLE = 8
LEASE_TTL_S = 3


class Session:
    """A login, a watch stream and a keep-alive stream on one connection."""

    def __init__(self, client: Client, cleanup: contextlib.ExitStack) -> None:
        self._client = client
        login = rpc.AuthenticateRequest(name="alice", password="of alice")
        self._token = [("token", client.Auth.Authenticate(login).token)]
        self._watch_requests, self._renewals = queue.SimpleQueue(), queue.SimpleQueue()
        cleanup.callback(self._watch_requests.put, None)
        cleanup.callback(self._renewals.put, None)
        self._watched = client.Watch.Watch(iter(self._watch_requests.get, None), metadata=self._token)
        self._renewed = client.Lease.LeaseKeepAlive(iter(self._renewals.get, None), metadata=self._token)
        self._watch_id = None

    def run_cycle(self) -> bool:
        """Writes new keys with a new lease, and checks their events. Returns False if the member ends the watch."""
        prefix = CHURN_PREFIX + uuid.uuid4().hex.encode() + b"/"
        if not self._replace_watch(prefix):
            return False
        lease = self._client.Lease.LeaseGrant(rpc.LeaseGrantRequest(TTL=LEASE_TTL_S), metadata=self._token).ID
        pairs = [
            (prefix + b"%d" % n, random.randbytes(random.randint(0, 500))) for n in range(KEYS_PER_CYCLE)
        ]
        puts = [rpc.RequestOp(request_put=rpc.PutRequest(key=k, value=v, lease=lease)) for k, v in pairs]
        self._client.KV.Txn(rpc.TxnRequest(success=puts), metadata=self._token)
        response = next(each for each in self._watched if each.watch_id == self._watch_id)
        if response.canceled:
            return False
        seen = [(event.kv.key, event.kv.value) for event in response.events if event.type == kv.Event.PUT]
        require(seen == pairs, f"the watch of {prefix} on {self._client.endpoint} got {response}")
        self._renewals.put(rpc.LeaseKeepAliveRequest(ID=lease))
        require(lease == next(self._renewed).ID, f"the renewal of lease {lease:x} names another lease")
        if random.random() < 0.5:  # The other leases expire.
            self._client.Lease.LeaseRevoke(rpc.LeaseRevokeRequest(ID=lease), metadata=self._token)
        return True

    def _replace_watch(self, prefix: bytes) -> bool:
        if self._watch_id is not None:
            cancel = rpc.WatchCancelRequest(watch_id=self._watch_id)
            self._watch_requests.put(rpc.WatchRequest(cancel_request=cancel))
        create = rpc.WatchCreateRequest(key=prefix, range_end=prefix_end(prefix), prev_kv=True)
        self._watch_requests.put(rpc.WatchRequest(create_request=create))
        response = next(each for each in self._watched if each.created)
        self._watch_id = response.watch_id
        return not response.canceled


class Churn(threading.Thread):
    """Runs cycles on these nodes. A request may fail, but the soak test demands progress after each fault."""

    def __init__(self, nodes: Sequence[Node], interval_s: float, keeps_connection: bool) -> None:
        super().__init__(daemon=True)
        self._nodes, self._interval_s, self._keeps_connection = nodes, interval_s, keeps_connection
        self.stopped = threading.Event()
        self.failure: Exception | None = None
        self.login_count = self.cycle_count = 0

    def run(self) -> None:
        try:
            while not self.stopped.wait(self._interval_s):
                with contextlib.suppress(grpc.RpcError):
                    self._use_connection(random.choice(self._nodes))
        except Exception as failure:
            self.failure = failure

    def _use_connection(self, node: Node) -> None:
        # The connection closes first, so that the member must clean up the open streams.
        with contextlib.ExitStack() as cleanup, Client(node.endpoint, node.cluster.client_files) as client:
            session = Session(client, cleanup)
            self.login_count += 1
            while session.run_cycle():
                self.cycle_count += 1
                if not self._keeps_connection or self.stopped.wait(self._interval_s):
                    return
