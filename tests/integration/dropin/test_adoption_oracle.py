# SPDX-License-Identifier: Apache-2.0
"""An adoption recovers what etcd itself would recover, after a random past. harness/etcd_oracle/trial.py has the method.

KEYWAY_ADOPTION_SEEDS selects other seeds, such as 17 or 0..199.
"""

import os
from collections.abc import Callable, Sequence

import pytest

from harness import peers
from harness.control_plane import on_keyway_by_itself  # noqa: F401
from harness.etcd_oracle.members import RELEASES
from harness.etcd_oracle.trial import NoOracleError, choose_release, run_trial

# One for each release. They have a learner, a restore, diverged logs, and a change of members just before the kill.
DEFAULT_SEEDS = (84, 5, 10, 35)


def select_seeds() -> Sequence[int]:
    first, _, last = os.environ.get("KEYWAY_ADOPTION_SEEDS", "").partition("..")
    return range(int(first), int(last or first) + 1) if first else DEFAULT_SEEDS


@pytest.mark.slow
@pytest.mark.parametrize("seed", select_seeds(), ids=lambda seed: f"{seed}-{choose_release(seed)}")
def test_keyway_recovers_what_etcd_recovers(need: Callable[..., object], label: str, seed: int) -> None:
    for program in (*RELEASES.values(), peers.etcd_3_4, peers.etcdutl):
        need(program)
    try:
        run_trial(seed, label)
    except NoOracleError as error:
        pytest.skip(f"seed {seed}: {error}")  # etcd has faults of its own, which some pasts meet.
