# SPDX-License-Identifier: Apache-2.0
"""Runs the steps of `make release-check`, keeps their records in the repository, and writes the results into docs/stability.md."""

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

from harness import paths, releases
from runner import release_changes as changes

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
    *(
        "lint",
        "test-operator",
        "soak",
        "soak-rocksdb",
        "sim",
        "sim-users",
        "sim-compilers",
        "mutants",
        "fuzz",
    ),
    *("coverage", "asan", "tsan", "test-newest-libraries", "test-debian13", "image-arm64"),
)
STEPS_WITH_MANUAL = ("package", "test-all")  # They ship the manual, or replay its commands.
FULL_SETTINGS = {f"KEYWAY_{name}": "1" for name in ("TEST_DISK", "KUBEADM")}
# These variables change what a step checks. The number of jobs and the place of a ready release do not.
SETTING = re.compile(
    r"SECONDS|SEEDS|TIER|(CMAKE_)?ARGS|PYTEST_ADDOPTS|GTEST_.*|KEYWAY_(?!TEST_JOBS|RELEASE_).*"
)
MARKER = "<!-- generated -->\n"


@dataclasses.dataclass
class Record:
    commit: str
    settings: list[str]
    result: str = "unfinished"
    seconds: int = 0
    earlier_failures: int = 0  # On the same sources. The page does not show them.
    coverage: str = ""
    skipped_tests: int = 0  # Without the skips that CI accepts.

    def is_full_run(self) -> bool:
        """Returns whether the step ran to its end, at full length and on one commit."""
        return not self.settings and self.result in ("passed", "failed")


def list_settings(environment: Mapping[str, str]) -> list[str]:
    """Returns the differences from a full run. The page is published, so absolute paths are left out."""
    return [
        re.sub(r"(?<=[= ])/\S+", "PATH", f"{name}={value}")
        for name, value in sorted(environment.items())
        if SETTING.fullmatch(name) and value != FULL_SETTINGS.get(name, "")
    ]


class UncommittedChangesError(Exception):
    """The check refuses to run, because a result must belong to a commit."""


class ReleaseCheck:
    def __init__(self, root: Path, previous_release: str) -> None:
        self._root = root
        self._previous_release = previous_release
        self._folder = root / changes.RECORDS
        self._work_folder = root / "build" / "release-check"

    def read_records(self) -> dict[str, list[Record]]:
        """Returns each step's latest full run, if it has one, and then its later runs in their order."""
        files = {step: self._folder / f"{step}.json" for step in STEPS}
        return {
            step: [Record(**fields) for fields in json.loads(file.read_text())]
            for step, file in files.items()
            if file.exists()
        }

    def list_open_steps(self) -> list[str]:
        """Returns the steps that have not passed at full length on today's sources, except the skipped ones.

        Any step is open if one of its recorded runs did not pass.
        """
        records = self.read_records()

        def is_open(step: str) -> bool:
            runs = records.get(step, [])
            if any(run.result != "passed" for run in runs):
                return True
            is_done = bool(runs) and runs[0].is_full_run() and self._is_current(step, runs[0])
            return not is_done and not self._explain_skip(step)

        return list(filter(is_open, STEPS))

    def run(self, steps: Sequence[str], environment: Mapping[str, str]) -> bool:
        """Continues after a failure, and returns whether all these steps have passed."""
        self._require_committed(changes.SOURCES_AND_MANUAL)
        results = [self._run_step(step, {**FULL_SETTINGS, **environment}) for step in steps]
        print(self.write_page(), flush=True)
        print(f"Commit {changes.RECORDS} and the pages, so that another machine can resume the check.")
        if remaining := self.list_open_steps():
            print("Not passed at full length on the current sources:", *remaining)
        return all(results)

    def write_page(self) -> str:
        page, records = self._root / "docs" / "stability.md", self.read_records()
        rows = [
            [
                "Step",
                "Last result",
                "Shortened",
                "Product changed since",
                "Commit",
                "Minutes",
                "Last full run",
            ],
            [*["---"] * 5, "---:", "---"],
            *([f"`{step}`", *self._describe_step(step, records.get(step, []))] for step in STEPS),
        ]
        # The first record is that of the full run, if there is one.
        coverage = next((run.coverage for run in records.get("coverage", []) if run.coverage), "")
        results = "".join(f"| {' | '.join(row)} |\n" for row in rows)
        results += f"\nCoverage: {coverage or 'not measured'}.\n"
        page.write_text(page.read_text().partition(MARKER)[0] + MARKER + "\n" + results)
        return results

    def _explain_skip(self, step: str) -> str | None:
        """Returns the reason if the step runs only when STEPS names it."""
        if step == "soak-rocksdb":
            return "the soak test runs on one engine"
        release = self._previous_release
        if step in changes.PLATFORMS and not changes.has_build_changed(self._root, release, step):
            return "its build configuration is that of the previous release"
        return None

    def _describe_step(self, step: str, runs: Sequence[Record]) -> list[str]:
        """Describes the last run. A shortened pass must not hide an earlier failure, so the row names that too."""
        if not runs:
            reason = self._explain_skip(step)
            return [f"skipped: {reason}" if reason else "not run", *["-"] * 5]
        *earlier, record = runs
        result = record.result + (
            " after a failure" if any(run.result == "failed" for run in earlier) else ""
        )
        settings = " ".join(record.settings).replace("|", r"\|")
        return [
            result + (f" (skipped tests: {record.skipped_tests})" if record.skipped_tests else ""),
            f"yes: `{settings}`" if settings else "no",
            "yes" if changes.has_changed(self._root, record.commit, changes.PRODUCT) else "no",
            record.commit,
            f"{record.seconds / 60:.1f}",
            f"{runs[0].result} on {runs[0].commit}" if runs[0].is_full_run() else "none",
        ]

    def _require_committed(self, pathspecs: Sequence[str]) -> None:
        if files := changes.list_uncommitted(self._root, pathspecs):
            advice = "The release check refuses uncommitted changes. Commit or remove them, and run it again:"
            raise UncommittedChangesError("\n".join([advice, *files]))

    def _run_step(self, step: str, environment: Mapping[str, str]) -> bool:
        self._require_committed(changes.SOURCES)  # They may have changed during the previous step.
        commit = changes.run_git(self._root, "rev-parse", "--short=8", "HEAD")
        record = Record(commit, list_settings(environment))
        # A run that was interrupted or void has no result, so the next run takes its place.
        earlier = [run for run in self.read_records().get(step, []) if run.result in ("passed", "failed")]
        if earlier and self._is_current(step, earlier[-1]):
            record.earlier_failures = earlier[-1].earlier_failures + (earlier[-1].result == "failed")
        self._save(step, [*earlier, record])
        table = self._root / "build" / "coverage" / "coverage.txt"
        if step == "coverage":
            table.unlink(missing_ok=True)
        print(f"==== make {step}", flush=True)
        started = time.monotonic()
        # An empty value turns one of FULL_SETTINGS off.
        variables = {name: value for name, value in environment.items() if value or name not in FULL_SETTINGS}
        # An inherited flag such as `make -i` or `-n` would hide failures, so only the variables are passed on.
        variables["MAKEFLAGS"] = "".join(variables.get("MAKEFLAGS", "").partition("-- ")[1:])
        skips = self._work_folder / f"{step}.skips"
        skips.write_text("")
        variables["RELEASE_CHECK_SKIPS"] = str(skips)
        status = subprocess.call(["make", "--no-print-directory", step], cwd=self._root, env=variables)
        record.result, record.seconds = "failed" if status else "passed", round(time.monotonic() - started)
        record.skipped_tests = len(skips.read_text().splitlines())
        if record.result == "passed" and not self._is_current(step, record):
            record.result = "void: the sources changed during the step"
        elif step == "coverage" and table.exists():
            lines, branches = re.findall(r"[\d.]+ %", table.read_text().splitlines()[-1])
            record.coverage = f"{lines} of lines and {branches} of branches"
        self._save(step, [record] if record.is_full_run() else [*earlier, record])
        print(f"==== make {step}: {record.result}", flush=True)
        return record.result == "passed"

    def _save(self, step: str, records: list[Record]) -> None:
        for folder in (self._folder, self._work_folder):
            folder.mkdir(parents=True, exist_ok=True)
        draft = self._folder / f"{step}.new"
        draft.write_text(json.dumps([dataclasses.asdict(record) for record in records], indent=2) + "\n")
        draft.replace(draft.with_suffix(".json"))
        self.write_page()  # The page must be right even if the check is killed.

    def _is_current(self, step: str, record: Record) -> bool:
        sources = changes.SOURCES_AND_MANUAL if step in STEPS_WITH_MANUAL else changes.SOURCES
        is_edited = bool(changes.list_uncommitted(self._root, sources))
        return not is_edited and not changes.has_changed(self._root, record.commit, sources)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("steps", nargs="*", help="run these steps, instead of all that have not passed")
    parser.add_argument("--report", action="store_true", help="run no step, and only write the page")
    options = parser.parse_args()
    if unknown := [step for step in options.steps if step not in STEPS]:
        parser.error(f"unknown step {unknown[0]}. The steps are: {' '.join(STEPS)}")
    check = ReleaseCheck(paths.ROOT, releases.LATEST_RELEASE)
    if options.report:
        print(check.write_page())
        return 0
    try:
        return 0 if check.run(options.steps or check.list_open_steps(), os.environ) else 1
    except UncommittedChangesError as error:
        print(error, file=sys.stderr)
        return 1


if __name__ == "__main__":
    sys.exit(main())
