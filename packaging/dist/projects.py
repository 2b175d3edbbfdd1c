# SPDX-License-Identifier: Apache-2.0
"""Reads the files that a plugin's project has beside its sources: the test options and the licenses."""

import re
from pathlib import Path

from spec import Refused, parse_toml, read_text

LICENSE_NAME = re.compile(r"(?i)((un)?licen[cs]e|copying|copyright|notice)([-_.].*)?")
# A file such as license.c or license.key is no license text, but COPYING.LESSER and LICENSE-2.0 are.
OTHER_SUFFIX = re.compile(r"\.(?!(txt|md|rst|html)$)[a-z].*")


def format_value(value: object) -> str:
    if isinstance(value, bool):
        return str(value).lower()
    return str(int(value) if isinstance(value, float) and value.is_integer() else value)


def read_options(project: Path, given: list[str]) -> list[str]:
    """Returns KEY=VALUE for the options of options.toml that `given` lacks, like sdk/validator/options_file.cc."""
    file = project / "options.toml"
    if not file.exists():
        return []
    try:
        table = parse_toml(read_text(file).replace("@MEMBER@", "0"))
    except Refused as reason:
        raise Refused(f"{file}: {reason}") from reason
    overridden = {option.partition("=")[0] for option in given}
    return [
        f"{key}={format_value(item)}"
        for key, value in table.items()
        if key not in overridden
        for item in (value if isinstance(value, list) else [value])
    ]


def list_licenses(project: Path) -> list[Path]:
    """Returns the license texts at the top of the project, and the files in its directory LICENSES."""
    named = [
        file
        for file in project.iterdir()
        if LICENSE_NAME.fullmatch(file.name) and not OTHER_SUFFIX.fullmatch(file.suffix)
    ]
    return sorted(file for file in [*named, *project.glob("LICENSES/*")] if file.is_file())
