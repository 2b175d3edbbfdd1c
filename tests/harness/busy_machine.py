# SPDX-License-Identifier: Apache-2.0
"""Keeps a busy machine from disturbing the members of a test."""

import os

# runner/isolation.py sets this variable for every test that is not about elections.
KEEP_SLOW_LEADER = "KEYWAY_KEEP_SLOW_LEADER"
# This prefix is for a test's compilers and load generators. At a lower priority, they would exceed their time limits.
LOW_PRIORITY = ("nice", "-n", "5")


def read_member_variables() -> dict[str, str]:
    """Returns the variables that members need even if a test replaces their environment."""
    return {name: value for name, value in os.environ.items() if name == KEEP_SLOW_LEADER}
