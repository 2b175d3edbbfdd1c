# SPDX-License-Identifier: Apache-2.0
"""The soak test's harness stays bounded. `make soak` runs the test itself."""

import contextlib
import random

import pytest

from operations import checks
from operations.model import Violation
from operations.soak import deployment as soak_deployment
from operations.soak import resources, steps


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
