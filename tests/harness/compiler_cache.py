# SPDX-License-Identifier: Apache-2.0
"""Lets the plugins that tests compile from unchanged sources come from ccache, if it is installed."""

import pathlib
import shutil

LAUNCHER = ["ccache"] if shutil.which("ccache") else []


def make_cache_variables(folder: pathlib.Path) -> dict[str, str]:
    """`folder` holds the sources and the SDK. Its name differs in every run, so it must stay out of ccache's keys."""
    launchers = {f"CMAKE_{language}_COMPILER_LAUNCHER": "".join(LAUNCHER) for language in ("C", "CXX")}
    return {**launchers, "CCACHE_BASEDIR": str(folder), "CCACHE_NOHASHDIR": "1"}
