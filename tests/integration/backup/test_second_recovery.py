# SPDX-License-Identifier: Apache-2.0
"""A restore's revision bump and a recovery's preview take the backup destination into account."""

import json
import os
import shutil
import socket

import pytest

from harness.backups import restore
from harness.continuous_backup import IntermittentStore, make_section, wait_until_saved
from harness.ctl import ctl, run_keywayctl

pytestmark = pytest.mark.usefixtures("keyway_only")

BUMP = ("--bump-revision=1000", "--mark-compacted")


@pytest.fixture
def folder(tmp_path):
    return tmp_path / "backups"


@pytest.fixture
def node(make_cluster, folder):
    """A stopped member whose store and backup end at revision 2."""
    node = make_cluster(1, tls="0", encryption="0", observers=make_section(folder)).one
    assert wait_until_saved(node) == 2
    node.stop()
    return node


def save_a_write(node):
    node.start()
    revision = wait_until_saved(node)
    node.stop()
    return revision


def restore_and_write(node, folder):
    """Returns the full backup of revision 1 from before the restore."""
    (base,) = folder.glob("*.db")
    shutil.rmtree(node.data_dir)
    restore(node, folder, *BUMP)
    assert save_a_write(node) == 1003
    return base


def upload(folder, store):
    store.objects.update({f"continuous/{file.name}": file.read_bytes() for file in folder.iterdir()})


def configure(node, section):
    node.cluster.options["observers"] = section
    return node.command()[-1]


def test_a_first_bump_is_the_same_in_the_folder_and_for_a_copy(node, folder, tmp_path):
    (base,) = folder.glob("*.db")
    copy = shutil.copy(base, tmp_path)

    first, second = (
        json.loads(ctl("snapshot", "restore", file, *BUMP, "--data-dir", tmp_path / name, "-w", "json"))
        for name, file in (("first", base), ("second", copy))
    )

    assert first["revision"] == second["revision"] == 1001
    assert first["cluster_id"] == second["cluster_id"]


def test_a_second_bump_starts_above_the_first_on_every_route(node, folder, tmp_path):
    base = restore_and_write(node, folder)
    copy = shutil.copy(base, tmp_path / "copy.db")
    with IntermittentStore() as store:
        upload(folder, store)

        def preview(*arguments, **options):
            flags = (*BUMP, "--revision=1", "--dry-run", "-w", "json")
            return json.loads(ctl("snapshot", "restore", *arguments, *flags, **options))["revision"]

        for source in (folder, base, base.name, store.url, f"{store.url}/{base.name}"):
            assert preview(source, env=store.environment, cwd=folder) == 3001, source
        assert preview(copy) == 1001
        save_a_write(node)  # All voters must get the same revision, although the folder grows.
        assert preview(copy, "--config", node.config_path) == 3001
        assert preview(copy, "--config", configure(node, store.make_backup_section())) == 3001

    unlisted = run_keywayctl(
        "snapshot", "restore", copy, *BUMP, "--dry-run", "--config", configure(node, make_section(base))
    )
    assert "bump it to 1001" in unlisted.stdout and "the bump may be too small" in unlisted.stderr


def test_a_manual_backup_raises_the_bump_only_in_a_named_folder_or_the_destination(node, folder):
    (base,) = folder.glob("*.db")
    configure(node, [])
    shutil.rmtree(node.data_dir)
    restore(node, folder, *BUMP)
    node.start()
    ctl("snapshot", "save", folder / "manual.db", node=node)
    node.stop()
    (folder / "foreign.db").write_text("not a backup" * 100)

    def preview(*arguments):
        flags = (*BUMP, "--revision=1", "--dry-run", "-w", "json")
        return json.loads(ctl("snapshot", "restore", *arguments, *flags))["revision"]

    assert preview(folder) == 3001
    assert preview(base, "--config", configure(node, make_section(folder))) == 3001
    assert preview(base) == 1001


def test_manual_backups_of_two_histories_are_not_ranked_by_revision(make_cluster, folder):
    node = make_cluster(1, tls="0", encryption="0").one
    folder.mkdir()

    def write_and_save(name, time_s):
        revision = node.client.put(b"k", name.encode()).header.revision
        ctl("snapshot", "save", folder / name, node=node)
        os.utime(folder / name, (time_s, time_s))
        return revision

    write_and_save("origin.db", 1000)
    node.client.put(b"k", b"abandoned")
    write_and_save("abandoned.db", 2000)
    node.stop()
    shutil.rmtree(node.data_dir)
    restore(node, folder / "origin.db")
    node.start()
    revision = write_and_save("current.db", 3000)

    assert json.loads(ctl("snapshot", "restore", folder, "--dry-run", "-w", "json"))["revision"] == revision
    assert "intact" in ctl("snapshot", "verify", folder)
    os.utime(folder / "abandoned.db", (4000, 4000))
    for command in (["restore", "--dry-run"], ["verify"]):
        assert "--history" in ctl("snapshot", *command, folder, code=3)


@pytest.mark.slow
def test_restore_from_bumps_above_an_earlier_restore(node, folder):
    base = restore_and_write(node, folder)
    shutil.rmtree(node.data_dir)
    node.state = "auto"
    node.cluster_options = [f'restore_from = ["{base}"]', f"restore_flags = {json.dumps(BUMP)}"]

    # The folder has later writes, so the cluster waits at that revision.
    node.launch().wait_for_log("new_cluster_waiting")
    assert node.client.status().header.revision == 3001


def compare(*flags, timeout="60s"):
    shown = json.loads(
        ctl("member", "recover", "--dry-run", "-w", "json", f"--command-timeout={timeout}", *flags)
    )
    return shown["backup_revision"], shown["backup_advice"]


def test_the_preview_of_a_recovery_names_the_smaller_loss(node, folder, tmp_path):
    old = shutil.copytree(node.data_dir, tmp_path / "old")
    with IntermittentStore() as store:
        upload(folder, store)
        save_a_write(node)

        revision, advice = compare("--config", node.config_path, "--data-dir", old)
        assert revision == 3 and "Restoring the backup loses less: it has 1 revision more" in advice
        assert advice in ctl(
            "member",
            "recover",
            "--config",
            node.config_path,
            "--data-dir",
            old,
            "--dry-run",
            "--command-timeout=60s",
        )
        assert "Recovering this member loses no more" in compare("--config", node.config_path)[1]
        revision, advice = compare("--config", configure(node, store.make_backup_section()))
        assert revision == 2 and "Recovering this member loses less: it has 1 revision more" in advice


def test_the_preview_says_why_it_could_not_compare(node, folder, tmp_path):
    def explain(*flags, **options):
        revision, advice = compare("--data-dir", old, *flags, **options)
        assert revision is None and "could not be compared" in advice and "snapshot list" in advice
        return advice

    old = shutil.copytree(node.data_dir, tmp_path / "old")
    restore_and_write(node, folder)

    assert "only --config names" in explain()
    assert "(revision 1003)" in explain("--config", node.config_path)
    assert "no [backup] destination" in explain("--config", configure(node, []))
    assert "No such file" in explain("--config", configure(node, make_section(tmp_path / "none")))
    with socket.create_server(("127.0.0.1", 0)) as silent:
        endpoint = f's3_endpoint = "http://127.0.0.1:{silent.getsockname()[1]}"'
        section = make_section("s3://backups", endpoint, 's3_access_key = "a"', 's3_secret_key = "b"')
        assert "not listed in time" in explain("--config", configure(node, section), timeout="100ms")
