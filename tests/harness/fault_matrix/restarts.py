# SPDX-License-Identifier: Apache-2.0
"""Faults that a running member survives, but its next start does not."""

import pathlib
import shutil
import tempfile

from harness import paths
from harness.encryption import SMALL_SEGMENTS, new_key
from harness.fault_matrix.row import Expected, Steps, row
from harness.fault_matrix.scene import Scene, edit_config, restart


@row("master_key_lost")
def deleted_master_key(scene: Scene) -> Steps:
    cluster = scene.start(1, encryption="1", log_options=SMALL_SEGMENTS)
    key = cluster.master_key_file
    moved = key.rename(cluster.directory / "moved.key")
    finding = yield Expected(cluster.one.name, f"cannot read the master key file {key}")
    scene.expect_advice(finding, "Do not restart")
    (cluster.directory / "new.key").write_text(new_key())
    scene.follow(finding, "snapshot save", FILE="rescue.db", NEW_KEY_FILE="new.key")
    scene.run_ctl("snapshot", "status", "rescue.db", "--encryption-key-file=new.key")
    moved.rename(key)


@row("cannot_restart", is_long=True)
def truncated_plugin(scene: Scene) -> Steps:
    node = scene.make_cluster(1).one
    original = paths.BUILD / "lib/keyway/plugins/metrics-prometheus.so"
    library = pathlib.Path(shutil.copy(original, scene.cluster.directory))
    edit_config(node, lambda text: text.replace('"metrics-prometheus"', f'"{library}"'))
    scene.start()
    library.unlink()  # The running member has mapped this file, so it must not be overwritten.
    library.write_bytes(original.read_bytes()[:100])
    finding = yield Expected(node.name, f"could not start again: .*{library}")
    scene.expect_advice(finding, "put it back")
    shutil.copy(original, library)


@row("data_not_durable")
def store_on_tmpfs(scene: Scene) -> Steps:
    memory = scene.enter_context(tempfile.TemporaryDirectory(dir="/dev/shm"))
    node = scene.make_cluster(1, storage_options=[f'dir = "{memory}/storage"']).one
    node.wrapper = ["env", "--unset=KEYWAY_TEMPORARY_DATA"]
    scene.cluster.start()
    finding = yield Expected(node.name, r"\[storage\] in memory \(tmpfs\)")
    scene.expect_advice(finding, "KEYWAY_TEMPORARY_DATA=true")
    node.wrapper = ["env", "KEYWAY_TEMPORARY_DATA=true"]
    restart(node)


@row("peer_not_accepting")
def peer_address_that_leads_nowhere(scene: Scene) -> Steps:
    """A moved socket keeps its connections and gets no new ones, like a port behind a new firewall rule."""
    a, _, c = scene.make_linked_cluster(transport_options=['keepalive_interval = "200ms"'])
    scene.start()
    address = a.directory / f"{c.name}:2380"
    moved = address.rename(a.directory / "moved")
    finding = yield Expected(c.name, f"accepts no new peer connection from {a.name},")
    scene.expect_advice(finding, "Restart none", "connect: No such file or directory")
    assert "peer_probe_failed" in a.log()
    moved.rename(address)
