#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Runs cli.py for `keywayctl dist build` and `plugin package`, with a Python that is new enough.

On RHEL 8 and 9 and on Ubuntu 22.04, `python3` is older than 3.11. This file must therefore run on Python 3.6.
"""

import os
import shutil
import sys

MINOR_VERSIONS = range(11, 30)


def main() -> None:
    script = os.path.join(os.path.dirname(sys.argv[0]), "cli.py")
    newer = (shutil.which(f"python3.{minor}") for minor in MINOR_VERSIONS)
    python = sys.executable if sys.version_info[1] in MINOR_VERSIONS else next(filter(None, newer), None)
    if python is None:
        sys.exit(
            f"this command needs Python 3.11 or later, but python3 is 3.{sys.version_info[1]}: "
            "install the package python3.11"
        )
    os.execv(python, [python, "-B", script, *sys.argv[1:]])


if __name__ == "__main__":
    main()
