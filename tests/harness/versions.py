# SPDX-License-Identifier: Apache-2.0
"""Reads the cluster version and the cluster settings with keywayctl."""

import json
from typing import Any

from harness.ctl import ctl

NEWEST_VERSION = 9  # The highest row of lib/release/keyway/features.h.
FLOOR_VERSION = 8  # Older data is raised to this version before a client is served.


def run_ctl(endpoints: str, *arguments: object, code: int = 0) -> str:
    """Calls ctl() for these endpoints."""
    return ctl(f"--endpoints={endpoints}", *arguments, code=code)


def read_versions(endpoints: str, *flags: str) -> dict[str, Any]:
    """Returns the answer of `keywayctl cluster version`. It leaves out the fields that are zero."""
    answer: dict[str, Any] = json.loads(run_ctl(endpoints, "cluster", "version", "-w", "json", *flags))
    return answer


def read_settings(endpoints: str) -> dict[str, str]:
    """Returns the values of the cluster settings by name."""
    settings = json.loads(run_ctl(endpoints, "settings", "list", "-w", "json"))["settings"]
    return {setting["name"]: setting["cluster_value"] for setting in settings if setting.get("is_set")}
