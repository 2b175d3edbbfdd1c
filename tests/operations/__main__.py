# SPDX-License-Identifier: Apache-2.0
"""Runs the randomized operator test with given seeds, or with fresh seeds for some time."""

import argparse
import itertools
import random
import sys
import time

from operations.registry import OPERATIONS
from operations.scenario import STEP_COUNT, run_seed


def parse_seeds(text):
    """Parses a list such as 3,10..20."""
    ranges = (part.partition("..") for part in text.split(","))
    return [seed for first, _, last in ranges for seed in range(int(first), int(last or first) + 1)]


def generate_seeds(seconds):
    end = time.monotonic() + seconds
    seeds = itertools.count(random.randrange(10**9))
    return itertools.takewhile(lambda _: time.monotonic() < end, seeds)


def main():
    parser = argparse.ArgumentParser(prog="python -m operations", description=__doc__)
    parser.add_argument("--seeds", type=parse_seeds, help="the seeds to run, such as 7 or 3,10..20")
    parser.add_argument("--seconds", type=int, default=600, help="start fresh seeds for this long (600)")
    parser.add_argument("--steps", type=int, default=STEP_COUNT, help=f"steps per seed ({STEP_COUNT})")
    parser.add_argument(
        "--only", nargs="+", choices=sorted(OPERATIONS), metavar="OPERATION", help="run exactly these steps"
    )
    options = parser.parse_args()
    passed, failed = 0, []
    for seed in options.seeds or generate_seeds(options.seconds):
        if report := run_seed(seed, options.steps, options.only):
            print(report, flush=True)
            failed.append(seed)
        else:
            passed += 1
    print(f"{passed} seeds passed, {len(failed)} failed", *failed)
    return 1 if failed else 0


sys.exit(main())
