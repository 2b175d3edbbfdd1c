# SPDX-License-Identifier: Apache-2.0
"""Growth and shrinking, and the stale member lists that growth leaves behind."""

import time

from operations import checks
from operations.deployment import require_ctl
from operations.model import require
from operations.registry import operation
from operations.steps.recovery import recover_from_survivor

# Empty nodes listen for at least this long. A busy machine can only lengthen the measured time.
LISTEN_MIN_S = 2
# The time that empty nodes get for a wrong bootstrap after the cluster can reach them again.
OBSERVE_S = 4


def find_stale_list(deployment):
    """Returns the nodes of the shortest member list, if it lacks members and all its nodes share it."""
    listed = min((node.initial_members for node in deployment.members), key=len)
    is_shared = all(node.initial_members == listed for node in listed.values())
    return list(listed.values()) if is_shared and len(listed) < len(deployment.members) else []


@operation(weight=1.5, when=lambda deployment: len(deployment.members) < len(deployment.machines))
def grow(deployment, random):
    count = len(deployment.members)
    added = deployment.machines[count : count + 2]
    deployment.members = deployment.members + added
    is_stale = random.random() < 0.8
    deployment.note(f"to {count + 2} members, with stale lists: {is_stale}")
    deployment.update_member_lists(added if is_stale else None)
    for node in added:
        node.launch()


@operation(weight=0.7, when=lambda deployment: len(deployment.members) > 1)
def shrink(deployment, _random):
    kept, removed = deployment.members[:-2], deployment.members[-2:]
    names = ",".join(node.name for node in kept)
    require_ctl("member", "prune", f"--keep={names}", "--endpoints", kept[0].endpoint)
    deployment.members = kept
    deployment.update_member_lists()
    for node in removed:
        node.lose_disk()


def observe_bootstrap(deployment, nodes, seconds):
    """Returns the time at which one of these nodes was seen to bootstrap, or None after `seconds`."""
    end = time.monotonic() + seconds

    def has_bootstrapped():
        return any(node.has_logged("cluster_bootstrapped") for node in nodes)

    deployment.wait("the time passes", lambda: has_bootstrapped() or time.monotonic() >= end)
    return time.monotonic() if has_bootstrapped() else None


def check_conflict(deployment, emptied, survivors):
    """Both clusters must report the other one, and the second cluster must keep its data too."""
    deployment.note("a second cluster has formed")
    for side in (emptied, survivors):
        deployment.wait(
            f"one of {[node.name for node in side]} logs cluster_conflict",
            lambda side=side: any(node.has_logged("cluster_conflict") for node in side),
        )
    for node in emptied:
        require(
            not node.has_logged("removed_data_set_aside"), f"{node.name} gave up the second cluster's data"
        )


@operation(weight=6, when=find_stale_list)
def lose_listed_disks(deployment, random):
    """All nodes of a stale list lose their disks and start together, while the others are out of reach."""
    emptied = find_stale_list(deployment)
    survivors = [node for node in deployment.members if node not in emptied]
    unreachable_s = random.choice((0, 1, 1.5, 6))
    deployment.note(f"emptying {[node.name for node in emptied]}; the others freeze for {unreachable_s} s")
    kept = checks.check_state(deployment, survivors[0])
    deployment.avoided = set(emptied)
    for node in survivors:  # A restart limits has_logged() to this step.
        deployment.restart(node)
    for node in emptied:
        node.lose_disk()
    for node in survivors:
        node.pause()
    started = time.monotonic()
    for node in emptied:
        node.launch()
    bootstrapped = observe_bootstrap(deployment, emptied, unreachable_s)
    for node in survivors:
        node.resume()
    bootstrapped = bootstrapped or observe_bootstrap(deployment, emptied, OBSERVE_S)
    if bootstrapped:
        listened_s = bootstrapped - started
        require(
            listened_s >= LISTEN_MIN_S, f"empty nodes bootstrapped a second cluster in {listened_s:.1f} s"
        )
        check_conflict(deployment, emptied, survivors)
    if len(survivors) < len(emptied):
        for node in emptied:
            node.lose_disk()
        recover_from_survivor(deployment, survivors[0], kept, random)
        return
    deployment.update_member_lists()
    for node in emptied:
        node.stop()
        if node.has_logged("cluster_bootstrapped"):
            node.lose_disk()
        node.launch()
