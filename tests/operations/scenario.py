# SPDX-License-Identifier: Apache-2.0
"""Runs the steps of one seed, and reports a failure."""

import random
import time

from operations import backups, checks, steps  # noqa: F401 (Importing steps registers the operations.)
from operations.deployment import Deployment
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


def run_seed(seed, step_count=STEP_COUNT, only=None):
    """Returns None, or the report of a failure. `only` lists the operations to run instead of random ones."""
    journal, started = [], time.monotonic()

    def note(text):
        journal.append(f"seed {seed} {time.monotonic() - started:5.1f} s  {text}")
        print(journal[-1], flush=True)

    deployment = Deployment(seed, lambda text: note(f"    {text}"))
    try:
        deployment.start()
        for step in range(len(only) if only else step_count):
            # Each step has its own generator, so that the timing of one step cannot change later steps.
            choices = random.Random(f"{seed}/{step}")
            name = choose_operation(deployment, choices)
            name = only[step] if only else name
            note(f"step {step + 1}: {name}")
            OPERATIONS[name].run(deployment, choices)
            checks.check_cluster(deployment, choices)
            backups.check_scheduled(deployment)
        deployment.check_running()
        deployment.cluster.check_logs()
        deployment.spare.cluster.check_logs()
    except Exception as error:
        summary = f"FAILED seed {seed}: {type(error).__name__}: {error}"
        repeat = f"Repeat it with: make test-operator ARGS='--seeds {seed} --steps {step_count}'"
        return "\n".join([*describe_nodes(deployment), "--- steps", *journal, summary, repeat])
    finally:
        deployment.close()
    note(f"passed with {deployment.model.acknowledged_count} writes and {len(deployment.backups)} backups")
    return None
