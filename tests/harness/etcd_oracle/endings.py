# SPDX-License-Identifier: Apache-2.0
"""The ways in which etcd's last run ends. Afterwards no member is running."""

import re
import signal

from harness.client import rpc
from harness.cluster import free_port, wait_until
from harness.etcd_oracle.members import Member, end_members
from harness.etcd_oracle.past import Past, hand_over
from harness.etcd_oracle.requests import Request


def stop_idle(past: Past) -> None:
    past.traffic.send_some(past.rng.randrange(1, 60))
    past.cluster.stop_cleanly()


def stop_one_at_a_time(past: Past) -> None:
    """The remaining members accept writes for as long as they have a quorum."""
    members = past.rng.sample(list(past.cluster), len(past.cluster.nodes))
    voters = past.cluster.voters
    with past.traffic.run():
        for member in members:
            if 2 * sum(map(Member.alive, voters)) > len(voters):
                past.traffic.wait_for_responses(20)
            end_members([member], past.rng.choice([signal.SIGTERM, signal.SIGTERM, signal.SIGKILL]))


def kill_all(past: Past) -> None:
    with past.traffic.run():
        past.traffic.wait_for_responses(past.rng.randrange(1, 150))
        end_members(past.cluster, signal.SIGKILL)


def kill_and_fail_to_start(past: Past) -> None:
    kill_all(past)
    for member in past.rng.sample(list(past.cluster), past.rng.randint(1, len(past.cluster.nodes))):
        past.fail_start(member)


def kill_with_diverged_logs(past: Past) -> None:
    """A former leader has a long log, whose last entries the next leader has replaced."""
    leader, traffic = past.cluster.find_leader(), past.traffic
    others = [member for member in past.cluster if member is not leader]
    if len(past.cluster.voters) < 3:
        kill_all(past)
        return
    leader.wait_until_serving()
    end_members(others, signal.SIGKILL)
    puts = [rpc.PutRequest(key=b"a/0", value=b"never committed").SerializeToString()] * 30
    method = leader.client.channel.unary_unary("/etcdserverpb.KV/Put")
    for call in [method.future(put, timeout=0.1, metadata=leader.make_metadata()) for put in puts]:
        call.exception()
    leader.kill()
    for member in others:
        member.start_with()
    for member in others:
        member.wait_until_serving()
    with traffic.run():
        traffic.wait_for_responses(5)
        end_members(others, signal.SIGKILL)


def choose_member_change(past: Past) -> Request:
    """Returns a change after which every voter can still start."""
    member, learner = past.rng.choice(list(past.cluster)), past.find_learner()
    kind = past.rng.choice(["learner", "update", "remove"])
    if kind == "learner" and learner:
        return Request("Cluster.MemberPromote", rpc.MemberPromoteRequest(ID=learner.id))
    if kind == "learner":
        urls = [f"http://127.0.0.1:{free_port()}"]
        return Request("Cluster.MemberAdd", rpc.MemberAddRequest(peerURLs=urls, isLearner=True))
    if kind == "remove" and (member.is_learner or len(past.cluster.voters) >= 3):
        if not member.is_learner:
            hand_over(past, member)
        member.is_leaving = True
        return Request("Cluster.MemberRemove", rpc.MemberRemoveRequest(ID=member.id))
    urls = [member.peer_url, f"http://localhost:{member.peer_port}"]
    return Request("Cluster.MemberUpdate", rpc.MemberUpdateRequest(ID=member.id, peerURLs=urls))


def kill_after_member_change(past: Past) -> None:
    """Some members have not applied the change yet, or have not even received it."""
    request = choose_member_change(past)
    print(f"  the change is {request.method}")
    with past.traffic.run():
        past.traffic.wait_for_responses(30)
        past.traffic.send(past.cluster.find_leader(), request)
        end_members(past.cluster, signal.SIGKILL)


def kill_with_stalled_databases(past: Past) -> None:
    """Puts earlier databases back, as if their disks had stalled. Every kind of entry is then only in the WALs."""
    files = {member: member.data_dir / "member/snap/db" for member in past.cluster}
    log_sizes = {member: len(member.log()) for member in past.cluster}
    copies = {}
    for member, file in files.items():  # Two equal reads have seen no commit.
        copies[member] = wait_until(
            "a quiet database", lambda f=file: (b := f.read_bytes()) == f.read_bytes() and b
        )
    past.rng.choice([kill_all, kill_after_member_change])(past)
    for member, file in files.items():
        # etcd writes its database before each snapshot, so an older database would be damage.
        if not re.search("(saved|applying|applied) snapshot", member.log()[log_sizes[member] :]):
            file.write_bytes(copies[member])


ENDINGS = (
    stop_idle,
    stop_one_at_a_time,
    kill_all,
    kill_and_fail_to_start,
    kill_with_diverged_logs,
    kill_after_member_change,
    kill_with_stalled_databases,
    kill_with_stalled_databases,
)
