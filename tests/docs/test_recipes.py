# SPDX-License-Identifier: Apache-2.0
"""Follows the pages on backups, restores, drills and members, on each of the setups in setups.py."""

import json
import pathlib
import re
from collections.abc import Iterator

import pytest
from page import Page
from setups import (
    BACKUP_PAGE,
    OFFLINE_RESTORE,
    RECOVERY_PAGE,
    Certificates,
    Encrypted,
    EtcdFlags,
    Host,
    Setup,
)

from harness import paths
from harness.cluster import free_port, wait_until
from harness.doctor import MACHINE_FINDINGS
from harness.launcher import Launched
from harness.manual import read_commands

DRILL_PAGE, MEMBER_PAGE = "docs/operate/backup-branches.md", "docs/operate/members.md"
EXAMPLE_ID = "ca0e729f5af71f52"
CONFIG_FLAG = "--config /etc/keyway/keyway.toml"
COLOR = "/app/color\nblue\n"


@pytest.fixture
def setup(request: pytest.FixtureRequest, tmp_path: pathlib.Path) -> Iterator[Setup]:
    made: Setup = request.param(tmp_path)
    try:
        made.install()
        made.start(*made.hosts)
        made.repeat("keywayctl put /app/color blue")
        yield made
    finally:
        made.stop(*made.all_hosts)


def wait_for_findings(setup: Setup, *names: str) -> None:
    def has_only_these() -> bool:
        done = setup.try_run("keywayctl doctor -w json")
        if {each["name"] for each in json.loads(done.stdout)} - MACHINE_FINDINGS != set(names):
            raise ValueError(done.stdout)
        return True

    wait_until(f"doctor finds {names}", has_only_these, interval=0.5)


def save_backups(setup: Setup, page: Page) -> None:
    for start in ("save full.db", "status", "save monday.inc", "save tuesday.inc"):
        setup.run(f"{setup.localize(page.take(f'keywayctl snapshot {start}'))} {setup.save_flags}")
    place = setup.get_place_flags(setup.hosts[0])
    assert "Keys: 1," in setup.run(
        f"keywayctl snapshot restore full.db monday.inc tuesday.inc {place} --dry-run"
    )

    setup.repeat(f"keywayctl snapshot restore backups {place} --dry-run", "Keys: 1,")
    setup.repeat(
        f"{setup.localize(page.take('keywayctl snapshot verify'))} {place if setup.encryption else ''}"
    )
    assert "continuous" in setup.run(setup.localize(page.take("keywayctl snapshot list")))


def rehearse_restore(setup: Setup) -> None:
    """The drill has none of production's connection variables."""
    port = str(free_port())
    starting, *authenticating, restoring, reading = (
        setup.localize(command).replace("12379", port) for command in read_commands(DRILL_PAGE)
    )
    flags = f"{setup.save_flags} --allow-clear-text" if setup.encryption else ""
    temporary = {"TMPDIR": str(setup.folder)}
    drill = Launched(setup.folder / "drill.log", starting.split()[1:], temporary, paths.KEYWAYCTL)
    try:
        drill.wait_for(f"127.0.0.1:{port}")
        for command in (*authenticating, f"{restoring} {flags} --yes"):
            setup.admin.check(command)
        assert setup.admin.check(reading) == COLOR
    finally:
        drill.process.terminate()
        drill.wait_exit()


def lose_all_disks(setup: Setup) -> None:
    setup.stop(*setup.hosts)
    for host in setup.hosts:
        setup.lose_disks(host)
        host.state = "new"
    setup.start_without_waiting(*setup.hosts)
    setup.repeat("keywayctl doctor || :", "[new_cluster_waiting, critical")


def restore_offline_after_empty_start(setup: Setup) -> None:
    page = Page(OFFLINE_RESTORE, lines_only=True)

    def place(command: str, host: Host) -> str:
        assert CONFIG_FLAG in command
        return setup.localize(command).replace(CONFIG_FLAG, setup.get_place_flags(host))

    preview = place(page.take("keywayctl snapshot restore"), setup.hosts[0])
    history = re.findall(r"--history=\w+", setup.try_run(preview).stderr)[0]
    assert "Keys: 1," in setup.run(f"{preview} {history}")

    page.take("systemctl stop keyway")
    setup.stop(*setup.hosts)
    setup.lose_disks(setup.hosts[2])  # This one has nothing to replace, and no generated configuration.
    restoring, cluster_ids = page.take("keywayctl snapshot restore"), set()
    for host in setup.hosts:
        host.state = "existing"
        cluster_ids |= set(re.findall(r"Cluster ID: (\w+)", setup.run(f"{place(restoring, host)} {history}")))
    assert len(cluster_ids) == 1
    page.take("systemctl start keyway")
    setup.start(*setup.hosts)
    page.check_all_were_taken()


on_each_setup = pytest.mark.parametrize(
    "setup",
    [
        pytest.param(Certificates, marks=pytest.mark.slow),
        pytest.param(EtcdFlags, marks=pytest.mark.release),
        pytest.param(Encrypted, marks=pytest.mark.release),
    ],
    indirect=True,
)


@on_each_setup
def test_a_backup_is_rehearsed_and_restored_after_the_loss_of_all_disks(setup: Setup) -> None:
    page = Page(BACKUP_PAGE, lines_only=True)
    save_backups(setup, page)
    rehearse_restore(setup)

    lose_all_disks(setup)
    for flag, expected in (("", "Nothing was written"), ("--yes", "Restored. Created 1,")):
        restoring = setup.localize(page.take("keywayctl restore"))
        assert expected in setup.run(f"{restoring} {setup.save_flags} {flag}")

    assert setup.repeat("keywayctl get /app/color") == COLOR
    wait_for_findings(setup)
    page.check_all_were_taken()


@on_each_setup
def test_a_backup_is_restored_offline_after_an_empty_start(setup: Setup) -> None:
    save_backups(setup, Page(BACKUP_PAGE, lines_only=True))
    lose_all_disks(setup)
    setup.run(Page(RECOVERY_PAGE, lines_only=True).take("keywayctl restore --start-empty"))
    wait_for_findings(setup, "cluster_began_empty")

    restore_offline_after_empty_start(setup)

    assert setup.repeat("keywayctl get /app/color") == COLOR
    wait_for_findings(setup)


def find_member_id(setup: Setup, host: Host) -> str:
    listed = setup.repeat("keywayctl member list", f"//{host.address}:")
    return str(next(line for line in listed.splitlines() if f"//{host.address}:" in line).split(",")[0])


def wait_for_voter(setup: Setup, host: Host) -> None:
    setup.repeat("keywayctl member list", f"{host.members[host.name]}, {setup.get_client_url(host)}, false")
    assert setup.repeat(f"keywayctl get /app/color --endpoints {setup.get_client_url(host)}") == COLOR


def add_member(setup: Setup, host: Host, adding: str, promoting: str) -> None:
    setup.repeat(adding.replace(" d ", f" {host.name} ").replace("127.0.0.4", host.address))
    host.state = "existing"
    setup.start(host)
    setup.repeat(promoting.replace(EXAMPLE_ID, find_member_id(setup, host)))


@on_each_setup
def test_a_lost_majority_is_recovered_and_its_members_return(setup: Setup) -> None:
    survivor, fenced, emptied = setup.hosts
    is_auto = isinstance(setup, Certificates)
    for host in setup.hosts:
        wait_for_voter(setup, host)
    old_id = find_member_id(setup, emptied)
    setup.stop(fenced, emptied)
    setup.lose_disks(emptied)

    names = ",".join(host.address if is_auto else host.name for host in (fenced, emptied))
    recovering = Page(RECOVERY_PAGE, lines_only=True).take("keywayctl cluster recover")
    assert "The cluster serves again" in setup.run(f"echo {names} | {recovering}")
    wait_for_voter(setup, survivor)

    setup.start_without_waiting(fenced)
    setup.repeat("keywayctl site rejoin --yes --allow-clear-text", "is a voter again")
    if is_auto:
        setup.start(emptied)
    else:
        page = Page(MEMBER_PAGE, lines_only=True)
        adding, promoting, removing = (
            setup.localize(page.take(f"keywayctl member {verb}")) for verb in ("add", "promote", "remove")
        )
        setup.repeat(removing.replace(EXAMPLE_ID, old_id))
        add_member(setup, emptied, adding, promoting)
    for host in setup.hosts:
        wait_for_voter(setup, host)


@pytest.mark.release
@pytest.mark.parametrize("setup", [Certificates, EtcdFlags, Encrypted], indirect=True)
def test_members_are_restarted_replaced_moved_added_and_removed(setup: Setup) -> None:
    page = Page(MEMBER_PAGE, lines_only=True)
    adding, promoting, removing, updating = (
        setup.localize(page.take(f"keywayctl member {verb}"))
        for verb in ("add", "promote", "remove", "update")
    )
    first, second, third = setup.hosts
    is_auto = isinstance(setup, Certificates)

    page.take("systemctl restart keyway")
    setup.stop(first)
    setup.start(first)
    setup.repeat(page.take("curl").replace(":2379", f":{setup.probe_port}") + " --fail", "ok")

    old_id = find_member_id(setup, third)
    setup.stop(third)
    setup.lose_disks(third)
    if is_auto:
        setup.start(third)
    else:
        setup.repeat(removing.replace(EXAMPLE_ID, old_id))
        add_member(setup, third, adding, promoting)
    wait_for_voter(setup, third)
    assert find_member_id(setup, third) != old_id

    url = f"{setup.scheme}://{second.address}:{free_port()}"
    setup.repeat(re.sub(r"http://\S+", url, updating).replace(" ID ", f" {find_member_id(setup, second)} "))
    second.members[second.name] = setup.spare.members[second.name] = url
    setup.stop(second)
    setup.start(second)
    wait_for_voter(setup, second)

    if is_auto:
        for command in read_commands("docs/start/cluster.md#Add a machine"):
            setup.admin.check(command)
        setup.start(setup.spare)
    else:
        add_member(setup, setup.spare, adding, promoting)
    wait_for_voter(setup, setup.spare)
    setup.repeat(removing.replace(EXAMPLE_ID, find_member_id(setup, setup.spare)))
    page.take("systemctl disable --now keyway")
    setup.stop(setup.spare)
    assert setup.repeat(page.take("keywayctl member list")).count("started") == len(setup.hosts)
    page.check_all_were_taken()
