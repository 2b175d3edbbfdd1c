# SPDX-License-Identifier: Apache-2.0
"""Runs one cluster under churn and faults. Fails if its data is wrong, or if a resource keeps growing."""

import argparse
import contextlib
import os
import random
import sys
import time
from collections.abc import Callable, Iterator

from operations.model import require
from operations.scenario import describe_nodes
from operations.soak import growth, resources, steps
from operations.soak.deployment import SoakDeployment

REST_S = 20  # The time between a step and the measurement.
REPORT_INTERVAL_S = 900
SECONDS_MIN = 1200  # A step and its rest take about 30 s, and a verdict needs growth.SAMPLES_MIN steps.
WARM_UP_S = 3600  # Before this time, only the end of the run judges the growth.


def note(text: str) -> None:
    print(time.strftime("%FT%TZ", time.gmtime()), text, flush=True)


def generate_steps(choices: random.Random) -> Iterator[Callable]:
    """Every part of the run gets the same mix of steps, so that its measurements are comparable."""
    while True:
        yield from choices.sample(steps.STEPS, len(steps.STEPS))


def report(deployment: SoakDeployment, series: dict[str, growth.Series]) -> None:
    note(
        f"{deployment.model.acknowledged_count} checked writes, "
        f"{sum(churn.login_count for churn in deployment.churns)} connections and logins, "
        f"{sum(churn.cycle_count for churn in deployment.churns)} watches and leases\n"
        + growth.format_table(series)
    )


def check_growth(series: dict[str, growth.Series]) -> None:
    growing = [name for name, each in series.items() if each.is_growing()]
    require(not growing, f"these resources keep growing: {growing}")


def soak(deployment: SoakDeployment, series: dict[str, growth.Series], seed: int, seconds: int) -> None:
    """Runs for `seconds`, or longer if the steps were too slow to yield enough samples for a verdict."""
    choices = random.Random(seed)
    deployment.start()
    started = reported = time.monotonic()
    for step in generate_steps(choices):
        note(step.__name__)
        before = deployment.model.acknowledged
        step(deployment, choices)
        steps.check_consistency(deployment, choices)
        deployment.model.forget_before(before)
        deployment.rotate_logs()
        deployment.let_run(REST_S)
        for name, value, allowance in resources.measure(deployment):
            series.setdefault(name, growth.Series(allowance)).add(value)
        now = time.monotonic()
        if now - started >= min(seconds, WARM_UP_S):
            check_growth(series)
        if now - started >= seconds and all(each.is_long_enough() for each in series.values()):
            return
        if now - reported >= REPORT_INTERVAL_S:
            reported = now
            report(deployment, series)


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m operations.soak", description=__doc__)
    parser.add_argument("--seconds", type=int, default=3600, help="the duration of the run (3600)")
    parser.add_argument("--storage", choices=("lmdb", "rocksdb"), default="lmdb", help="the engine (lmdb)")
    parser.add_argument("--load", type=float, default=1, help="a factor for all request rates (1)")
    parser.add_argument(
        "--seed", type=int, default=random.randrange(10**9), help="selects the steps (random)"
    )
    options = parser.parse_args()
    if options.load <= 0:
        parser.error("--load must be above 0")
    if options.seconds < SECONDS_MIN:
        parser.error(
            f"a run of {options.seconds} s is too short to judge whether a resource grows. "
            f"Set SECONDS or --seconds to at least {SECONDS_MIN}."
        )
    note(f"soak test on {options.storage} for {options.seconds} s, load {options.load}, seed {options.seed}")
    series: dict[str, growth.Series] = {}
    with contextlib.closing(SoakDeployment(options.seed, note, options.storage, options.load)) as deployment:
        try:
            soak(deployment, series, options.seed, options.seconds)
        except KeyboardInterrupt:
            sys.exit("interrupted")
        except Exception:
            os.environ["KEYWAY_KEEP_DATA"] = "1"
            print(*describe_nodes(deployment), sep="\n")
            note(f"FAILED with seed {options.seed}. The data stays in {deployment.directory}.")
            raise
        finally:
            report(deployment, series)
    note("passed")


if __name__ == "__main__":
    main()
