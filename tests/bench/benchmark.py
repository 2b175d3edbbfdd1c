# SPDX-License-Identifier: Apache-2.0
"""Measures Keyway and etcd under the same loads, at their default settings. It takes about 30 minutes.

KEYWAY_BUILD names the build to measure (default: build). docs/reference/benchmarks.md describes the method.
"""

import argparse
import pathlib
import signal
import sys
import time
from collections.abc import Iterator

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

import machine
import publish
import servers
import task_tables
from groups import GROUPS, TRAFFIC
from kubernetes_workload import ANCHORS, OverloadError
from results import Results, Sample, Setup, TaskResult

from harness import paths, peers
from harness.build_label import read_build_label

NODES_MIN, NODES_MAX = 10, ANCHORS[-1][0]
MEGABYTES_MIN = 10
VALUE_BYTES_MIN, VALUE_BYTES_MAX = 100, 1_000_000
TASK_SELECTORS = [f"{name}/{task}" for name, group in GROUPS.items() for task in group.tasks]


def choose_servers(name: str, requested: list[str] | None) -> list[str]:
    group = GROUPS[name]
    if requested:
        return [server for server in group.servers if server in requested]
    return list(group.compared or group.optional[:1])


def select_tasks(selectors: list[str]) -> dict[str, list[str]]:
    """Returns each selected group with its selected tasks. A selector is GROUP or GROUP/TASK."""
    names = [selector.partition("/")[0] for selector in selectors]
    return {
        name: [task for task in GROUPS[name].tasks if name in selectors or f"{name}/{task}" in selectors]
        for name in names
    }


def find_task_option_error(arguments: argparse.Namespace) -> str | None:
    groups = [GROUPS[name] for name in arguments.only if GROUPS[name].tasks]
    if arguments.megabytes is not None and arguments.megabytes < MEGABYTES_MIN:
        return f"--megabytes must be at least {MEGABYTES_MIN}"
    if arguments.megabytes and not any("megabytes" in GROUPS[name].parameters for name in arguments.only):
        return "--megabytes applies to none of the groups in --only"
    if arguments.value_bytes is not None:
        if not VALUE_BYTES_MIN <= arguments.value_bytes <= VALUE_BYTES_MAX:
            return f"--value-bytes must be between {VALUE_BYTES_MIN} and {VALUE_BYTES_MAX}"
        if "light" not in arguments.traffic or not any("light" in group.traffic for group in groups):
            return "--value-bytes applies only to tasks beside light traffic"
    if arguments.traffic != TRAFFIC and not any(
        set(group.traffic) & set(arguments.traffic) for group in groups
    ):
        return "--traffic applies to none of the groups in --only"
    return None


def parse_arguments(words: list[str]) -> argparse.Namespace:
    default_groups = [name for name, group in GROUPS.items() if group.is_default]
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    selection = parser.add_mutually_exclusive_group()
    selection.add_argument(
        "--only",
        nargs="+",
        choices=[*GROUPS, *TASK_SELECTORS],
        default=default_groups,
        metavar="GROUP",
        help=f"measure these of the groups {', '.join(GROUPS)} (default: {' '.join(default_groups)}), "
        f"or single tasks: {', '.join(TASK_SELECTORS)}",
    )
    selection.add_argument("--report", action="store_true", help="measure nothing, and use the saved results")
    add(
        "--servers", nargs="+", choices=list(servers.OPTIONS), help="measure only these servers of each group"
    )
    add("--nodes", type=int, metavar="N", help="run the Kubernetes workloads with this many nodes")
    add("--megabytes", type=int, metavar="N", help="use a store of this size")
    add(
        "--value-bytes",
        type=int,
        metavar="N",
        help="fill the store of light traffic with values of this size",
    )
    add(
        "--traffic",
        nargs="+",
        choices=TRAFFIC,
        default=TRAFFIC,
        help="run the tasks beside only this traffic",
    )
    add("--rounds", type=int, metavar="N", help="run each group this many times (default: 1 or 3, by group)")
    add("--quick", action="store_true", help="try the benchmark itself with tiny sizes")
    add(
        "--results",
        type=pathlib.Path,
        metavar="FILE",
        help="collect results here (default: bench.json in the build)",
    )
    add("--build-kind", metavar="TEXT", help="describe Keyway's build (default: from its compiler flags)")
    add("--publish", action="store_true", help="write all saved results into the manual and the README")
    arguments = parser.parse_args(words)
    arguments.only = select_tasks(arguments.only)
    if error := find_task_option_error(arguments):
        parser.error(error)
    if arguments.quick and arguments.publish:
        parser.error("the results of --quick cannot be published")
    if arguments.rounds is not None and arguments.rounds < 1:
        parser.error("--rounds must be at least 1")
    if arguments.nodes is not None and not NODES_MIN <= arguments.nodes <= NODES_MAX:
        parser.error(f"--nodes must be between {NODES_MIN} and {NODES_MAX}")
    if arguments.nodes and not any("nodes" in GROUPS[name].parameters for name in arguments.only):
        parser.error("--nodes applies to none of the groups in --only")
    if not any(choose_servers(name, arguments.servers) for name in arguments.only):
        parser.error("none of the groups in --only runs a server in --servers")
    arguments.results = arguments.results or paths.BUILD / f"bench{'-quick' if arguments.quick else ''}.json"
    return arguments


def open_results(arguments: argparse.Namespace) -> Results:
    """Returns the saved results, or empty ones. Raises an error unless this run can add to them."""
    for program in (paths.KEYWAYD, paths.KEYWAYCTL, paths.LOADGEN, paths.KUBELOAD):
        if not program.exists():
            raise ValueError(f"{program} is missing. Run `make bench`, and check KEYWAY_BUILD.")
    paths.WORK.mkdir(parents=True, exist_ok=True)
    setup = Setup(
        keyway=read_build_label(),
        build=arguments.build_kind or machine.describe_build(paths.BUILD),
        etcd=machine.read_version(peers.etcd()),
        machine=machine.describe_machine(),
        is_quick=arguments.quick,
    )
    if not arguments.results.exists():
        return Results(setup, machine.measure_fsync_us())
    results = Results.load(arguments.results)
    try:
        results.check_setup(setup)
    except ValueError as error:
        raise ValueError(f"cannot add to {arguments.results}: {error}") from error
    return results


def take_samples(name: str, server: str, parameters: dict[str, int], tasks: list[str]) -> Iterator[Sample]:
    try:
        for one in GROUPS[name].measure(server, **parameters, **({"tasks": tasks} if tasks else {})):
            if isinstance(one, TaskResult):
                sample = Sample(name, server, parameters, one.figures, one.failure, one.task)
                print(f"{time.strftime('%T')}   {task_tables.format_progress(sample)}", flush=True)
                yield sample
            else:
                yield Sample(name, server, parameters, one)
    except OverloadError as error:
        yield Sample(name, server, parameters, error.figures, str(error) or "it did not carry the load")


def measure_rounds(
    name: str, parameters: dict[str, int], results: Results, arguments: argparse.Namespace
) -> list[str]:
    """Saves each sample at once. Returns the errors, and the failures of Keyway."""
    group, chosen, tasks = GROUPS[name], choose_servers(name, arguments.servers), arguments.only[name]
    rounds = arguments.rounds or (1 if arguments.quick else group.rounds)
    title = f"{name}, {task_tables.describe_conditions(parameters)}" if tasks else name
    problems = []
    for number in range(rounds):
        # The order alternates, so that no server always meets the fresher disk.
        for server in chosen[:: -1 if number % 2 else 1]:
            print(f"{time.strftime('%T')} {title}: {server}, round {number + 1} of {rounds}", flush=True)
            try:
                for sample in take_samples(name, server, parameters, tasks):
                    (results.samples.append if group.keeps_all_runs or tasks else results.add)(sample)
                    results.save(arguments.results)
                    if sample.failure and server != "etcd":
                        selector = f"{name}/{sample.task}" if tasks else name
                        problems.append(f"{selector}: {server} failed: {sample.failure}")
            except servers.RUN_ERRORS as error:
                problems.append(f"{name}: {server} ended with an error in round {number + 1}: {error}")
                print(
                    f"  {problems[-1]}\n  The members' logs are in {paths.LOGS}/bench-{server}*.", flush=True
                )
    return problems


def measure_group(name: str, results: Results, arguments: argparse.Namespace) -> list[str]:
    """Replaces the samples that it repeats. Returns the errors, and the failures of Keyway."""
    group, problems = GROUPS[name], []
    for parameters in group.list_runs(
        arguments.quick, arguments.nodes, arguments.megabytes, arguments.traffic, arguments.value_bytes
    ):
        for server in choose_servers(name, arguments.servers):
            if group.tasks:
                results.discard_tasks(name, server, parameters, arguments.only[name])
            elif not group.keeps_all_runs:
                results.discard(name, server)
        results.save(arguments.results)
        problems += measure_rounds(name, parameters, results, arguments)
    return problems


def run(arguments: argparse.Namespace) -> list[str]:
    """Returns the problems of the measurements."""
    problems = []
    results = Results.load(arguments.results) if arguments.report else open_results(arguments)
    for name in () if arguments.report else arguments.only:
        problems += measure_group(name, results, arguments)
    print("", *publish.format_all(results), sep="\n")
    print(f"\nThe results are in {arguments.results}.")
    if arguments.publish and problems:
        print("Nothing was published. To publish these results anyway, run again with --report --publish.")
    elif arguments.publish:
        publish.publish(results, paths.ROOT)
        print(f"Updated {', '.join(publish.BLOCKS)}, {publish.README} and {publish.CHART}.")
        if incomplete := publish.list_incomplete_groups(results):
            print(f"These groups lack a server, and were left out: {', '.join(incomplete)}.")
    return problems


def main() -> None:
    arguments = parse_arguments(sys.argv[1:])
    servers.clear_environment()
    # The exception ends the members and unmounts their disks.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        problems = run(arguments)
    except (OSError, ValueError, peers.Unavailable) as error:
        problems = [str(error)]
    except KeyboardInterrupt:
        problems = [f"interrupted. The finished runs are in {arguments.results}."]
    sys.exit("\n".join(f"benchmark: {problem}" for problem in problems) or 0)


if __name__ == "__main__":
    main()
