# SPDX-License-Identifier: Apache-2.0
"""An activity that has survived an event on etcd survives it on Keyway: docs/internals/testing.md#the-client-matrix."""

import contextlib
import functools

import pytest

from harness import disk
from harness.client_matrix.diagnosis import HARMLESS_EVENTS, check_member_is_named, check_no_finding
from harness.client_matrix.events import EVENTS
from harness.client_matrix.record import ETCD_OUTCOMES, Record
from harness.client_matrix.rows import CI_CLIENTS, install_client
from harness.client_matrix.trial import Trial
from harness.stalls import StallMeter

RECOVERY_S = 60  # This is four times as long as the clients had on etcd.


@pytest.mark.skipif(not disk.can_freeze(), reason="needs root, a loop device, mkfs.ext4 and fsfreeze")
@pytest.mark.parametrize("event", EVENTS)
def test_no_client_does_worse(need, kind, label, event):
    for client in CI_CLIENTS:
        need(functools.partial(install_client, client))
    cells = Record(ETCD_OUTCOMES.read_text()).list_survivors(event, CI_CLIENTS)
    with contextlib.ExitStack() as stack:
        trial = Trial(stack, kind, event, cells, label)
        meter = stack.enter_context(StallMeter(trial.cluster)) if event in HARMLESS_EVENTS else None
        harms = trial.run(RECOVERY_S)
        assert not harms, "\n".join(f"{' '.join(cell)}: {harm}" for cell, harm in harms.items())
        if kind == "etcd":
            return
        if meter:
            check_no_finding(trial.cluster, meter)
        else:
            check_member_is_named(trial.cluster, event)
