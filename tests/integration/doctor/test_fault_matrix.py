# SPDX-License-Identifier: Apache-2.0
"""Each row injects a fault. `doctor`, the metric and the console must name it, and the advice must repair it."""

import re
import time
from typing import Any

import pytest

from harness.cluster import wait_until
from harness.console_api import send
from harness.ctl import run_keywayctl
from harness.doctor import MACHINE_FINDINGS, Diagnosis, Finding, read_catalog, read_exported_causes
from harness.fault_matrix import ROWS, Row, Scene
from harness.fault_matrix.row import Expected
from harness.fault_matrix.scene import LIMIT_S, POLL_INTERVAL_S

pytestmark = pytest.mark.usefixtures("keyway_only")


def wait_for_finding(scene: Scene, name: str, expected: Expected) -> Finding:
    """Waits until `doctor` reports the fault once, and nothing that the fault does not explain."""
    ignored = (MACHINE_FINDINGS | set(expected.also)) - {name}

    def select(diagnosis: Diagnosis) -> list[Finding]:
        findings = [each for each in diagnosis.findings if each["name"] not in ignored]
        if name in MACHINE_FINDINGS:  # The machine can do the same to other members and other threads.
            return [each for each in findings if each["name"] != name or is_expected(each)]
        return findings

    def is_expected(finding: Finding) -> bool:
        return (
            (finding["name"], finding["member"]) == (name, expected.subject)
            and re.search(expected.text, finding["finding"]) is not None
            and expected.client in finding["client"]
        )

    diagnosis = scene.wait_for_diagnosis(
        f"doctor reports only {name} for {expected}",
        lambda found: [is_expected(each) for each in select(found)] == [True],
    )
    return select(diagnosis)[0]


def choose_witness(scene: Scene, expected: Expected) -> Any:
    running = [node for node in scene.cluster if node.alive()]
    return expected.witness or min(running, key=lambda node: node.name == expected.subject)


def wait_for_agreement(scene: Scene, witness: Any, cause: tuple[str, str], is_present: bool) -> None:
    """Waits until the metric and the console's API have the finding, or no longer have it."""
    files = scene.cluster.client_files

    def read_console_causes() -> set[tuple[str, str]]:
        tls = files and files.context()
        reply = send(witness.endpoint, "/v3/keyway/cluster/inspect", {}, scene.headers, tls=tls)
        if reply.status != 200:
            raise ValueError(f"InspectCluster failed with status {reply.status}: {reply.body!r}")
        return {(each["name"], each["member"]) for each in reply.json.get("findings", [])}

    # The metric comes first, because it must not depend on an open console.
    for source, read in (("metric", lambda: read_exported_causes(witness)), ("console", read_console_causes)):

        def agrees(read: Any = read) -> bool:
            if (cause in (causes := read())) != is_present:
                raise ValueError(f"it has {causes}")
            return True

        wait_until(f"the {source} of {witness.name} agrees about {cause}", agrees, LIMIT_S, POLL_INTERVAL_S)


def wait_for_text(scene: Scene, finding: Finding) -> None:
    """The text for people has the same subject and name as the JSON."""
    form = rf"(?m)^{re.escape(finding['member'])} .*\n    .*\n    \[{finding['name']}, {finding['severity']}"

    def is_printed() -> bool:
        done = run_keywayctl(*scene.flags, "doctor", code=None)
        return bool(re.search(form, done.stdout)) and done.returncode == 1 and "Nothing is" not in done.stdout

    wait_until("the text has the finding", is_printed, LIMIT_S, POLL_INTERVAL_S)


def list_cases() -> list[Any]:
    def list_marks(row: Row) -> list[Any]:
        return [pytest.mark.release] * row.is_long + [pytest.mark.elections] * row.impairs_leader

    return [pytest.param(row, id=name, marks=list_marks(row)) for name, row in ROWS.items()]


@pytest.mark.slow
@pytest.mark.parametrize("row", list_cases())
def test_fault(label: str, row: Row) -> None:
    with Scene(label) as scene:
        started_ms = time.time() * 1000
        steps = row.run(scene)
        expected = next(steps)
        cause, witness = (row.finding, expected.subject), choose_witness(scene, expected)

        finding = wait_for_finding(scene, row.finding, expected)
        assert (
            finding["since_ms"] == 0
            or started_ms - 60_000 < finding["since_ms"] < time.time() * 1000 + 60_000
        )
        assert finding["command"] == "" or f"`{finding['command']}`" in finding["do"]
        wait_for_text(scene, finding)
        if expected.is_exported:
            wait_for_agreement(scene, witness, cause, is_present=True)

        with pytest.raises(StopIteration):
            steps.send(finding)

        def is_repaired(diagnosis: Diagnosis) -> bool:
            return not diagnosis.list_causes() and not any(
                (each["name"], each["member"]) == cause and re.search(expected.text, each["finding"])
                for each in diagnosis.findings
            )

        diagnosis = scene.wait_for_diagnosis("the advice has repaired the fault", is_repaired)
        if expected.is_exported and cause not in diagnosis.list_causes(ignored=()):
            # The advice may have led to another cluster.
            witness = witness if witness.cluster is scene.cluster else scene.cluster.one
            wait_for_agreement(scene, witness, cause, is_present=False)


def test_every_finding_has_a_row() -> None:
    assert {row.finding for row in ROWS.values()} == set(read_catalog())
