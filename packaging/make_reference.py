#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Rewrites the generated pages of docs/reference, and adds new names to the recorded interface list."""

import argparse
import pathlib
import subprocess
import sys

from reference import pages, record
from reference.extract import extract_interface

ROOT = pathlib.Path(__file__).resolve().parents[1]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--build", type=pathlib.Path, default=ROOT / "build", help="the build directory")
    build = parser.parse_args().build.resolve()
    try:
        interface = extract_interface(ROOT, build)
    except (OSError, subprocess.CalledProcessError) as error:
        print(
            f"cannot read the build in {build}: {error}\nBuild all programs and plugins first.",
            file=sys.stderr,
        )
        return 2
    for name, text in pages.render_pages(interface).items():
        (ROOT / name).write_text(text, encoding="utf-8")
    recorded, current = record.read_entries(), record.list_entries(interface)
    record.write_entries(recorded | current)
    for entry in sorted(current - recorded):
        print(f"recorded: {entry}")
    problems = [
        f"{entry} is recorded, but gone: {record.REMOVAL_ADVICE}" for entry in sorted(recorded - current)
    ]
    problems += [
        f"{entry} has no description: add one to {pages.DESCRIPTIONS_PATH.relative_to(ROOT)}"
        for entry in pages.list_undescribed(interface)
    ]
    for problem in problems:
        print(f"error: {problem}", file=sys.stderr)
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
