# SPDX-License-Identifier: Apache-2.0
"""Certificates, unencrypted ports, encryption at rest and the audit log."""

import pathlib
import socket
import tempfile
from typing import Any

from harness import pki
from harness.cluster import free_port
from harness.encryption import SMALL_SEGMENTS, new_key, set_mode
from harness.fault_matrix.row import Expected, Steps, row
from harness.fault_matrix.scene import Scene, edit_config, restart
from harness.observers import audit


def start_with_tls(scene: Scene, size: int) -> Any:
    scene.make_tls_cluster(size)
    return scene.start()


def install_certificate(node: Any, days: int, age_days: int = 0) -> None:
    issued = node.cluster.pki.authority.issue("server", starts_s=-age_days * 86400, ends_s=days * 86400)
    pki.replace_file(node.tls_dir / "server-key.pem", issued.key.read_text())
    pki.replace_file(node.tls_dir / "server.pem", issued.cert.read_text())


@row("certificate_expiring")
def certificate_about_to_expire(scene: Scene) -> Steps:
    node = start_with_tls(scene, 1).one
    install_certificate(node, days=5, age_days=85)
    finding = yield Expected(node.name, "expires in [45] days")
    scene.expect_advice(finding, "Replace the certificate")
    assert "server.pem: the certificate expires soon" in node.log()
    install_certificate(node, days=1)  # A short lifetime is no fault.


@row("certificate_rejected")
def truncated_certificate(scene: Scene) -> Steps:
    node = start_with_tls(scene, 1).one
    file = node.tls_dir / "server.pem"
    pki.replace_file(file, file.read_text()[:200])
    finding = yield Expected(node.name, "rejected its changed certificate files")
    scene.expect_advice(finding, "tls_material_rejected")
    assert "server.pem" in node.log().partition("tls_material_rejected")[2]
    install_certificate(node, days=300)


@row("crl_expired")
def expired_crl(scene: Scene) -> Steps:
    node = start_with_tls(scene, 1).one
    authority = scene.cluster.pki.authority
    pki.replace_file(node.tls_dir / "crl.pem", authority.list_text(valid_s=1))
    finding = yield Expected(node.name, "past its next update")
    scene.expect_advice(finding, "new CRL")
    pki.replace_file(node.tls_dir / "crl.pem", authority.list_text())


@row("crls_differ")
def revocation_skipped_a_member(scene: Scene) -> Steps:
    a, b, c = start_with_tls(scene, 3)
    authority = scene.cluster.pki.authority
    authority.revoke(authority.issue("departed"))
    crl = authority.list_text()
    for node in (a, b):
        pki.replace_file(node.tls_dir / "crl.pem", crl)
    finding = yield Expected("cluster", r"different CRLs for the client port \(0 revoked: c;")
    scene.expect_advice(finding, "on every member")
    pki.replace_file(c.tls_dir / "crl.pem", crl)


@row("peer_unencrypted")
def plain_peer_url(scene: Scene) -> Steps:
    *_, victim = cluster = scene.make_tls_cluster(3)
    for node in cluster:
        edit_config(
            node, lambda text: text.replace(victim.peer_url, victim.peer_url.replace("https", "http"))
        )
    cluster.start()
    finding = yield Expected(victim.name, "has the unencrypted peer URL")
    scene.follow(finding, "member update")
    edit_config(victim, None)
    restart(victim)


@row("client_port_unencrypted")
def plain_client_url(scene: Scene) -> Steps:
    """A loopback address would be no finding."""
    node, address = start_with_tls(scene, 1).one, f"0.0.0.0:{free_port()}"
    node.more_client_urls = [f"http://{address}"]
    restart(node)
    finding = yield Expected(node.name, f"accepts clients without a certificate at http://{address}")
    scene.expect_advice(finding, "https://")
    node.more_client_urls = [f"https://{address}"]
    restart(node)


@row("encryption_differs")
def unfinished_encryption(scene: Scene) -> Steps:
    first, *others = scene.start(3, log_options=SMALL_SEGMENTS)
    set_mode(first, "encrypt")
    restart(first)
    finding = yield Expected("cluster", r"differ in encryption at rest \(on: a; off: [bc] [bc]\)")
    scene.expect_advice(finding, "[encryption]")
    for node in others:
        set_mode(node, "encrypt")
        restart(node)


@row("master_keys_differ")
def unfinished_key_rotation(scene: Scene) -> Steps:
    first, *others = cluster = scene.start(3, encryption="1", log_options=SMALL_SEGMENTS)
    cluster.master_key_file.write_text(new_key() + cluster.master_key_file.read_text())
    restart(first)
    finding = yield Expected("cluster", r"different master keys \(.*: a[;)]")
    scene.expect_advice(finding, "restart the members")
    for node in others:
        restart(node)


@row("audit_failing")
def syslog_daemon_down(scene: Scene) -> Steps:
    # A socket's path must be short.
    path = pathlib.Path(scene.enter_context(tempfile.TemporaryDirectory())) / "log"

    def start_syslog() -> Any:
        daemon = scene.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
        daemon.bind(str(path))
        daemon.settimeout(0.2)
        return scene.keep_sending(lambda: daemon.recv(1 << 16), 0), daemon

    stop_reading, daemon = start_syslog()
    node = scene.start(1, observers=audit('output = "syslog"', f'syslog_socket = "{path}"')).one
    stop_reading()
    daemon.close()
    path.unlink()
    scene.keep_writing(node, 0.5)
    yield Expected(node.name, "audit")
    start_syslog()
