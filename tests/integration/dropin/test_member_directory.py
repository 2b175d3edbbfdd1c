# SPDX-License-Identifier: Apache-2.0
"""Under etcd's flags, DATA_DIR/member is the member. Directories of release 0.8 are migrated, and can be rolled back."""

import shutil
import subprocess

import pytest

from harness import peers
from harness.cluster import wait_until
from harness.ctl import run_keywayctl
from harness.launcher import KEYWAY_ETCD, Member
from harness.releases import build_latest_release


@pytest.fixture
def member(tmp_path):
    running = []
    yield lambda name: Member(tmp_path, name, running)
    for run in running:
        run.kill()


@pytest.fixture(params=["keyway", pytest.param("etcd", marks=pytest.mark.slow)])
def program(request, need):
    """The runbooks must give the same results on both servers."""
    return KEYWAY_ETCD if request.param == "keyway" else need(peers.etcd)


@pytest.fixture
def old_program(need):
    return need(build_latest_release) / "bin" / "etcd"


def serve(one, value=None, *flags, program=KEYWAY_ETCD):
    """Starts the member, and stops it again. Returns the values that k had, and then sets it."""
    one.start(*flags, program=program).wait_ready()
    values = one.ctl("get", "k", "--print-value-only").split()
    if value is not None:
        one.ctl("put", "k", value)
    one.run.process.terminate()
    one.run.wait_exit()
    return values


def test_a_copy_is_a_backup_and_a_deletion_empties_the_member(member, program, tmp_path):
    a, directory = member("a"), tmp_path / "a/member"
    serve(a, "first", program=program)
    subprocess.run(["cp", "-a", directory, tmp_path / "copy"], check=True)
    serve(a, "second", program=program)

    directory.rename(tmp_path / "moved")
    assert serve(a, "third", program=program) == []

    shutil.rmtree(directory)
    (tmp_path / "moved").rename(directory)
    assert serve(a, program=program) == ["second"]

    shutil.rmtree(a.data_dir)
    shutil.copytree(tmp_path / "copy", directory)
    assert serve(a, program=program) == ["first"]


def test_the_member_of_a_restored_directory_replaces_the_own_one(member, tmp_path):
    a = member("a")
    a.start().wait_ready()
    a.ctl("put", "k", "saved")
    a.ctl("snapshot", "save", tmp_path / "backup.db")
    a.ctl("put", "k", "later")
    a.run.kill()
    place = [f"--data-dir={tmp_path}/restored", "--name=a", f"--initial-cluster={a.entry}"]
    a.ctl("snapshot", "restore", tmp_path / "backup.db", *place)

    shutil.rmtree(a.data_dir / "member")
    (tmp_path / "restored/member").rename(a.data_dir / "member")

    assert serve(a) == ["saved"]


def test_the_offline_commands_find_the_member_from_the_data_directory(member, tmp_path):
    a = member("a")
    serve(a, "v")

    assert "up to revision 2" in a.ctl("export", tmp_path / "export.db", f"--data-dir={a.data_dir}")
    assert "Finished" in a.ctl("defrag", f"--data-dir={a.data_dir}")
    assert "Done" in a.ctl("member", "recover", f"--data-dir={a.data_dir}", "--yes")

    assert serve(a) == ["v"]


def test_the_printed_configuration_saves_its_token_where_keywayd_keeps_the_data(member):
    a = member("a")
    assert a.start("--print-config").wait_exit() == 0
    assert f'token_file = "{a.data_dir}/cluster-token"' in a.run.output()

    serve(a)
    assert a.start("--print-config").wait_exit() == 0
    assert f'token_file = "{a.data_dir}/member/cluster-token"' in a.run.output()


def test_a_store_outside_a_deleted_member_is_not_served(member, tmp_path):
    a, base = member("a"), tmp_path / "base.toml"
    base.write_text(f'[storage]\ndir = "{tmp_path}/store"\n[log]\ndir = "{tmp_path}/log"\n')
    serve(a, "v", f"--base-config={base}")

    (a.data_dir / "member").rename(tmp_path / "moved")
    assert a.start(f"--base-config={base}").wait_exit() == 1 and "member was removed" in a.run.output()

    (tmp_path / "moved").rename(a.data_dir / "member")
    assert serve(a, None, f"--base-config={base}") == ["v"]


@pytest.mark.slow
def test_a_directory_of_the_last_release_can_be_rolled_back_until_the_finalization(
    member, old_program, tmp_path
):
    a = member("a")
    serve(a, "old", program=old_program)

    assert serve(a, "new") == ["old"]
    shutil.copytree(a.data_dir / "member", tmp_path / "bare/member")
    shutil.copytree(a.data_dir, tmp_path / "followed")  # Like scp, this follows the links.
    for copy in ("bare", "followed"):
        assert serve(a, None, f"--data-dir={tmp_path / copy}") == ["new"]

    assert serve(a, "rolled-back", program=old_program) == ["new"]
    assert serve(a) == ["rolled-back"]

    a.start().wait_ready()
    wait_until("the finalization", lambda: "version 9" in a.ctl("cluster", "finalize"))
    a.run.kill()
    assert a.start(program=old_program).wait_exit() == 1 and "cluster version 9" in a.run.output()
    assert serve(a) == ["rolled-back"]


@pytest.mark.slow
def test_the_member_directory_of_the_last_release_is_not_taken_for_the_data(member, old_program, tmp_path):
    a, b = member("a"), member("b")
    serve(a, "v", program=old_program)
    shutil.copytree(a.data_dir, tmp_path / "joiner")

    b.data_dir.mkdir()
    (a.data_dir / "member").rename(b.data_dir / "member")
    assert b.start().wait_exit() == 1 and "comes from release 0.8" in b.run.output()
    assert a.start().wait_exit() == 1 and "member was removed or replaced" in a.run.output()
    (a.data_dir / "member-stamp").unlink()  # The message offers this.
    assert serve(a) == ["v"]

    shutil.rmtree(tmp_path / "joiner/member")
    joins = [f"--initial-cluster={a.entry},{b.entry}", "--initial-cluster-state=existing"]
    a.start(f"--data-dir={tmp_path}/joiner", *joins).wait_for("node_starting")
    assert (tmp_path / "joiner/member/removed-1/storage/data.mdb").exists()


@pytest.mark.slow
@pytest.mark.parametrize("place", ["link", "half moved"])
def test_unusual_directories_of_the_last_release_open(member, old_program, tmp_path, place):
    a = member("a")
    serve(a, "v", program=old_program)
    if place == "link":
        (a.data_dir / "log").rename(tmp_path / "disk")
        (a.data_dir / "log").symlink_to("../disk")
    else:
        (a.data_dir / "member/keyway").touch()
        (a.data_dir / "storage").rename(a.data_dir / "member/storage")
        (a.data_dir / "member/initial-cluster.yaml").hardlink_to(a.data_dir / "initial-cluster.yaml")

    assert (
        "up to revision 2"
        in run_keywayctl("export", tmp_path / "export.db", f"--data-dir={a.data_dir}").stdout
    )
    assert serve(a, "w") == ["v"]
    assert serve(a, program=old_program) == ["w"]
    assert serve(a) == ["w"]
