# SPDX-License-Identifier: Apache-2.0
"""Follows the operator's procedures on a machine with the packages, with the commands that the pages show."""

import json
import re
import subprocess

from harness.cluster import wait_until
from harness.doctor import MACHINE_FINDINGS
from harness.manual import read_blocks, read_steps

CLUSTER = "docs/start/cluster-without-tls.md"
RECOVERY = (
    "docs/operate/offline-recovery.md#Recover from a lost majority",
    "docs/operate/offline-recovery.md#Recover from damaged data",
    "docs/operate/disaster-recovery.md#Two clusters",
)
STORE = "/var/lib/keyway"
RETRY = {"before": "until", "more": "; do sleep 0.1; done"}
# The member IDs in the pages' examples.
ADDED_ID, READDED_ID = "ca0e729f5af71f52", "27f5333f467b0ef4"


def start_three_members(machine):
    """The service is member a. The members share one machine, so each listens on its own address."""
    example = read_blocks(CLUSTER, "toml")[0].replace("<random secret>", "token-of-the-manual")
    own = example.replace('"http://0.0.0.0:2379"', '"http://127.0.0.1:2379", "http://10.0.0.1:2379"')
    machine.write_configuration(own)
    for name, url in (("b", "http://10.0.0.2:2379"), ("c", "http://10.0.0.3:2379")):
        text = example.replace('name = "a"', f'name = "{name}"').replace(STORE, f"/run/test/first-{name}")
        text = text.replace("http://10.0.0.1:2379", url).replace("http://0.0.0.0:2379", url)
        (machine.root.folder / f"first-{name}.toml").write_text(text)
        machine.others.append(subprocess.Popen(machine.root.command("keywayd", "--config", f"/run/test/first-{name}.toml")))


def without_ids(lines):
    """Member IDs differ between clusters, and they decide the order of a member list."""
    return sorted(re.sub(r"^[0-9a-f]{1,16},", "ID,", line) for line in lines)


def wait_until_ready(machine):
    """The start of the service also returns if the member is still waiting for a leader."""
    probe = machine.page.take("curl") + " --fail || :"
    wait_until("the member is ready", lambda: machine.sh(probe) == "ok\n")


def promote(machine, example_id, member, address):
    """Returns when the member itself has applied its promotion, which may be after the command has ended."""
    machine.run("keywayctl member promote", **RETRY, **{example_id: member})
    own_list = f"keywayctl --endpoints={address}:2379 member list --serializable || :"
    wait_until("the member knows that it votes", lambda: f"http://{address}:2379, false" in machine.sh(own_list))


def follow_cluster_page(machine):
    machine.run("systemctl stop keyway")
    machine.run("mv /var/lib/keyway/*")
    start_three_members(machine)
    machine.run("keywayd --config")
    machine.run("systemctl start keyway")
    for step in read_steps(f"{CLUSTER}#Check the cluster"):
        # The members publish their client URLs a moment after the election.
        command = machine.page.take(step.command) + " || :"
        wait_until(step.command, lambda: without_ids(machine.sh(command).splitlines()) == without_ids(step.output), 180)  # noqa: B023


def test_a_cluster_is_started_and_its_members_are_changed(follow):
    machine = follow(CLUSTER, "docs/operate/members.md", lines_only=True)
    follow_cluster_page(machine)
    machine.run("systemctl restart keyway")
    wait_until_ready(machine)

    member = machine.start_other("d", "10.0.0.4", machine.run("keywayctl member add d"))
    promote(machine, ADDED_ID, member, "10.0.0.4")
    started = f"{int(member, 16):x}, started, d, http://10.0.0.4:2380, http://10.0.0.4:2379, false"
    wait_until("the new voter is listed", lambda: started in machine.sh("keywayctl member list"))
    machine.run("keywayctl member remove", **RETRY, **{ADDED_ID: member})
    assert machine.others[-1].wait(120) == 5
    machine.check_key()
    machine.run("systemctl disable --now keyway")
    machine.page.take("keywayctl member update")  # The next test runs it.
    machine.page.check_all_were_taken()


def test_the_packaged_node_changes_its_peer_url_and_gets_a_second_member(follow):
    machine = follow("docs/operate/members.md", lines_only=True)
    machine.sh("keywayctl put greeting hello")
    machine.run("keywayctl member update", ID=machine.sh("keywayctl member list").split(",")[0])
    machine.configure("http://127.0.0.1:2380", "http://10.0.0.1:2380")
    machine.run("systemctl restart keyway")
    member = machine.start_other("d", "10.0.0.4", machine.run("keywayctl member add d"))
    promote(machine, ADDED_ID, member, "10.0.0.4")
    assert machine.sh("keywayctl --endpoints=10.0.0.4:2379 get greeting") == "greeting\nhello\n"


def test_a_cluster_is_recovered_from_a_lost_majority(follow):
    machine = follow(CLUSTER, lines_only=True)
    follow_cluster_page(machine)
    machine = follow(*RECOVERY, lines_only=True)
    machine.run("keywayctl endpoint status")
    for node in machine.others:
        node.kill()
        node.wait()

    machine.run("systemctl stop keyway")
    machine.run("systemctl disable keyway")
    assert "last entry: term" in machine.run(f"keywayctl member recover --data-dir {STORE} --dry-run")
    machine.run("keywayctl export")
    machine.run(f"keywayctl member recover --data-dir {STORE}", "--yes")
    machine.run("systemctl start keyway")
    assert machine.run("keywayctl put recovered") == "OK\n"
    machine.check_key()

    added = machine.run("keywayctl member add b")
    machine.sh(machine.page.take("rm -rf").replace(STORE, "/run/test/first-b"))
    machine.page.take("systemctl enable --now keyway")  # On b, which is not a service here.
    member = machine.start_other("b", "10.0.0.2", added)
    promote(machine, READDED_ID, member, "10.0.0.2")
    started, members = f"{int(member, 16):x}, started, b, http://10.0.0.2:2380", machine.page.take("keywayctl member list")
    wait_until("the new voter is listed", lambda: started in machine.sh(members))
    hashes = [line.split(", ", 1)[1] for line in machine.run("keywayctl endpoint hashkv").splitlines()]
    assert len(hashes) == 2 and hashes[0] == hashes[1]

    assert started in machine.run("keywayctl --endpoints=ENDPOINT", ENDPOINT="10.0.0.2:2379")
    machine.sh("systemctl stop keyway")
    machine.run("keywayctl export /var/tmp/other-cluster.db")
    machine.page.check_all_were_taken()


def test_the_log_moves_to_another_disk(follow):
    page = "docs/operate/troubleshooting.md"
    machine = follow(page, lines_only=True)
    machine.sh("keywayctl put greeting hello")
    machine.run("systemctl stop keyway")
    machine.run("mv /var/lib/keyway/log")
    machine.configure("[[api]]", read_blocks(page, "toml")[0] + "[[api]]")
    machine.run("systemctl start keyway")
    doctor = machine.page.take("keywayctl doctor") + " -w json 2>/dev/null || :"

    def finds_only_a_busy_machine():
        return {finding["name"] for finding in json.loads(machine.sh(doctor))} <= MACHINE_FINDINGS

    wait_until("doctor finds nothing wrong with the member", finds_only_a_busy_machine, 180, 1)
    machine.check_key()
    machine.page.check_all_were_taken()


def test_the_store_moves_to_another_engine(follow):
    page = "docs/operate/storage-engines.md"
    machine = follow(page, lines_only=True)
    machine.sh("keywayctl put greeting hello")
    machine.run("systemctl stop keyway")
    machine.run("keywayctl store rewrite")
    machine.configure("[[api]]", read_blocks(page, "toml")[0] + "[[api]]")
    machine.run("systemctl start keyway")
    wait_until_ready(machine)
    machine.run("rm -r")
    machine.check_key()
    machine.page.check_all_were_taken()
