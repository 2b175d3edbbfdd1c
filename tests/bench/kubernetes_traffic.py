# SPDX-License-Identifier: Apache-2.0
"""The Kubernetes workload beside an operator's tasks. One keyway-kubeload process runs through all of them."""

import collections
import json
import subprocess
import threading
import time
from typing import Any

from kubernetes_workload import Workload
from light_traffic import VALUES_PER_MEGABYTE, summarize_writes, write_values
from results import Figures
from sustained import UNANSWERED_MS

from harness import paths
from harness.cluster import DIE_WITH_PARENT, Node, wait_until

ENDLESS_S = 1_000_000


class KubernetesTraffic:
    def __init__(self, node: Node, megabytes: int, nodes: int) -> None:
        self.node = node
        self.megabytes = megabytes
        self.workload = Workload.for_nodes(nodes, ENDLESS_S)
        self.load: subprocess.Popen[str] | None = None
        self.reader = threading.Thread(target=self.read_lines)
        self.seconds: list[dict[str, Any]] = []
        self.errors: list[str] = []
        self.start_time = 0.0
        self.fill_revision = 0

    def build_command(self) -> list[str]:
        tls = map(str, self.node.cluster.client_files.loadgen_arguments())
        arguments = [word for word in self.workload.arguments() if "compaction-interval" not in word]
        arguments.append(f"--compaction-interval={ENDLESS_S}")
        return [*DIE_WITH_PARENT, str(paths.KUBELOAD), f"--endpoints={self.node.endpoint}", *tls, *arguments]

    def start(self) -> None:
        """Fills the store, and starts the traffic."""
        for _ in range(2):
            write_values(self.node, b"values/", self.megabytes * VALUES_PER_MEGABYTE // 2)
        pipe = subprocess.PIPE
        self.load = subprocess.Popen(
            self.build_command(), stdin=pipe, stdout=pipe, stderr=subprocess.STDOUT, text=True
        )
        assert self.load.stdin is not None and self.load.stdout is not None
        if (line := self.load.stdout.readline().strip()) != "filled":
            raise RuntimeError(f"keyway-kubeload did not fill the store: {line}")
        self.fill_revision = self.node.client.revision()
        self.load.stdin.close()
        self.start_time = time.monotonic()
        self.reader.start()

    def read_lines(self) -> None:
        assert self.load is not None and self.load.stdout is not None
        for text in self.load.stdout:
            if not text.startswith("{"):
                self.errors.append(text.strip())
            elif "second" in (line := json.loads(text)):
                self.seconds.append(line)

    def make_history(self) -> int:
        """The fill has already made the history."""
        return self.fill_revision

    def restart_api_servers(self) -> None:
        raise RuntimeError("keyway-kubeload cannot restart its API servers")

    def have_api_servers_started(self) -> bool:
        return False

    def summarize(self, start: float, end: float) -> Figures:
        """Covers the whole seconds of traffic that overlap these times."""
        first, last = int(start - self.start_time), int(end - self.start_time)
        wait_until("the traffic's figures", lambda: len(self.seconds) > last or not self.reader.is_alive())
        if len(self.seconds) <= last:
            raise RuntimeError(f"keyway-kubeload has exited: {' '.join(self.errors[-1:])}")
        counts: collections.Counter[float] = collections.Counter()
        for line in self.seconds[first : last + 1]:
            counts.update({latency_us / 1000: count for latency_us, count in line["writes"]})
            counts[UNANSWERED_MS] += line["unanswered"]
        return summarize_writes(counts, sum(line.get("failed", 0) for line in self.seconds[first : last + 1]))

    def stop(self) -> None:
        if self.load is not None:
            self.load.kill()
            self.load.wait()
        if self.reader.is_alive():
            self.reader.join()
