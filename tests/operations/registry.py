# SPDX-License-Identifier: Apache-2.0
"""The operations from which a run chooses its steps."""

import dataclasses
from collections.abc import Callable


@dataclasses.dataclass
class Operation:
    run: Callable
    weight: float
    is_possible: Callable


OPERATIONS = {}


def operation(weight=1, when=lambda deployment: True):
    """Registers a function of a deployment and a random generator.

    The function starts with a healthy cluster, and must leave all members running. `when` must not depend on
    timing, so that a seed always gives the same steps.
    """

    def register(run):
        OPERATIONS[run.__name__] = Operation(run, weight, when)
        return run

    return register


def choose_operation(deployment, random):
    names = sorted(name for name, each in OPERATIONS.items() if each.is_possible(deployment))
    return random.choices(names, [OPERATIONS[name].weight for name in names])[0]
