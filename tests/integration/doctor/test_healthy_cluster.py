# SPDX-License-Identifier: Apache-2.0
"""`doctor` raises no false alarm. A measured stall can excuse a finding, but that finding must then disappear."""

import re
import time
from collections.abc import Callable, Iterable, Iterator
from typing import Any

import pytest

from harness.auth import enable_auth
from harness.auto import wait_for_voters
from harness.cluster import wait_until
from harness.continuous_backup import make_section
from harness.ctl import run_ctl
from harness.doctor import (
    MACHINE_FINDINGS,
    STALL_FINDINGS,
    UNSTEADY_FINDINGS,
    Diagnosis,
    diagnose,
    read_exported_causes,
    wait_for_doctor,
)
from harness.fault_matrix import Scene
from harness.fault_matrix.scene import add_lines, edit_config, restart
from harness.loadgen import Load, under_way
from harness.stalls import StallMeter
from harness.webhook import Service

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("keyway_only")]

CheckQuiet = Callable[[Iterable[str], object], None]


@pytest.fixture
def scene(label: str) -> Iterator[Scene]:
    with Scene(label) as made:
        made.make_cluster(3)
        yield made


@pytest.fixture
def meter(scene: Scene) -> StallMeter:
    """The meter starts before the members, because they remember their stalls."""
    return scene.enter_context(StallMeter(scene.cluster))


def begin_checks(meter: StallMeter, stopwatch: Any) -> CheckQuiet:
    """Returns a check of the names of findings. An earlier stall excuses only the findings that outlast it."""
    begun_at = time.monotonic()

    def is_excused(name: str) -> bool:
        return name in STALL_FINDINGS and meter.excuses(name, 0.0 if name in UNSTEADY_FINDINGS else begun_at)

    def check_quiet(names: Iterable[str], report: object) -> None:
        unexcused = {name for name in names if not is_excused(name)}
        assert unexcused <= MACHINE_FINDINGS - UNSTEADY_FINDINGS, report
        stopwatch.check(not unexcused, report)  # These findings are about the machine's speed.

    return check_quiet


def check_diagnosis(scene: Scene, check_quiet: CheckQuiet) -> Diagnosis:
    diagnosis = diagnose(*scene.flags)
    check_quiet((each["name"] for each in diagnosis.findings), diagnosis.findings)
    return diagnosis


def list_exported_names(cluster: Any) -> set[str]:
    return {name for node in cluster for name, _ in read_exported_causes(node)}


def wait_for_fresh_metrics(cluster: Any) -> None:
    """The metric keeps a finding from before the first election or backup until the member's next check."""
    wait_until("the metrics", lambda: list_exported_names(cluster) <= MACHINE_FINDINGS, interval=0.5)


def start_with_backups(scene: Scene) -> Any:
    """Returns after the first backup, before which `doctor` rightly reports not_checked."""
    for node in scene.cluster:
        add_lines(node, *make_section(scene.cluster.directory / "backups", upload_every="1s"))
    return scene.start()


def start_load(scene: Scene) -> None:
    flags = ["--mode", "put", "-c", 3, "--rate", 300, "--key-space", 1000, "--tolerate-errors"]
    scene.callback(Load(scene.cluster.endpoints, *flags, "--duration", 3600).stop)
    under_way(scene.cluster.one)


def test_an_idle_cluster_has_every_promise_verified(scene: Scene, meter: StallMeter, stopwatch: Any) -> None:
    cluster = scene.cluster.start()
    check_quiet = begin_checks(meter, stopwatch)
    wait_for_voters(*cluster)

    diagnosis = check_diagnosis(scene, check_quiet)

    assert {"history", "quorum", "reads", "redundancy", "requests", "capacity"} <= set(diagnosis.checks)
    assert "differ" not in str(diagnosis.notes)
    assert not {"backup", "standby"} & set(diagnosis.checks)
    text = run_ctl(cluster, "doctor", code=None).stdout
    names = re.findall(r"(?m)^    \[(\w+), ", text)
    text, backup_note_count = re.subn(r"Note: cluster takes no backups itself, .*\n", "", text)
    assert names or backup_note_count == 1
    check_quiet(names, text)
    assert names or re.fullmatch(r"Nothing is wrong\.\n(Note: .* of the last 5 minutes.*\n)*", text)
    assert "Note:" not in text or meter.excuses("a note of doctor"), text
    scene.wait_until_healthy()
    wait_for_fresh_metrics(cluster)


def test_a_cluster_without_backups_is_told_what_the_members_know(make_cluster: Any) -> None:
    node = make_cluster(1, encryption="0").one
    wait_for_doctor(node, "Note: cluster takes no backups itself, and no client has requested a snapshot")
    run_ctl(node, "snapshot", "save", node.directory / "from-cron.db")
    wait_for_doctor(node, "Note: cluster takes no backups itself. Clients have requested 1 snapshot since")


def test_a_cluster_under_load_has_no_finding(scene: Scene, meter: StallMeter, stopwatch: Any) -> None:
    cluster = start_with_backups(scene)
    check_quiet = begin_checks(meter, stopwatch)
    wait_for_fresh_metrics(cluster)
    start_load(scene)

    for _ in range(8):
        check_diagnosis(scene, check_quiet)
        under_way(cluster.one)

    exported = list_exported_names(cluster)
    check_quiet(exported, exported)
    scene.wait_until_healthy()


def test_a_cluster_has_no_finding_just_after_a_rolling_restart(
    scene: Scene, meter: StallMeter, stopwatch: Any
) -> None:
    cluster = start_with_backups(scene)
    check_quiet = begin_checks(meter, stopwatch)
    start_load(scene)

    for node in cluster:
        restart(node)
        wait_for_voters(*cluster)

    check_diagnosis(scene, check_quiet)
    scene.wait_until_healthy()


def test_a_member_without_a_metrics_plugin_is_checked(label: str) -> None:
    with Scene(label) as scene:
        node = scene.make_cluster(1).one
        edit_config(node, lambda text: text.replace('[[metrics]]\nplugin = "metrics-prometheus"\n', ""))
        scene.start()
        scene.run_ctl("limit", "set", "--prefix=/blue/", "--block")
        scene.wait_for_diagnosis(
            "a rule has its metrics", lambda found: found.list_causes() == {("client_blocked", "cluster")}
        )


def test_one_run_logs_in_once(make_cluster: Any) -> None:
    with Service(lambda _: {"allow": True, "groups": ["dev"]}) as service:
        node = make_cluster(1, observers=service.make_section(group_roles=["dev=a"], login_timeout="5m")).one
        enable_auth(node.client)
        done = run_ctl(
            node, "--user=ada:secret", "--command-timeout=100s", "--dial-timeout=100s", "doctor", code=None
        )
        assert done.stdout and len(service.inputs) == 1, done.stderr


def test_the_meter_sees_a_frozen_member(make_cluster: Any, stopwatch: Any) -> None:
    cluster = make_cluster(1)
    with StallMeter(cluster) as meter:
        time.sleep(0.5)
        stopwatch.check(not meter.has_seen_stall(), "an idle member counts as stalled")
        cluster.one.pause()
        wait_until("the stall is measured", meter.has_seen_stall)
