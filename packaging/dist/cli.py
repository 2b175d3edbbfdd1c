# SPDX-License-Identifier: Apache-2.0
"""The command line behind `keywayctl dist build` and `keywayctl plugin package`.

tools/ctl/plugin/packaging_script.cc describes the JSON object that this program prints.
"""

import argparse
import json
import re
import signal
import sys
from pathlib import Path
from typing import Any

import plugin_package
from spec import Refused, Spec

import build

STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM)


def stop(number: int, _frame: object) -> None:
    """Ctrl-C also ends keywayctl, which sends a second signal. That must not interrupt the removal of temporary files."""
    for ignored in STOP_SIGNALS:
        signal.signal(ignored, signal.SIG_IGN)
    sys.exit(128 + number)


def run(words: argparse.Namespace) -> dict[str, Any]:
    try:
        if words.command == "dist build":
            outputs = build.build(Spec(words.input), words.output, words.locked)
        else:
            outputs = plugin_package.package(Path(words.input), words.output, words.option)
    except (Refused, OSError) as reason:
        # keywayctl keeps only those line breaks of an error that an indentation follows.
        return {"error": re.sub(r"\n(?!  )", "\n  ", f"{words.input}: {reason}")}
    return {"changed": outputs.has_changed, "files": [str(file) for file in outputs.files], **outputs.fields}


def main() -> None:
    parser = argparse.ArgumentParser(prog="keywayctl")
    parser.add_argument("command", choices=["dist build", "plugin package"])
    parser.add_argument("input")
    parser.add_argument("--output", type=Path, default="dist")
    parser.add_argument("--locked", action="store_true")
    parser.add_argument("--option", action="append", default=[])
    for number in STOP_SIGNALS:
        signal.signal(number, stop)
    report = run(parser.parse_args())
    # A file name need not be valid UTF-8, but JSON must be.
    sys.stdout.buffer.write(json.dumps(report, ensure_ascii=False).encode(errors="replace"))


if __name__ == "__main__":
    main()
