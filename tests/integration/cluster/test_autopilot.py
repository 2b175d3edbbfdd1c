# SPDX-License-Identifier: Apache-2.0
"""What the leader does about the members by itself: docs/operate/automatic-membership.md."""

import json
import re
import subprocess
import time

import pytest

from harness import paths
from harness.client import rpc
from harness.cluster import choose_deadline, wait_until

pytestmark = pytest.mark.usefixtures("keyway_only")

REMOVE_AFTER_S = 10
AUTOPILOT = ["[autopilot]", 'promote_after = "2s"', f'remove_after = "{REMOVE_AFTER_S}s"', ""]
AUDIT = ["[[observer]]", 'plugin = "audit-file"', ""]


def members(via):
    return {member.ID: member for member in via.client.Cluster.MemberList(rpc.MemberListRequest()).members}


def own_steps(cluster):
    """What the audit logs say of autopilot: kinds and ids."""
    steps = []
    for node in cluster:
        log = node.data_dir / "observer" / "audit.log"
        lines = [json.loads(line) for line in log.read_text().splitlines()] if log.exists() else []
        steps += [(line["kind"], line["id"] % 2**64) for line in lines if line.get("user") == "autopilot"]
    return steps


def diagnose(node):
    """What `keywayctl doctor` finds."""
    files = node.cluster.client_files
    command = [paths.KEYWAYCTL, f"--endpoints={node.endpoint}", *(files.ctl_arguments() if files else [])]
    done = subprocess.run([*map(str, command), "doctor", "-w", "json"], capture_output=True, timeout=60)
    return [finding["finding"] for finding in json.loads(done.stdout)]


@pytest.mark.slow
def test_learner_is_promoted_and_a_member_that_is_gone_is_removed(make_cluster, stopwatch):
    deadline_s = choose_deadline(stopwatch, 3 * REMOVE_AFTER_S)
    cluster = make_cluster(3, limits=AUTOPILOT, observers=AUDIT)
    leader = cluster.leader()
    new = cluster.new_node("d")
    new.state = "existing"
    request = rpc.MemberAddRequest(peerURLs=[new.peer_url], isLearner=True)
    added = leader.client.Cluster.MemberAdd(request).member.ID
    new.launch()

    wait_until("the learner has a vote", lambda: not members(leader)[added].isLearner)
    new.wait_settled()
    wait_until("the promotion is audited", lambda: own_steps(cluster))
    gone = next(node for node in cluster if node not in (leader, new))
    gone_id = cluster.member_id(gone)
    gone.kill()
    wait_until("the killed member is removed", lambda: gone_id not in members(leader), deadline_s)

    assert sorted(members(leader)) == sorted(cluster.member_id(node) for node in cluster if node is not gone)
    leader.client.put(b"k", b"v")
    leader.wait_settled()
    for node in (leader, new):  # Whoever was there knows.
        assert re.search(rf"autopilot_removed.*{gone_id:x}", node.log())
    assert re.search(rf"autopilot_promoted.*{added:x}", leader.log())
    steps = [("member_promote", added), ("member_remove", gone_id)]
    wait_until("the audit log", lambda: sorted(own_steps(cluster)) == steps)

    assert not [finding for finding in diagnose(leader) if "voter" in finding or "answer" in finding]


def test_of_three_voters_none_is_removed(make_cluster):
    cluster = make_cluster(3, limits=AUTOPILOT)
    leader, other, gone = cluster.leader_first()
    gone.kill()

    wait_until("autopilot says why", lambda: "autopilot_waits" in leader.log() + other.log())

    assert len(members(leader)) == 3
    gone.start()
    for node in cluster:  # A leader says it once in its term.
        assert all(term.count("autopilot_waits") <= 1 for term in node.log().split("leader_elected"))


def test_leader_that_was_frozen_removes_nobody(make_cluster):
    cluster = make_cluster(4, limits=AUTOPILOT)
    leader, *others = cluster.leader_first()
    for node in others:
        node.pause()
    leader.pause()
    # Nobody is there when it wakes up, and its clock says that this has been so for long.
    time.sleep(REMOVE_AFTER_S + 2)
    leader.resume()
    for node in others:
        node.resume()

    wait_until("a write", lambda: cluster.leader().client.put(b"k", b"v", timeout=1))

    assert len(members(cluster.leader())) == 4
    assert not any("autopilot_removed" in node.log() for node in cluster)
