# SPDX-License-Identifier: Apache-2.0
"""Merges the counters of `make coverage`, and prints the line and branch coverage of each product folder.

coverage_report.py BUILD     also writes BUILD/coverage.txt, and the annotated sources to BUILD/annotated
"""

import collections
import dataclasses
import os
import re
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
LLVM_SUFFIX = os.environ.get("KEYWAY_CLANG_SUFFIX", "-22")
PRODUCT = re.compile(r"(kernel|host|plugins|tools|lib|sdk)/(?!.*(_test\.|\btests/|\btesting/))")


@dataclasses.dataclass
class FileCoverage:
    """Whether each line and each direction of a branch ran, in any program."""

    lines: dict[int, bool] = dataclasses.field(default_factory=dict)
    branches: dict[str, bool] = dataclasses.field(default_factory=dict)


def read_lcov(records: Iterable[str], build: Path) -> dict[Path, FileCoverage]:
    """Returns the product's files by their paths from the root. A header can appear under several spellings."""
    files: dict[Path, FileCoverage] = collections.defaultdict(FileCoverage)
    current = FileCoverage()
    for record in records:
        kind, _, value = record.partition(":")
        place, _, count = value.rpartition(",")
        has_run = count not in ("0", "-")
        if kind == "SF":
            name = os.path.relpath(build / value, ROOT)
            current = files[Path(name)] if PRODUCT.match(name) else FileCoverage()
        elif kind == "DA":
            current.lines[int(place)] = has_run or current.lines.get(int(place), False)
        elif kind == "BRDA":
            current.branches[place] = has_run or current.branches.get(place, False)
    return files


def format_share(results: list[bool]) -> str:
    share = f"{100 * sum(results) / len(results):.1f} %" if results else "-"
    return f"{len(results):10}{share:>10}"


def format_table(files: dict[Path, FileCoverage]) -> str:
    folders: dict[str, list[FileCoverage]] = collections.defaultdict(list)
    for path, coverage in sorted(files.items()):
        depth = 3 if path.is_relative_to("tools/ctl") else 2
        for folder in dict.fromkeys((path.parts[0], "/".join(path.parent.parts[:depth]))):
            folders[folder].append(coverage)
    folders["total"] = list(files.values())
    rows = [f"{'Folder':28}{'Lines':>10}{'Covered':>10}{'Branches':>10}{'Covered':>10}"]
    for folder, members in folders.items():
        lines = [has_run for member in members for has_run in member.lines.values()]
        branches = [has_run for member in members for has_run in member.branches.values()]
        rows.append(f"{folder:28}{format_share(lines)}{format_share(branches)}")
    return "\n".join(rows)


def annotate(source: str, coverage: FileCoverage) -> str:
    """Marks a line that never ran with `!!`, and a line with a branch that was never taken with `?`."""
    marks = {int(place.split(",")[0]): "?" for place, has_run in coverage.branches.items() if not has_run}
    marks |= {line: "!!" for line, has_run in coverage.lines.items() if not has_run}
    return "\n".join(f"{marks.get(number, ''):3}{text}" for number, text in enumerate(source.split("\n"), 1))


def is_instrumented(file: Path) -> bool:
    return file.is_file() and not file.is_symlink() and b"__llvm_covmap" in file.read_bytes()


def export_lcov(build: Path) -> list[str]:
    merged = build / "coverage.profdata"
    # A process that is killed while it creates its file leaves an invalid one.
    merge = [f"llvm-profdata{LLVM_SUFFIX}", "merge", "--failure-mode=all", f"--output={merged}"]
    subprocess.run([*merge, build / "profiles"], check=True)
    candidates = (
        file for pattern in ("bin/*", "lib/keyway/plugins/*", "tests/*") for file in build.glob(pattern)
    )
    export = [
        f"llvm-cov{LLVM_SUFFIX}",
        "export",
        "--format=lcov",
        "--skip-functions",
        f"--instr-profile={merged}",
    ]
    export += [f"--object={file}" for file in candidates if is_instrumented(file)]
    return subprocess.check_output(export, text=True).splitlines()


def main(build: Path) -> None:
    files = read_lcov(export_lcov(build), build)
    if not files:
        sys.exit(f"{build} has no counters of the product. Run `make coverage`.")
    for path, coverage in files.items():
        target = build / "annotated" / path
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_text(annotate((ROOT / path).read_text(), coverage))
    table = format_table(files)
    (build / "coverage.txt").write_text(table + "\n")
    print(f"{table}\nThe annotated sources are in {build / 'annotated'}.")


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve())
