# SPDX-License-Identifier: Apache-2.0
"""Reads bases.toml, the named distributions from which a dist.toml can start."""

import dataclasses
import tomllib
from pathlib import Path

HERE = Path(__file__).resolve().parent
STOCK_CONFIG = HERE.parent / "keyway.toml"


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
