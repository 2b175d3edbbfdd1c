# SPDX-License-Identifier: Apache-2.0
"""No client observes anything worse on Keyway than on etcd: tests/SUITES.md#the-client-matrix."""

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

# Trials that ran at once would starve each other's members and clients.
pytestmark = [pytest.mark.elections, pytest.mark.xdist_group("client_matrix")]

RECOVERY_S = 60  # This is four times as long as the clients had on etcd.
ALLOWANCE_S = 5  # A hidden loss of the leader still exceeds this, because the long cut lasts 12 s.


@pytest.mark.skipif(not disk.can_freeze(), reason="needs root, a loop device, mkfs.ext4 and fsfreeze")
@pytest.mark.parametrize("event", EVENTS)
def test_no_client_does_worse(need, kind, label, event):
    # Patroni's start is the most expensive part of a trial.
    is_double = EVENTS[event].is_double_fault
    clients = [client for client in CI_CLIENTS if not (is_double and client.startswith("patroni"))]
    for client in clients:
        need(functools.partial(install_client, client))
    cells = Record(ETCD_OUTCOMES.read_text()).list_required(event, clients)
    with contextlib.ExitStack() as stack:
        trial = Trial(stack, kind, event, cells, label)
        meter = stack.enter_context(StallMeter(trial.cluster)) if event in HARMLESS_EVENTS else None
        harms = trial.run(RECOVERY_S, ALLOWANCE_S).harms
        assert not harms, "\n".join(f"{cell}: {harm}" for cell, harm in harms.items())
        if kind == "etcd":
            return
        if meter:
            check_no_finding(trial.cluster, meter)
        else:
            check_member_is_named(trial.cluster, event)
