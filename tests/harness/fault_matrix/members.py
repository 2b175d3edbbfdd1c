# SPDX-License-Identifier: Apache-2.0
"""Members that are down, slow, cut off or split."""

import os
import re
from typing import Any

from harness import paths
from harness.auto import probe
from harness.cluster import add_member, outrun, wait_until
from harness.fault_matrix.row import Expected, Steps, row
from harness.fault_matrix.scene import (
    SHORT_LOG,
    SLOW_LINK_BYTES_PER_S,
    Scene,
    allow_late_reports,
    edit_config,
    put,
    restart,
    write_backlog,
)
from harness.faults import starve
from harness.recovery import recover
from harness.store_damage import NEEDLE, flip, put_needle

START = "`keywayd --config FILE`"


@row("member_down")
def killed_member(scene: Scene) -> Steps:
    victim = scene.start(3).leader()
    victim.kill()
    finding = yield Expected(victim.name, "^does not answer")
    scene.expect_advice(finding, START)
    victim.launch()


@row("member_down")
def lost_machine(scene: Scene) -> Steps:
    victim = scene.start(3).followers()[0]
    member_id = scene.cluster.member_id(victim)
    victim.kill()
    finding = yield Expected(victim.name, "^does not answer")
    scene.follow(finding, f"member remove {member_id:x}")
    scene.cluster.nodes.pop(victim.name).close()
    scene.add_voter("d")


@row("member_down")
def frozen_member(scene: Scene) -> Steps:
    """The wait for this member must not make the others' clocks seem late."""
    victim = scene.start(3).followers()[0]
    victim.pause()
    yield Expected(victim.name, "^does not answer")
    victim.resume()


@row("no_quorum")
def two_of_three_down(scene: Scene) -> Steps:
    _, *victims = scene.start(3)
    for node in victims:
        node.kill()
    finding = yield Expected("cluster", "has no leader: 1 of 3 voters answer", also=["member_down"])
    down = {("member_down", node.name) for node in victims}
    found = scene.wait_for_diagnosis("both are named", lambda found: down < found.list_causes())
    assert "member remove" not in str(found.findings)
    scene.expect_advice(finding, "Start members")
    for node in victims:
        node.launch()


@row("no_quorum")
def founders_never_started(scene: Scene) -> Steps:
    first, *others = scene.make_cluster(3)
    scene.endpoints = [first.launch().endpoint]
    finding = yield Expected("cluster", "1 of 3 voters answer", also=["member_down"])
    found = scene.wait_for_diagnosis("doctor answers", lambda found: found.findings)
    assert {subject for name, subject in found.list_causes() if name == "member_down"} == {"b", "c"}
    assert "member remove" not in str(found.findings)
    scene.expect_advice(finding, "Start members")
    for node in others:
        node.launch()


@row("disk_stalled", impairs_leader=True)
def hung_disk(scene: Scene) -> Steps:
    switches = {node: node.flush_switches()[0] for node in scene.make_cluster(3)}
    victim = scene.start().leader()
    for node in scene.cluster:
        scene.keep_writing(node, 0.2)
    switches[victim].touch()
    finding = yield Expected(victim.name, "disk of its log is stalled|for an fsync")
    scene.expect_advice(finding, "disk")
    switches[victim].unlink()


@row("disk_slow")
def slow_disk(scene: Scene) -> Steps:
    node = scene.make_cluster(1).one
    switch = node.flush_switches()[0]
    scene.start()
    stop_writing = scene.keep_writing(node, 0.01)
    switch.write_text("70")
    finding = yield Expected(node.name, "fsync")
    scene.expect_advice(finding, "faster")
    switch.unlink()
    # Whether the finding ends under load depends on this machine's disk.
    stop_writing()


@row("cpu_starved", impairs_leader=True)
def starved_leader(scene: Scene) -> Steps:
    victim = scene.start(3).leader()
    scene.keep_writing(victim)
    end_fault = scene.begin(starve(victim))
    finding = yield Expected(victim.name, "is starved of CPU time")
    scene.expect_advice(finding, "CPU")
    end_fault()


@row("member_cut_off", impairs_leader=True)
def isolated_member(scene: Scene) -> Steps:
    scene.make_linked_cluster()
    victim = scene.start().leader()
    heal = scene.begin(scene.cluster.cut(victim, scene.cluster))
    # The other members cannot tell this fault from a crash.
    finding = yield Expected(victim.name, "is impaired|no contact with the leader", is_exported=False)
    scene.expect_advice(finding, "resumes by itself")
    heal()


@row("member_cut_off", is_long=True)
def broken_link_to_the_leader(scene: Scene) -> Steps:
    scene.make_linked_cluster()
    leader = scene.start().leader()
    victim = next(node for node in scene.cluster if node is not leader)
    heal = scene.begin(scene.cluster.cut(victim, [leader]))
    yield Expected(victim.name, f"no contact with the leader {leader.name}.*is broken", witness=victim)
    heal()


@row("peer_link_down")
def broken_link_between_followers(scene: Scene) -> Steps:
    scene.make_linked_cluster()
    leader = scene.start().leader()
    # A diagnosis names the pair in the order of the member list.
    first, second = sorted(set(scene.cluster) - {leader}, key=scene.cluster.member_id)
    heal = scene.begin(scene.cluster.cut(first, [second]))
    yield Expected(first.name, f"has no peer connection to {second.name}", witness=leader)
    heal()


@row("reads_failing")
def link_that_is_slower_than_the_timeout(scene: Scene) -> Steps:
    """Heartbeats keep arriving, so the member keeps its leader, but a read needs a round trip."""
    cluster = scene.make_linked_cluster()
    victim = scene.start().followers()[0]
    edit_config(victim, lambda text: text.replace('"1000ms"', '"50s"'))
    restart(victim)
    wait_until("it has caught up", lambda: probe(victim, "/readyz") == 200)
    scene.extra_flags = ["--command-timeout=2s"]
    for relay in cluster.list_links(victim):
        relay.round_trip_s = 3
    # The members' own checks wait longer than this command.
    finding = yield Expected(
        victim.name, "answers no linearizable read", also=["peer_link_down"], is_exported=False
    )
    scene.expect_advice(finding, "network to the leader")
    scene.extra_flags = []
    for relay in cluster.list_links(victim):
        relay.round_trip_s = 0


@row("member_lagging")
def snapshot_over_a_slow_link(scene: Scene) -> Steps:
    cluster = scene.make_linked_cluster(**SHORT_LOG)
    allow_late_reports(cluster)
    victim, other = scene.start().followers()
    victim.kill()
    write_backlog(other)
    outrun(*(node for node in cluster if node is not victim))
    links = cluster.list_links(victim)
    for relay in links:
        relay.bytes_per_s = SLOW_LINK_BYTES_PER_S
    victim.launch()
    yield Expected(victim.name, r"snapshot: received .* of .* \(\d+%\), about \d+ s left")
    wait_until(
        "the progress in the log", lambda: re.search("snapshot_install_progress .* percent=", victim.log())
    )
    for relay in links:
        relay.bytes_per_s = 0


@row("member_damaged")
def damaged_store(scene: Scene) -> Steps:
    node = scene.start(1).one
    put_needle(scene.cluster, 20)
    assert node.stop() == 0
    assert flip(node.data_dir / "storage", NEEDLE + b"00010") > 0
    node.launch()
    scene.keep_sending(lambda: node.client.get(b"hay/00010"), 0.5)
    finding = yield Expected(node.name, "is damaged")
    scene.expect_advice(finding, "disaster-recovery.md")
    node.kill()
    recover(node)
    node.launch()


def list_urls(*nodes: Any) -> list[str]:
    return [node.endpoint for node in nodes]


@row("cluster_split")
def member_recovered_beside_the_majority(scene: Scene) -> Steps:
    victim = scene.start(3).followers()[0]
    member_id = scene.cluster.member_id(victim)
    victim.kill()
    recover(victim, "--force")
    victim.start()
    scene.endpoints = list_urls(*scene.cluster)
    finding = yield Expected("cluster", f"^is split: .*{victim.endpoint}", is_exported=False)
    scene.expect_advice(finding, "replace the members")
    scene.replace_member(victim, member_id)


@row("cluster_split")
def two_clusters_under_one_id(scene: Scene) -> Steps:
    """`force_new_cluster` keeps the cluster ID. The two sides cannot reach each other, and both accept writes."""
    cluster = scene.make_linked_cluster()
    victim, other = scene.start().followers()
    member_id = cluster.member_id(victim)
    heal = scene.begin(cluster.cut(victim, cluster))
    victim.cluster_options.append("force_new_cluster = true")
    restart(victim)
    for node in (victim, other):
        put(node, b"/owner", node.name.encode())
    assert victim.client.status().header.cluster_id == other.client.status().header.cluster_id
    finding = yield Expected("cluster", f"^is split: .*{victim.endpoint}", is_exported=False)
    scene.follow(finding, "cluster history")
    victim.kill()
    heal()
    victim.cluster_options.remove("force_new_cluster = true")
    scene.replace_member(victim, member_id)


def start_twin(scene: Scene, has_same_client_url: bool) -> Steps:
    """Both nodes were started alone with the same name, token and peer URL, so they have the same IDs."""
    first, twin = scene.start(1).one, scene.make_cluster(1, name="twin").one
    twin.cluster.token, twin.peer_port = first.cluster.token, first.peer_port
    if has_same_client_url:
        own, shared = (f'urls = ["{node.client_url}"]' for node in (twin, first))
        edit_config(twin, lambda text: text.replace(own, shared))
    twin.cluster.start()
    for _ in range(5):
        put(twin, b"k", b"only here")
    scene.endpoints = list_urls(first, twin)
    finding = yield Expected("cluster", "^is split: several nodes answer as member ", is_exported=False)
    scene.expect_advice(finding, "as new members")
    twin.kill()
    scene.endpoints = list_urls(first, scene.add_voter("b"), scene.add_voter("c"))


@row("cluster_split")
def twin_with_its_own_url(scene: Scene) -> Steps:
    yield from start_twin(scene, has_same_client_url=False)


@row("cluster_split")
def twin_with_the_same_url(scene: Scene) -> Steps:
    yield from start_twin(scene, has_same_client_url=True)


@row("not_joined")
def node_that_was_never_added(scene: Scene) -> Steps:
    first, stranger = scene.make_cluster(2)
    first.initial_members, stranger.state = {first.name: first}, "existing"
    first.start()
    stranger.launch()
    scene.endpoints = list_urls(stranger)
    cause = ("not_joined", stranger.endpoint)
    scene.wait_for_diagnosis("it is named alone", lambda found: cause in found.list_causes())
    scene.endpoints = list_urls(first, stranger)
    finding = yield Expected(stranger.endpoint, "^has not joined a cluster: ", is_exported=False)
    scene.expect_advice(finding, "waiting_for_cluster")
    wait_until("the log has the advised event", lambda: "waiting_for_cluster" in stranger.log())
    scene.endpoints = list_urls(first)
    scene.run_ctl("member", "add", stranger.name, f"--peer-urls={stranger.peer_url}")
    stranger.wait_settled()
    scene.endpoints = list_urls(first, stranger, scene.add_voter("c"))


@row("endpoint_unknown")
def wrong_endpoint(scene: Scene) -> Steps:
    node, absent = scene.start(1).one, scene.make_cluster(1, name="absent").one
    scene.endpoints = list_urls(node, absent)
    text = "^does not answer, and is not the client URL of any member: "
    finding = yield Expected(absent.endpoint, text, is_exported=False)
    scene.expect_advice(finding, "Correct --endpoints")
    scene.endpoints = list_urls(node)


@row("member_unreachable")
def wrong_client_url(scene: Scene) -> Steps:
    first, victim, _ = scene.make_cluster(3)
    own, wrong = (f'advertise_client_urls = ["{node.client_url}"]' for node in (victim, first))
    edit_config(victim, lambda text: text.replace(own, wrong))
    scene.cluster.start()
    scene.endpoints = list_urls(first)
    finding = yield Expected(victim.name, "^cannot be reached", is_exported=False)
    scene.expect_advice(finding, "advertise_client_urls")
    edit_config(victim, None)
    restart(victim)


@row("even_voters")
def two_voters(scene: Scene) -> Steps:
    scene.start(1)
    scene.add_voter("b")
    finding = yield Expected("cluster", "has 2 voters")
    scene.expect_advice(finding, "Add or remove a member")
    scene.add_voter("c")


@row("learner_not_promoted")
def forgotten_learner(scene: Scene) -> Steps:
    scene.make_cluster(2).start()
    learner = add_member(scene.cluster, "c").start()
    finding = yield Expected(learner.name, "is a learner", also=["even_voters"])
    scene.follow(finding, f"member promote {learner.member_id:x}")


@row("clock_skew")
def wrong_clock(scene: Scene) -> Steps:
    victim = scene.start(3).followers()[0]
    preload = paths.format_preload("shifted_clock")
    ahead_s = int(os.environ.get("KEYWAY_CLOCK_AHEAD_S", "0")) + 30  # The whole test run may be ahead.
    victim.wrapper = [
        "env",
        preload,
        f"KEYWAY_CLOCK_AHEAD_S={ahead_s}",
        "ASAN_OPTIONS=verify_asan_link_order=0",
    ]
    restart(victim)
    finding = yield Expected(victim.name, r"has a clock that is \d+ s ahead")
    scene.expect_advice(finding, "NTP")
    victim.wrapper = []
    restart(victim)
