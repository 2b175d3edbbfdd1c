# SPDX-License-Identifier: Apache-2.0
"""The soak test's harness stays bounded, and never passes without a verdict. `make soak` runs the test itself."""

import contextlib
import itertools
import random
import subprocess
import sys
from unittest import mock

import pytest

from harness import paths
from operations import checks
from operations.model import Violation
from operations.soak import __main__ as program
from operations.soak import deployment as soak_deployment
from operations.soak import resources, steps


def test_a_run_that_is_too_short_to_judge_is_refused():
    command = [sys.executable, "-m", "operations.soak", f"--seconds={program.SECONDS_MIN - 1}"]
    done = subprocess.run(command, cwd=paths.ROOT / "tests", capture_output=True, text=True, timeout=120)
    assert (done.returncode, done.stdout) == (2, "")
    assert "too short to judge" in done.stderr


def test_a_run_with_too_few_samples_continues_until_it_can_find_a_leak(monkeypatch):
    usage = itertools.count()
    monkeypatch.setattr(program, "steps", mock.Mock(STEPS=[lambda *_: None]))
    monkeypatch.setattr(resources, "measure", lambda _: [("memory", next(usage), 1)])
    with pytest.raises(Violation, match="keep growing"):
        program.soak(mock.Mock(), {}, seed=1, seconds=0)


@pytest.mark.slow
def test_the_checks_work_after_the_history_and_the_logs_are_cut(monkeypatch):
    monkeypatch.setattr(soak_deployment, "LOG_BYTES_MAX", 0)
    with contextlib.closing(soak_deployment.SoakDeployment(1, print, "lmdb", load=3)) as deployment:
        deployment.start()
        model, node = deployment.model, deployment.steady
        outdated = checks.read_all(deployment, node)
        deployment.wait_for_writes(3)
        oldest = model.acknowledged

        model.forget_before(oldest)
        deployment.rotate_logs()

        steps.check_consistency(deployment, random.Random(1))
        assert model.acknowledged.list_lineage()[0] is oldest
        with pytest.raises(Violation, match="outdated"):
            checks.check_pairs(model, outdated, node.name)
        assert node.log_path.with_suffix(".1.log").read_text().startswith("--- ")
        assert not node.log().startswith(("--- ", "\0"))
        assert all(value > 0 for name, value, _ in resources.measure(deployment) if name.startswith("member"))
