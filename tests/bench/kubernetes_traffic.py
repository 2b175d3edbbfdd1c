# SPDX-License-Identifier: Apache-2.0
"""The Kubernetes workload beside an operator's tasks. One keyway-kubeload process runs through all of them."""

import contextlib
import time
from collections.abc import Iterator

from kubernetes_background import BackgroundLoad
from kubernetes_workload import OverloadError, Workload
from results import Figures

from harness.cluster import Node

SETTLE_SECONDS_MAX = 10
SETTLED_P99_MS = 200


@contextlib.contextmanager
def translate_overload() -> Iterator[None]:
    """An OverloadError would end the whole run, whereas a RuntimeError ends only the task."""
    try:
        yield
    except OverloadError as error:
        raise RuntimeError(f"keyway-kubeload gave up: {error}") from error


class KubernetesTraffic:
    """The API servers never compact, so that the fill's history lasts until the task that compacts it."""

    def __init__(self, node: Node, megabytes: int, nodes: int) -> None:
        workload = Workload.for_store(megabytes * 10**6, nodes)
        self.load = BackgroundLoad(workload, node.endpoint, node.cluster.client_files)

    @translate_overload()
    def fill(self) -> None:
        self.load.fill()

    @translate_overload()
    def start(self) -> None:
        print(f"  the API servers started in {self.load.start():.1f} s", flush=True)

    def make_history(self) -> int:
        return self.load.filled_revision

    @translate_overload()
    def restart_api_servers(self) -> None:
        self.load.restart_api_servers()

    def settle(self) -> None:
        """Waits for a new second, and for API servers that still reconnect. summarize() reports any error."""
        with contextlib.suppress(RuntimeError, OverloadError):
            for _ in range(SETTLE_SECONDS_MAX):
                window = self.load.measure(time.monotonic(), time.monotonic())
                if not window.failed_requests and window.write_p99_ms < SETTLED_P99_MS:
                    return

    @translate_overload()
    def summarize(self, start: float, end: float) -> Figures:
        window = self.load.measure(start, end)
        latency = {"write_p99_ms": window.write_p99_ms} if window.writes else {}
        return {"writes": window.writes, "failed": window.failed_requests, **latency}

    @translate_overload()
    def verify(self) -> None:
        self.load.stop()

    def stop(self) -> None:
        self.load.cleanup.close()
