# SPDX-License-Identifier: Apache-2.0
"""Reads bases.toml, the named distributions from which a dist.toml can start."""

import dataclasses
import re
import tomllib
from pathlib import Path

HERE = Path(__file__).resolve().parent
STOCK_CONFIG = HERE.parent / "keyway.toml"
# The default plugins without which no node runs, each with the section that selects another one.
REQUIRED_BY_STOCK_CONFIG = {"storage-lmdb": "storage", "log-segmented": "log"}


@dataclasses.dataclass
class Base:
    programs: list[str]
    plugins: list[str]
    libraries: list[str]


def read_all() -> dict[str, Base]:
    bases: dict[str, Base] = {}
    for name, table in tomllib.loads((HERE / "bases.toml").read_text()).items():
        inherited = dataclasses.asdict(bases.get(table.get("extends", ""), Base([], [], [])))
        bases[name] = Base(**{key: values + table.get(key, []) for key, values in inherited.items()})
    return bases


def remove_plugins(stock_config: str, removed: list[str]) -> str:
    """Returns the stock configuration without the sections that need these plugins."""
    kept = []
    for section in re.split(r"(?m)^(?=\[)", stock_config):
        named = re.search(r'(?m)^plugin = "(.*?)"', section)
        if section.startswith("[check]") and "check-host" in removed:
            kept.append(
                '[check]\nlevel = "off"               # the other levels need the plugin check-host\n\n'
            )
        elif not named or named[1] not in removed:
            kept.append(section)
    return "".join(kept).rstrip() + "\n"
