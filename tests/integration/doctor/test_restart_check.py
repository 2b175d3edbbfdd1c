# SPDX-License-Identifier: Apache-2.0
"""A member checks that it could start again, however it was started. The fault matrix covers the findings."""

import contextlib
import json
import os
import pathlib
import shutil
import socket
import subprocess
from collections.abc import Iterator
from typing import Any

import pytest

from harness import paths
from harness.cluster import DIE_WITH_PARENT, free_port, wait_until
from harness.ctl import run_keywayctl
from harness.encryption import SMALL_SEGMENTS, new_key
from harness.launcher import Launched

pytestmark = pytest.mark.usefixtures("keyway_only")

NOBODY = 65534


@contextlib.contextmanager
def launch(folder: pathlib.Path, *flags: str) -> Iterator[Launched]:
    peer, client = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
    urls = [
        f"--initial-cluster=default={peer}",
        f"--listen-peer-urls={peer}",
        f"--listen-client-urls={client}",
    ]
    launched = Launched(folder / "node.log", [*urls, *flags])
    try:
        yield launched.wait_ready()
    finally:
        launched.kill()


def list_files(folder: pathlib.Path) -> set[pathlib.Path]:
    """Returns the launcher's own files. The plugins' directories change while the member runs."""
    return {*folder.glob("*"), *folder.glob("member/*"), *folder.glob("fixtures/*/*")}


def read_findings(url: str) -> dict[str, str]:
    report = run_keywayctl(f"--endpoints={url}", "doctor", "-w", "json", code=None).stdout
    return {finding["name"]: finding["finding"] for finding in json.loads(report)}


def wait_for_finding(url: str, name: str) -> str:
    return str(wait_until(f"doctor reports {name}", lambda: read_findings(url).get(name), interval=1))


@pytest.mark.slow
def test_the_launcher_checks_its_own_inputs_and_not_the_files_that_it_generates(
    tmp_path: pathlib.Path,
) -> None:
    base, data = tmp_path / "base.toml", tmp_path / "default.etcd"
    base.write_text('[cache]\nbytes = "64MiB"\n')
    listener = f"--listen-client-urls=https://127.0.0.1:{free_port()}"
    with launch(tmp_path, "--base-config=base.toml", "--auto-tls", listener) as member:
        base.write_text('[cache]\nbytes = "lots"\n')
        member.wait_for("restart_check_failed")
        assert "base.toml:2" in member.output().partition("restart_check_failed")[2]

        (data / "keyway.toml").unlink()
        (data / "fixtures/client/cert.pem").unlink()
        files = list_files(data)
        base.write_text('[cache]\nbytes = "32MiB"\n')
        member.wait_for("restart_check_passed")
        assert list_files(data) == files


@pytest.mark.slow
def test_an_edit_of_the_base_file_is_pending_even_after_a_reload(tmp_path: pathlib.Path) -> None:
    base, client = tmp_path / "base.toml", f"http://127.0.0.1:{free_port()}"
    base.write_text('[cache]\nbytes = "64MiB"\n')
    with launch(tmp_path, "--base-config=base.toml", f"--listen-client-urls={client}"):
        base.write_text('[cache]\nbytes = "32MiB"\n')

        pending = wait_for_finding(client, "restart_pending")

        assert pending.endswith("wait for a restart: cache.bytes")
        run_keywayctl(f"--endpoints={client}", "reload")
        assert "restart_pending" in read_findings(client)


@pytest.mark.release
def test_the_launcher_would_refuse_a_removed_member_directory(tmp_path: pathlib.Path) -> None:
    with launch(tmp_path) as member:
        shutil.rmtree(tmp_path / "default.etcd/member")
        member.wait_for("/member was removed")


@pytest.mark.slow
@pytest.mark.skipif(os.geteuid() != 0, reason="only root can change its user")
def test_files_that_only_root_can_read_are_no_fault_of_a_member_that_root_starts(make_cluster: Any) -> None:
    cluster = make_cluster(1, start=False, tls="0", encryption="1", log_options=SMALL_SEGMENTS)
    node, key = cluster.one, cluster.master_key_file
    node.data_dir.mkdir(parents=True)
    node.config_path.touch(0o600)
    for path in (node.data_dir, key):
        os.chown(path, NOBODY, NOBODY)
    node.start()
    assert (node.data_dir / "storage").stat().st_uid == NOBODY
    original = key.read_text()

    key.write_text(new_key())
    wait_until("the wrong key is reported", lambda: "no longer contains the key" in node.log())

    key.write_text(original)
    os.chown(key, 0, 0)
    key.chmod(0o600)
    wait_until("the check passes", lambda: "restart_check_passed" in node.log())
    assert node.stop() == 0
    node.start()


@pytest.mark.release
def test_a_key_command_is_not_run_again(make_cluster: Any) -> None:
    cluster = make_cluster(1, start=False, tls="0", encryption="1", log_options=SMALL_SEGMENTS)
    node, program, runs = cluster.one, cluster.directory / "get-key", cluster.directory / "runs"
    program.write_text(f"#!/bin/sh\necho run >> {runs}\ncat {cluster.master_key_file}\n")
    program.chmod(0o755)
    node.encryption = [f'key_command = ["{program}"]']
    node.start()

    moved = program.rename(cluster.directory / "moved")
    wait_until("the missing program is reported", lambda: f"{program} does not exist" in node.log())
    moved.rename(program)
    wait_until("the check passes", lambda: "restart_check_passed" in node.log())

    assert runs.read_text() == "run\n"


def read_advice(node: Any) -> str:
    return str(run_keywayctl(f"--endpoints={node.client_url}", "doctor", code=None).stdout)


@pytest.mark.slow
def test_other_directories_and_lost_data_keys_are_reported(make_cluster: Any, label: str) -> None:
    """The members run side by side, because each check follows its change by 10 seconds."""
    names = ("data_dir", "storage", "log", "storage-key", "log-key")
    options = {"tls": "0", "encryption": "1", "log_options": SMALL_SEGMENTS}
    nodes = {name: make_cluster(1, name=f"{label}-{name}", **options).one for name in names}
    for name, node in nodes.items():
        text, other = node.config_path.read_text(), node.directory / "other"
        if name.endswith("-key"):
            (node.data_dir / name.removesuffix("-key") / "ENCRYPTED").rename(other)
        elif name == "data_dir":
            node.config_path.write_text(text.replace(f'"{node.data_dir}"', f'"{other}"'))
        else:
            node.config_path.write_text(text.replace(f"[{name}]\n", f'[{name}]\ndir = "{other}"\n'))
    for node in nodes.values():
        wait_until("the check fails", lambda node=node: "restart_check_failed" in node.log())

    for name, node in nodes.items():
        advice = " ".join(read_advice(node).split())
        assert "Do not restart" in advice and "delete" not in advice.lower()
        directory = node.data_dir / name.removesuffix("-key").replace("data_dir", "storage")
        if name.endswith("-key"):
            assert "master_key_lost" in advice and f"{directory}/ENCRYPTED" in advice
            (node.directory / "other").rename(directory / "ENCRYPTED")
            continue
        assert "cannot_restart" in advice and f"its data is in {directory}" in advice
        assert not (node.directory / "other").exists()
        # Another path to the same directory is no fault, and neither is the first step of a key rotation.
        (node.directory / "other").symlink_to(node.data_dir if name == "data_dir" else directory)
        key = node.cluster.master_key_file
        key.write_text(f"{new_key().strip()}\n{key.read_text()}")
        relative = os.path.relpath(node.directory / "other", os.readlink(f"/proc/{node.process.pid}/cwd"))
        if name == "log":
            node.config_path.write_text(
                node.config_path.read_text().replace(f"{node.directory}/other", relative)
            )
    for node in nodes.values():
        wait_until("the check passes", lambda node=node: "restart_check_passed" in node.log())


@pytest.mark.slow
def test_edits_that_stop_a_start_or_are_not_in_force_are_reported(make_cluster: Any, label: str) -> None:
    options = {"tls": "0", "encryption": "1", "log_options": SMALL_SEGMENTS}
    engine, port, live = (make_cluster(1, name=f"{label}-{name}", **options).one for name in "epl")

    def edit(node: Any, old: str, new: str) -> None:
        assert old in node.config_path.read_text()
        node.config_path.write_text(node.config_path.read_text().replace(old, new))

    with socket.create_server(("127.0.0.1", 0)) as occupied:
        url = f"http://127.0.0.1:{occupied.getsockname()[1]}"
        other = "storage-lmdb" if "rocksdb" in engine.storage else "storage-rocksdb"
        edit(engine, f"storage-{engine.storage}", other)
        edit(port, "\nlisten = [", f'\nlisten = ["{url}", ')
        edit(live, "[node]\n", '[node]\nslow_request = "7s"\n')
        for node, name, text in [
            (engine, "cannot_restart", f"would use {other}"),
            (port, "cannot_restart", f"cannot listen on {url}"),
            (live, "restart_pending", "node.slow_request"),
        ]:
            assert text in wait_for_finding(node.client_url, name)

    run_keywayctl(f"--endpoints={live.client_url}", "reload")
    assert "restart_pending" not in read_findings(live.client_url)


@pytest.mark.slow
@pytest.mark.skipif(os.geteuid() != 0, reason="only root can change its user")
def test_files_that_the_service_may_not_use_are_no_lost_key(make_cluster: Any, label: str) -> None:
    options = {"start": False, "tls": "0", "encryption": "1", "log_options": SMALL_SEGMENTS}
    key, audit = (make_cluster(1, name=f"{label}-{name}", **options).one for name in ("key", "audit"))
    for node in (key, audit):
        node.data_dir.mkdir(parents=True)
        for path in (node.data_dir, node.cluster.master_key_file):
            os.chown(path, NOBODY, NOBODY)
        node.wrapper = [
            "setpriv",
            f"--reuid={NOBODY}",
            f"--regid={NOBODY}",
            "--clear-groups",
            "--pdeathsig=keep",
        ]
        node.start()

    os.chown(key.cluster.master_key_file, 0, 0)
    key.cluster.master_key_file.chmod(0o600)
    section = f'\n[[observer]]\nplugin = "audit-file"\ndir = "{audit.directory}/audit"\n'
    audit.config_path.write_text(audit.config_path.read_text() + section)

    for node, text in [(key, "Correct the owner"), (audit, "cannot create files in")]:
        assert text in wait_for_finding(node.client_url, "cannot_restart")


@pytest.mark.release
def test_another_data_directory_is_no_fault_of_a_volatile_engine(
    make_cluster: Any, tmp_path: pathlib.Path
) -> None:
    source, library = paths.ROOT / "sdk/examples/storage-memory/memory.c", tmp_path / "storage-memory.so"
    subprocess.run(
        ["cc", "-shared", "-fPIC", f"-I{paths.ROOT}/sdk/include", "-o", library, source], check=True
    )
    node = make_cluster(1, start=False, tls="0").one
    node.storage = str(library)
    node.start()
    text = node.config_path.read_text().replace(f'"{node.data_dir}"', f'"{node.directory / "other"}"')
    node.config_path.write_text(text + "\n[broken\n")
    wait_until("the check fails", lambda: "restart_check_failed" in node.log())

    node.config_path.write_text(text)

    wait_until("the check passes", lambda: "restart_check_passed" in node.log())


def test_a_test_server_in_memory_raises_nothing() -> None:
    environment = {"TMPDIR": "/dev/shm"}
    command = [*DIE_WITH_PARENT, str(paths.KEYWAYCTL), "test-server"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=environment) as server:
        assert server.stdout is not None
        url = server.stdout.readline().strip()
        report = run_keywayctl(f"--endpoints={url}", "doctor", "--verbose", code=None).stdout
    assert "redundancy" in report and "data_not_durable" not in report
