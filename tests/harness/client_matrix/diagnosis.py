# SPDX-License-Identifier: Apache-2.0
"""Checks `keywayctl doctor` after an event, while the clients still run."""

import re

from harness.client_matrix.cluster import PASSWORD, USER, MatrixCluster
from harness.cluster import wait_until
from harness.ctl import make_connection_flags
from harness.doctor import MACHINE_FINDINGS, STALL_FINDINGS, UNSTEADY_FINDINGS, Diagnosis, diagnose
from harness.stalls import StallMeter

HARMLESS_EVENTS = ("rolling_restart", "token_expiry", "large_event")
# The certificates of the tests are short-lived.
SETUP_FINDINGS = (MACHINE_FINDINGS - UNSTEADY_FINDINGS) | {"certificate_expiring"}


def diagnose_as_root(cluster: MatrixCluster) -> Diagnosis:
    flags = [*make_connection_flags(cluster), f"--user={USER}:{PASSWORD}"]
    diagnosis: Diagnosis = wait_until("doctor answers", lambda: diagnose(*flags), interval=1)
    print(diagnosis.findings, diagnosis.notes)
    return diagnosis


def check_no_finding(cluster: MatrixCluster, meter: StallMeter) -> None:
    """The first diagnosis counts. Only a measured stall excuses a finding."""
    causes = diagnose_as_root(cluster).list_causes(SETUP_FINDINGS)
    assert all(name in STALL_FINDINGS and meter.excuses(name) for name, _ in causes), causes


def check_member_is_named(cluster: MatrixCluster, event: str) -> None:
    """The trouble is a finding or a note, depending on how long ago it ended."""
    if event == "killed_leader":
        pattern = f"{cluster.first_leader.name} crashed"
    elif event == "crash_during_catch_up":
        pattern = f"{cluster.victim.name} crashed"
    elif event in ("repeated_stalls", "hung_disk"):
        pattern = f"{cluster.victim.name} (waited for a stalled disk|.* fsync|is starved)"
    else:  # On a busy machine, a short fault may show through another symptom.
        pattern = f"{cluster.victim.name} (.* of the last 5 minutes|.* fsync|is starved)"

    def is_named() -> bool:
        diagnosis = diagnose_as_root(cluster)
        texts = [f"{each['member']} {each['finding']}" for each in diagnosis.findings]
        return any(re.match(pattern, text) for text in texts + diagnosis.notes)

    wait_until(f"doctor says {pattern!r}", is_named, interval=2)
