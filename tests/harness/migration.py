# SPDX-License-Identifier: Apache-2.0
"""Starts `keywayctl migrate`, and has a gRPC proxy that fails chosen calls."""

import collections
import subprocess
from concurrent import futures

from harness import paths
from harness.backups import restore
from harness.client import grpc
from harness.cluster import DIE_WITH_PARENT
from harness.ctl import ctl


def follow(old, make_cluster, tmp_path):
    """A new cluster that was restored from what `old` has now. Returns its node, and a function that starts a trial."""
    ctl("snapshot", "save", tmp_path / "etcd.db", node=old)
    cluster = make_cluster(1, start=False, tls="0")
    restore(cluster.one, tmp_path / "etcd.db", "--keep-revisions")
    new = cluster.start().one

    def start():
        command = [
            *DIE_WITH_PARENT,
            paths.KEYWAYCTL,
            f"--endpoints={new.endpoint}",
            "migrate",
            "trial",
            f"--from={old.endpoint}",
        ]
        process = subprocess.Popen(command, stdout=subprocess.PIPE)
        assert b"Caught up at revision" in process.stdout.readline()
        return process

    return new, start


class FailingProxy(grpc.GenericRpcHandler):
    """Passes calls on to a member, but for those that `failing` names; `failed` are those that it has refused. Of one that
    `losing` names, the answer of that number is lost."""

    def __init__(self, node):
        self.node, self.client = node, node.client
        self.failing, self.failed, self.losing, self.asked = set(), [], {}, collections.Counter()
        self.channel = grpc.insecure_channel(node.endpoint)
        self.server = grpc.server(futures.ThreadPoolExecutor(16), handlers=[self])
        self.endpoint = f"127.0.0.1:{self.server.add_insecure_port('127.0.0.1:0')}"
        self.server.start()

    def service(self, details):
        def pass_on(requests, context):
            name = details.method.rpartition("/")[2]
            if name in self.failing:
                self.failed.append(name)
                context.abort(grpc.StatusCode.UNAVAILABLE, "away")
            header = [pair for pair in details.invocation_metadata if pair[0] == "keyway-migration"]
            call = self.channel.stream_stream(details.method)(requests, metadata=header)
            context.add_callback(call.cancel)
            self.asked[name] += 1
            if self.losing.get(name) == self.asked[name]:
                self.losing = {}
                list(call)
                context.abort(grpc.StatusCode.UNAVAILABLE, "lost on the way back")
            try:
                yield from call
            except grpc.RpcError as error:  # Otherwise the caller would see UNKNOWN.
                context.abort(error.code(), error.details())

        return grpc.stream_stream_rpc_method_handler(pass_on)


def wait_for_copy(trial):
    """Reads the output of a trial, which begins with its check, until the first copy is complete."""
    assert any(b"Start the members of the new cluster now" in line for line in trial.stdout)


def start_migration(old, cluster):
    """Copies `old` into the first member, starts all, and returns the process that follows."""
    first = cluster.one
    for node in cluster:
        node.state = "existing"
        node.directory.mkdir(parents=True, exist_ok=True)
        node.config_path.write_text(node.config())
    migrate = [*DIE_WITH_PARENT, paths.KEYWAYCTL, f"--endpoints={cluster.endpoints}", "migrate"]
    migrate += ["trial", f"--from={old.endpoint}", "--config", first.config_path]
    process = subprocess.Popen(migrate, stdout=subprocess.PIPE)
    wait_for_copy(process)
    cluster.start()
    assert b"Caught up at revision" in process.stdout.readline()
    return process
