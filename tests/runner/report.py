# SPDX-License-Identifier: Apache-2.0
"""Adds up the JUnit reports of ctest, GoogleTest and pytest, and judges the skipped tests."""

import collections
import dataclasses
import os
import pathlib
import re
from xml.etree import ElementTree

# The reasons for which CI accepts a skip. Any other skip means that a test lost a tool or a privilege.
EXPECTED_SKIPS = {
    r"the same with(out| TLS)$|in plain text$|encrypted connection show no keys": (
        "The test does not depend on TLS, and runs in the variant with the other setting."
    ),
    r"^there is none$": "etcdctl has no output of this format for this command.",
    r"^KEYWAY_KUBE": "These tests take many minutes or need a container runtime, so they run only on request.",
    r"no systemd of its own here|systemd is not installed": (
        "Many containers cannot run a nested systemd. The other package tests use a stand-in for systemctl."
    ),
}
# How to enable a skipped test, for reasons that do not say so themselves.
HINTS = {
    r"\broot\b|mount|loop device|disk of its own": "Run the tests as root, outside a container.",
    r"peer not available": "Install the program; docs/internals/testing.md lists what each suite needs.",
    r"left out": "Install the library, then run the tests again.",
    r"in memory|page cache": "Set TMPDIR to a directory on a disk.",
}
# A test case has this property once for each failed check that a measured stall has excused.
EXCUSE_PROPERTY = "excused_by_stall"
CPU_PROPERTY = "cpu_seconds"


@dataclasses.dataclass(frozen=True)
class Cost:
    wall_s: float
    cpu_s: float  # Including the test's child processes.


def read_bash_times(file: pathlib.Path) -> float:
    """Returns the sum of the times that record_cpu.sh has written. A test that was killed has no file."""
    times = re.findall(r"(\d+)m(\d+)[.,](\d+)s", file.read_text() if file.exists() else "")
    return sum(60 * int(minutes) + float(f"{seconds}.{fraction}") for minutes, seconds, fraction in times)


def read_core_ticks() -> tuple[int, int]:
    """Returns the idle time and the total time of the cores that this process may use."""
    names = {f"cpu{number}" for number in os.sched_getaffinity(0)}
    rows = [line.split() for line in pathlib.Path("/proc/stat").read_text().splitlines()]
    cores = [[int(ticks) for ticks in row[1:9]] for row in rows if row[0] in names]
    return sum(core[3] + core[4] for core in cores), sum(
        map(sum, cores)
    )  # Waiting for a disk counts as idle.


def describe_idle_share(before: tuple[int, int], after: tuple[int, int]) -> str:
    idle, total = after[0] - before[0], after[1] - before[1]
    return (
        f"the cores were idle for {100 * idle / total:.0f} % of it" if total else "the idle share is unknown"
    )


@dataclasses.dataclass
class Report:
    passed: int = 0
    failed: list[str] = dataclasses.field(default_factory=list)
    skipped: dict[str, list[str]] = dataclasses.field(default_factory=dict)  # The tests, by reason.
    costs: list[tuple[str, Cost]] = dataclasses.field(default_factory=list)
    excuses: list[str] = dataclasses.field(default_factory=list)  # The test and its symptom.

    def add(self, file: pathlib.Path, only_skips: bool = False) -> None:
        """The CPU times of ctest's tests are in the folder test-reports beside `file`."""
        for case in ElementTree.parse(file).getroot().iter("testcase"):
            name = ".".join(dict.fromkeys(filter(None, (case.get("classname"), case.get("name")))))
            name = re.sub(r"@\w+$", "", name)  # pytest-xdist appends the test's group.
            if name.startswith("Child.DISABLED_"):
                continue  # This is the main function of a test's child process.
            if not only_skips:
                if (cpu := case.find(f"properties/property[@name='{CPU_PROPERTY}']")) is not None:
                    cpu_s = float(cpu.get("value", 0))
                else:
                    cpu_s = (
                        0.0
                        if case.get("status") is None
                        else read_bash_times(file.parent / "test-reports" / f"{name}.cpu")
                    )
                self.costs.append((name, Cost(float(case.get("time") or 0), cpu_s)))
            for excuse in case.iterfind(f"properties/property[@name='{EXCUSE_PROPERTY}']"):
                self.excuses.append(f"{name}: {excuse.get('value')}")
            skip = case.find("skipped")
            if skip is not None or case.get("status") in ("notrun", "disabled"):
                message = skip.get("message", "") if skip is not None else ""
                # GoogleTest puts the file and line before the reason.
                self.add_skip(re.sub(r"^\S+:\d+\n", "", message).strip() or "no reason given", name)
            elif only_skips:
                continue
            elif case.find("failure") is not None or case.find("error") is not None:
                self.failed.append(name)
            else:
                self.passed += 1

    def add_skip(self, reason: str, name: str) -> None:
        self.skipped.setdefault(reason, []).append(name)

    def _list_unexpected_reasons(self) -> list[str]:
        return [text for text in self.skipped if not any(re.search(each, text) for each in EXPECTED_SKIPS)]

    def fail_unexpected_skips(self) -> None:
        for reason in self._list_unexpected_reasons():
            self.failed += [f"{name} (CI allows no skip for: {reason})" for name in self.skipped.pop(reason)]

    def append_unexpected_skips(self, path: str) -> None:
        """Writes one line for each test."""
        with pathlib.Path(path).open("a") as file:
            for reason in self._list_unexpected_reasons():
                file.writelines(f"{name}: {reason!r}\n" for name in self.skipped[reason])

    def list_costliest(self, count: int) -> str:
        lines = []
        for title, field in (("wall time", "wall_s"), ("CPU time", "cpu_s")):
            ranked = sorted(self.costs, key=lambda each: -getattr(each[1], field))
            total_s = sum(getattr(cost, field) for _, cost in ranked)
            lines += [f"The tests with the most {title}, of {total_s:.0f} s in all:", "  wall s   CPU s"]
            lines += [f"{cost.wall_s:8.1f}{cost.cpu_s:8.1f}  {name}" for name, cost in ranked[:count]]
        return "\n".join(lines)

    def write_costs(self, file: pathlib.Path) -> None:
        file.write_text(
            "".join(f"{cost.wall_s:.2f}\t{cost.cpu_s:.2f}\t{name}\n" for name, cost in self.costs)
        )

    def summarize(self) -> str:
        lines = [f"Checks that a measured stall excused: {len(self.excuses)}"]
        lines += [f"{count:4}  {text}" for text, count in collections.Counter(self.excuses).most_common()]
        advice = EXPECTED_SKIPS | HINTS
        for reason, names in self.skipped.items():
            hint = next((text for pattern, text in advice.items() if re.search(pattern, reason)), "")
            others = f" and {len(names) - 1} more" if len(names) > 1 else ""
            lines += [f"SKIPPED {names[0]}{others}", f"  {reason.rstrip('.')}. {hint}".rstrip()]
        lines += [f"FAILED {name}" for name in self.failed]
        skipped = sum(map(len, self.skipped.values()))
        return "\n".join([*lines, f"{self.passed} passed, {len(self.failed)} failed, {skipped} skipped"])


def list_failure_rates(rounds: list[Report]) -> str:
    failures = collections.Counter(name for report in rounds for name in dict.fromkeys(report.failed))
    lines = ["Failure rates:"]
    for name, count in [*failures.most_common(), ("every other test that ran", 0)]:
        lines.append(f"{100 * count / len(rounds):3.0f} %  {count} of {len(rounds)}  {name}")
    return "\n".join(lines)
