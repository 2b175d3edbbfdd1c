# SPDX-License-Identifier: Apache-2.0
"""Runs all clients through the events on etcd and on Keyway, and fails if a cell is worse on Keyway.

The trials on etcd are added to its record. A run of all events also rewrites the tables in the manual.
"""

import argparse
import contextlib
import sys

from harness.client_matrix.events import EVENTS
from harness.client_matrix.page import write_page
from harness.client_matrix.record import ETCD_OUTCOMES, Record
from harness.client_matrix.rows import CLIENTS, install_client
from harness.client_matrix.rules import Cell
from harness.client_matrix.trial import Trial, list_cells

# Keyway must match etcd only where etcd also survives a longer fault. A busy machine may use up the difference.
MARGIN_S = 2
RECOVERY_S = 15
# A member needs up to an election timeout to miss its leader, and a client needs time to send its next request.
ALLOWANCE_S = 2


def record_trial(record: Record, server: str, event: str, margin_s: int = 0) -> dict[Cell, str]:
    print(f"{event} on {server}, with a margin of {margin_s} s", flush=True)
    cells = list_cells(event, CLIENTS)
    with contextlib.ExitStack() as stack:
        trial = Trial(stack, server, event, cells, f"matrix-{server}-{event}-{margin_s}")
        outcome = trial.run(RECOVERY_S, ALLOWANCE_S, margin_s)
    record.add_trial(event, cells, outcome)
    harms: dict[Cell, str] = outcome.harms
    return harms


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", nargs="+", choices=EVENTS, help="run only these events")
    parser.add_argument(
        "--skip-etcd", action="store_true", help="compare with etcd's record, and add no trials"
    )
    options = parser.parse_args()
    for client in CLIENTS:
        install_client(client)
    etcd, keyway, worse_count = Record(ETCD_OUTCOMES.read_text()), Record(), 0
    for event in options.only or EVENTS:
        if not options.skip_etcd:
            for margin_s in (0, MARGIN_S):
                record_trial(etcd, "etcd", event, margin_s)
            ETCD_OUTCOMES.write_text(etcd.format())
        harms = record_trial(keyway, "keyway", event)
        for cell in etcd.list_required(event, CLIENTS):
            if cell in harms:
                print(f"  worse than etcd: {cell}: {harms[cell]}", flush=True)
                worse_count += 1
    if not options.only:
        write_page(keyway, etcd)
    print(f"{worse_count} cells are worse than on etcd")
    return 1 if worse_count else 0


if __name__ == "__main__":
    sys.exit(main())
