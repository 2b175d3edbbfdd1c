# SPDX-License-Identifier: Apache-2.0
"""Ends the measured time of a start, which must not include the harness's checks of the whole cluster."""

from harness.cluster import Node, wait_until


def wait_for_first_read(node: Node, limit_s: float) -> None:
    def read() -> object:
        if not node.alive():
            raise RuntimeError(f"{node.name} ended with {node.process.returncode}:\n{node.log()[-3000:]}")
        return node.client.get(b"\0", timeout=1)

    wait_until(f"{node.name} serves a linearizable read", read, limit_s)
