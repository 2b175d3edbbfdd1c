# SPDX-License-Identifier: Apache-2.0
"""Compares `doctor` with the faults that the test knows of. It must report each of them, and no other."""

import collections
import json
import pathlib
import re
from collections.abc import Collection
from typing import Any

from harness.ctl import make_connection_flags
from harness.doctor import MACHINE_FINDINGS, UNSTEADY_FINDINGS, Finding, diagnose
from harness.stalls import StallMeter
from operations.deployment import run_ctl

Cause = tuple[str, str]  # The name of a finding, and its subject.
# Of the options that the steps change in a file, only this one applies without a restart.
LIVE_OPTION = re.compile(r"(?m)^slow_request = .*\n")
STARTS_MIN = 3  # Fewer starts cannot be a restart loop.
CALM_S = 3  # The writer never rests, so trouble of this age has ended.


def has_rival_backups(folder: pathlib.Path, cluster: int, record: list[dict[str, Any]]) -> bool:
    """Tells from the file names whether the destination has a branch that the first history of `record` has not replaced."""
    history = int(record[0]["history_id"], 16)
    parents = {}
    chains = collections.defaultdict(list)
    for file in sorted(folder.glob("keyway-*")):
        chains[file.name.split("-")[2]].append(file)
    times = collections.defaultdict(list)  # By history and branch.
    for files in chains.values():
        fields = {file.suffix: file.stem.split("-") for file in files}
        if not {".db", ".label"} <= set(fields):
            continue
        owner = int(fields[".label"][7], 16)
        if owner == 0 and int(fields[".label"][1], 16) == cluster:
            continue  # The history had no final ID yet.
        parents[owner] = int(fields[".label"][8], 16)
        branch = int(fields[".branch"][8], 16) if ".branch" in fields else 0
        times[owner, branch] += re.findall(r"\d{8}T[\d.]+Z", " ".join(file.name for file in files))
    starts = [min(times.pop(key)) for key in list(times) if key[0] == history]
    if not starts:
        raise ValueError(f"history {history:x} has no backup yet")
    relatives = {int(fork["history_id"], 16) for fork in record}
    for _ in parents:
        relatives |= {child for child, parent in parents.items() if parent in relatives}
    is_restored = any(fork["started_by"] == "restore" for fork in record)
    has_stranger = not is_restored and bool(set(parents) - relatives - {0})
    return len(starts) > 1 or has_stranger or any(max(other) > starts[0] for other in times.values())


def predict_backup_causes(running: Collection[Any]) -> set[Cause]:
    for node in running:
        status = node.client.status()
        if not node.schedule_directory or status.leader != status.header.member_id:
            continue
        (group,) = json.loads(
            run_ctl("cluster", "history", "--endpoints", node.endpoint, "-w", "json").stdout
        )
        if has_rival_backups(node.schedule_directory, status.header.cluster_id, group["histories"]):
            return {("backup_ambiguous", node.name)}
    return set()


def predict_causes(deployment: Any, down: Collection[Any]) -> set[Cause]:
    causes = {("member_down", node.name) for node in down}
    if 2 * len(down) >= len(deployment.members):
        causes.add(("no_quorum", "cluster"))
    running = [node for node in deployment.members if node not in down]
    for node in running:
        if LIVE_OPTION.sub("", node.loaded_config) != LIVE_OPTION.sub("", node.started_config):
            causes.add(("restart_pending", node.name))
    return causes | predict_backup_causes(running)


def is_about_earlier_steps(deployment: Any, finding: Finding) -> bool:
    """The steps restart members, replace leaders and interrupt the writer. Trouble that goes on has no excuse."""
    if finding["name"] == "member_restarting":  # The harness marks each start in the log.
        logs = [node.log() for node in deployment.members if node.name == finding["member"]]
        return any(len(re.findall("(?m)^--- ", log)) >= STARTS_MIN for log in logs)
    if finding["name"] not in UNSTEADY_FINDINGS | {"requests_failing"}:
        return False
    age = re.search(r"most recently (\d+) s ago", finding["finding"])
    return int(age[1]) >= CALM_S if age else "elections in the last minute" in finding["finding"]


def check_doctor(deployment: Any, down: Collection[Any] = (), faults: Collection[Cause] = ()) -> None:
    """Waits until both agree. `down` are the members that the step holds stopped, and `faults` are further causes."""

    def agrees() -> bool:
        diagnosis = diagnose(*make_connection_flags(deployment.members))
        diagnosis.findings = [
            each for each in diagnosis.findings if not is_about_earlier_steps(deployment, each)
        ]
        found = {
            (name, subject)
            for name, subject in diagnosis.list_causes(MACHINE_FINDINGS - UNSTEADY_FINDINGS)
            if not (name in UNSTEADY_FINDINGS and meter.excuses(name))
        }
        expected = predict_causes(deployment, down) | set(faults)
        if found != expected:  # The wait reports its last error.
            raise ValueError(
                f"it misses {expected - found}, and wrongly reports {found - expected}: {diagnosis.findings}"
            )
        running = [node for node in deployment.members if node not in down]
        values = {tuple(LIVE_OPTION.findall(node.loaded_config)) for node in running}
        if len(values) > 1 and "differ in node.slow_request" not in str(diagnosis.notes):
            raise ValueError(f"no note says that slow_request differs: {diagnosis.notes}")
        return True

    with StallMeter(deployment.cluster) as meter:
        deployment.wait("doctor agrees with the model", agrees, interval=0.5)


def check_split(deployment: Any, stray: Any) -> None:
    """A member that serves alone beside the majority must be the first finding, unless it exits."""
    endpoints = ",".join(node.endpoint for node in deployment.members)

    def is_reported() -> bool:
        findings = diagnose(f"--endpoints={endpoints}").findings
        if stray.alive() and [each["name"] for each in findings[:1]] != ["cluster_split"]:
            raise ValueError(f"doctor says {findings}")
        return True

    deployment.wait("doctor reports the second cluster", is_reported, interval=0.5)
