# SPDX-License-Identifier: Apache-2.0
"""Clones, rollbacks and drills that write to production's destination."""

import json
import pathlib
import re
import shutil
import subprocess
from typing import Any

import pytest

from harness import paths, stored_data
from harness.backups import everything, restore
from harness.cluster import free_port, wait_until
from harness.continuous_backup import make_section, set_clock_after, wait_until_saved
from harness.ctl import ctl, run_ctl, run_keywayctl
from harness.manual import read_commands

pytestmark = [pytest.mark.usefixtures("keyway_only"), pytest.mark.slow]

PAGE = "docs/operate/backup-branches.md"
PLAIN = {"tls": "0", "encryption": "0"}


@pytest.fixture
def folder(tmp_path: pathlib.Path) -> pathlib.Path:
    return tmp_path / "backups"


@pytest.fixture
def node(make_cluster: Any, folder: pathlib.Path) -> Any:
    production = make_cluster(1, observers=make_section(folder), **PLAIN).one
    production.client.put(b"/app/color", b"production")
    wait_until("a chain names its history", lambda: wait_until_saved(production) and has_history(folder))
    return production


def has_history(folder: pathlib.Path) -> bool:
    return any(int(file.name.split("-")[7], 16) for file in folder.glob("*.label"))


def preview_revision(folder: pathlib.Path, *flags: str) -> int:
    return int(json.loads(ctl("snapshot", "restore", folder, "--dry-run", "-w", "json", *flags))["revision"])


def check_refusal(node: Any, folder: pathlib.Path) -> str:
    """Returns the ID of production's branch, after checking that a restore needs it."""
    own: str = wait_until("the warning", lambda: re.search(r"own_history\W+(\w+)", node.log()))[1]
    wait_until(
        "the finding", lambda: "backup_ambiguous" in run_ctl(node, "doctor", "-w", "json", code=None).stdout
    )
    assert f"history {own} " in ctl("snapshot", "restore", folder, "--dry-run", code=3)
    assert "would stop" in ctl("snapshot", "verify", folder, code=3)
    assert "intact" in ctl("snapshot", "verify", folder, f"--history={own}")
    assert preview_revision(folder, f"--history={own}") == node.client.revision()
    return own


def end_ambiguity(node: Any, folder: pathlib.Path, own: str) -> None:
    for each in json.loads(ctl("snapshot", "list", folder, "--ranges", "-w", "json")):
        for file in list(folder.iterdir()):
            if each["history_id"] != own and file.name.startswith(tuple(each["file_prefixes"])):
                file.rename(folder.parent / file.name)
    wait_until("the finding ends", lambda: node.metric("keyway_backup_other_histories") == 0)
    assert wait_until_saved(node) == preview_revision(folder)


def test_an_idle_member_shows_its_rollback(node: Any, folder: pathlib.Path, tmp_path: pathlib.Path) -> None:
    node.stop()
    image = shutil.copytree(node.data_dir, tmp_path / "image")
    node.start()
    revision = node.client.put(b"/app/color", b"abandoned").header.revision
    wait_until_saved(node)
    node.stop()
    shutil.rmtree(node.data_dir)
    shutil.copytree(image, node.data_dir)

    node.start()

    own = check_refusal(node, folder)
    rewind = run_ctl(node, "rewind", "/app/", f"--revision={revision}", "--from", folder, "--yes", code=1)
    assert "--history" in rewind.stderr
    end_ambiguity(node, folder, own)


def test_an_idle_member_shows_that_it_has_outlived_a_drill(
    node: Any, folder: pathlib.Path, make_cluster: Any, label: str
) -> None:
    drill = make_cluster(1, start=False, name=f"{label}-drill", observers=make_section(folder), **PLAIN)
    restore(drill.one, folder)

    wait_until_saved(drill.start().one)
    drill.one.stop()

    end_ambiguity(node, folder, check_refusal(node, folder))


def test_the_drill_of_the_manual_leaves_the_destination_alone(
    node: Any, folder: pathlib.Path, tmp_path: pathlib.Path
) -> None:
    port = str(free_port())
    starting, *authenticating, restoring, reading = (
        line.replace("12379", port).replace("/var/backups/keyway", str(folder)).split()[1:]
        for line in read_commands(f"{PAGE}#Rehearse a restore")
    )
    node.stop()
    files = set(folder.iterdir())

    with subprocess.Popen([paths.KEYWAYCTL, *starting], stdout=subprocess.PIPE) as drill:
        try:
            assert drill.stdout is not None and drill.stdout.readline()
            for command in (*authenticating, [*restoring, "--yes"]):
                run_keywayctl(*command, cwd=tmp_path)
            assert run_keywayctl(*reading).stdout == "/app/color\nproduction\n"
        finally:
            drill.terminate()
    assert set(folder.iterdir()) == files


def test_a_destination_of_release_0_5_continues_without_a_gap(make_cluster: Any, label: str) -> None:
    options = {"storage": "lmdb", "metrics": True, "backup": True}
    copy = make_cluster(1, start=False, name=f"{label}-copy", **PLAIN)
    with stored_data.StoredCluster(1, label, "127.0.0", **options) as cluster:
        stored_data.unpack("continuous2/upgrade", cluster.directory)
        folder, node = cluster.directory / "backups", cluster.one
        files = set(folder.iterdir())
        assert preview_revision(folder) == 4
        set_clock_after(node, next(folder.glob("*.db")).name)
        node.start()
        wait_until_saved(node)

        assert {file.suffix for file in set(folder.iterdir()) - files} == {".seg"}
        assert not re.search("backup_(gap|is_full|forked|has_rivals)", node.log())
        restore(copy.one, folder, "--keep-revisions")
        assert everything(copy.start().one.client) == everything(node.client)


def test_the_branches_of_a_stored_destination_stay_apart(make_cluster: Any, folder: pathlib.Path) -> None:
    # Only the name of the .branch file has the first ID.
    production, abandoned = "5a9680056a41c61a", "e5abe1f3aa54e036"
    stored_data.unpack("branch1/rollback", folder.parent)
    copy = make_cluster(1, start=False, **PLAIN)

    refusal = ctl("snapshot", "restore", folder, "--dry-run", code=3)
    restore(copy.one, folder, f"--history={production}", "--keep-revisions")

    assert re.findall(r"history (\w{16})", refusal) == [abandoned, production]
    assert preview_revision(folder, f"--history={abandoned}") == 6
    revision, pairs = everything(copy.start().one.client)
    assert (revision, pairs[0].value) == (4, b"production")
