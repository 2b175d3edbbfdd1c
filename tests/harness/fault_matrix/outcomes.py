# SPDX-License-Identifier: Apache-2.0
"""Faults without a rule of their own. They show only in what clients and members have experienced."""

import os
import time

from harness import pki
from harness.auth import enable_auth
from harness.client import rpc
from harness.ctl import run_keywayctl
from harness.fault_matrix.row import Expected, Steps, row
from harness.fault_matrix.scene import Scene, edit_config, put
from harness.faulty_plugin import build_faulty_plugin
from harness.webhook import Service


@row("requests_failing")
def policy_outage_on_a_quiet_cluster(scene: Scene) -> Steps:
    service = scene.enter_context(Service(lambda _: True))
    node = scene.start(1, observers=service.make_section("admission", cache_ttl="0s")).one
    service.handler = lambda question: None if "/app/" in str(question) else True
    stop = scene.keep_writing(node, 2)
    finding = yield Expected(node.name, "^failed requests")
    scene.expect_advice(finding, "access policy")
    stop()
    scene.wait_for_diagnosis("it is a note", lambda found: "a failed requests" in str(found.notes))


@row("requests_slow", is_long=True)
def slow_policy(scene: Scene) -> Steps:
    """The kernel does not see this wait."""
    service = scene.enter_context(Service(lambda _: True))
    node = scene.start(1, observers=service.make_section("admission", cache_ttl="0s", timeout="5s")).one

    def allow_slowly(question: object) -> bool:
        time.sleep(0.7 if "/app/" in str(question) else 0)
        return True

    service.handler = allow_slowly
    stop = scene.keep_writing(node)
    yield Expected(node.name, "^answered requests slowly")
    stop()


@row("requests_slow", is_long=True)
def logins_that_outlast_their_clients(scene: Scene) -> Steps:
    service = scene.enter_context(Service(lambda _: time.sleep(2)))
    node = scene.start(1, observers=service.make_section(group_roles=["dev=a"])).one
    enable_auth(node.client)
    scene.login = ["--user=root:of root"]
    request = rpc.AuthenticateRequest(name="ada", password="secret")
    stop = scene.keep_sending(lambda: node.client.Auth.Authenticate(request, timeout=1), 1)
    yield Expected(node.name, "their clients gave up", is_exported=False)
    stop()


@row("requests_slow", is_long=True)
def narrow_link(scene: Scene) -> Steps:
    cluster = scene.make_linked_cluster(election_ms=3000)
    victim = scene.start().followers()[0]
    for relay in cluster.list_links(victim):
        relay.bytes_per_s = 500_000
    stop = scene.keep_sending(lambda: victim.client.put(b"/large", os.urandom(250_000)), 1)
    yield Expected(victim.name, "^answered requests slowly")
    stop()


@row("requests_refused", is_long=True)
def clients_of_another_ca(scene: Scene) -> Steps:
    cluster = scene.make_tls_cluster(1)
    node = scene.start().one
    flags = pki.Pki(cluster.directory / "other-pki").client_files().ctl_arguments()
    stop = scene.keep_sending(
        lambda: run_keywayctl(f"--endpoints={node.client_url}", *flags, "get", "k", code=None), 1
    )
    finding = yield Expected(node.name, "^failed TLS handshakes")
    scene.expect_advice(finding, "CAs")
    stop()


@row("member_unstable", is_long=True)
def flapping_link(scene: Scene) -> Steps:
    cluster = scene.make_linked_cluster()
    victim = scene.start().followers()[0]

    def cut_briefly() -> None:
        with cluster.cut(victim, cluster, keeps_connections=True):
            time.sleep(3)

    stop = scene.keep_sending(cut_briefly, 8)
    finding = yield Expected(victim.name, "^was impaired")
    assert "lost the leader" in scene.follow(finding, "events")
    stop()


@row("member_restarting", is_long=True)
def crash_loop(scene: Scene) -> Steps:
    node = scene.start(1).one
    for _ in range(3):
        time.sleep(10)  # The finding lasts twice as long as a run.
        node.kill()
        node.start()
    finding = yield Expected(node.name, r"^started 4 times .*\(3 after a crash")
    assert "without a clean shutdown" in scene.follow(finding, "events")


@row("disk_unusable")
def moved_data_directory(scene: Scene) -> Steps:
    node = scene.start(1).one
    store, moved = node.data_dir / "storage", node.directory / "moved"
    store.rename(moved)
    finding = yield Expected(node.name, r"^cannot use the directory of \[storage\]")
    scene.follow(finding, "snapshot save", FILE="rescue.db")
    moved.rename(store)


@row("plugin_hung")
def hung_observer(scene: Scene) -> Steps:
    node = scene.make_cluster(1).one
    library, switch = build_faulty_plugin(node.directory, "KW_REQUEST_OBSERVER"), node.directory / "hang"
    config = node.config().replace("[check]", '[check]\ndeadline_stop = "1h"')
    edit_config(node, lambda _: f'{config}[[observer]]\nplugin = "{library}"\n')
    node.wrapper = ["env", "FAULT=hang", "FAULT_SITE=table", f"FAULT_FILE={switch}"]
    scene.start()
    switch.touch()
    put(node, b"k")
    finding = yield Expected(node.name, "for the plugin faulty 1.2.3 in request-observer.observe")
    scene.expect_advice(finding, "Restart the member")
    node.kill()
    switch.unlink()
    node.start()
