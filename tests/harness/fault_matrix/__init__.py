# SPDX-License-Identifier: Apache-2.0
"""The rows of the fault matrix. tests/SUITES.md explains how to add one."""

from harness.fault_matrix import (
    adoption,
    backups,
    capacity,
    clients,
    configuration,
    members,
    outcomes,
    restarts,
    security,
    sites,
)
from harness.fault_matrix.row import ROWS, Row
from harness.fault_matrix.scene import Scene

__all__ = [
    "ROWS",
    "Row",
    "Scene",
    "adoption",
    "backups",
    "capacity",
    "clients",
    "configuration",
    "members",
    "outcomes",
    "restarts",
    "security",
    "sites",
]
