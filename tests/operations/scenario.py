# SPDX-License-Identifier: Apache-2.0
"""Runs the steps of one seed, and reports a failure."""

import contextlib
import random
import time
import traceback

from operations import backups, checks, settings, steps  # noqa: F401 (Importing steps registers the operations.)
from operations.deployment import Deployment
from operations.diagnosis import check_doctor
from operations.registry import OPERATIONS, choose_operation

STEP_COUNT = 6
LOG_TAIL_LINES = 25


def describe_nodes(deployment):
    lines = []
    for node in (*deployment.machines, deployment.spare):
        if node.process:
            status = "running" if node.alive() else f"exit status {node.process.returncode}"
            lines += [f"--- {node.log_path} ({status})", *node.log().splitlines()[-LOG_TAIL_LINES:]]
    return lines


def run_steps(deployment, seed, names, note):
    deployment.start()
    for step, name in enumerate(names):
        # Each step has its own generator, so that the timing of one step cannot change later steps.
        choices = random.Random(f"{seed}/{step}")
        chosen = choose_operation(deployment, choices)
        note(f"step {step + 1}: {name or chosen}")
        settings.reconfigure(deployment, random.Random(f"{seed}/{step}/settings"))
        OPERATIONS[name or chosen].run(deployment, choices)
        checks.check_cluster(deployment, choices)
        settings.check_members(deployment)
        backups.check_scheduled(deployment)
        check_doctor(deployment)


def run_seed(seed, step_count=STEP_COUNT, only=None):
    """Returns None, or the report of a failure. `only` lists the operations to run instead of random ones."""
    journal, tails, started = [], [], time.monotonic()

    def note(text):
        journal.append(f"seed {seed} {time.monotonic() - started:5.1f} s  {text}")
        print(journal[-1], flush=True)

    # Runs of one seed with different operations may be concurrent, and must not delete each other's logs.
    label = f"operator-{seed}-{only[0]}" if only else None
    try:
        with contextlib.closing(Deployment(seed, lambda text: note(f"    {text}"), label)) as deployment:
            try:
                run_steps(deployment, seed, only or [None] * step_count, note)
            finally:
                tails = describe_nodes(deployment)
    except Exception as error:
        steps_flag = f"--only {' '.join(only)}" if only else f"--steps {step_count}"
        summary = f"FAILED seed {seed}: {type(error).__name__}: {error}"
        repeat = f"Repeat it with: make test-operator ARGS='--seeds {seed} {steps_flag}'"
        return "\n".join([traceback.format_exc(), *tails, "--- steps", *journal, summary, repeat])
    note(f"passed with {deployment.model.acknowledged_count} writes and {len(deployment.backups)} backups")
    return None
