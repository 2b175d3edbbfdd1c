# SPDX-License-Identifier: Apache-2.0
"""`keywayctl rewind` passes the cases that it shares with the console."""

import subprocess
from typing import Any

import pytest

from harness.ctl import TIMEOUT_S, make_ctl_command
from harness.rewind_cases import CASES, prepare_case

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("keyway_only")]


def test_the_command_passes_the_shared_cases(make_cluster: Any) -> None:
    node = make_cluster(1, tls="0").one
    for case in CASES:
        with prepare_case(node, case) as prepared:
            flags = [
                "--revision",
                prepared.revision,
                *(["--missing-only"] if case.get("missing_only") else []),
            ]
            with subprocess.Popen(
                make_ctl_command(node, "rewind", prepared.prefix, *flags),
                text=True,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
            ) as process:
                assert any(" to create, " in line for line in process.stdout or []), case["name"]
                prepared.close_after_preview()
                _, errors = process.communicate("y\n", timeout=TIMEOUT_S)
            assert process.returncode == 0, (case["name"], errors)
