# SPDX-License-Identifier: Apache-2.0
"""Reads findings from `keywayctl doctor`, from the metric and from the catalog."""

import dataclasses
import json
import re
import urllib.request
from collections.abc import Iterable
from typing import Any

from harness import paths
from harness.cluster import wait_until
from harness.ctl import run_ctl, run_keywayctl

Finding = dict[str, Any]

# These findings outlast an injected fault or a stall by up to a minute. Tests of healthy clusters measure the stalls.
UNSTEADY_FINDINGS = frozenset({"member_unstable", "requests_slow"})
# The machine that runs the tests can cause these findings for as long as it is busy or its disk is full.
MACHINE_FINDINGS = UNSTEADY_FINDINGS | {"cpu_starved", "thread_saturated", "disk_slow", "disk_nearly_full"}
# These findings can appear for a moment if the machine holds up a process or an fsync for seconds.
STALL_FINDINGS = UNSTEADY_FINDINGS | frozenset(
    {
        "disk_stalled",
        "member_down",
        "member_unreachable",
        "member_cut_off",
        "member_lagging",
        "reads_failing",
        "requests_failing",
        "peer_link_down",
        "clock_skew",
        "backup_failing",
        "backup_stale",
        "not_checked",
    }
)


@dataclasses.dataclass
class Diagnosis:
    findings: list[Finding]
    checks: dict[str, str]  # The state of each promise.
    notes: list[str]

    def list_causes(self, ignored: Iterable[str] = MACHINE_FINDINGS) -> set[tuple[str, str]]:
        """Returns the name and the subject of each finding."""
        return {(each["name"], each["member"]) for each in self.findings if each["name"] not in ignored}


def read_catalog() -> dict[str, str]:
    """Returns the severity of every finding by name, worst first."""
    source = (paths.ROOT / "lib/doctor/catalog.h").read_text()
    rows = re.findall(r'\{Cause::\w+,\s*"(\w+)",\s*Promise::\w+,\s*[\w:]*k(Critical|Warning)', source)
    assert len(rows) == source.count("{Cause::"), "a row of the catalog has an unknown form"
    return {name: severity.lower() for name, severity in rows}


def diagnose(*flags: object) -> Diagnosis:
    """Runs `doctor`, and checks what holds for every diagnosis. Raises ValueError if the command gives none."""
    done = run_keywayctl(*flags, "doctor", "--verbose", "-w", "json", code=None)
    if not done.stdout:
        assert done.returncode > 0 and done.stderr, f"doctor exited with {done.returncode} and no message"
        raise ValueError(f"doctor exited with {done.returncode}: {done.stderr}")
    report, catalog = json.loads(done.stdout), read_catalog()
    findings, checks = report["findings"], {each["name"]: each["state"] for each in report["checks"]}
    assert done.returncode == (1 if findings else 0), done.stdout
    assert (set(checks.values()) == {"verified"}) == (not findings), done.stdout
    ranks = [list(catalog).index(each["name"]) for each in findings]
    assert ranks == sorted(ranks), f"the worst finding is not first: {done.stdout}"
    assert all(each["severity"] == catalog[each["name"]] and each["do"] for each in findings), done.stdout
    return Diagnosis(findings, checks, report["notes"])


def wait_for_doctor(nodes: Any, text: str) -> str:
    """Returns the first output of `doctor` that has `text`. One run can miss the report of a member that is held up."""

    def read() -> str:
        done = run_ctl(nodes, "doctor", code=None)
        if text not in done.stdout:  # The wait reports its last error.
            raise ValueError(f"doctor says {done.stdout}{done.stderr}")
        return str(done.stdout)

    return str(wait_until(f"doctor says {text!r}", read, interval=0.3))


def read_exported_causes(node: Any) -> set[tuple[str, str]]:
    """Returns the name and the subject of each finding that the member's metric reports now."""
    files = node.cluster.client_files
    url = f"{node.client_url}/metrics"
    with urllib.request.urlopen(url, context=files and files.context(), timeout=60) as reply:
        series = re.findall(r"(?m)^keyway_finding\{(.*)\} 1$", reply.read().decode())
    labels = [dict(re.findall(r'(\w+)="([^"]*)"', each)) for each in series]
    return {(each["finding"], each["subject"]) for each in labels}
