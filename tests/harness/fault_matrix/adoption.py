# SPDX-License-Identifier: Apache-2.0
"""A cluster of etcd whose binaries are being replaced."""

from harness.adoption import start_keyway, stop_together
from harness.cluster import Cluster, wait_settled
from harness.fault_matrix.row import Expected, Steps, row
from harness.fault_matrix.scene import Scene


@row("adoption_pending")
def voters_that_still_lack_keyway(scene: Scene) -> Steps:
    scene.cluster = scene.enter_context(Cluster("etcd", 3, scene.label, tls="0"))
    first, *others = scene.cluster.start()
    stop_together(scene.cluster)
    start_keyway(first)
    scene.endpoints = [first.client_url]
    finding = yield Expected(first.client_url, r"is waiting for [bc] \(", is_exported=False)
    scene.expect_advice(finding, "Replace etcd on the remaining voters")
    for node in others:
        start_keyway(node)
    wait_settled(scene.cluster)
