# SPDX-License-Identifier: Apache-2.0
"""Runs the steps of `make release-check`, keeps a record of each, and writes the results into docs/stability.md."""

import argparse
import dataclasses
import json
import os
import re
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

# These are targets of the Makefile. Those that need an idle machine come first, and test-all needs the image of package.
STEPS = (
    *(
        "bench-checks",
        "client-matrix",
        "test-upstream",
        "package",
        "test-archive",
        "test-all",
        "test-variants",
    ),
    *("test-operator", "soak", "soak-rocksdb", "sim", "sim-users", "sim-compilers", "mutants", "fuzz"),
    *("coverage", "asan", "tsan", "test-newest-libraries", "test-debian13", "image-arm64"),
)
FULL_SETTINGS = {f"KEYWAY_{name}": "1" for name in ("TEST_DISK", "ALL_RELEASES", "KUBERNETES", "KUBEADM")}
# These variables change what a step checks. The number of jobs and the place of a ready release do not.
SETTING = re.compile(
    r"SECONDS|SEEDS|TIER|(CMAKE_)?ARGS|PYTEST_ADDOPTS|GTEST_FILTER|KEYWAY_(?!TEST_JOBS|RELEASE_).*"
)
# The steps themselves rewrite pages and records, so changes to those files outdate no result.
SOURCES = (".", ":!*.md", ":!*/etcd_outcomes.txt", ":!tests/upstream/records")
MARKER = "<!-- generated -->\n"


@dataclasses.dataclass
class Record:
    commit: str  # It ends with "-dirty" if the sources had uncommitted changes.
    settings: list[str]
    result: str = "unfinished"
    seconds: int = 0
    earlier_failures: int = 0  # On the same sources.
    coverage: str = ""
    skipped_tests: int = 0  # Without the skips that CI accepts.


def list_settings(environment: Mapping[str, str]) -> list[str]:
    """Returns the differences from a full run. The page is published, so absolute paths are left out."""
    return [
        re.sub(r"(?<=[= ])/\S+", "PATH", f"{name}={value}")
        for name, value in sorted(environment.items())
        if SETTING.fullmatch(name) and value != FULL_SETTINGS.get(name, "")
    ]


def describe_result(record: Record) -> str:
    text = record.result
    if record.settings:
        text += ", shortened or changed by `" + " ".join(record.settings).replace("|", r"\|") + "`"
    if record.skipped_tests:
        text += f" (skipped tests: {record.skipped_tests})"
    if record.earlier_failures:
        text += f" (earlier failures: {record.earlier_failures})"
    return text


def format_results(records: Mapping[str, Record]) -> str:
    if not records:
        return "The release check has not run for this release. No step has a result, and the coverage is not measured.\n"
    lines = ["| Step | Commit | Minutes | Result |", "| --- | --- | ---: | --- |"]
    for step, record in records.items():
        lines.append(
            f"| `{step}` | {record.commit} | {record.seconds / 60:.1f} | {describe_result(record)} |"
        )
    if missing := [f"`{step}`" for step in STEPS if step not in records]:
        lines += ["", f"Not run: {', '.join(missing)}."]
    coverage = records["coverage"].coverage if "coverage" in records else ""
    return "\n".join([*lines, "", f"Coverage: {coverage or 'not measured'}.", ""])


class ReleaseCheck:
    def __init__(self, root: Path) -> None:
        self._root = root
        self._folder = root / "build" / "release-check"

    def read_records(self) -> dict[str, Record]:
        files = {step: self._folder / f"{step}.json" for step in STEPS}
        return {step: Record(**json.loads(file.read_text())) for step, file in files.items() if file.exists()}

    def list_open_steps(self) -> list[str]:
        """Returns the steps that have not passed at full length on today's sources."""
        done = [
            step
            for step, record in self.read_records().items()
            if record.result == "passed" and not record.settings and self._is_current(record)
        ]
        return [step for step in STEPS if step not in done]

    def run(self, steps: Sequence[str], environment: Mapping[str, str]) -> bool:
        """Continues after a failure, and returns whether all these steps have passed."""
        try:
            results = [self._run_step(step, {**FULL_SETTINGS, **environment}) for step in steps]
        finally:
            print(self.write_page(), flush=True)
        if remaining := self.list_open_steps():
            print("Not passed at full length on the current sources:", *remaining)
        return all(results)

    def write_page(self) -> str:
        page, results = self._root / "docs" / "stability.md", format_results(self.read_records())
        page.write_text(page.read_text().partition(MARKER)[0] + MARKER + "\n" + results)
        return results

    def _run_step(self, step: str, environment: Mapping[str, str]) -> bool:
        commit = self._run_git("rev-parse", "--short=8", "HEAD")
        record = Record(commit + ("-dirty" if self._is_dirty() else ""), list_settings(environment))
        if (earlier := self.read_records().get(step)) and self._is_current(earlier):
            record.earlier_failures = earlier.earlier_failures + (earlier.result == "FAILED")
        self._save(step, record)
        table = self._root / "build" / "coverage" / "coverage.txt"
        if step == "coverage":
            table.unlink(missing_ok=True)
        print(f"==== make {step}", flush=True)
        started = time.monotonic()
        # An empty value turns one of FULL_SETTINGS off.
        variables = {name: value for name, value in environment.items() if value or name not in FULL_SETTINGS}
        # An inherited `make -i` would hide failures. The first word holds the one-letter flags.
        variables["MAKEFLAGS"] = re.sub(r"^([A-Za-z]*)i", r"\1", variables.get("MAKEFLAGS", ""))
        skips = self._folder / f"{step}.skips"
        skips.write_text("")
        variables["RELEASE_CHECK_SKIPS"] = str(skips)
        status = subprocess.call(["make", "--no-print-directory", step], cwd=self._root, env=variables)
        record.result, record.seconds = "FAILED" if status else "passed", round(time.monotonic() - started)
        record.skipped_tests = len(skips.read_text().splitlines())
        if not self._is_current(record):  # The sources may have changed during the step.
            record.commit = commit + "-dirty"
        if step == "coverage" and table.exists():
            lines, branches = re.findall(r"[\d.]+ %", table.read_text().splitlines()[-1])
            record.coverage = f"{lines} of lines and {branches} of branches"
        self._save(step, record)
        print(f"==== make {step}: {record.result}", flush=True)
        return status == 0

    def _save(self, step: str, record: Record) -> None:
        self._folder.mkdir(parents=True, exist_ok=True)
        draft = self._folder / f"{step}.new"
        draft.write_text(json.dumps(dataclasses.asdict(record), indent=2) + "\n")
        draft.replace(draft.with_suffix(".json"))

    def _run_git(self, *arguments: str) -> str:
        return subprocess.check_output(["git", *arguments], cwd=self._root, text=True).strip()

    def _is_dirty(self) -> bool:
        return bool(self._run_git("status", "--porcelain", "--", *SOURCES))

    def _is_current(self, record: Record) -> bool:
        if record.commit.endswith("-dirty") or self._is_dirty():
            return False
        return subprocess.call(["git", "diff", "--quiet", record.commit, "--", *SOURCES], cwd=self._root) == 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("steps", nargs="*", help="run these steps, instead of all that have not passed")
    parser.add_argument("--report", action="store_true", help="run no step, and only write the page")
    options = parser.parse_args()
    if unknown := [step for step in options.steps if step not in STEPS]:
        parser.error(f"unknown step {unknown[0]}. The steps are: {' '.join(STEPS)}")
    check = ReleaseCheck(Path(__file__).resolve().parents[2])
    steps = [] if options.report else options.steps or check.list_open_steps()
    return 0 if check.run(steps, os.environ) else 1


if __name__ == "__main__":
    sys.exit(main())
